//! The parts of a listener that must fit its transport: TCP, plain UDP or QUIC.
//!
//! The usual mistake is a TLS listener that was copied for HTTP/3, and kept a part that only works on TCP. Each rule names the
//! function of Envoy that enforces it.

use super::body::{Body, NamedField};
use super::extension_kinds::{Kind, kind_of};
use super::extensions::{CONFIG_3, CONFIG_4, DISCOVERY_5};
use super::filters::NETWORK_FILTERS;
use super::listeners::{ADDRESS, DEFAULT_FILTER_CHAIN, FILTER_CHAINS, is_udp};
use super::reporter::Reporter;
use super::tls::{ALPN_PROTOCOLS, COMMON_TLS_CONTEXT};
use crate::schema::messages::message_named;

pub(super) const API_LISTENER: NamedField = NamedField("api_listener", 19);
pub(super) const FCDS_CONFIG: NamedField = NamedField("fcds_config", 36);
pub(super) const LISTENER_FILTERS: NamedField = NamedField("listener_filters", 9);
pub(super) const UDP_CONFIG: NamedField = NamedField("udp_listener_config", 18);
pub(super) const BALANCE_CONFIG: NamedField = NamedField("connection_balance_config", 20);
pub(super) const ENABLE_MPTCP: NamedField = NamedField("enable_mptcp", 30);
pub(super) const QUIC_OPTIONS: NamedField = NamedField("quic_options", 7);
pub(super) const TRANSPORT_SOCKET: NamedField = NamedField("transport_socket", 6);
pub(super) const TYPE_URLS: NamedField = NamedField("type_urls", 4);
pub(super) const CODEC_TYPE: NamedField = NamedField("codec_type", 1);

pub(super) const MANAGER: &str =
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
const QUIC_SOCKET: &str = "envoy.extensions.transport_sockets.quic.v3.QuicDownstreamTransport";
const TCP_FILTERS: &str = "envoy.extensions.filters.listener.";
const UDP_FILTERS: &str = "envoy.extensions.filters.udp.";

const TLS_CONTEXT: NamedField = NamedField("downstream_tls_context", 1);

/// The sockets of a listener that wrap another one, with the field that has it.
const WRAPPERS: [(&str, NamedField); 2] = [
    (
        "envoy.extensions.transport_sockets.tap.v3.Tap",
        NamedField("transport_socket", 2),
    ),
    (
        "envoy.extensions.transport_sockets.tcp_stats.v3.Config",
        NamedField("transport_socket", 1),
    ),
];

#[cfg(test)]
pub(super) const SOCKET_FIELDS: &[(&str, &[NamedField])] = &[
    (QUIC_SOCKET, &[TLS_CONTEXT]),
    (WRAPPERS[0].0, &[WRAPPERS[0].1]),
    (WRAPPERS[1].0, &[WRAPPERS[1].1]),
];

/// The value of `HTTP3` in `codec_type`.
const HTTP3: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transport {
    /// Also a pipe or an internal listener.
    Tcp,
    /// UDP without `quic_options`.
    PlainUdp,
    Quic,
}

impl Transport {
    fn of(listener: Body<'_>) -> Self {
        if !listener.message(ADDRESS).is_some_and(is_udp) {
            Self::Tcp
        } else if has_quic_options(listener) {
            Self::Quic
        } else {
            Self::PlainUdp
        }
    }

    /// The transport of one of Envoy's listener filters, none of which is for QUIC. `None` for any other message, because a
    /// third party's filter or a newer one can be for any transport.
    fn of_filter(message: &str) -> Option<Self> {
        message_named(message)?;
        if message.starts_with(TCP_FILTERS) {
            Some(Self::Tcp)
        } else if message.starts_with(UDP_FILTERS) {
            Some(Self::PlainUdp)
        } else {
            None
        }
    }

    fn text(self) -> &'static str {
        match self {
            Self::Tcp => "TCP",
            Self::PlainUdp => "plain UDP",
            Self::Quic => "QUIC",
        }
    }
}

pub(super) fn listener(listener: Body<'_>, reporter: &mut Reporter<'_>) {
    let listener = listener.indexed();
    // gRPC reads no codec and has no UDP listeners, and Envoy discards an API listener.
    if !reporter.is_for_envoy || listener.has(API_LISTENER) {
        return;
    }
    let transport = Transport::of(listener);
    for (at, filter) in listener.all(LISTENER_FILTERS).enumerate() {
        listener_filter(filter, at, transport, reporter);
    }
    // `ListenerImpl::validateConfig`
    if transport != Transport::Tcp && listener.number(ENABLE_MPTCP) != 0 {
        reporter.envoy(ENABLE_MPTCP.0, "needs a TCP listener", "remove it");
    }
    match transport {
        Transport::Tcp => {
            tcp(listener, reporter);
            codecs(listener, transport, reporter);
        }
        Transport::PlainUdp => plain_udp(listener, reporter),
        Transport::Quic => {
            quic(listener, reporter);
            codecs(listener, transport, reporter);
        }
    }
}

