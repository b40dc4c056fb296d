//! A message of the wrong kind is an error only where the client looks up an extension for it.

use portolan_consistency::schema::Validator;
use portolan_core::TypeUrl;
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE};

use crate::world::resource;

const GZIP: &str =
    r#"{ name: "a" typed_config { [@ext.compression.gzip.compressor.v3.Gzip] {} } }"#;

fn has_wrong_kind(type_url: &TypeUrl, text: &str) -> bool {
    let body = resource(type_url, "r", text).body();
    let violations = Validator::new().validate(type_url.as_str(), &body);
    violations
        .iter()
        .any(|violation| violation.to_string().contains("must configure"))
}

fn router_with_wrong_log() -> String {
    format!("{{ [@ext.filters.http.router.v3.Router] {{ upstream_log {GZIP} }} }}")
}

fn chain_with_optional_filter(config: &str) -> String {
    let manager =
        format!("[@HCM] {{ http_filters {{ is_optional: true typed_config {config} }} }}");
    format!("filter_chains {{ filters {{ typed_config {{ {manager} }} }} }}")
}

#[test]
fn a_wrong_extension_in_a_filter_that_envoy_creates_is_an_error() {
    let router = router_with_wrong_log();
    assert!(has_wrong_kind(
        &LISTENER,
        &chain_with_optional_filter(&router)
    ));
    assert!(has_wrong_kind(
        &EXTENSION_CONFIG,
        &format!("typed_config {router}")
    ));
    let wrapper = format!(
        "{{ [@ext.common.matching.v3.ExtensionWithMatcher] {{ extension_config {{ typed_config {router} }} }} }}"
    );
    assert!(has_wrong_kind(
        &LISTENER,
        &chain_with_optional_filter(&wrapper)
    ));
}

#[test]
fn a_wrong_extension_in_a_message_that_envoy_ignores_is_no_error() {
    let router = router_with_wrong_log();
    let metadata = format!(r#"metadata {{ typed_filter_metadata {{ key: "a" value {router} }} }}"#);
    let resolver = format!("typed_dns_resolver_config {{ typed_config {router} }}");
    let disabled = format!(
        "[type.googleapis.com/envoy.config.route.v3.FilterConfig] {{ disabled: true config {router} }}"
    );
    let overrides = format!(r#"typed_per_filter_config {{ key: "a" value {{ {disabled} }} }}"#);
    let tcp_proxy =
        format!("{{ [@ext.filters.network.tcp_proxy.v3.TcpProxy] {{ access_log {GZIP} }} }}");
    for (type_url, text) in [
        (CLUSTER, metadata),
        (CLUSTER, resolver),
        (ROUTE, overrides),
        (LISTENER, chain_with_optional_filter(&tcp_proxy)),
    ] {
        assert!(!has_wrong_kind(&type_url, &text), "{text}");
    }
}

#[test]
fn an_api_listener_needs_the_right_kind_for_its_filters_and_not_for_its_logs() {
    let with_gzip =
        |field| format!("api_listener {{ api_listener {{ [@HCM] {{ {field} {GZIP} }} }} }}");
    assert!(has_wrong_kind(&LISTENER, &with_gzip("http_filters")));
    assert!(!has_wrong_kind(&LISTENER, &with_gzip("access_log")));
}
