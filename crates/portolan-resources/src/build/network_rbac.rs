use portolan_types::envoy::config::listener::v3::Filter;
use portolan_types::envoy::config::rbac::v3::Policy;

use super::address_rules::{AddressOf, resolve_policy};
use super::partial_messages::NetworkRbac;
use super::{network_filter, rbac};

/// A network filter that closes the connections that no policy allows. Put it before a [`tcp_proxy`](super::tcp_proxy). `name` is the
/// prefix of its statistics, and each policy has a name.
///
/// **Envoy applies the rules only when the client sends its first byte.** Until then, a denied client receives all that the server sends, such
/// as a greeting or a feed of events. So use this filter only if the server is silent until the client has sent something. With mutual TLS,
/// list the permitted names in `match_typed_subject_alt_names` of the listener instead, which ends the handshake of each other client.
///
/// The rules are part of the listener. After a change, open connections keep the old rules until Envoy's drain time has passed. For
/// HTTP, use [`rbac_per_route`](super::rbac_per_route) instead.
///
/// On a listener [with the PROXY protocol](super::ListenerExt::with_proxy_protocol), a
/// [`remote_range`](super::remote_range) matches the address in the header.
#[must_use]
pub fn network_rbac<S: Into<String>>(
    name: impl Into<String>,
    policies: impl IntoIterator<Item = (S, Policy)>,
) -> Filter {
    let filter = NetworkRbac {
        stat_prefix: name.into(),
        rules: rbac(policies).rules,
    };
    network_filter("envoy.filters.network.rbac", &filter)
}

/// Like [`network_rbac`], but each [`remote_range`](super::remote_range) matches the address in the PROXY header of the connection.
/// Use it where [`with_proxy_protocol`](super::ListenerExt::with_proxy_protocol) cannot reach the filter: in ECDS, or
/// in a chain that you add afterwards. Without the protocol, the address is that of the load balancer.
///
/// **Trust only your own load balancer to send a PROXY header.** Each peer that reaches the listener can claim any address, so
/// close the port to all others. The load balancer must write the header itself, and not forward one from its client.
///
/// No HTTP header changes the result.
///
/// As with `network_rbac`, a denied client receives all that the server sends **until the client's first byte**.
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let office = build::rbac_policy([build::remote_range("192.0.2.0".parse()?, 24)]);
/// let chain = build::filter_chain([
///     build::network_rbac_with_proxy_protocol("db", [("office", office)]),
///     build::tcp_proxy("db", "db"),
/// ]);
/// let listener = build::listener("db", "0.0.0.0:5432".parse()?, [chain]).with_proxy_protocol();
/// # drop(listener);
/// # Ok::<(), std::net::AddrParseError>(())
/// ```
#[must_use]
pub fn network_rbac_with_proxy_protocol<S: Into<String>>(
    name: impl Into<String>,
    policies: impl IntoIterator<Item = (S, Policy)>,
) -> Filter {
    let policies = policies.into_iter().map(|(name, mut policy)| {
        resolve_policy(&mut policy, AddressOf::Client);
        (name, policy)
    });
    network_rbac(name, policies)
}

#[cfg(test)]
mod tests {
    use portolan_types::envoy::config::listener::v3::filter::ConfigType;
    use portolan_types::envoy::config::rbac::v3::rbac::Action;

    use super::*;

    /// Without rules, Envoy would allow each connection.
    #[test]
    fn a_filter_without_policies_has_rules_that_allow_nothing() {
        let filter = network_rbac::<&str>("inbound", []);
        let Some(ConfigType::TypedConfig(config)) = filter.config_type else {
            panic!("{filter:?}");
        };
        let rules = config.unpack::<NetworkRbac>().unwrap().rules.unwrap();
        assert_eq!(rules.action(), Action::Allow);
        assert!(rules.policies.is_empty());
    }
}
