use std::collections::BTreeMap;

use portolan_resources::build::GRPC_SERVER_LISTENER_TEMPLATE;
use portolan_types::envoy::config::core::v3::Node;
use serde::Serialize;

use crate::WriteError;
use crate::readable::Readable;

/// A bootstrap for gRPC clients and servers that request their configuration with xDS.
///
/// They read it from the file that the environment variable `GRPC_XDS_BOOTSTRAP` names, or from the variable
/// `GRPC_XDS_BOOTSTRAP_CONFIG` itself. A server requests the
/// [`grpc_server_listener`](portolan_resources::build::grpc_server_listener) of its address.
///
/// ```
/// use portolan_files::{GrpcBootstrap, GrpcServer};
/// use portolan_resources::build;
///
/// let server = |name: &str| GrpcServer::new(name).with_ca_file("/etc/ssl/certs/ca-certificates.crt");
/// let bootstrap = GrpcBootstrap::new(build::node("cart-1", "cart"), server("xds-1.example:443"))
///     .with_fallback(server("xds-2.example:443"));
/// assert!(bootstrap.to_json()?.contains(r#""locality": {}"#));
/// # Ok::<(), portolan_files::WriteError>(())
/// ```
#[derive(Clone, Debug)]
pub struct GrpcBootstrap {
    node: Node,
    servers: Vec<GrpcServer>,
    certificate_providers: BTreeMap<String, CertificateProvider>,
}

/// A control plane, and how a gRPC client connects to it.
#[derive(Clone, Debug)]
pub struct GrpcServer {
    uri: String,
    features: Vec<String>,
    /// `None` for a connection without TLS.
    tls: Option<TlsFiles>,
}

impl GrpcBootstrap {
    /// The bootstrap of a client with one control plane.
    #[must_use]
    pub fn new(mut node: Node, server: GrpcServer) -> Self {
        // grpc-js rejects a node without a locality.
        node.locality.get_or_insert_default();
        Self {
            node,
            servers: vec![server],
            certificate_providers: BTreeMap::new(),
        }
    }

    /// Adds a control plane for a client that lacks a resource and cannot reach the previous ones, as at its start (gRFC A71).
    /// Old versions of gRPC ignore it.
    ///
    /// A client that has all its resources does not fall back: it keeps them, and misses all changes until its control plane
    /// returns. For a failover, give it one server whose address is a load balancer, or a DNS name for all replicas.
    #[must_use]
    pub fn with_fallback(mut self, server: GrpcServer) -> Self {
        self.servers.push(server);
        self
    }

    /// Adds a certificate provider for mutual TLS with backends, see [`grpc_upstream_tls`](portolan_resources::build::grpc_upstream_tls).
    /// The arguments after its name are the paths of the client's certificate, of its key, and of the certificate authorities, in PEM
    /// format. gRPC reads the files again every ten minutes. A provider replaces an earlier one with its name.
    #[must_use]
    pub fn with_certificate_provider(
        mut self,
        name: impl Into<String>,
        chain: impl Into<String>,
        key: impl Into<String>,
        ca: impl Into<String>,
    ) -> Self {
        let provider = CertificateProvider {
            plugin_name: "file_watcher",
            config: TlsFiles {
                ca_certificate_file: Some(ca.into()),
                certificate_file: Some(chain.into()),
                private_key_file: Some(key.into()),
            },
        };
        self.certificate_providers.insert(name.into(), provider);
        self
    }

    /// The bootstrap in the format that gRPC reads.
    ///
    /// # Errors
    /// The node has an extension whose type is unknown, or metadata with a number that JSON does not have.
    pub fn to_json(&self) -> Result<String, WriteError> {
        let bootstrap = Bootstrap {
            xds_servers: self.servers.iter().map(GrpcServer::to_serde).collect(),
            node: Readable::new(&self.node)?,
            server_listener_resource_name_template: GRPC_SERVER_LISTENER_TEMPLATE,
            certificate_providers: self.certificate_providers.clone(),
        };
        serde_json::to_string_pretty(&bootstrap).map_err(|error| WriteError(error.to_string()))
    }
}

