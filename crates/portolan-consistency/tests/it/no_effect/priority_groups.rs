//! The clusters of a `priority_group` specifier are known, and so are those of a failover.

#![expect(clippy::unwrap_used, reason = "fixtures fail by panicking")]

use portolan_consistency::{Checks, FindingKind, Report};
use portolan_core::Resource;
use portolan_core::well_known::ROUTE;
use portolan_resources::build;
use portolan_resources::build::all_setters::*;
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::route::v3::RouteConfiguration;
use prost::Message as _;

use super::parts::*;
use crate::failover::built;
use crate::world::{resource, snapshot};

const KEYS: &str = r#"[@ext.filters.http.api_key_auth.v3.ApiKeyAuthPerRoute] { credentials { key: "k" client: "c" } }"#;
const MUTATION: &str = "[@ext.filters.http.header_mutation.v3.HeaderMutation] {}";
const MUTATION_OF_ROUTE: &str = r#"[@ext.filters.http.header_mutation.v3.HeaderMutationPerRoute] { mutations { request_mutations { remove: "a" } } }"#;

/// A host with this override fails over to the cluster `web`, which has these fields. The listener has only the router.
fn check_failover(checks: &Checks, of_host: &str, of_web: &str) -> Report {
    let pool = build::eds_cluster("pool").with_credential("authorization", "key");
    let backend = Cluster::decode(web(of_web).body()).unwrap();
    let failover = build::failover("chat", [&pool, &backend]).unwrap();
    let table = resource(&ROUTE, "r", &host("*", of_host));
    let mut table = RouteConfiguration::decode(table.body()).unwrap();
    table.virtual_hosts[0].routes.push(failover.route("/"));
    let mut resources = vec![listener(""), built(&table), built(&pool), web(of_web)];
    resources.extend(failover.clusters().iter().map(built));
    checks.check(&snapshot::<7>(resources.try_into().unwrap()))
}

fn to_groups(of_specifier: &str, of_action: &str) -> String {
    format!(
        r#"route {{ {of_action} inline_cluster_specifier_plugin {{ extension {{ name: "groups" typed_config {{
            [@ext.router.cluster_specifiers.priority_group.v3.PriorityGroupClusterSpecifier] {{
                priority_groups {{ name: "first" clusters {{ cluster_name: "web" weight {{ value: 1 }} }} }} {of_specifier}
            }}
        }} }} }} }}"#
    )
}

#[test]
fn keys_without_their_filter_are_an_error_beside_a_failover() {
    for checks in [Checks::default(), all_checks()] {
        let report = check_failover(&checks, &entry("keys", KEYS), "");
        assert_eq!(report.count(FindingKind::NoEffect), 1, "{report}");
    }
}

#[test]
fn an_override_can_be_for_the_upstream_filter_of_a_failovers_backend() {
    // The builders find the options only under their usual key.
    let usual_key = r#"key: "envoy.extensions.upstreams.http.v3.HttpProtocolOptions""#;
    let backend = protocol(&filter("headers", MUTATION)).replace(r#"key: "http""#, usual_key);
    for (key, count) in [("headers", 0), ("other", 1)] {
        let report = check_failover(&all_checks(), &entry(key, MUTATION_OF_ROUTE), &backend);
        let advisories = report.advisories();
        assert_eq!(advisories.len(), count, "{key}: {advisories:?}");
        assert_eq!(report.count(FindingKind::NoEffect), 0, "{report}");
    }
}

#[test]
fn groups_that_a_filter_can_replace_are_unknown() {
    let with = |of_specifier: &str| -> [Resource; 3] {
        let (action, cors) = (to_groups(of_specifier, ""), entry("cors", CORS_POLICY));
        [listener(""), routes(&format!("{action} {cors}")), web("")]
    };
    assert_found(with(""), "Envoy ignores the override");
    assert_silent(with(r#"override_metadata_namespace: "groups""#));
}

#[test]
fn a_hash_is_for_the_balancer_or_for_the_choice_in_a_group() {
    let hash = r#"hash_policy { header { header_name: "user" } }"#;
    let with = |of_specifier: &str, of_web: &str| {
        let table = routes(&to_groups(of_specifier, hash));
        [listener(""), table, web(of_web)]
    };
    assert_found(with("", ""), "balances without a hash");
    assert_silent(with("", "lb_policy: MAGLEV"));
    assert_silent(with("use_hash_policy { value: true }", ""));
}
