use std::net::SocketAddr;

use portolan_types::Any;
use portolan_types::envoy::config::core::v3::address::Address;
use portolan_types::envoy::config::core::v3::socket_address::Protocol;
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::xds::core::v3::TypedExtensionConfig;
use portolan_types::xds::r#type::matcher::v3::Matcher;
use portolan_types::xds::r#type::matcher::v3::matcher::{OnMatch, on_match};

use super::partial_messages::{UdpProxy, UdpRoute};
use super::{listener, listener_filter};

/// A UDP listener that proxies all datagrams to `cluster`, and the replies back. A TCP listener can have the same address.
///
/// The datagrams from one address and port are a session, which keeps its endpoint and ends after a minute without a datagram.
/// **A cluster has at most 1,024 sessions, and Envoy drops the datagrams of further clients.** DNS clients use a new port for each
/// query, so raise [`with_max_connections`](super::ClusterExt::with_max_connections) for them.
///
/// Envoy drops datagrams above 1,500 bytes unless you [raise the limit](super#from-task-to-patch).
///
/// Envoy logs a warning that the proxy's `matcher` is a work in progress. The only other field for the cluster is deprecated.
#[must_use]
pub fn udp_listener(
    name: impl Into<String>,
    address: SocketAddr,
    cluster: impl Into<String>,
) -> Listener {
    let mut listener = listener(name, address, []);
    if let Some(address) = &mut listener.address
        && let Some(Address::SocketAddress(socket)) = &mut address.address
    {
        socket.set_protocol(Protocol::Udp);
    }
    let proxy = UdpProxy {
        stat_prefix: listener.name.clone(),
        matcher: Some(always_to(cluster.into())),
    };
    let filter = listener_filter("envoy.filters.udp_listener.udp_proxy", &proxy);
    listener.listener_filters.push(filter);
    listener
}

/// Envoy has deprecated the proxy's field `cluster`, in favour of a matcher.
fn always_to(cluster: String) -> Matcher {
    let route = TypedExtensionConfig {
        name: "route".to_owned(),
        typed_config: Some(Any::pack(&UdpRoute { cluster })),
    };
    Matcher {
        on_no_match: Some(Box::new(OnMatch {
            on_match: Some(on_match::OnMatch::Action(route)),
            ..OnMatch::default()
        })),
        ..Matcher::default()
    }
}
