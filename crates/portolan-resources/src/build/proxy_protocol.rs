//! The PROXY protocol, with which a TCP proxy passes on the address of its client.

use portolan_types::Any;
use portolan_types::envoy::config::core::v3::proxy_protocol_config::Version;
use portolan_types::envoy::config::core::v3::{TransportSocket, transport_socket as socket};
use portolan_types::envoy::config::listener::v3::{
    Listener, ListenerFilter, listener_filter as filter,
};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::transport_sockets::raw_buffer::v3::RawBuffer;

use super::address_rules::{AddressOf, resolve_ranges};
use super::client_address::use_client_address;
use super::network_filters::filter_configs;
use super::partial_messages::{ProxyProtocolFilter, ProxyProtocolTransport};
use super::{listener_filter, transport_socket};

pub(super) fn reading_header(mut listener: Listener) -> Listener {
    // A second filter would wait for a second header.
    let reader = match listener.listener_filters.iter().position(reads_header) {
        Some(position) => listener.listener_filters.remove(position),
        None => listener_filter(
            "envoy.filters.listener.proxy_protocol",
            &ProxyProtocolFilter {},
        ),
    };
    listener.listener_filters.insert(0, reader);
    // The other end of each connection is now the load balancer, which a private range would admit with all its clients.
    for config in filter_configs(&mut listener) {
        resolve_ranges(config, AddressOf::Client);
        if let Ok(mut manager) = config.unpack::<HttpConnectionManager>()
            && use_client_address(&mut manager)
        {
            *config = Any::pack(&manager);
        }
    }
    listener
}

fn reads_header(candidate: &ListenerFilter) -> bool {
    match &candidate.config_type {
        Some(filter::ConfigType::TypedConfig(config)) => config.is::<ProxyProtocolFilter>(),
        _ => false,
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
pub(super) fn behind_header(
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

/// The configuration of a cluster's socket, or of the socket behind its PROXY header.
pub(super) fn config_behind_header(outer: &TransportSocket) -> Option<Any> {
    let inner = match as_wrapper(outer) {
        Some(wrapper) => wrapper.transport_socket?,
        None => outer.clone(),
    };
    let socket::ConfigType::TypedConfig(config) = inner.config_type?;
    Some(config)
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
    use crate::build::all_setters::*;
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
        let for_overrides = guarded([("none", build::rbac_policy([]))]);
        for manager in [guarded(private()), limited, for_overrides] {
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
    fn a_manager_keeps_its_bytes_if_it_has_no_rbac_filter_or_chooses_its_hops() {
        let balancers = Principal {
            identifier: Some(Identifier::DirectRemoteIp(CidrRange::default())),
        };
        for manager in [
            build::http_connection_manager("routes").with_filter("cors", &build::cors()),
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