impl GrpcServer {
    /// A control plane at `uri`, such as `xds.example:443`, without TLS.
    #[must_use]
    pub fn new(uri: impl Into<String>) -> Self {
        Self {
            uri: uri.into(),
            features: vec!["xds_v3".to_owned()],
            tls: None,
        }
    }

    /// Uses TLS, with the certificate authorities of the system unless you set others.
    #[must_use]
    pub fn with_tls(mut self) -> Self {
        self.tls.get_or_insert_default();
        self
    }

    /// Uses TLS with the certificate authorities in this file, in PEM format. gRPC reads the file again every ten minutes.
    #[must_use]
    pub fn with_ca_file(mut self, path: impl Into<String>) -> Self {
        self.tls.get_or_insert_default().ca_certificate_file = Some(path.into());
        self
    }

    /// Uses TLS, and authenticates with the certificate and the key in these files. gRPC reads them again every ten
    /// minutes.
    #[must_use]
    pub fn with_client_certificate_files(
        mut self,
        chain: impl Into<String>,
        key: impl Into<String>,
    ) -> Self {
        let tls = self.tls.get_or_insert_default();
        tls.certificate_file = Some(chain.into());
        tls.private_key_file = Some(key.into());
        self
    }

    /// Adds a server feature. Clients ignore features that they do not know.
    ///
    /// A client with `GRPC_EXPERIMENTAL_XDS_DATA_ERROR_HANDLING=true` keeps using deleted resources, unless its server has the
    /// feature `fail_on_data_errors` (gRFC A88). With the feature it also drops a resource whose update it NACKs, so one invalid
    /// update fails its calls.
    #[must_use]
    pub fn with_feature(mut self, feature: impl Into<String>) -> Self {
        self.features.push(feature.into());
        self
    }

    fn to_serde(&self) -> Server<'_> {
        let credentials = match &self.tls {
            Some(files) => Credentials::Tls { config: files },
            None => Credentials::Insecure,
        };
        Server {
            server_uri: &self.uri,
            channel_creds: [credentials],
            server_features: &self.features,
        }
    }
}

#[derive(Serialize)]
struct Bootstrap<'a> {
    xds_servers: Vec<Server<'a>>,
    node: Readable,
    server_listener_resource_name_template: &'a str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    certificate_providers: BTreeMap<String, CertificateProvider>,
}

#[derive(Clone, Debug, Serialize)]
struct CertificateProvider {
    plugin_name: &'static str,
    config: TlsFiles,
}

#[derive(Serialize)]
struct Server<'a> {
    server_uri: &'a str,
    /// In the order of preference.
    channel_creds: [Credentials<'a>; 1],
    server_features: &'a [String],
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Credentials<'a> {
    Insecure,
    Tls { config: &'a TlsFiles },
}

#[derive(Clone, Debug, Default, Serialize)]
struct TlsFiles {
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_certificate_file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate_file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    private_key_file: Option<String>,
}

#[cfg(test)]
mod tests {
    use portolan_resources::build;
    use serde_json::{Value, json};

    use super::*;

    fn providers(bootstrap: &GrpcBootstrap) -> Option<Value> {
        let json: Value = serde_json::from_str(&bootstrap.to_json().unwrap()).unwrap();
        json.get("certificate_providers").cloned()
    }

    #[test]
    fn a_certificate_provider_watches_its_three_files() {
        let bootstrap = GrpcBootstrap::new(build::node("a", "b"), GrpcServer::new("localhost:1"));
        assert_eq!(providers(&bootstrap), None);
        let bootstrap = bootstrap.with_certificate_provider("mesh", "tls.crt", "tls.key", "ca.crt");
        let files = json!({
            "certificate_file": "tls.crt",
            "private_key_file": "tls.key",
            "ca_certificate_file": "ca.crt",
        });
        let expected = json!({ "mesh": { "plugin_name": "file_watcher", "config": files } });
        assert_eq!(providers(&bootstrap), Some(expected));
    }
}
