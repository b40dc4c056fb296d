//! The changes that close a stale host, and those that leave it open.

use super::*;
use crate::pieces::AccessChange;

/// The resources whose change closes the host `blog`, which uses the JWT requirement `bloggers`.
fn changed_rules(old: &[Text], new: &[Text]) -> String {
    let requirement = r#"typed_per_filter_config { key: "jwt" value {
        [@http.jwt_authn.v3.PerRouteConfig] { requirement_name: "bloggers" } } }"#;
    let with_routes = |resources: &[Text]| {
        let mut all = resources.to_vec();
        if !all.iter().any(|(url, ..)| *url == ROUTE) {
            all.push((ROUTE, "r".into(), String::new()));
        }
        let (_, _, routes) = all.iter_mut().find(|(url, ..)| *url == ROUTE).unwrap();
        *routes += &format!(r#" virtual_hosts {{ name: "blog" domains: "b" {requirement} }}"#);
        snapshot(&all)
    };
    let (old, new) = (with_routes(old), with_routes(new));
    let change = AccessChange::new(&old, &new, ReadMode::Stored(&EnvoyReferences));
    let rules = change.changed_rules(&host("blog"));
    Vec::from_iter(rules.iter().map(|rule| rule.name.as_str())).join(" ")
}

/// Whether a change of the listener's fields closes the host.
fn closes(old: &[String], new: &[String]) -> bool {
    let rules = changed_rules(&[listener("l", "::", old)], &[listener("l", "::", new)]);
    !rules.is_empty()
}

fn matching(matchers: &str, fields: &str) -> String {
    format!("filter_chains {{ filter_chain_match {{ {matchers} }} {fields} }}")
}

fn rbac(policy: &str) -> String {
    let rules = format!(r#"rules {{ policies {{ key: "{policy}" value {{}} }} }}"#);
    http(
        "r",
        &format!("http_filters {{ typed_config {{ [@http.rbac.v3.RBAC] {{ {rules} }} }} }}"),
    )
}

fn tls(certificate: &str, more: &str) -> String {
    format!(
        r#"transport_socket {{ typed_config {{ [@tls.DownstreamTlsContext] {{ common_tls_context {{
            tls_certificate_sds_secret_configs {{ name: "{certificate}" }} }} {more} }} }} }}"#
    )
}

#[test]
fn only_listed_fields_of_a_connection_manager_are_harmless() {
    let with = |fields| [matching("", &http("r", fields))];
    for harmless in [
        r#"stat_prefix: "new""#,
        "tracing { verbose: true }",
        r#"access_log { name: "log" }"#,
        "request_timeout { seconds: 1 }",
        "common_http_protocol_options { idle_timeout { seconds: 1 } }",
        "http2_protocol_options { initial_stream_window_size { value: 65536 } }",
    ] {
        assert!(!closes(&with(""), &with(harmless)), "{harmless}");
    }
    for harmful in [
        "xff_num_trusted_hops: 1",
        "merge_slashes: true",
        r#"http_filters { name: "unknown" }"#,
        "common_http_protocol_options { headers_with_underscores_action: DROP_HEADER }",
    ] {
        assert!(closes(&with(""), &with(harmful)), "{harmful}");
        assert!(closes(&with(harmful), &with("")), "{harmful}");
    }
}

#[test]
fn a_server_certificate_is_harmless_and_client_authentication_is_not() {
    let with = |socket: String| [matching("", &(rbac("a") + &socket))];
    let required = "require_client_certificate { value: true }";
    assert!(!closes(
        &with(tls("old", required)),
        &with(tls("new", required))
    ));
    assert!(closes(&with(tls("old", required)), &with(tls("old", ""))));
    assert!(closes(&with(tls("old", required)), &with(String::new())));
}

#[test]
fn only_the_addition_of_a_tls_inspector_is_harmless() {
    let inspector = "listener_filters { typed_config {
        [type.googleapis.com/envoy.extensions.filters.listener.tls_inspector.v3.TlsInspector] {} } }";
    let without = [matching("", &rbac("a"))];
    let with = [without[0].clone(), inspector.to_owned()];
    assert!(!closes(&without, &with));
    assert!(closes(&with, &without));
}

