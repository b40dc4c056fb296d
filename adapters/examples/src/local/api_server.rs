use std::fs;
use std::net::IpAddr;

use kube::api::{Patch, PatchParams};
use kube::core::Request;
use kube::{Client, Config};
use portolan::translator::BoxError;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Child;

use super::{EtcdCluster, free_ports, retry, spawn};

/// A `kube-apiserver` without controllers or nodes, with the kind `Route`.
#[derive(Debug)]
pub struct ApiServer {
    /// The process. `None` only before the start.
    pub process: Option<Child>,
    /// Its port.
    pub port: u16,
    /// An address of this machine, for endpoints. Kubernetes refuses loopback addresses there.
    pub host: IpAddr,
    /// Its storage.
    pub etcd: EtcdCluster,
    token: String,
    directory: TempDir,
}

impl ApiServer {
    /// Starts etcd and the API server, and waits until it accepts objects.
    pub async fn start() -> Result<Self, BoxError> {
        let mut server = Self {
            process: None,
            port: free_ports(),
            host: own_address()?,
            etcd: EtcdCluster::start(1).await?,
            token: fastrand::u128(..).to_string(),
            directory: TempDir::with_prefix("portolan-kubernetes-")?,
        };
        let file = |name| server.directory.path().join(name);
        let key = rcgen::KeyPair::generate()?;
        fs::write(file("key"), key.serialize_pem() + &key.public_key_pem())?;
        fs::write(file("tokens"), format!("{},admin,admin", server.token))?;
        server.restart("").await?;
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "spec": {
            "group": "portolan.example",
            "scope": "Namespaced",
            "names": {"kind": "Route", "plural": "routes"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        }});
        server
            .apply(
                "customresourcedefinitions",
                "routes.portolan.example",
                definition,
            )
            .await?;
        Ok(server)
    }

    /// Kills the process, and starts it with these further options.
    pub async fn restart(&mut self, options: &str) -> Result<(), BoxError> {
        if let Some(process) = &mut self.process {
            process.kill().await?;
        }
        let (etcd, port, host) = (self.etcd.urls().join(","), self.port, self.host);
        let arguments = format!(
            "--etcd-servers {etcd} --bind-address 127.0.0.1 --secure-port {port} --cert-dir . \
             --advertise-address {host} --endpoint-reconciler-type none --token-auth-file tokens \
             --service-account-key-file key --service-account-signing-key-file key \
             --service-account-issuer portolan {options}"
        );
        self.process = Some(spawn("kube-apiserver", &arguments, self.directory.path())?);
        Ok(())
    }

    /// A client that connects to this port: that of the server or of a proxy.
    pub fn client(&self, port: u16) -> Result<Client, BoxError> {
        let mut config = Config::new(format!("https://127.0.0.1:{port}").parse()?);
        // The server signs its own certificate.
        config.accept_invalid_certs = true;
        config.root_cert = Some(Vec::new());
        config.auth_info.token = Some(self.token.clone().into());
        Ok(config.try_into()?)
    }

    /// Creates or changes a `Route`.
    pub async fn put_route(&self, name: &str, spec: Value) -> Result<(), BoxError> {
        let route = json!({"apiVersion": "portolan.example/v1", "kind": "Route", "spec": spec});
        self.apply("namespaces/default/routes", name, route).await
    }

    /// Gives a service one endpoint on this machine, with this port.
    pub async fn put_endpoint(&self, service: &str, port: u16) -> Result<(), BoxError> {
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {"labels": {"kubernetes.io/service-name": service}},
            "addressType": "IPv4",
            "ports": [{"name": "http", "port": port}],
            "endpoints": [{"addresses": [self.host]}],
        });
        self.apply("namespaces/default/endpointslices", service, slice)
            .await
    }

    async fn apply(&self, collection: &str, name: &str, mut object: Value) -> Result<(), BoxError> {
        object["metadata"]["name"] = name.into();
        let version = object["apiVersion"].as_str().unwrap_or_default();
        let collection = Request::new(format!("/apis/{version}/{collection}"));
        let client = self.client(self.port)?;
        retry(|| async {
            let request =
                collection.patch(name, &PatchParams::apply("example"), &Patch::Apply(&object))?;
            client.request_text(request).await?;
            Ok(())
        })
        .await
    }
}

fn own_address() -> Result<IpAddr, BoxError> {
    let interfaces = if_addrs::get_if_addrs()?.into_iter();
    let mut usable = interfaces.filter(|one| !one.is_loopback() && !one.is_link_local());
    let address = usable.find_map(|one| Some(one.ip()).filter(IpAddr::is_ipv4));
    Ok(
        address
            .ok_or("this machine has no IPv4 address that Kubernetes accepts for an endpoint")?,
    )
}
