//! An extension configuration must have a type in the `type_urls` of each filter that requests it. The expected verdicts are those of a
//! running Envoy 1.40.

use std::sync::Arc;

use portolan_consistency::schema::{RegexLimit, Validator};
use portolan_consistency::{Checker, Checks, FindingKind, Policy, Report};
use portolan_core::Resource;
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE};

use crate::world::{resource, shown, snapshot};

const BUFFER: &str = "@ext.filters.http.buffer.v3.Buffer";
const LUA: &str = "@ext.filters.http.lua.v3.Lua";
const ROUTER: &str =
    r#"http_filters { name: "router" typed_config { [@ext.filters.http.router.v3.Router] {} } }"#;

fn checks() -> Checks {
    Checks::all(RegexLimit::RAISED)
}

fn guard_from(source: &str, accepted: &str) -> String {
    format!(
        r#"name: "guard" config_discovery {{ config_source {source} type_urls: {accepted:?} }}"#
    )
}

fn guard(accepted: &str) -> String {
    guard_from("@ADS", accepted)
}

fn manager(filters: &str) -> String {
    format!(r#"typed_config {{ [@HCM] {{ stat_prefix: "s" route_config {{}} {filters} }} }}"#)
}

fn chain(http_filter: &str) -> String {
    let filters = format!("http_filters {{ {http_filter} }} {ROUTER}");
    format!(r#"filters {{ name: "http" {} }}"#, manager(&filters))
}

fn listener_with(fields: &str) -> Resource {
    let address = r#"address { socket_address { address: "127.0.0.1" port_value: 80 } }"#;
    resource(&LISTENER, "l", &format!("{address} {fields}"))
}

fn listener(http_filter: &str) -> Resource {
    listener_with(&format!("filter_chains {{ {} }}", chain(http_filter)))
}

fn config(message: &str, fields: &str) -> Resource {
    let text = format!("typed_config {{ [{message}] {{ {fields} }} }}");
    resource(&EXTENSION_CONFIG, "guard", &text)
}

fn buffer() -> Resource {
    config(BUFFER, "max_request_bytes { value: 1 }")
}

fn mismatches(report: &Report) -> usize {
    let all = report.findings().iter();
    all.filter(|finding| finding.reason().ends_with("not in type_urls"))
        .count()
}

/// A resource for each place at which a filter can request its configuration.
fn users(accepted: &str) -> Vec<Resource> {
    let guard = guard(accepted);
    let action = format!(
        r#"on_no_match {{ action {{ name: "a" typed_config {{ [@ext.filters.http.composite.v3.ExecuteFilterAction] {{ dynamic_config {{ {guard} }} }} }} }} }}"#
    );
    let composite = format!(
        r#"name: "c" typed_config {{ [@ext.filters.http.composite.v3.Composite] {{ matcher {{ {action} }} }} }}"#
    );
    let router = format!(
        r#"name: "r" typed_config {{ [@ext.filters.http.router.v3.Router] {{ upstream_http_filters {{ {guard} }} }} }}"#
    );
    let udp = format!(
        r#"name: "u" typed_config {{ [@ext.filters.udp.udp_proxy.v3.UdpProxyConfig] {{ session_filters {{ {guard} }} }} }}"#
    );
    let upstream = format!(
        r#"key: "o" value {{ [@ext.upstreams.http.v3.HttpProtocolOptions] {{ http_filters {{ {guard} }} }} }}"#
    );
    let per_route = format!(
        r#"key: "c" value {{ [@ext.common.matching.v3.ExtensionWithMatcherPerRoute] {{ xds_matcher {{ {action} }} }} }}"#
    );
    vec![
        listener(&guard),
        listener(&composite),
        listener(&router),
        listener_with(&format!("default_filter_chain {{ filters {{ {guard} }} }}")),
        listener_with(&format!("listener_filters {{ {guard} }}")),
        listener_with(&format!("listener_filters {{ {udp} }}")),
        resource(&FILTER_CHAIN, "c", &chain(&guard)),
        resource(&CLUSTER, "c", &format!("filters {{ {guard} }}")),
        resource(
            &CLUSTER,
            "c",
            &format!("typed_extension_protocol_options {{ {upstream} }}"),
        ),
        resource(
            &ROUTE,
            "r",
            &format!("typed_per_filter_config {{ {per_route} }}"),
        ),
        resource(
            &EXTENSION_CONFIG,
            "outer",
            &manager(&format!("http_filters {{ {guard} }}")),
        ),
    ]
}

#[test]
fn a_configuration_of_an_unlisted_type_is_denied() {
    let report = checks().check(&snapshot([listener(&guard(LUA)), buffer()]));
    assert!(report.is_denied());
    let expected = "Listener \"l\" › filter_chains[0] › filters[0] › http_connection_manager › http_filters[0] › config_discovery \"guard\" \
        (filter \"guard\"): its TypedExtensionConfig has the type \"envoy.extensions.filters.http.buffer.v3.Buffer\", which is not in type_urls";
    assert_eq!(shown(&report), [expected]);
    assert_eq!(report.findings()[0].kind(), FindingKind::Structure);
}

#[test]
fn each_kind_of_discovered_filter_must_list_the_published_type() {
    for (accepted, expected) in [(LUA, 1), (BUFFER, 0)] {
        for (at, user) in users(accepted).into_iter().enumerate() {
            let report = checks().check(&snapshot([user, buffer()]));
            assert_eq!(mismatches(&report), expected, "user {at} of {accepted}");
        }
    }
}

#[test]
fn type_urls_match_with_any_prefix_and_at_any_position() {
    let name = "envoy.extensions.filters.http.buffer.v3.Buffer";
    let second = guard(LUA).replace(" }", &format!(" type_urls: {name:?} }}"));
    for filter in [guard(name), guard(&format!("a/b/{name}")), second] {
        let report = checks().check(&snapshot([listener(&filter), buffer()]));
        assert!(report.is_clean(), "{report}");
    }
}

#[test]
fn a_typed_struct_counts_as_its_inner_type() {
    for wrapper in ["xds.type.v3.TypedStruct", "udpa.type.v1.TypedStruct"] {
        let wrapper = format!("type.googleapis.com/{wrapper}");
        for inner in [LUA, "type.googleapis.com/example.Unknown"] {
            let published = config(&wrapper, &format!("type_url: {inner:?}"));
            for (accepted, expected) in [(inner, 0), (wrapper.as_str(), 1), (BUFFER, 1)] {
                let report =
                    checks().check(&snapshot([listener(&guard(accepted)), published.clone()]));
                assert_eq!(mismatches(&report), expected, "{inner} for {accepted}");
            }
        }
    }
}

#[test]
fn a_discovered_filter_inside_a_typed_struct_must_list_the_published_type() {
    let entry = |key: &str, value: &str| format!("fields {{ key: {key:?} value {{ {value} }} }} ");
    let object = |fields: &str| format!("struct_value {{ {fields} }}");
    let list = |value: &str| format!("list_value {{ values {{ {value} }} }}");
    let source = entry("config_source", &object(&entry("ads", &object(""))))
        + &entry("type_urls", &list(&format!("string_value: {LUA:?}")));
    let filter =
        entry("name", r#"string_value: "guard""#) + &entry("config_discovery", &object(&source));
    let fields = entry("http_filters", &list(&object(&filter)));
    let user = listener_with(&format!(
        r#"filter_chains {{ filters {{ name: "http" typed_config {{ [type.googleapis.com/xds.type.v3.TypedStruct] {{ type_url: "@HCM" value {{ {fields} }} }} }} }} }}"#
    ));
    assert_eq!(mismatches(&checks().check(&snapshot([user, buffer()]))), 1);
}

#[test]
fn a_later_filter_of_the_same_name_is_compared_too() {
    let chains = format!(
        "filter_chains {{ {} }} default_filter_chain {{ {} }}",
        chain(&guard(BUFFER)),
        chain(&guard(LUA))
    );
    let report = checks().check(&snapshot([listener_with(&chains), buffer()]));
    assert_eq!(report.total(), 1, "{report}");
    assert!(
        report.findings()[0]
            .path()
            .starts_with("default_filter_chain.")
    );
}

#[test]
fn the_type_is_compared_again_when_either_resource_changes() {
    let users = [listener(&guard(LUA)), listener(&guard(BUFFER))];
    let configs = [config(LUA, ""), buffer()];
    let mut states = vec![(snapshot([]), 0), (snapshot([buffer()]), 0)];
    for (user_at, user) in users.iter().enumerate() {
        states.push((snapshot([user.clone()]), 0));
        for (config_at, config) in configs.iter().enumerate() {
            let both = snapshot([user.clone(), config.clone()]);
            states.push((both, usize::from(user_at != config_at)));
        }
    }
    let checks = Arc::new(checks());
    for (first, _) in &states {
        for second in &states {
            let mut checker = Checker::new(Arc::clone(&checks));
            checker.check(first);
            for (next, expected) in [second, &states[3], &states[4]] {
                let report = checker.check(next);
                assert_eq!(mismatches(&report), *expected, "{report}");
                assert_eq!(report, checks.check(next));
            }
        }
    }
}

#[test]
fn a_configuration_from_another_source_is_not_compared() {
    let other_server = r#"{ api_config_source { api_type: GRPC grpc_services { envoy_grpc { cluster_name: "xds" } } } }"#;
    for (source, expected) in [
        ("{ self {} }", 1),
        (r#"{ path_config_source { path: "/etc/guard.yaml" } }"#, 0),
        (other_server, 0),
    ] {
        let both = snapshot([listener(&guard_from(source, LUA)), buffer()]);
        assert_eq!(mismatches(&checks().check(&both)), expected, "{source}");
    }
    let external = checks().with_external(EXTENSION_CONFIG, ["guard"]);
    assert!(
        external
            .check(&snapshot([listener(&guard(LUA)), buffer()]))
            .is_clean()
    );
}

#[test]
fn a_policy_can_allow_an_unlisted_type() {
    let both = snapshot([listener(&guard(LUA)), buffer()]);
    let report = checks()
        .with_policy(FindingKind::Structure, Policy::Warn)
        .check(&both);
    assert_eq!((mismatches(&report), report.is_denied()), (1, false));

    let field = "envoy.config.core.v3.ExtensionConfigSource.type_urls";
    let validator = Validator::new().with_place(field, Policy::Ignore).unwrap();
    for checks in [
        checks().with_schema(validator),
        checks().with_ignored_field(FindingKind::Structure, "config_discovery"),
    ] {
        assert!(checks.check(&both).is_clean());
    }
}