/// `ListenerImpl::createListenerFilterFactories` looks a filter up in the registry of the listener's transport.
fn listener_filter(filter: Body<'_>, at: usize, transport: Transport, reporter: &mut Reporter<'_>) {
    if let Some((message, _)) = filter.any(CONFIG_3) {
        filter_type(message, at, CONFIG_3, transport, reporter);
    }
    let Some(discovery) = filter.message(DISCOVERY_5) else {
        return;
    };
    // `ProdListenerComponentFactory::createUdpListenerFilterFactoryListImpl`
    if transport == Transport::PlainUdp {
        reporter.envoy(
            format!("listener_filters[{at}].config_discovery"),
            "is not supported on a plain UDP listener",
            "put the configuration into typed_config",
        );
        return;
    }
    for url in discovery.all(TYPE_URLS) {
        if let Some((_, message)) = url.as_text().rsplit_once('/') {
            filter_type(message, at, DISCOVERY_5, transport, reporter);
        }
    }
}

/// `field` is the field of the listener filter that names `message`.
fn filter_type(
    message: &str,
    at: usize,
    field: NamedField,
    transport: Transport,
    reporter: &mut Reporter<'_>,
) {
    let Some(needed) = Transport::of_filter(message) else {
        return;
    };
    if needed == transport {
        return;
    }
    let remedy = match (needed, transport) {
        (Transport::Tcp, Transport::Quic) => {
            "remove the filter; a QUIC listener reads server names without the TLS inspector"
        }
        (Transport::PlainUdp, Transport::Tcp) => "set the address's protocol to UDP",
        _ => "remove the filter",
    };
    let says = format!(
        "{message} only works on {}, and this listener uses {}",
        needed.text(),
        transport.text()
    );
    reporter.envoy(format!("listener_filters[{at}].{}", field.0), says, remedy);
}

/// Envoy's validation accepts the QUIC socket on TCP. A running Envoy crashes when a connection selects such a chain, because
/// the socket's factory cannot create a TCP socket.
fn tcp(listener: Body<'_>, reporter: &mut Reporter<'_>) {
    for (at, chain) in chains(listener) {
        let socket = chain.message(TRANSPORT_SOCKET);
        if socket.and_then(innermost_type) == Some(QUIC_SOCKET) {
            reporter.envoy(
                format!("{}.transport_socket", chain_path(at)),
                "must not be a QuicDownstreamTransport on a TCP listener, where it crashes Envoy",
                "use a DownstreamTlsContext, or for HTTP/3 set the address's protocol to UDP",
            );
        }
    }
}

/// The type of a socket, or of the socket inside its wrappers.
fn innermost_type(mut socket: Body<'_>) -> Option<&str> {
    loop {
        let (message, config) = socket.any(CONFIG_3)?;
        let Some((_, inner)) = WRAPPERS.iter().find(|(wrapper, _)| *wrapper == message) else {
            return Some(message);
        };
        socket = config.message(*inner)?;
    }
}

/// `ListenerImpl::validateFilterChains`
fn plain_udp(listener: Body<'_>, reporter: &mut Reporter<'_>) {
    for field in [FILTER_CHAINS, DEFAULT_FILTER_CHAIN] {
        if listener.has(field) {
            reporter.envoy(
                field.0,
                "must not be set on a UDP listener without quic_options",
                "for HTTP/3, set udp_listener_config.quic_options; plain UDP uses only listener_filters",
            );
        }
    }
}

fn quic(listener: Body<'_>, reporter: &mut Reporter<'_>) {
    // `ListenerImpl::buildUdpListenerFactory`
    if listener.has(BALANCE_CONFIG) {
        let says = "is not supported on a QUIC listener";
        reporter.envoy(BALANCE_CONFIG.0, says, "remove it");
    }
    // `ListenerImpl::validateFilterChains`
    if chains(listener).next().is_none() && !listener.has(FCDS_CONFIG) {
        let says = "must not be empty on a QUIC listener";
        reporter.envoy(FILTER_CHAINS.0, says, "add a filter chain");
    }
    for (at, chain) in chains(listener) {
        quic_chain(chain, at, reporter);
    }
}

