//! A finding names the filter chain, filter, virtual host and route around its field.

use std::sync::Arc;

use portolan_consistency::schema::RegexLimit;
use portolan_consistency::{Checker, Checks, Finding, FindingKind};
use portolan_core::Resource;
use portolan_core::well_known::{CLUSTER, FILTER_CHAIN, LISTENER, ROUTE, VIRTUAL_HOST};

use crate::world::{resource, shown, snapshot};

const BAD_REGEX: &str = r#"match { safe_regex { regex: "(" } } direct_response { status: 200 }"#;
const VALID_ROUTE: &str =
    r#"routes { name: "other" match { prefix: "/" } direct_response { status: 200 } }"#;
const BAD_BUFFER: &str =
    r#"name: "limit" typed_config { [@ext.filters.http.buffer.v3.Buffer] {} }"#;
const ROUTER: &str =
    r#"http_filters { name: "router" typed_config { [@ext.filters.http.router.v3.Router] {} } }"#;

fn checks() -> Checks {
    Checks::all(RegexLimit::RAISED)
}

fn first_finding(resource: Resource) -> Finding {
    checks().check(&snapshot([resource])).findings()[0].clone()
}

#[track_caller]
fn assert_names(resource: Resource, names: &str) {
    let finding = first_finding(resource);
    let end = format!(" ({names}): {}", finding.reason());
    assert!(finding.to_string().ends_with(&end), "{finding}");
}

