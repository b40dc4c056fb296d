use portolan_types::Any;
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::core::v3::proxy_protocol_config::Version;
use portolan_types::envoy::config::core::v3::{TransportSocket, transport_socket as socket};
use portolan_types::envoy::config::listener::v3::{
    Listener, ListenerFilter, listener_filter as filter,
};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::transport_sockets::raw_buffer::v3::RawBuffer;

use super::address_rules::{AddressOf, resolve_ranges};
use super::client_address::use_client_address;
use super::listener::filter_configs;
use super::partial_messages::{ProxyProtocolFilter, ProxyProtocolTransport};
use super::sealed::Sealed;
use super::{listener_filter, transport_socket};

/// The setter for TCP listeners behind a load balancer that sends the PROXY protocol.
pub trait ListenerProxyProtocolExt: Sealed {
    /// Reads a PROXY header of either version from each connection, and closes the connections without one. The filter runs
    /// before the other listener filters, because the TLS inspector would otherwise find no server name.
    ///
    /// **Only your load balancer may be able to reach this listener.** Envoy believes each header, so any other peer could
    /// claim any address.
    ///
    /// Each [`remote_range`](super::remote_range) in the RBAC filters of the listener's present chains then matches the address from
    /// the header. For this, a connection manager with such a rule gets 0 [trusted hops](super::TrustedHopsExt::with_trusted_hops),
    /// unless it has its own. Set the hops yourself to keep a `direct_remote_ip`, which matches the load balancer. The setter does not
    /// reach the overrides of routes, or filters from ECDS.
    ///
    /// Envoy NACKs it on a UDP listener, and gRPC servers do not read the protocol.
    #[must_use]
    fn with_proxy_protocol(self) -> Self;
}

impl ListenerProxyProtocolExt for Listener {
    fn with_proxy_protocol(mut self) -> Self {
        // A second filter would wait for a second header.
        let reader = match self.listener_filters.iter().position(reads_header) {
            Some(position) => self.listener_filters.remove(position),
            None => listener_filter(
                "envoy.filters.listener.proxy_protocol",
                &ProxyProtocolFilter {},
            ),
        };
        self.listener_filters.insert(0, reader);
        // The other end of each connection is now the load balancer, which a private range would admit with all its clients.
        for config in filter_configs(&mut self) {
            resolve_ranges(config, AddressOf::Client);
            if let Ok(mut manager) = config.unpack::<HttpConnectionManager>()
                && use_client_address(&mut manager)
            {
                *config = Any::pack(&manager);
            }
        }
        self
    }
}

fn reads_header(candidate: &ListenerFilter) -> bool {
    match &candidate.config_type {
        Some(filter::ConfigType::TypedConfig(config)) => config.is::<ProxyProtocolFilter>(),
        _ => false,
    }
}

/// The setter for clusters whose endpoints expect the PROXY protocol.
pub trait ClusterProxyProtocolExt: Sealed {
    /// Starts each connection to an endpoint with a PROXY header that names the client. If the listener has read such a header,
    /// Envoy passes its address on. The connections of health checks have a header too.
    ///
    /// The header precedes the TLS handshake, whether you call [`with_tls`](super::ClusterExt::with_tls) before or after this
    /// setter. It also precedes the sockets that the cluster has in `transport_socket_matches` so far.
    ///
    /// An endpoint that does not expect the header reads it as data from the client. HTTP clients no longer share the connections
    /// to an endpoint, so prefer `x-forwarded-for` for them. gRPC clients NACK it, and UDP datagrams get no header.
    #[must_use]
    fn with_proxy_protocol(self, version: ProxyProtocolVersion) -> Self;
}

impl ClusterProxyProtocolExt for Cluster {
    fn with_proxy_protocol(mut self, version: ProxyProtocolVersion) -> Self {
        self.transport_socket = Some(behind_header(self.transport_socket.take(), version));
        for entry in &mut self.transport_socket_matches {
            entry.transport_socket = Some(behind_header(entry.transport_socket.take(), version));
        }
        self
    }
}

/// The format of the PROXY header that an endpoint expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProxyProtocolVersion {
    /// A line of text.
    V1,
    /// The binary format.
    V2,
}

/// A socket that sends the header, and then continues as `present`. Without a socket, it continues in plain text.
fn behind_header(
    present: Option<TransportSocket>,
    version: ProxyProtocolVersion,
) -> TransportSocket {
    let mut wrapper = match present.as_ref().and_then(as_wrapper) {
        Some(wrapper) => wrapper,
        None => ProxyProtocolTransport {
            transport_socket: Some(present.unwrap_or_else(plain_text)),
            ..ProxyProtocolTransport::default()
        },
    };
    let version = match version {
        ProxyProtocolVersion::V1 => Version::V1,
        ProxyProtocolVersion::V2 => Version::V2,
    };
    wrapper.config.get_or_insert_default().set_version(version);
    packed(&wrapper)
}

/// The socket of a cluster that changes from `present` to `next`, and keeps sending its PROXY header if it has one.
pub(super) fn keeping_header(
    present: Option<&TransportSocket>,
    next: TransportSocket,
) -> TransportSocket {
    let Some(mut wrapper) = present.and_then(as_wrapper) else {
        return next;
    };
    wrapper.transport_socket = Some(next);
    packed(&wrapper)
}

fn as_wrapper(candidate: &TransportSocket) -> Option<ProxyProtocolTransport> {
    let socket::ConfigType::TypedConfig(config) = candidate.config_type.as_ref()?;
    config.unpack().ok()
}

fn packed(wrapper: &ProxyProtocolTransport) -> TransportSocket {
    transport_socket("envoy.transport_sockets.upstream_proxy_protocol", wrapper)
}

