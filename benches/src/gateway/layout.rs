//! The resources of a gateway. They are encoded field by field, and have only the fields that transitions read.

use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, ROUTE, SECRET, VIRTUAL_HOST,
};
use portolan_core::{Resource, ResourceBuilder, TypeUrl};
use prost::encoding::{WireType, encode_key, encode_varint};

/// How a gateway divides its services among listeners and route configurations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "each is measured")]
pub enum Layout {
    /// One route configuration has a virtual host for each service.
    Hosts,
    /// The same, beside a route with `cluster_header`.
    HostsAndHeader,
    /// The same hosts are resources of VHDS.
    DiscoveredHosts,
    /// One listener has a filter chain for each service, with its own routes, secret and ECDS filter.
    Chains,
    /// Each service has a TCP listener with its own IP address, on one port.
    Listeners,
}

/// A domain with its backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Service {
    pub(super) index: usize,
    /// Part of the cluster's name.
    pub backend: usize,
    /// The port of the only endpoint, or 0 for an empty assignment.
    pub port: u64,
}

impl Service {
    /// A service with one endpoint.
    #[must_use]
    pub fn new(index: usize) -> Self {
        Self {
            index,
            backend: 0,
            port: 8000,
        }
    }

    fn domain(&self) -> String {
        format!("site-{:05}.example.com", self.index)
    }

    fn cluster(&self) -> String {
        format!("backend-{:05}-v{:04}", self.index, self.backend)
    }

    fn address(&self, port: u64) -> Message {
        let ip = format!("10.0.{}.{}", self.index / 250, self.index % 250);
        socket_address(&ip, port)
    }

    fn host(&self, name: &str) -> Message {
        virtual_host(name, &self.domain(), field(1, self.cluster()))
    }

    fn assignment(&self) -> Message {
        let assignment = field(1, self.cluster());
        if self.port == 0 {
            return assignment;
        }
        let lb_endpoint = field(1, field(1, self.address(self.port)));
        assignment.and(2, field(2, lb_endpoint))
    }

    fn chain(&self) -> Message {
        let domain = self.domain();
        let server_names = field(11, &domain);
        let discovered_filter = field(1, &domain).and(5, field(1, ads()));
        let manager = manager(&domain).and(5, discovered_filter);
        let certificate = field(1, &domain).and(2, ads());
        let tls = any(TLS, field(1, field(6, certificate)));
        field(1, server_names)
            .and(3, filter(MANAGER, manager))
            .and(6, field(3, tls))
    }
}

const MANAGER: &str = "filters.network.http_connection_manager.v3.HttpConnectionManager";
const TCP_PROXY: &str = "filters.network.tcp_proxy.v3.TcpProxy";
const TLS: &str = "transport_sockets.tls.v3.DownstreamTlsContext";

/// `Cluster.DiscoveryType.EDS`.
const EDS: u64 = 3;

/// The type, the name and the body of a resource.
pub(super) type Encoded = (TypeUrl, String, Message);

impl Layout {
    /// The resources that belong to one service.
    pub(super) fn own_resources(self, service: &Service) -> Vec<Encoded> {
        let domain = service.domain();
        let cluster = field(1, service.cluster())
            .and_number(2, EDS)
            .and(3, field(1, ads()));
        let mut all = vec![
            (CLUSTER, service.cluster(), cluster),
            (ENDPOINT, service.cluster(), service.assignment()),
        ];
        match self {
            Self::Hosts | Self::HostsAndHeader => {}
            Self::DiscoveredHosts => {
                let name = format!("routes/{domain}");
                all.push((VIRTUAL_HOST, name.clone(), service.host(&name)));
            }
            Self::Chains => {
                let routes = field(1, &domain).and(2, service.host(&domain));
                all.push((ROUTE, domain.clone(), routes));
                all.push((SECRET, domain.clone(), field(1, &domain)));
                all.push((EXTENSION_CONFIG, domain.clone(), field(1, &domain)));
            }
            Self::Listeners => {
                let chain = field(3, filter(TCP_PROXY, field(2, service.cluster())));
                let listener = field(1, &domain).and(2, service.address(443)).and(3, chain);
                all.push((LISTENER, domain, listener));
            }
        }
        all
    }

    /// The resources that all services share.
    pub(super) fn shared_resources(self, services: &[Service]) -> Vec<Encoded> {
        let mut listener = field(1, "ingress").and(2, socket_address("0.0.0.0", 443));
        let mut routes = field(1, "routes");
        match self {
            Self::Listeners => return Vec::new(),
            Self::Chains => {
                for service in services {
                    listener = listener.and(3, service.chain());
                }
                return vec![(LISTENER, "ingress".into(), listener)];
            }
            Self::DiscoveredHosts => routes = routes.and(9, field(1, ads())),
            Self::Hosts | Self::HostsAndHeader => {
                for service in services {
                    routes = routes.and(2, service.host(&service.domain()));
                }
            }
        }
        if self != Self::Hosts {
            let by_header = field(2, "x-cluster");
            routes = routes.and(2, virtual_host("any", "any.example.com", by_header));
        }
        let chain = field(3, filter(MANAGER, manager("routes")));
        vec![
            (LISTENER, "ingress".into(), listener.and(3, chain)),
            (ROUTE, "routes".into(), routes),
        ]
    }
}

pub(super) fn resource((url, name, body): Encoded) -> ResourceBuilder {
    Resource::builder(url, name, body.0).on_demand(false)
}

fn ads() -> Message {
    field(3, "")
}

fn socket_address(ip: &str, port: u64) -> Message {
    field(1, field(2, ip).and_number(3, port))
}

fn virtual_host(name: &str, domain: &str, action: Message) -> Message {
    let route = field(1, field(1, "/")).and(2, action);
    field(1, name).and(2, domain).and(3, route)
}

fn manager(routes: &str) -> Message {
    let rds = field(1, ads()).and(2, routes);
    field(3, rds)
}

fn filter(extension: &str, config: Message) -> Message {
    field(4, any(extension, config))
}

fn any(extension: &str, config: Message) -> Message {
    field(
        1,
        format!("type.googleapis.com/envoy.extensions.{extension}"),
    )
    .and(2, config)
}

/// A message with one field.
fn field(number: u32, value: impl AsRef<[u8]>) -> Message {
    Message(Vec::with_capacity(128)).and(number, value)
}

/// An encoded protobuf message.
pub(super) struct Message(Vec<u8>);

impl Message {
    fn and(mut self, number: u32, value: impl AsRef<[u8]>) -> Self {
        encode_key(number, WireType::LengthDelimited, &mut self.0);
        encode_varint(value.as_ref().len() as u64, &mut self.0);
        self.0.extend_from_slice(value.as_ref());
        self
    }

    fn and_number(mut self, number: u32, value: u64) -> Self {
        encode_key(number, WireType::Varint, &mut self.0);
        encode_varint(value, &mut self.0);
        self
    }
}

impl AsRef<[u8]> for Message {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