fn host(name: &str, fields: &str) -> String {
    format!(r#"virtual_hosts {{ name: {name:?} domains: "{name}.example" {fields} }}"#)
}

fn route_to(name: &str, cluster: &str) -> String {
    format!(
        r#"routes {{ name: {name:?} match {{ prefix: "/" }} route {{ cluster: {cluster:?} }} }}"#
    )
}

fn chain(of_manager: &str) -> String {
    format!(
        r#"filters {{ name: "http" typed_config {{ [@HCM] {{ stat_prefix: "s" {of_manager} {ROUTER} }} }} }}"#
    )
}

fn listener(fields: &str) -> Resource {
    let address = r#"address { socket_address { address: "127.0.0.1" port_value: 80 } }"#;
    resource(&LISTENER, "l", &format!("{address} {fields}"))
}

#[test]
fn an_invalid_route_among_many_sites_names_its_host_and_itself() {
    let mut hosts = Vec::from_iter((0..200).map(|n| host(&format!("site-{n}"), VALID_ROUTE)));
    let routes = format!(r#"{VALID_ROUTE} routes {{ name: "cart" {BAD_REGEX} }}"#);
    hosts[66] = host("walnut", &routes);
    let finding = first_finding(resource(&ROUTE, "r", &hosts.concat()));

    let reason = finding.reason();
    assert!(!reason.contains("walnut"), "{reason}");
    assert_eq!(
        finding.path(),
        "virtual_hosts[66].routes[1].match.safe_regex.regex"
    );
    let field = "routes[1] › match › safe_regex › regex";
    assert_eq!(
        finding.to_string(),
        format!(
            r#"RouteConfiguration "r" › virtual_hosts[66] › {field} (virtual host "walnut", route "cart"): {reason}"#
        )
    );
    assert_eq!(
        finding.text_after_first_step(),
        format!(r#" › {field} (route "cart"): {reason}"#)
    );
}

#[test]
fn a_finding_names_each_kind_of_route() {
    let bad_route = format!(r#"name: "cart" {BAD_REGEX}"#);
    let bad_routes = format!("routes {{ {bad_route} }}");
    assert_names(
        resource(&VIRTUAL_HOST, "h", &format!(r#"domains: "a" {bad_routes}"#)),
        r#"route "cart""#,
    );
    let unnamed = host("shop", &format!("routes {{ {BAD_REGEX} }}"));
    assert_names(resource(&ROUTE, "r", &unnamed), r#"virtual host "shop""#);

    let inline = chain(&format!("route_config {{ {} }}", host("shop", &bad_routes)));
    assert_names(
        listener(&format!(r#"filter_chains {{ name: "tls" {inline} }}"#)),
        r#"filter chain "tls", filter "http", virtual host "shop", route "cart""#,
    );

    let input = r#"input { name: "i" typed_config { [type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput] { header_name: "a" } } }"#;
    for (message, fields) in [("Route", &bad_route), ("RouteList", &bad_routes)] {
        let action = format!(
            r#"action {{ name: "a" typed_config {{ [type.googleapis.com/envoy.config.route.v3.{message}] {{ {fields} }} }} }}"#
        );
        let map = format!(r#"exact_match_map {{ map {{ key: "a.[\"b" value {{ {action} }} }} }}"#);
        let tree = format!("matcher {{ matcher_tree {{ {input} {map} }} }}");
        assert_names(
            resource(&ROUTE, "r", &host("shop", &tree)),
            r#"virtual host "shop", route "cart""#,
        );
    }
}

#[test]
fn a_finding_names_its_innermost_filter() {
    let bad_filter = format!("http_filters {{ {BAD_BUFFER} }}");
    let bad_chain = chain(&format!("route_config {{}} {bad_filter}"));
    assert_names(
        listener(&format!(
            r#"default_filter_chain {{ name: "rest" {bad_chain} }}"#
        )),
        r#"filter chain "rest", filter "limit""#,
    );
    assert_names(
        resource(&FILTER_CHAIN, "c", &bad_chain),
        r#"filter "limit""#,
    );

    let valid_chain = chain("route_config {}");
    assert_names(
        listener(&format!(
            r#"listener_filters {{ name: "sni" }} filter_chains {{ {valid_chain} }}"#
        )),
        r#"filter "sni""#,
    );
    let options = format!(
        "[@ext.upstreams.http.v3.HttpProtocolOptions] {{ explicit_http_config {{ http_protocol_options {{}} }} {bad_filter} }}"
    );
    let upstream = format!(
        r#"typed_extension_protocol_options {{ key: "envoy.extensions.upstreams.http.v3.HttpProtocolOptions" value {{ {options} }} }}"#
    );
    assert_names(resource(&CLUSTER, "c", &upstream), r#"filter "limit""#);
}

#[test]
fn a_finding_names_a_filter_inside_a_typed_struct() {
    let entry = |key: &str, value: &str| format!("fields {{ key: {key:?} value {{ {value} }} }} ");
    let filter = entry("name", r#"string_value: "bare""#);
    let filters = format!("list_value {{ values {{ struct_value {{ {filter} }} }} }}");
    let fields = entry("stat_prefix", r#"string_value: "s""#)
        + &entry("route_config", "struct_value {}")
        + &entry("http_filters", &filters);
    let config = format!(
        r#"[type.googleapis.com/xds.type.v3.TypedStruct] {{ type_url: "@HCM" value {{ {fields} }} }}"#
    );
    let chain =
        format!(r#"filter_chains {{ filters {{ name: "http" typed_config {{ {config} }} }} }}"#);
    assert_names(listener(&chain), r#"filter "bare""#);
}

#[test]
fn a_name_in_a_finding_is_escaped_and_abbreviated() {
    let routes = |name: &str| resource(&ROUTE, "r", &host("shop", &route_to(name, "absent")));
    assert_names(routes("a\nb"), r#"virtual host "shop", route "a\nb""#);
    let long = format!(r#"virtual host "shop", route "{}…""#, "x".repeat(100));
    assert_names(routes(&"x".repeat(5000)), &long);
}

#[test]
fn each_listed_finding_has_the_current_names() {
    let routes = |host_name: &str| {
        let rules = route_to("first", "a") + &route_to("second", "b");
        resource(&ROUTE, "r", &host(host_name, &rules))
    };
    let mut checker = Checker::new(Arc::new(Checks::strict().with_most_shown(1)));
    let mut expect = |next, names: &str| {
        let report = checker.check(&next);
        assert!(shown(&report)[0].contains(names), "{report}");
    };
    expect(
        snapshot([routes("old")]),
        r#"(virtual host "old", route "first")"#,
    );
    expect(
        snapshot([routes("new")]),
        r#"(virtual host "new", route "first")"#,
    );
    expect(
        snapshot([routes("new"), resource(&CLUSTER, "a", "")]),
        r#"(virtual host "new", route "second")"#,
    );
}

#[test]
fn each_of_many_missing_clusters_names_its_own_route() {
    let rules = String::from_iter((0..500).map(|n| route_to(&format!("to-{n}"), &n.to_string())));
    let routes = snapshot([resource(&ROUTE, "r", &host("shop", &rules))]);
    let report = Checks::strict().with_most_shown(usize::MAX).check(&routes);
    assert_eq!(report.count(FindingKind::Missing), 500);
    for finding in &report.findings()[..500] {
        let name = format!(r#"route "to-{}")"#, finding.value());
        assert!(finding.to_string().contains(&name), "{finding}");
    }
}
