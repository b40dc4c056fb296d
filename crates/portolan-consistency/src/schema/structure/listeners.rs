use std::collections::BTreeSet;
use std::net::IpAddr;

use super::body::{Body, NamedField};
use super::matches::{CHAIN_NAME, is_ip, overlaps};
use super::reporter::Reporter;
use super::udp;

pub(super) const ADDRESS: NamedField = NamedField("address", 2);
pub(super) const ADDITIONAL_ADDRESSES: NamedField = NamedField("additional_addresses", 33);
pub(super) const ADDITIONAL_ADDRESS: NamedField = NamedField("address", 1);
pub(super) const FILTER_CHAINS: NamedField = NamedField("filter_chains", 3);
pub(super) const DEFAULT_FILTER_CHAIN: NamedField = NamedField("default_filter_chain", 25);
pub(super) const FILTER_CHAIN_MATCHER: NamedField = NamedField("filter_chain_matcher", 32);
/// Listeners with one of these fields need no address or no filter chain.
pub(super) const SPECIAL: [NamedField; 3] = [
    NamedField("api_listener", 19),
    NamedField("internal_listener", 27),
    NamedField("fcds_config", 36),
];
pub(super) const SOCKET_ADDRESS: NamedField = NamedField("socket_address", 1);
pub(super) const PROTOCOL: NamedField = NamedField("protocol", 1);
pub(super) const IP: NamedField = NamedField("address", 2);
pub(super) const RESOLVER_NAME: NamedField = NamedField("resolver_name", 5);
pub(super) const IPV4_COMPAT: NamedField = NamedField("ipv4_compat", 6);

pub(super) fn listener(listener: Body<'_>, reporter: &mut Reporter<'_>) {
    let is_special = SPECIAL.iter().any(|field| listener.has(*field));
    match listener.message(ADDRESS) {
        Some(address) => {
            ip(address, "address", reporter);
            dual_stack(address, reporter);
        }
        None if is_special => {}
        None => reporter.envoy("address", "must be set", "set the address to listen on"),
    }
    for (at, additional) in listener.all(ADDITIONAL_ADDRESSES).enumerate() {
        if let Some(address) = additional.message(ADDITIONAL_ADDRESS) {
            let path = format!("additional_addresses[{at}].address");
            ip(address, &path, reporter);
            let first = listener.message(ADDRESS).unwrap_or(Body::EMPTY);
            additional_dual_stack(address, first, &path, reporter);
            if listener.message(ADDRESS).map(is_udp) == Some(!is_udp(address)) {
                let says = "has another protocol than the first address";
                reporter.envoy(path, says, "use one listener for each protocol");
            }
        }
    }
    let has_chains = listener.has(FILTER_CHAINS) || listener.has(DEFAULT_FILTER_CHAIN);
    if !has_chains && !is_special && !listener.message(ADDRESS).is_some_and(is_udp) {
        reporter.envoy("filter_chains", "must not be empty", "add a filter chain");
    }
    udp::listener(listener, reporter);
    if listener.has(FILTER_CHAIN_MATCHER) {
        names(listener, reporter);
    } else {
        overlaps(listener.all(FILTER_CHAINS), reporter);
    }
}

/// Checks that a matcher can choose filter chains by their names.
fn names(listener: Body<'_>, reporter: &mut Reporter<'_>) {
    let mut known = BTreeSet::new();
    for (at, chain) in listener.all(FILTER_CHAINS).enumerate() {
        let name = chain.text(CHAIN_NAME);
        let path = || format!("filter_chains[{at}].name");
        if name.is_empty() {
            let remedy = "set the name that filter_chain_matcher refers to";
            reporter.envoy(
                path(),
                "must be set, since the listener has a filter_chain_matcher",
                remedy,
            );
        } else if !known.insert(name) {
            reporter.envoy(
                path(),
                format!("{name:?} is the name of another filter chain"),
                "rename one of them",
            );
        }
    }
}

fn dual_stack(address: Body<'_>, reporter: &mut Reporter<'_>) {
    if has_ipv4_compat(address) && !allows_ipv4_compat(address) {
        reporter.envoy(
            "address.socket_address.ipv4_compat",
            "needs the address :: or an IPv4-mapped IPv6 address",
            "remove it, or listen on ::",
        );
    }
}

/// Envoy tests the `ipv4_compat` of an additional address against the `first` address, and not against its own.
fn additional_dual_stack(
    address: Body<'_>,
    first: Body<'_>,
    path: &str,
    reporter: &mut Reporter<'_>,
) {
    if !has_ipv4_compat(address) {
        return;
    }
    let path = format!("{path}.socket_address.ipv4_compat");
    let is_ipv6 = ip_of(address).is_some_and(|ip| ip.is_ipv6());
    if !allows_ipv4_compat(first) {
        reporter.envoy(
            path,
            "needs :: as the listener's first address, or an IPv4-mapped IPv6 address with ipv4_compat",
            "remove it, or make :: the first address",
        );
    } else if is_ipv6 && !allows_ipv4_compat(address) && !is_udp(address) {
        // Envoy's validation accepts this. A running Envoy crashes when a worker looks for the socket's IPv4 address.
        reporter.envoy(
            path,
            "needs the address :: or an IPv4-mapped IPv6 address",
            "remove it, because Envoy crashes when it starts this listener",
        );
    }
}

/// Envoy reads an IPv4-mapped address as such only if it has the flag itself. A pipe passes, and so does an unknown address.
fn allows_ipv4_compat(address: Body<'_>) -> bool {
    match ip_of(address) {
        Some(IpAddr::V4(_)) => false,
        Some(IpAddr::V6(ip)) => {
            ip.is_unspecified() || (ip.to_ipv4_mapped().is_some() && has_ipv4_compat(address))
        }
        None => true,
    }
}

fn has_ipv4_compat(address: Body<'_>) -> bool {
    let socket = address.message(SOCKET_ADDRESS);
    socket.is_some_and(|socket| socket.number(IPV4_COMPAT) != 0)
}

/// `None` also if a resolver can turn the text into another address.
fn ip_of(address: Body<'_>) -> Option<IpAddr> {
    let socket = address.message(SOCKET_ADDRESS)?;
    if socket.has(RESOLVER_NAME) {
        return None;
    }
    socket.text(IP).parse().ok()
}

pub(super) fn is_udp(address: Body<'_>) -> bool {
    let socket = address.message(SOCKET_ADDRESS);
    socket.is_some_and(|socket| socket.number(PROTOCOL) == 1)
}

/// Finds an address that is not an IP address, although no resolver is set.
pub(super) fn ip(address: Body<'_>, path: &str, reporter: &mut Reporter<'_>) {
    let Some(socket) = address.message(SOCKET_ADDRESS) else {
        return;
    };
    let text = socket.text(IP);
    // The schema requires an address.
    if !text.is_empty() && !socket.has(RESOLVER_NAME) && !is_ip(text) {
        let path = format!("{path}.socket_address.address");
        reporter.envoy(
            path,
            format!("must be an IP address, and is {text:?}"),
            REMEDY,
        );
    }
}

const REMEDY: &str =
    "use an IP address; only clusters of the type STRICT_DNS or LOGICAL_DNS resolve host names";
