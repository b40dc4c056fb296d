//! A `TypedStruct` of a known type is checked as that type.

use std::sync::Arc;

use portolan_consistency::schema::Validator;
use portolan_consistency::{Checker, Checks, FindingKind, Policy, Report};
use portolan_core::Resource;
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE};

use crate::world::{resource, snapshot};

const TCP_PROXY: &str = "tcp_proxy.v3.TcpProxy";

/// The entries of a `Struct` in the text format. Each value has its kind, as in `string_value: "a"`.
fn fields(entries: &[(&str, &str)]) -> String {
    let entry =
        |(key, value): &(&str, &str)| format!("fields {{ key: {key:?} value {{ {value} }} }} ");
    entries.iter().map(entry).collect()
}

fn object(entries: &[(&str, &str)]) -> String {
    format!("struct_value {{ {} }}", fields(entries))
}

/// A listener whose only network filter is a `TypedStruct` with a `stat_prefix` and these entries.
fn listener(message: &str, entries: &[(&str, &str)]) -> Resource {
    let value = fields(&[("stat_prefix", r#"string_value: "s""#)]) + &fields(entries);
    let config = format!(
        r#"[type.googleapis.com/xds.type.v3.TypedStruct] {{ type_url: "@ext.filters.network.{message}" value {{ {value} }} }}"#
    );
    let address = r#"address { socket_address { address: "127.0.0.1" port_value: 80 } }"#;
    let text = format!(
        r#"{address} filter_chains {{ filters {{ name: "f" typed_config {{ {config} }} }} }}"#
    );
    resource(&LISTENER, "in", &text)
}

fn checks() -> Checks {
    Checks::strict()
        .with_schema(Validator::new())
        .with_policy(FindingKind::Missing, Policy::Deny)
}

/// The severity, the kind and the path of each finding.
fn brief(report: &Report) -> Vec<String> {
    let mut lines = Vec::new();
    for finding in report.findings() {
        let path = finding
            .path()
            .trim_start_matches("filter_chains[0].filters[0].");
        lines.push(format!("{} {} {path}", finding.severity(), finding.kind()));
    }
    lines
}

fn of_proxy(entries: &[(&str, &str)]) -> Report {
    checks().check(&snapshot([
        listener(TCP_PROXY, entries),
        resource(&CLUSTER, "web", ""),
    ]))
}

const WEB: (&str, &str) = ("cluster", r#"string_value: "web""#);

#[test]
fn a_value_that_envoy_rejects_is_an_error_without_that_value() {
    assert_eq!(brief(&of_proxy(&[WEB])), [""; 0]);
    assert_eq!(
        brief(&of_proxy(&[])),
        ["error schema tcp_proxy.cluster_specifier"]
    );
    let report = of_proxy(&[WEB, ("idleTimeout", r#"string_value: "madeUpKey""#)]);
    assert_eq!(brief(&report), ["error structure tcp_proxy.idle_timeout"]);
    assert!(report.is_denied() && !report.to_string().contains("madeUpKey"));
}

#[test]
fn an_unknown_field_is_a_warning_and_can_be_the_member_of_a_oneof() {
    let report = of_proxy(&[("newer_choice", "bool_value: true")]);
    assert_eq!(
        brief(&report),
        [
            "warning structure tcp_proxy.newer_choice",
            "warning structure tcp_proxy.cluster_specifier"
        ]
    );
    assert!(!report.is_denied());
    let misplaced = of_proxy(&[WEB, ("inline_string:madeUpKey", "null_value: NULL_VALUE")]);
    assert_eq!(brief(&misplaced), ["warning structure tcp_proxy.(a name)"]);
}

#[test]
fn an_unknown_key_in_a_sensitive_field_is_not_quoted() {
    let password = object(&[("madeUpKey", r#"string_value: "alice""#)]);
    let proxy = listener(
        "redis_proxy.v3.RedisProxy",
        &[("downstream_auth_password", &password)],
    );
    let report = checks().check(&snapshot([proxy]));
    let hidden = "warning structure redis_proxy.downstream_auth_password.(a name)";
    assert!(brief(&report).contains(&hidden.to_owned()), "{report}");
    assert!(!report.to_string().contains("madeUpKey"), "{report}");
}

#[test]
fn a_missing_target_is_a_warning_until_it_exists() {
    let proxy = listener(TCP_PROXY, &[WEB]);
    let mut checker = Checker::new(Arc::new(checks()));
    let alone = snapshot([proxy.clone()]);
    for _ in 0..2 {
        let report = checker.check(&alone);
        assert_eq!(brief(&report), ["warning missing tcp_proxy.cluster"]);
        assert!(!report.is_denied());
        let whole = snapshot([proxy.clone(), resource(&CLUSTER, "web", "")]);
        assert_eq!(brief(&checker.check(&whole)), [""; 0]);
    }
}

#[test]
fn a_reference_in_a_typed_struct_counts_as_a_use() {
    let source = object(&[("ads", &object(&[]))]);
    let rds = object(&[
        ("route_config_name", r#"string_value: "routes""#),
        ("config_source", &source),
    ]);
    let manager = listener(
        "http_connection_manager.v3.HttpConnectionManager",
        &[("rds", &rds)],
    );
    let routes = resource(&ROUTE, "routes", "");
    let mut checker = Checker::new(Arc::new(checks()));
    assert_eq!(
        brief(&checker.check(&snapshot([manager, routes.clone()]))),
        [""; 0]
    );
    let unused = snapshot([
        listener(TCP_PROXY, &[WEB]),
        routes,
        resource(&CLUSTER, "web", ""),
    ]);
    assert_eq!(brief(&checker.check(&unused)), ["info unreferenced "]);
}

fn typed_struct(type_url: &str, entries: &[(&str, &str)]) -> String {
    let value = fields(entries);
    format!(
        r#"[type.googleapis.com/xds.type.v3.TypedStruct] {{ type_url: "{type_url}" value {{ {value} }} }}"#
    )
}

/// The severity and the last step of the path of each finding about fields.
fn about_fields(own: Resource) -> Vec<String> {
    let mut lines = Vec::new();
    for finding in checks().check(&snapshot([own])).findings() {
        if matches!(finding.kind(), FindingKind::Structure | FindingKind::Schema) {
            let field = finding
                .path()
                .rsplit('.')
                .next()
                .expect("the fixture has this field");
            lines.push(format!("{} {field}", finding.severity()));
        }
    }
    lines
}

fn of_extension(message: &str, entries: &[(&str, &str)]) -> Vec<String> {
    let config = typed_struct(&format!("@ext.{message}"), entries);
    let text = format!("typed_config {{ {config} }}");
    about_fields(resource(&EXTENSION_CONFIG, "f", &text))
}

const NEWER: (&str, &str) = ("newer", "bool_value: true");

#[test]
fn an_unknown_field_excuses_only_a_lack_of_its_own_message() {
    let text = r#"string_value: "a""#;
    let credential = object(&[("key", text), ("client", text)]);
    let twice = format!("list_value {{ values {{ {credential} }} values {{ {credential} }} }}");
    assert_eq!(
        of_extension(
            "filters.http.api_key_auth.v3.ApiKeyAuth",
            &[("credentials", &twice), NEWER]
        ),
        ["error key", "warning newer"]
    );
    let tls = "transport_sockets.tls.v3.DownstreamTlsContext";
    assert_eq!(
        of_extension(tls, &[("common_tls_context", &object(&[NEWER]))]),
        ["warning newer", "warning common_tls_context"]
    );
    assert_eq!(
        of_extension(
            "filters.http.lua.v3.Lua",
            &[("default_source_code", &object(&[])), NEWER]
        ),
        ["error specifier", "warning newer"]
    );
}

#[test]
fn both_names_of_a_field_in_a_oneof_are_an_error() {
    let web = object(&[("name", WEB.1), ("weight", "number_value: 1")]);
    let split = object(&[("clusters", &web)]);
    let report = of_proxy(&[("weighted_clusters", &split), ("weightedClusters", &split)]);
    assert_eq!(
        brief(&report),
        ["error structure tcp_proxy.weighted_clusters"]
    );
}

#[test]
fn both_names_of_a_field_and_an_unknown_type_are_warnings() {
    let time = r#"string_value: "1s""#;
    let report = of_proxy(&[WEB, ("idle_timeout", time), ("idleTimeout", time)]);
    assert_eq!(brief(&report), ["warning structure tcp_proxy.idle_timeout"]);
    let private = object(&[("@type", r#"string_value: "type.googleapis.com/acme.Log""#)]);
    let log = object(&[("typed_config", &private)]);
    assert_eq!(
        brief(&of_proxy(&[WEB, ("access_log", &log)])),
        ["warning structure tcp_proxy.access_log[0].@type"]
    );
}

#[test]
fn a_wrapper_inside_a_typed_struct_is_an_error_unless_envoy_can_skip_it() {
    let wrapper = "type.googleapis.com/envoy.config.route.v3.FilterConfig";
    let of_route = |config: &str| {
        let text = format!(r#"typed_per_filter_config {{ key: "f" value {{ {config} }} }}"#);
        about_fields(resource(&ROUTE, "routes", &text))
    };
    for (inner, error) in [
        (wrapper, "error filter_config"),
        (
            "type.googleapis.com/xds.type.v3.TypedStruct",
            "error typed_struct",
        ),
    ] {
        let config = typed_struct(inner, &[]);
        let wrapped =
            |flag: &str| of_route(&format!("[{wrapper}] {{ {flag} config {{ {config} }} }}"));
        assert_eq!(of_route(&config), [error]);
        assert_eq!(wrapped(""), [error]);
        assert_eq!(wrapped("is_optional: true"), [""; 0]);
        assert_eq!(wrapped("disabled: true"), [""; 0]);
    }
}

#[test]
fn a_quoted_number_has_the_verdict_of_envoy() {
    let valid = ["5", "+5", "5.0", "1e3", "0x400"];
    for text in valid
        .into_iter()
        .chain(["5\n", " 5", "0o17", "1_000", "0x+4"])
    {
        let value = format!("string_value: {text:?}");
        let report = of_proxy(&[WEB, ("max_connect_attempts", &value)]);
        assert_eq!(!report.is_denied(), valid.contains(&text), "{text:?}");
    }
}

#[test]
fn an_unknown_enum_name_is_an_error_only_in_a_rule_that_decides_about_access() {
    let of_rbac = |field, action: &str| {
        let rules = object(&[("action", &format!("string_value: {action:?}"))]);
        let report = checks().check(&snapshot([listener("rbac.v3.RBAC", &[(field, &rules)])]));
        Vec::from_iter(
            brief(&report)
                .into_iter()
                .filter(|line| line.ends_with("action")),
        )
    };
    assert_eq!(
        of_rbac("rules", "DENNY"),
        ["error structure rbac.rules.action"]
    );
    assert_eq!(of_rbac("rules", "deny"), [""; 0]);
    assert_eq!(
        of_rbac("shadow_rules", "DENNY"),
        ["warning structure rbac.shadow_rules.action"]
    );
}

#[test]
fn an_unknown_field_of_an_access_rule_is_an_error_only_if_it_is_misspelt() {
    let denies = |field, action| {
        let rules = object(&[(action, r#"string_value: "DENY""#)]);
        let rbac = listener("rbac.v3.RBAC", &[(field, &rules)]);
        let lines = brief(&checks().check(&snapshot([rbac])));
        lines
            .iter()
            .any(|line| line.starts_with("error structure rbac."))
    };
    assert!(denies("rules", "acton"));
    assert!(denies("rule", "action"));
    assert!(denies("Rules", "action"));
    assert!(!denies("rules", "action"));
    assert!(!denies("rules", "action_on_failure"));
    assert!(!denies("shadow_rules", "acton"));
    assert!(!denies("shadow_rule", "action"));
}