/// `ListenerFilterChainFactoryBuilder::buildFilterChainInternal`
fn quic_chain(chain: Body<'_>, at: Option<usize>, reporter: &mut Reporter<'_>) {
    if !chain.message(TRANSPORT_SOCKET).is_some_and(may_be_quic) {
        reporter.envoy(
            format!("{}.transport_socket", chain_path(at)),
            "must be a QuicDownstreamTransport on a QUIC listener",
            "use that type, with the TLS settings in its downstream_tls_context",
        );
    }
    if chain.message(TRANSPORT_SOCKET).is_some_and(excludes_h3) {
        let context =
            "transport_socket.quic_downstream_transport.downstream_tls_context.common_tls_context";
        reporter.envoy(
            format!("{}.{context}.alpn_protocols", chain_path(at)),
            "must contain h3 on a QUIC listener, or each handshake fails",
            "remove the list, or set it to h3",
        );
    }
    // Envoy compares the type URL itself, so it also rejects a connection manager that is discovered or wrapped.
    let last = chain.all(NETWORK_FILTERS).last();
    let last_config = last.and_then(|filter| filter.any(CONFIG_4));
    if last_config.is_none_or(|(message, _)| message != MANAGER) {
        reporter.envoy(
            format!("{}.filters", chain_path(at)),
            "must end with an HttpConnectionManager on a QUIC listener",
            "put one into the typed_config of the last filter",
        );
    }
}

/// Envoy ACKs such a socket, but `EnvoyQuicServerSession::SelectAlpn` then finds no protocol. Envoy splits each element at its commas.
fn excludes_h3(socket: Body<'_>) -> bool {
    let Some((QUIC_SOCKET, config)) = socket.any(CONFIG_3) else {
        return false;
    };
    let common = config
        .message(TLS_CONTEXT)
        .and_then(|tls| tls.message(COMMON_TLS_CONTEXT));
    let lists = common.unwrap_or(Body::EMPTY).all(ALPN_PROTOCOLS);
    let offered = Vec::from_iter(lists.flat_map(|list| list.as_text().split(',')));
    !matches!(offered[..], [] | [""]) && !offered.contains(&"h3")
}

/// A third party's socket can extend that of QUIC. Another rule reports a socket without a configuration, or with one of
/// another kind.
fn may_be_quic(socket: Body<'_>) -> bool {
    let Some((message, _)) = socket.any(CONFIG_3) else {
        return true;
    };
    let is_envoys_socket =
        kind_of(message) == Some(Kind::TransportSocket) && message_named(message).is_some();
    message == QUIC_SOCKET || !is_envoys_socket
}

/// The constructor of `HttpConnectionManagerConfig` requires HTTP3 exactly if the listener has `quic_options`, even on TCP.
fn codecs(listener: Body<'_>, transport: Transport, reporter: &mut Reporter<'_>) {
    let needs_http3 = has_quic_options(listener);
    let (says, remedy) = match (needs_http3, transport) {
        (false, _) => (
            "can be HTTP3 only on a QUIC listener",
            "use AUTO, or set udp_listener_config.quic_options and the protocol UDP",
        ),
        (true, Transport::Quic) => (
            "must be HTTP3, since the listener has quic_options",
            "set it to HTTP3",
        ),
        (true, _) => (
            "must be HTTP3, since the listener has quic_options",
            "remove quic_options from this TCP listener, or use HTTP3 and the protocol UDP",
        ),
    };
    for (chain_at, chain) in chains(listener) {
        for (at, filter) in chain.all(NETWORK_FILTERS).enumerate() {
            let Some((MANAGER, manager)) = filter.any(CONFIG_4) else {
                continue;
            };
            // The walk has not merged this inner message yet, and the last value of a field counts.
            let is_http3 = manager.numbers(CODEC_TYPE).last() == Some(HTTP3);
            if is_http3 != needs_http3 {
                let chain = chain_path(chain_at);
                let path = format!("{chain}.filters[{at}].http_connection_manager.codec_type");
                reporter.envoy(path, says, remedy);
            }
        }
    }
}

fn has_quic_options(listener: Body<'_>) -> bool {
    let config = listener.message(UDP_CONFIG);
    config.is_some_and(|config| config.has(QUIC_OPTIONS))
}

/// Each filter chain with its position in `filter_chains`. The default chain has none.
fn chains(listener: Body<'_>) -> impl Iterator<Item = (Option<usize>, Body<'_>)> {
    let listed = listener.all(FILTER_CHAINS).enumerate();
    let default = listener.message(DEFAULT_FILTER_CHAIN);
    listed
        .map(|(at, chain)| (Some(at), chain))
        .chain(default.map(|chain| (None, chain)))
}

fn chain_path(at: Option<usize>) -> String {
    match at {
        Some(at) => format!("filter_chains[{at}]"),
        None => DEFAULT_FILTER_CHAIN.0.to_owned(),
    }
}
