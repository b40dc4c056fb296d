//! A harness: it controls the testbed by the adapter, and is an xDS client.

use std::net::SocketAddr;

use portolan_core::TypeUrl;
use portolan_testkit::testbed::Testbed;
use portolan_tests::{Delta, Request, Sotw, Stream};
use portolan_types::Any;
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::envoy::config::route::v3::RouteConfiguration;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::Secret;
use portolan_types::prost::Name;
use tonic::transport::Channel;

use crate::testbed::generated::ResourceRequest;
use crate::testbed::generated::SetStateRequest;
use crate::testbed::generated::adapter_client::AdapterClient;

pub(crate) const NODE: &str = "test-id";

/// A type that the testbed can create.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Type {
    pub(crate) service: &'static str,
    message: fn(&str) -> Any,
    name: fn(&Any) -> String,
}

impl Type {
    pub(crate) fn url(self) -> String {
        (self.message)("").type_url
    }

    pub(crate) fn type_url(self) -> TypeUrl {
        self.url().as_str().into()
    }

    /// A resource with only a name, as harnesses set it.
    pub(crate) fn named(self, name: &str) -> Any {
        (self.message)(name)
    }

    pub(crate) fn name_of(self, resource: &Any) -> String {
        (self.name)(resource)
    }
}

macro_rules! of_type {
    ($service:literal, $message:ident, $field:ident) => {
        Type {
            service: $service,
            message: |name| {
                let $field = name.to_owned();
                Any::pack(&$message {
                    $field,
                    ..$message::default()
                })
            },
            name: |any| {
                assert_eq!(any.type_url, $message::type_url());
                any.unpack::<$message>().unwrap().$field
            },
        }
    };
}

pub(crate) const LDS: Type = of_type!("LDS", Listener, name);
pub(crate) const CDS: Type = of_type!("CDS", Cluster, name);
pub(crate) const RDS: Type = of_type!("RDS", RouteConfiguration, name);
pub(crate) const EDS: Type = of_type!("EDS", ClusterLoadAssignment, cluster_name);
/// A type that the testbed cannot create.
pub(crate) const SDS: Type = of_type!("SDS", Secret, name);
pub(crate) const TYPES: [Type; 4] = [LDS, CDS, RDS, EDS];

pub(crate) type Adapter = AdapterClient<Channel>;

pub(crate) async fn start() -> (Testbed, Adapter) {
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let testbed = Testbed::start(any_port, any_port).unwrap();
    let adapter = Adapter::new(connect(testbed.adapter_address()).await);
    (testbed, adapter)
}

pub(crate) async fn connect(address: SocketAddr) -> Channel {
    portolan_tests::connect(address).await.unwrap()
}

pub(crate) fn state<const N: usize>(version: &str, resources: [Any; N]) -> SetStateRequest {
    SetStateRequest {
        node: NODE.to_owned(),
        version: version.to_owned(),
        resources: resources.into(),
    }
}

pub(crate) fn request(of: Type, name: &str, version: &str) -> ResourceRequest {
    ResourceRequest {
        node: NODE.to_owned(),
        type_url: of.url(),
        resource_name: name.to_owned(),
        version: version.to_owned(),
    }
}

/// Opens a stream of [`NODE`] without subscriptions.
pub(crate) async fn open<Q: Request>(address: SocketAddr) -> Stream<Q> {
    Stream::open(connect(address).await, NODE, &[])
        .await
        .unwrap()
}

/// Receives and ACKs the next response, which must have this type. Returns its version, and the names in it.
pub(crate) async fn full(client: &mut Sotw, of: Type) -> (String, Vec<String>) {
    let response = client.accept().await.unwrap();
    assert_eq!(response.type_url, of.url());
    let mut found: Vec<_> = response.resources.iter().map(|r| of.name_of(r)).collect();
    found.sort_unstable();
    (response.version_info, found)
}

/// The content of a delta response.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) version: String,
    pub(crate) resources: Vec<String>,
    pub(crate) removed: Vec<String>,
}

impl Change {
    pub(crate) fn new(version: &str, resources: &[&str], removed: &[&str]) -> Self {
        let owned = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
        Self {
            version: version.to_owned(),
            resources: owned(resources),
            removed: owned(removed),
        }
    }
}

/// Receives and ACKs the next response, which must have this type.
pub(crate) async fn change(client: &mut Delta, of: Type) -> Change {
    let response = client.accept().await.unwrap();
    assert_eq!(response.type_url, of.url());
    let mut resources = Vec::new();
    for resource in response.resources {
        assert_eq!(of.name_of(&resource.resource.unwrap()), resource.name);
        resources.push(resource.name);
    }
    resources.sort_unstable();
    Change {
        version: response.system_version_info,
        resources,
        removed: response.removed_resources,
    }
}
