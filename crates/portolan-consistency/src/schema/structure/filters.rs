use std::collections::BTreeSet;

use super::body::{Body, NamedField};
use super::header_limits;
use super::reporter::Reporter;
use crate::schema::messages::message_named;

pub(super) const NETWORK_FILTERS: NamedField = NamedField("filters", 3);
pub(super) const HTTP_FILTERS: NamedField = NamedField("http_filters", 5);
pub(super) const UPGRADE_CONFIGS: NamedField = NamedField("upgrade_configs", 23);
pub(super) const UPGRADE_TYPE: NamedField = NamedField("upgrade_type", 1);
pub(super) const UPGRADE_FILTERS: NamedField = NamedField("filters", 2);
pub(super) const STRIP_MATCHING_PORT: NamedField = NamedField("strip_matching_host_port", 39);
pub(super) const STRIP_ANY_PORT: NamedField = NamedField("strip_any_host_port", 42);
pub(super) const TRUSTED_HOPS: NamedField = NamedField("xff_num_trusted_hops", 19);
pub(super) const USE_REMOTE_ADDRESS: NamedField = NamedField("use_remote_address", 14);
pub(super) const IP_DETECTION: NamedField = NamedField("original_ip_detection_extensions", 46);
/// These fields have the same numbers in network filters and HTTP filters.
pub(super) const NAME: NamedField = NamedField("name", 1);
pub(super) const TYPED_CONFIG: NamedField = NamedField("typed_config", 4);
pub(super) const DISABLED: NamedField = NamedField("disabled", 7);

/// The filters that end a chain. Others pass connections or requests on to the next filter.
pub(super) const TERMINAL: &[&str] = &[
    "envoy.extensions.filters.http.mcp_router.v3.McpRouter",
    "envoy.extensions.filters.http.router.v3.Router",
    "envoy.extensions.filters.network.direct_response.v3.Config",
    "envoy.extensions.filters.network.dubbo_proxy.v3.DubboProxy",
    "envoy.extensions.filters.network.echo.v3.Echo",
    "envoy.extensions.filters.network.generic_proxy.v3.GenericProxy",
    "envoy.extensions.filters.network.http_connection_manager.v3.EnvoyMobileHttpConnectionManager",
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
    "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy",
    "envoy.extensions.filters.network.reverse_tunnel.v3.DrainAwareHttpConnectionManager",
    "envoy.extensions.filters.network.reverse_tunnel.v3.ReverseTunnel",
    "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy",
    "envoy.extensions.filters.network.thrift_proxy.v3.ThriftProxy",
];

/// Packages of filters whose configuration or build decides whether they end a chain.
const UNDECIDED: [&str; 3] = [".dynamic_modules.", ".wasm.", ".v3alpha."];

pub(super) fn network(chain: Body<'_>, reporter: &mut Reporter<'_>) {
    order(chain.all(NETWORK_FILTERS), "filters", "TCP proxy", reporter);
}

pub(super) fn http(manager: Body<'_>, reporter: &mut Reporter<'_>) {
    let manager = manager.indexed();
    order(
        manager.all(HTTP_FILTERS),
        "http_filters",
        "router",
        reporter,
    );
    if let Some((at, last)) = manager.all(HTTP_FILTERS).enumerate().last()
        && last.number(DISABLED) != 0
        && is_terminal(last) == Some(true)
    {
        let path = format!("http_filters[{at}].disabled");
        reporter.envoy(path, "the last filter cannot be disabled", "enable it");
    }
    let mut kinds = BTreeSet::new();
    for (at, upgrade) in manager.all(UPGRADE_CONFIGS).enumerate() {
        let path = format!("upgrade_configs[{at}]");
        order(
            upgrade.all(UPGRADE_FILTERS),
            &format!("{path}.filters"),
            "router",
            reporter,
        );
        let kind = upgrade.text(UPGRADE_TYPE);
        if !kinds.insert(kind.to_ascii_lowercase()) {
            reporter.envoy(
                path,
                format!("repeats the upgrade type {kind:?}"),
                "remove one of them",
            );
        }
    }
    exclusions(manager, reporter);
    header_limits::manager(manager, reporter);
}

/// Finds options of a connection manager that exclude each other.
fn exclusions(manager: Body<'_>, reporter: &mut Reporter<'_>) {
    let uses_remote_address = manager.wrapped(USE_REMOTE_ADDRESS).unwrap_or_default() != 0;
    if uses_remote_address && manager.has(IP_DETECTION) {
        let remedy = "use one of them";
        reporter.envoy(IP_DETECTION.0, "excludes use_remote_address", remedy);
    }
    for (one, other) in [
        (STRIP_MATCHING_PORT, STRIP_ANY_PORT),
        (TRUSTED_HOPS, IP_DETECTION),
    ] {
        let is_set = |field| manager.number(field) != 0 || manager.message(field).is_some();
        if is_set(one) && is_set(other) {
            reporter.envoy(other.0, format!("excludes {}", one.0), "use one of them");
        }
    }
}

/// Checks that the last filter ends the chain, and no other one does.
fn order<'a>(
    filters: impl Iterator<Item = Body<'a>>,
    path: &str,
    usual: &'static str,
    reporter: &mut Reporter<'_>,
) {
    let mut filters = filters.enumerate().peekable();
    while let Some((at, filter)) = filters.next() {
        let name = filter.text(NAME);
        let place = || format!("{path}[{at}]");
        match (is_terminal(filter), filters.peek()) {
            (Some(true), Some(_)) => reporter.envoy(
                place(),
                format!("{name:?} must be the last filter, since it passes nothing on"),
                "move it to the end, and remove other filters of this kind",
            ),
            (Some(false), None) => reporter.envoy(
                place(),
                format!("{name:?} cannot be the last filter, since it passes everything on"),
                match usual {
                    "router" => "add the router as the last filter",
                    _ => "add a filter that ends the chain, such as the TCP proxy",
                },
            ),
            _ => {}
        }
    }
}

/// Whether a filter ends its chain. `None`: its type is unknown, or it is discovered.
fn is_terminal(filter: Body<'_>) -> Option<bool> {
    let (name, _) = filter.any(TYPED_CONFIG)?;
    if UNDECIDED.iter().any(|part| name.contains(part)) {
        return None;
    }
    let is_known = name.starts_with("envoy.extensions.filters.") && message_named(name).is_some();
    if TERMINAL.contains(&name) {
        return Some(true);
    }
    is_known.then_some(false)
}
