//! Conflicts between the settings for backends. The `verdicts` gate confirms the rules with a real Envoy.

use std::sync::Arc;

use portolan_consistency::schema::{RegexLimit, Rule, Validator};
use portolan_consistency::{Checker, Checks, Finding, FindingKind, Report, Severity};
use portolan_core::Resource;
use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_resources::{TypedResource as _, build};

use crate::world::{resource, snapshot};

const ROUND_ROBIN: &str = "round_robin.v3.RoundRobin] {}";
const PROVIDED: &str = "cluster_provided.v3.ClusterProvided] {}";
const AGGREGATE: &str =
    r#"cluster_type { typed_config { [@ext.clusters.aggregate.v3.ClusterConfig] {} } }"#;
const TLS: &str =
    "transport_socket { typed_config { [@ext.transport_sockets.tls.v3.UpstreamTlsContext] {} } }";
const LARGE_HEADER: &str = "http2_protocol_options { max_header_field_size_kb { value: 128 } }";

/// Expects one structural error with this text, or none if the text is empty.
#[track_caller]
fn assert_error(resource: &Resource, text: &str) {
    let found = Validator::new().validate(resource.type_url().as_str(), &resource.body());
    let errors = found
        .iter()
        .filter(|violation| violation.rule() == Rule::Structure);
    let errors = Vec::from_iter(errors.map(ToString::to_string));
    assert_eq!(
        errors.len(),
        usize::from(!text.is_empty()),
        "{text}: {errors:?}"
    );
    assert!(
        errors.iter().all(|error| error.contains(text)),
        "{text}: {errors:?}"
    );
}

#[track_caller]
fn assert_cluster(fields: &str, text: &str) {
    assert_error(&resource(&CLUSTER, "web", fields), text);
}

fn policies(policy: &str) -> String {
    format!(
        "policies {{ typed_extension_config {{ typed_config {{ [@ext.load_balancing_policies.{policy} }} }} }}"
    )
}

fn typed(policy: &str) -> String {
    format!("load_balancing_policy {{ {} }}", policies(policy))
}