fn plain_text() -> TransportSocket {
    transport_socket("envoy.transport_sockets.raw_buffer", &RawBuffer {})
}

#[cfg(test)]
mod tests {
    use portolan_types::envoy::config::cluster::v3::cluster::TransportSocketMatch;
    use portolan_types::envoy::config::core::v3::CidrRange;
    use portolan_types::envoy::config::listener::v3::{Filter, FilterChain, filter as network};
    use portolan_types::envoy::config::rbac::v3::principal::Identifier;
    use portolan_types::envoy::config::rbac::v3::{Policy, Principal};

    use super::ProxyProtocolVersion::{V1, V2};
    use super::*;
    use crate::build::setters::*;
    use crate::build::{self, eds_cluster, filter_chain, listener, upstream_tls};

    fn inner(outer: Option<&TransportSocket>) -> Option<TransportSocket> {
        as_wrapper(outer?)?.transport_socket
    }

    #[test]
    fn a_listener_reads_one_header_before_it_inspects_tls() {
        let chain = filter_chain([]).with_server_names(["db.example"]);
        let listener = listener("l", ([0, 0, 0, 0], 443).into(), [chain]).with_proxy_protocol();
        let order: Vec<_> = listener.listener_filters.iter().map(reads_header).collect();
        assert_eq!(order, [true, false]);
        let mut reversed = listener.clone();
        reversed.listener_filters.reverse();
        assert_eq!(reversed.with_proxy_protocol(), listener);
    }

    #[test]
    fn the_header_precedes_tls_in_any_order_of_setters() {
        let tls = upstream_tls("db.example", "ca");
        let only_tls = eds_cluster("db").with_tls(&tls);
        let both = eds_cluster("db").with_proxy_protocol(V2).with_tls(&tls);
        assert_eq!(
            inner(both.transport_socket.as_ref()),
            only_tls.transport_socket
        );
        assert_eq!(only_tls.with_proxy_protocol(V2), both);
    }

    #[test]
    fn a_second_call_replaces_the_version_of_the_header() {
        let first = eds_cluster("db").with_proxy_protocol(V1);
        let second = eds_cluster("db").with_proxy_protocol(V2);
        assert_ne!(first, second);
        assert_eq!(first.with_proxy_protocol(V2), second);
    }

    #[test]
    fn the_header_also_precedes_matched_sockets() {
        let mut cluster = eds_cluster("db").with_tls(&upstream_tls("db.example", "ca"));
        let tls = cluster.transport_socket.take();
        cluster.transport_socket_matches = vec![TransportSocketMatch {
            transport_socket: tls.clone(),
            ..TransportSocketMatch::default()
        }];
        let cluster = cluster.with_proxy_protocol(V2);
        let matched = cluster.transport_socket_matches[0]
            .transport_socket
            .as_ref();
        assert_eq!(inner(matched), tls);
        assert_eq!(inner(cluster.transport_socket.as_ref()), Some(plain_text()));
    }

    fn private() -> [(&'static str, Policy); 1] {
        let range = build::remote_range([10, 0, 0, 0].into(), 8);
        [("private", build::rbac_policy([range]))]
    }

    fn guarded(policies: [(&str, Policy); 1]) -> HttpConnectionManager {
        build::http_connection_manager("routes").with_filter("rbac", &build::rbac(policies))
    }

    fn listener_of(chain: FilterChain) -> Listener {
        listener("l", ([0, 0, 0, 0], 80).into(), [chain])
    }

    fn http(manager: &HttpConnectionManager) -> Listener {
        listener_of(build::http_filter_chain(manager))
    }

    #[test]
    fn http_rules_read_the_header_as_with_0_trusted_hops() {
        let limited = guarded(private()).with_filter("limit", &build::global_rate_limit("d", "c"));
        for manager in [guarded(private()), limited] {
            let explicit = http(&manager.clone().with_trusted_hops(0));
            let expected = explicit.clone().with_proxy_protocol();
            assert_eq!(expected.filter_chains, explicit.filter_chains);
            assert_eq!(http(&manager).with_proxy_protocol(), expected);

            let expected = expected.with_edge_settings();
            assert_eq!(
                http(&manager).with_proxy_protocol().with_edge_settings(),
                expected
            );
            assert_eq!(
                http(&manager).with_edge_settings().with_proxy_protocol(),
                expected
            );
        }
    }

    #[test]
    fn a_manager_keeps_its_bytes_if_it_has_no_range_or_chooses_its_hops() {
        let balancers = Principal {
            identifier: Some(Identifier::DirectRemoteIp(CidrRange::default())),
        };
        for manager in [
            guarded([("cart", build::rbac_policy([build::authenticated("cart")]))]),
            guarded([("balancers", build::rbac_policy([balancers]))]).with_trusted_hops(0),
            guarded(private()).with_trusted_hops(2),
        ] {
            let before = http(&manager);
            assert_eq!(
                before.clone().with_proxy_protocol().filter_chains,
                before.filter_chains
            );
        }
    }

    #[test]
    fn network_rules_read_the_header_and_keep_their_other_fields() {
        const DELAY_DENY: &[u8] = b"\x42\x02\x08\x01";
        let patched = |mut rules: Filter| {
            if let Some(network::ConfigType::TypedConfig(config)) = &mut rules.config_type {
                config.value = [&config.value[..], DELAY_DENY].concat().into();
            }
            filter_chain([rules])
        };
        let expected = patched(build::network_rbac_with_proxy_protocol("l", private()));
        for chain in [
            patched(build::network_rbac("l", private())),
            expected.clone(),
        ] {
            assert_eq!(
                listener_of(chain).with_proxy_protocol().filter_chains[0],
                expected
            );
        }
    }
}
