use portolan_types::envoy::config::listener::v3::Filter;
use portolan_types::envoy::config::rbac::v3::Policy;
use portolan_types::envoy::extensions::filters::network::rbac::v3::Rbac;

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
#[must_use]
pub fn network_rbac<S: Into<String>>(
    name: impl Into<String>,
    policies: impl IntoIterator<Item = (S, Policy)>,
) -> Filter {
    let filter = Rbac {
        stat_prefix: name.into(),
        rules: rbac(policies).rules,
        ..Rbac::default()
    };
    network_filter("envoy.filters.network.rbac", &filter)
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
        let rules = config.unpack::<Rbac>().unwrap().rules.unwrap();
        assert_eq!(rules.action(), Action::Allow);
        assert!(rules.policies.is_empty());
    }
}