fn network_filter(config: &str) -> Resource {
    let chain = format!("filter_chains {{ filters {{ typed_config {{ {config} }} }} }}");
    resource(
        &LISTENER,
        "in",
        &format!(r#"address {{ pipe {{ path: "/in" }} }} {chain}"#),
    )
}

#[test]
fn a_typed_policy_excludes_the_older_fields_that_it_replaces() {
    let policy = typed(ROUND_ROBIN);
    for older in [
        "lb_subset_config {}",
        "common_lb_config { zone_aware_lb_config {} }",
        "common_lb_config { locality_weighted_lb_config {} }",
        "common_lb_config { consistent_hashing_lb_config {} }",
    ] {
        assert_cluster(
            &format!("{policy} {older}"),
            "excludes load_balancing_policy",
        );
        assert_cluster(older, "");
    }
    assert_cluster(
        &format!("{policy} common_lb_config {{ healthy_panic_threshold {{}} }}"),
        "",
    );
}

#[test]
fn a_typed_policy_must_fit_the_type_of_its_cluster() {
    assert_cluster(&typed(PROVIDED), "cannot start with ClusterProvided");
    assert_cluster(
        &format!("{AGGREGATE} {}", typed(ROUND_ROBIN)),
        "must start with ClusterProvided",
    );
    assert_cluster(&format!("{AGGREGATE} {}", typed(PROVIDED)), "");
    assert_cluster(
        &format!("{AGGREGATE} {}", typed("pick_first.v3.PickFirst] {}")),
        "",
    );
    assert_cluster(
        &AGGREGATE.replace("aggregate", "composite"),
        "must be CLUSTER_PROVIDED",
    );
}

#[test]
fn the_values_of_the_chosen_typed_policy_are_checked() {
    let maglev = "maglev.v3.Maglev] { table_size { value: 100 } }";
    assert_cluster(&typed(maglev), "maglev.table_size: must be a prime");
    assert_cluster(
        &format!(
            "load_balancing_policy {{ {} {} }}",
            policies(ROUND_ROBIN),
            policies(maglev)
        ),
        "",
    );
    assert_cluster(
        &typed("ring_hash.v3.RingHash] { maximum_ring_size { value: 32 } }"),
        "at least minimum_ring_size",
    );
    assert_cluster("load_balancing_policy {}", "must list a policy");
    assert_cluster(
        &typed("subset.v3.Subset] { subset_lb_policy {} }"),
        "subset_lb_policy: must list a policy",
    );
    assert_cluster(
        &typed("override_host.v3.OverrideHost] { override_host_sources {} }"),
        "either a header or metadata",
    );
    let by_locality = format!(
        "wrr_locality.v3.WrrLocality] {{ endpoint_picking_policy {{ {} }} }}",
        policies(ROUND_ROBIN)
    );
    assert_cluster(&typed(&by_locality), "must be ClientSideWeightedRoundRobin");
}

#[test]
fn a_policy_for_grpc_only_warns_while_no_listener_shows_an_envoy() {
    let by_locality = format!(
        "wrr_locality.v3.WrrLocality] {{ endpoint_picking_policy {{ {} }} }}",
        policies(ROUND_ROBIN)
    );
    let cluster = resource(&CLUSTER, "web", &typed(&by_locality));
    let listener = build::http_listener("in", ([0, 0, 0, 0], 80).into(), "r");
    let alone = snapshot([cluster.clone()]);
    let with_envoy = snapshot([cluster, listener.to_resource().build().unwrap()]);
    let severity = |report: &Report| {
        let mut findings = report.findings().iter();
        let found = findings.find(|own| own.path().ends_with("endpoint_picking_policy"));
        found.map(Finding::severity)
    };

    let mut checker = Checker::new(Arc::new(Checks::default()));
    for (resources, expected) in [
        (&alone, Severity::Warning),
        (&with_envoy, Severity::Error),
        (&alone, Severity::Warning),
    ] {
        assert_eq!(severity(&checker.check(resources)), Some(expected));
    }
    let with_bootstrap = Checks::default().with_external(LISTENER, ["static"]);
    assert_eq!(
        severity(&with_bootstrap.check(&alone)),
        Some(Severity::Error)
    );
}

#[test]
fn older_balancing_settings_need_their_partners() {
    let by_name =
        "common_lb_config { consistent_hashing_lb_config { use_hostname_for_hashing: true } }";
    assert_cluster(by_name, "needs the type STRICT_DNS");
    assert_cluster(&format!("type: STRICT_DNS {by_name}"), "");
    let subsets = "lb_subset_config { locality_weight_aware: true }";
    assert_cluster(subsets, "needs locality_weighted_lb_config");
    assert_cluster(
        &format!("{subsets} common_lb_config {{ locality_weighted_lb_config {{}} }}"),
        "",
    );
    for (policy, keys, text) in [
        ("ANY_ENDPOINT", r#""a""#, "needs the fallback_policy"),
        ("KEYS_SUBSET", "", "some but not all"),
        ("KEYS_SUBSET", r#""b", "a""#, "some but not all"),
        ("KEYS_SUBSET", r#""c""#, "some but not all"),
        ("KEYS_SUBSET", r#""a""#, ""),
    ] {
        let selector = format!(
            r#"subset_selectors {{ keys: ["a", "b"] fallback_policy: {policy} fallback_keys_subset: [{keys}] }}"#
        );
        assert_cluster(&format!("lb_subset_config {{ {selector} }}"), text);
        assert_cluster(&typed(&format!("subset.v3.Subset] {{ {selector} }}")), text);
    }
}

#[test]
fn health_checks_need_distinct_names_and_sockets_for_their_protocol() {
    assert_cluster(
        r#"health_checks { name: "a" } health_checks { name: "a" }"#,
        "repeats the name",
    );
    let check = |fields: &str| format!("health_checks {{ http_health_check {{ {fields} }} }}");
    let alpn = check("use_alpn_protocol: true");
    let raw =
        "transport_socket { typed_config { [@ext.transport_sockets.raw_buffer.v3.RawBuffer] {} } }";
    let wrapped = |inner: &str| {
        format!(
            "transport_socket {{ typed_config {{ [@ext.transport_sockets.proxy_protocol.v3.ProxyProtocolUpstreamTransport] {{ {inner} }} }} }}"
        )
    };
    for sockets in [
        String::new(),
        wrapped(raw),
        format!("{TLS} transport_socket_matches {{ {raw} }}"),
    ] {
        assert_cluster(
            &format!("{alpn} {sockets}"),
            "needs TLS in each transport socket",
        );
    }
    assert_cluster(&format!("{alpn} {TLS}"), "");
    assert_cluster(&format!("{alpn} {}", wrapped(TLS)), "");
    let both = check("use_alpn_protocol: true codec_client_type: HTTP3");
    assert_cluster(
        &format!("{both} {TLS}"),
        "excludes the codec_client_type HTTP3",
    );
    assert_cluster(
        &check("codec_client_type: HTTP3"),
        "without a QUIC transport socket",
    );
}

#[test]
fn one_header_must_not_exceed_the_limit_for_all() {
    for (limit, text) in [(64, "must not exceed max_re"), (128, "")] {
        let common = format!(
            "common_http_protocol_options {{ max_response_headers_kb {{ value: {limit} }} }}"
        );
        assert_cluster(&format!("{LARGE_HEADER} {common}"), text);
        let options = format!(
            "[@ext.upstreams.http.v3.HttpProtocolOptions] {{ explicit_http_config {{ {LARGE_HEADER} }} {common} }}"
        );
        let key = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
        assert_cluster(
            &format!("typed_extension_protocol_options {{ key: {key:?} value {{ {options} }} }}"),
            text,
        );
        let manager =
            format!("[@HCM] {{ {LARGE_HEADER} max_request_headers_kb {{ value: {limit} }} }}");
        assert_error(&network_filter(&manager), text);
        assert_error(
            &network_filter(&format!("[@HCM] {{ {common} }}")),
            "only for clusters",
        );
    }
    assert_cluster(LARGE_HEADER, "");
    assert_error(
        &network_filter(&format!("[@HCM] {{ {LARGE_HEADER} }}")),
        "which is 60",
    );
}

#[test]
fn a_tlv_needs_either_a_value_or_a_format() {
    let format = r#"format_string { text_format_source { inline_string: "a" } }"#;
    let both = format!(r#"value: "a" {format}"#);
    for (tlv, text) in [
        ("", "either a value"),
        (&both, "either a value"),
        (format, ""),
        (r#"value: "a""#, ""),
    ] {
        let proxy = format!(
            "[@ext.filters.network.tcp_proxy.v3.TcpProxy] {{ proxy_protocol_tlvs {{ {tlv} }} }}"
        );
        assert_error(&network_filter(&proxy), text);
        let socket = format!(
            "[@ext.transport_sockets.proxy_protocol.v3.ProxyProtocolUpstreamTransport] {{ config {{ added_tlvs {{ {tlv} }} }} }}"
        );
        assert_cluster(
            &format!("transport_socket {{ typed_config {{ {socket} }} }}"),
            text,
        );
    }
}

#[test]
fn basic_auth_needs_users() {
    let filter = "http_filters { typed_config { [@ext.filters.http.basic_auth.v3.BasicAuth] {} } }";
    let router = "http_filters { typed_config { [@ext.filters.http.router.v3.Router] {} } }";
    assert_error(
        &network_filter(&format!("[@HCM] {{ {filter} {router} }}")),
        "users: must be set",
    );
}

#[test]
fn the_drain_aware_connection_manager_ends_a_chain() {
    let manager = "[@ext.filters.network.reverse_tunnel.v3.DrainAwareHttpConnectionManager] {}";
    assert_error(&network_filter(manager), "");
}

#[test]
fn a_line_of_pem_may_end_with_control_characters() {
    let pem = rcgen::generate_simple_self_signed(["a.example".to_owned()])
        .unwrap()
        .cert
        .pem();
    for (pem, text) in [
        (format!("{}\0", pem.trim()), ""),
        (pem.replace('\n', "\x1a\n"), ""),
        (format!("{}\0x", pem.trim()), "damaged"),
    ] {
        assert_error(
            &build::trusted_ca("ca", pem).to_resource().build().unwrap(),
            text,
        );
    }
}

#[test]
fn an_exception_for_the_syntax_of_a_regex_keeps_its_size_limit() {
    let checks =
        Checks::all(RegexLimit::ENVOY_DEFAULT).with_ignored_field(FindingKind::Structure, "regex");
    let is_denied = |regex: &str| {
        let route = format!(
            "routes {{ match {{ safe_regex {{ regex: {regex:?} }} }} direct_response {{ status: 200 }} }}"
        );
        let host = format!(r#"virtual_hosts {{ name: "all" domains: "*" {route} }}"#);
        checks
            .check(&snapshot([resource(&ROUTE, "routes", &host)]))
            .is_denied()
    };
    assert!(!is_denied("/(a"));
    assert!(is_denied("/u/[a-zA-Z0-9_-]{1,32}"));
}