#[test]
fn another_chain_is_harmless_only_if_each_connection_passes_the_same_filters() {
    let [lax, strict] = ["lax", "strict"].map(rbac);
    let all = || matching("", &lax);
    let office = r#"source_prefix_ranges { address_prefix: "10.0.0.0" prefix_len { value: 8 } }"#;
    let cases = [
        // A further certificate, with and without a chain for all names.
        (
            vec![all()],
            vec![all(), chain("b", &(lax.clone() + &tls("b", "")))],
            false,
        ),
        (
            vec![chain("a", &lax)],
            vec![chain("a", &lax), chain("b", &lax)],
            false,
        ),
        (
            vec![chain("a", &strict)],
            vec![chain("a", &strict), chain("b", &lax)],
            true,
        ),
        // Deleted and merged chains.
        (vec![all(), chain("a", &lax)], vec![all()], false),
        (vec![all(), chain("a", &strict)], vec![all()], true),
        (
            vec![chain("a", &strict), chain("b", &lax)],
            vec![chain("b", &lax)],
            false,
        ),
        (
            vec![chain("a", &strict), chain("b", &lax)],
            vec![all()],
            true,
        ),
        // The chain of other routes.
        (
            vec![all(), chain("a", &http("other", ""))],
            vec![all()],
            false,
        ),
        (
            vec![all()],
            vec![all(), chain("a", &http("other", ""))],
            false,
        ),
        // Matches that restrict clients.
        (vec![matching(office, &lax)], vec![all()], true),
        (
            vec![matching(office, &lax)],
            vec![matching(office, &lax), chain("b", &lax)],
            true,
        ),
        (vec![all(), matching(office, "")], vec![all()], true),
        (
            vec![all(), matching("destination_port { value: 1 }", &strict)],
            vec![all()],
            true,
        ),
    ];
    for (number, (old, new, is_harmful)) in cases.into_iter().enumerate() {
        assert_eq!(closes(&old, &new), is_harmful, "case {number}");
    }
}

#[test]
fn a_jwt_provider_or_requirement_counts_only_for_the_hosts_that_use_it() {
    let with = |blog_issuer: &str, shop_issuer: &str, blog_requirement: &str, more: &str| {
        let filter = format!(
            r#"http_filters {{ typed_config {{ [@http.jwt_authn.v3.JwtAuthentication] {{
                providers {{ key: "blog" value {{ issuer: "{blog_issuer}" }} }}
                providers {{ key: "shop" value {{ issuer: "{shop_issuer}" }} }}
                requirement_map {{ key: "bloggers" value {{ {blog_requirement} }} }}
                requirement_map {{ key: "buyers" value {{ provider_name: "shop" }} }} {more} }} }} }}"#
        );
        [matching("", &http("r", &filter))]
    };
    let own = r#"requires_all { requirements { provider_name: "blog" } }"#;
    let further =
        r#"providers { key: "news" value {} } requirement_map { key: "readers" value {} }"#;
    assert!(!closes(
        &with("a", "a", own, ""),
        &with("a", "b", own, further)
    ));
    assert!(closes(&with("a", "a", own, ""), &with("b", "a", own, "")));
    assert!(closes(
        &with("a", "a", own, ""),
        &with("a", "a", "allow_missing {}", "")
    ));
    let any_provider = "allow_missing {}";
    assert!(closes(
        &with("a", "a", any_provider, ""),
        &with("a", "b", any_provider, "")
    ));
    let for_all = r#"rules { requirement_name: "buyers" }"#;
    assert!(closes(
        &with("a", "a", own, for_all),
        &with("a", "b", own, for_all)
    ));
    assert!(closes(
        &with("a", "a", own, for_all),
        &with("a", "a", own, "")
    ));
}

#[test]
fn discovered_filters_route_settings_and_new_listeners_are_rules_too() {
    let discovered = r#"http_filters { name: "rule" config_discovery { config_source @ADS } }"#;
    let front = || listener("l", "::1", &[matching("", &http("r", discovered))]);
    let filter = |prefix: &str| {
        let text = format!(
            r#"typed_config {{ [@http.rbac.v3.RBAC] {{ rules_stat_prefix: "{prefix}" }} }}"#
        );
        (EXTENSION_CONFIG, "rule".to_owned(), text)
    };
    let settings = |text: &str| (ROUTE, "r".to_owned(), text.to_owned());
    let old = [front(), filter("a")];
    assert_eq!(changed_rules(&old, &[front(), filter("b")]), "rule");
    let header = settings(r#"response_headers_to_remove: "server""#);
    assert_eq!(changed_rules(&old, &[front(), filter("a"), header]), "");
    let header = settings(r#"request_headers_to_remove: "x-user""#);
    assert_eq!(changed_rules(&old, &[front(), filter("a"), header]), "r");
    let second = listener("m", "::2", &[matching("", &http("r", discovered))]);
    assert_eq!(changed_rules(&old, &[front(), filter("a"), second]), "m");
}

#[test]
fn the_connections_of_a_removed_listener_count_as_new() {
    let all = || listener("all", "::", &[matching("", &rbac("lax"))]);
    let strict = |ip| listener("strict", ip, &[matching("", &rbac("strict"))]);
    assert_eq!(changed_rules(&[all(), strict("::1")], &[all()]), "strict");
}
