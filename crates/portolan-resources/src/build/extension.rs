use portolan_types::Any;
use portolan_types::envoy::config::accesslog::v3::{AccessLog, access_log as log};
use portolan_types::envoy::config::core::v3::{TransportSocket, transport_socket as socket};
use portolan_types::envoy::config::listener::v3::{
    Filter, ListenerFilter, filter as network, listener_filter as listener,
};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpFilter, http_filter as http,
};
use prost::{Message, Name};

use super::address_rules::{AddressOf, resolve_ranges};

/// Any message as an HTTP filter. Routes refer to `name` when they override the configuration, see
/// [`RouteScopeExt`](super::RouteScopeExt).
///
/// Like all builders that take any message, it uses an [`Any`] as it is. `portolan::files::typed_config` reads one from YAML.
#[must_use]
pub fn http_filter<M: Message + Name>(name: impl Into<String>, config: &M) -> HttpFilter {
    HttpFilter {
        name: name.into(),
        config_type: Some(http::ConfigType::TypedConfig(packed_for_http(config))),
        ..HttpFilter::default()
    }
}

/// Any message as a network filter.
#[must_use]
pub fn network_filter<M: Message + Name>(name: impl Into<String>, config: &M) -> Filter {
    Filter {
        name: name.into(),
        config_type: Some(network::ConfigType::TypedConfig(packed(config))),
    }
}

/// Any message as a listener filter, such as the TLS inspector.
#[must_use]
pub fn listener_filter<M: Message + Name>(name: impl Into<String>, config: &M) -> ListenerFilter {
    ListenerFilter {
        name: name.into(),
        config_type: Some(listener::ConfigType::TypedConfig(packed(config))),
        ..ListenerFilter::default()
    }
}

/// Any message as a transport socket. For TLS, use [`FilterChainExt::with_tls`](super::FilterChainExt::with_tls) and
/// [`ClusterExt::with_tls`](super::ClusterExt::with_tls).
#[must_use]
pub fn transport_socket<M: Message + Name>(name: impl Into<String>, config: &M) -> TransportSocket {
    TransportSocket {
        name: name.into(),
        config_type: Some(socket::ConfigType::TypedConfig(packed(config))),
    }
}

/// Any message as an access logger.
#[must_use]
pub fn access_log<M: Message + Name>(name: impl Into<String>, config: &M) -> AccessLog {
    AccessLog {
        name: name.into(),
        config_type: Some(log::ConfigType::TypedConfig(packed(config))),
        ..AccessLog::default()
    }
}

/// The configuration of an HTTP filter, or its override. Only here is it known whether a range admits or refuses its clients.
pub(super) fn packed_for_http<M: Message + Name>(config: &M) -> Any {
    let mut config = packed(config);
    resolve_ranges(&mut config, AddressOf::Unknown);
    config
}

/// An `Any` is the configuration itself. No extension takes an `Any` in an `Any`.
pub(super) fn packed<M: Message + Name>(config: &M) -> Any {
    let outer = Any::pack(config);
    if M::NAME == Any::NAME
        && let Ok(inner) = outer.unpack::<Any>()
    {
        return inner;
    }
    outer
}
