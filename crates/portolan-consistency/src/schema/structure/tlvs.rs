//! The TLVs that Envoy adds to a PROXY header, as `parseTLVs` reads them.
//!
//! The checks start at the lists, because the walk drops a TLV's `value` if it merges that message.

use super::body::{Body, NamedField};
use super::reporter::Reporter;

pub(super) const SOCKET: &str = "envoy.config.core.v3.ProxyProtocolConfig";
pub(super) const TCP_PROXY: &str = "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy";

const SOCKET_TLVS: NamedField = NamedField("added_tlvs", 3);
const TCP_PROXY_TLVS: NamedField = NamedField("proxy_protocol_tlvs", 19);
const VALUE: NamedField = NamedField("value", 2);
const FORMAT: NamedField = NamedField("format_string", 3);

#[cfg(test)]
pub(super) const FIELDS: &[(&str, &[NamedField])] = &[
    (SOCKET, &[SOCKET_TLVS]),
    (TCP_PROXY, &[TCP_PROXY_TLVS]),
    ("envoy.config.core.v3.TlvEntry", &[VALUE, FORMAT]),
];

pub(super) fn of_socket(config: Body<'_>, reporter: &mut Reporter<'_>) {
    entries(config, SOCKET_TLVS, reporter);
}

pub(super) fn of_tcp_proxy(proxy: Body<'_>, reporter: &mut Reporter<'_>) {
    entries(proxy, TCP_PROXY_TLVS, reporter);
}

fn entries(owner: Body<'_>, list: NamedField, reporter: &mut Reporter<'_>) {
    for (at, entry) in owner.all(list).enumerate() {
        let has_value = entry
            .message(VALUE)
            .is_some_and(|value| !value.as_bytes().is_empty());
        if has_value == entry.has(FORMAT) {
            reporter.envoy(
                format!("{}[{at}]", list.0),
                "must have either a value or a format_string",
                "set exactly one of them; a value has at least one byte",
            );
        }
    }
}
