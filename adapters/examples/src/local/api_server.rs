use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;

use kube::api::{Patch, PatchParams};
use kube::core::Request;
use kube::{Client, Config};
use portolan::translator::BoxError;
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Child;

use super::{EtcdCluster, free_ports, retry, spawn};
use crate::gateway::{self, State, Status};

const RBAC: &str = "rbac.authorization.k8s.io/v1/namespaces/default";

/// A `kube-apiserver` without controllers or nodes, with the kind `Route`. The user `gateway` has no permissions at first.
pub struct ApiServer {
    /// The process. `None` only before the start.
    pub process: Option<Child>,
    /// Its port.
    pub port: u16,
    /// An address of this machine, for endpoints. Kubernetes refuses loopback addresses there.
    pub host: IpAddr,
    /// Its storage.
    pub etcd: EtcdCluster,
    /// A client with all permissions.
    pub admin: Client,
    token: String,
    directory: TempDir,
}

impl ApiServer {
    /// Starts etcd and the API server, and waits until it accepts objects.
    pub async fn start() -> Result<Self, BoxError> {
        let [admin, token] = [(); 2].map(|()| fastrand::u128(..).to_string());
        let port = free_ports();
        let mut server = Self {
            process: None,
            port,
            host: own_address()?,
            etcd: EtcdCluster::start(1).await?,
            admin: client(port, &admin)?,
            token,
            directory: TempDir::with_prefix("portolan-kubernetes-")?,
        };
        let (token, file) = (&server.token, |name| server.directory.path().join(name));
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        fs::write(file("key"), key.serialize_pem() + &key.public_key_pem())?;
        fs::write(
            file("tokens"),
            format!("{admin},admin,admin,system:masters\n{token},gateway,gateway,gateways"),
        )?;
        let kubeconfig = json!({
            "current-context": "local",
            "contexts": [{"name": "local", "context": {"cluster": "local", "user": "gateway"}}],
            "clusters": [{"name": "local", "cluster": {"server": url(port), "insecure-skip-tls-verify": true}}],
            "users": [{"name": "gateway", "user": {"token": token}}],
        });
        fs::write(server.kubeconfig(), kubeconfig.to_string())?;
        server.restart("").await?;
        let definitions = "apiextensions.k8s.io/v1/customresourcedefinitions";
        let definition = include_str!("../gateway/route-crd.yaml");
        server
            .apply(definitions, "routes.portolan.example", definition)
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
             --service-account-issuer portolan --authorization-mode RBAC {options}"
        );
        self.process = Some(spawn("kube-apiserver", &arguments, self.directory.path())?);
        Ok(())
    }

    /// A client of the user `gateway` that connects to this port: that of the server or of a proxy.
    pub fn client(&self, port: u16) -> Result<Client, BoxError> {
        client(port, &self.token)
    }

    /// The configuration file of the user `gateway`.
    pub fn kubeconfig(&self) -> PathBuf {
        self.directory.path().join("kubeconfig")
    }

    /// Gives the user `gateway` the role from `role.yaml`.
    pub async fn permit_gateway(&self) -> Result<(), BoxError> {
        self.permit(include_str!("../gateway/role.yaml")).await
    }

    /// Gives the user `gateway` this role, which has the name `gateway`.
    pub async fn permit(&self, role: &str) -> Result<(), BoxError> {
        self.apply(&format!("{RBAC}/roles"), "gateway", role)
            .await?;
        let binding = json!({
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "RoleBinding",
            "metadata": {"name": "gateway"},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "gateway"},
            "subjects": [{"kind": "User", "name": "gateway"}],
        });
        self.apply(
            &format!("{RBAC}/rolebindings"),
            "gateway",
            &binding.to_string(),
        )
        .await
    }

    /// Creates or changes a `Route`.
    pub async fn put_route(&self, name: &str, spec: Value) -> Result<(), BoxError> {
        let route = json!({"apiVersion": "portolan.example/v1", "kind": "Route", "metadata": {"name": name}, "spec": spec});
        self.apply(
            "portolan.example/v1/namespaces/default/routes",
            name,
            &route.to_string(),
        )
        .await
    }

    /// Waits until the present generation of a `Route` has this state.
    pub async fn route_in(&self, name: &str, state: State) -> Result<Status, BoxError> {
        retry(|| async {
            let route = gateway::routes(&self.admin).get(name).await?;
            let status = Status::deserialize(&route.data["status"])?;
            match (status.state, status.observed_generation) == (state, route.metadata.generation) {
                true => Ok(status),
                false => Err(format!("{name}: {status:?}").into()),
            }
        })
        .await
    }

    /// Gives a service one endpoint on this machine, with this port.
    pub async fn put_endpoint(&self, service: &str, port: u16) -> Result<(), BoxError> {
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {"name": service, "labels": {"kubernetes.io/service-name": service}},
            "addressType": "IPv4",
            "ports": [{"name": "http", "port": port}],
            "endpoints": [{"addresses": [self.host]}],
        });
        let slices = "discovery.k8s.io/v1/namespaces/default/endpointslices";
        self.apply(slices, service, &slice.to_string()).await
    }

    /// Creates or changes an object from YAML or JSON. Waits while the server starts.
    async fn apply(&self, collection: &str, name: &str, object: &str) -> Result<(), BoxError> {
        let collection = Request::new(format!("/apis/{collection}"));
        retry(|| async {
            let request =
                collection.patch(name, &PatchParams::apply("example"), &Patch::Apply(()))?;
            self.admin
                .request_text(request.map(|_| object.into()))
                .await?;
            Ok(())
        })
        .await
    }
}

impl std::fmt::Debug for ApiServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&url(self.port))
    }
}

fn client(port: u16, token: &str) -> Result<Client, BoxError> {
    let mut config = Config::new(url(port).parse()?);
    // The server signs its own certificate.
    config.accept_invalid_certs = true;
    config.root_cert = Some(Vec::new());
    config.auth_info.token = Some(token.into());
    Ok(config.try_into()?)
}

fn url(port: u16) -> String {
    format!("https://127.0.0.1:{port}")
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
