use std::sync::Arc;

use portolan_consistency::schema::{Rule, Validator};
use portolan_consistency::{Checker, Checks, FindingKind, Policy, Severity};
use portolan_core::TypeUrl;
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, ROUTE, VIRTUAL_HOST,
};
use portolan_resources::EnvoyReferences;

use crate::world::{resource, snapshot};

const TCP: &str = r#"filters { name: "tcp" typed_config { [@ext.filters.network.tcp_proxy.v3.TcpProxy] { stat_prefix: "t" cluster: "c" } } }"#;
const ROUTER: &str =
    r#"http_filters { name: "router" typed_config { [@ext.filters.http.router.v3.Router] {} } }"#;
const FAULT: &str =
    r#"http_filters { name: "fault" typed_config { [@ext.filters.http.fault.v3.HTTPFault] {} } }"#;

/// The structural violations in a resource.
fn found(type_url: &TypeUrl, text: &str) -> Vec<String> {
    let resource = resource(type_url, "r", text);
    let found = Validator::new().validate(type_url.as_str(), &resource.body());
    let is_structure = |rule| [Rule::Structure, Rule::GrpcStructure].contains(&rule);
    let other = found
        .iter()
        .find(|violation| !is_structure(violation.rule()));
    assert_eq!(other, None, "{text}");
    found.iter().map(ToString::to_string).collect()
}

fn routes(text: &str) -> Vec<String> {
    found(&ROUTE, text)
}

/// A route configuration with one route.
fn route(action: &str) -> Vec<String> {
    routes(&format!(
        r#"virtual_hosts {{ name: "v" domains: "*" routes {{ match {{ prefix: "/" }} route {{ {action} }} }} }}"#
    ))
}

fn listener(text: &str) -> Vec<String> {
    let address = r#"address { socket_address { address: "127.0.0.1" port_value: 80 } }"#;
    found(&LISTENER, &format!("{address} {text}"))
}

/// A listener with an HTTP connection manager.
fn http(text: &str) -> Vec<String> {
    listener(&format!(
        r#"filter_chains {{ filters {{ name: "http" typed_config {{ [@HCM] {{ stat_prefix: "h" route_config {{}} {text} }} }} }} }}"#
    ))
}

#[test]
fn domains_are_compared_without_case_in_all_virtual_hosts() {
    let hosts = r#"virtual_hosts { name: "a" domains: "A.example" } virtual_hosts { name: "b" domains: ["b", "a.Example"] }"#;
    assert_eq!(
        routes(hosts),
        [r#"virtual_hosts[1].domains[1]: "a.Example" is already a domain of virtual host "a""#]
    );
    assert_eq!(
        routes(&hosts.replace("a.Example", "*.a.example")),
        Vec::<String>::new()
    );
    let host = r#"domains: ["a", "a"]"#;
    assert_eq!(found(&VIRTUAL_HOST, host).len(), 1);
}

#[test]
fn weights_must_be_set_and_add_up_to_a_number_from_1_to_the_maximum() {
    let weights = |weights: [&str; 2]| {
        let clusters = weights.map(|weight| format!(r#"clusters {{ name: "c" {weight} }}"#));
        route(&format!("weighted_clusters {{ {} }}", clusters.join(" ")))
    };
    assert_eq!(
        weights(["weight { value: 0 }", "weight { value: 1 }"]),
        Vec::<String>::new()
    );
    let place = "virtual_hosts[0].routes[0].route.weighted_clusters";
    assert_eq!(
        weights(["weight {}", "weight {}"]),
        [format!("{place}: the weights add up to 0")]
    );
    assert_eq!(
        weights(["weight {}", ""]),
        [format!("{place}.clusters[1].weight: must be set")]
    );
    assert_eq!(weights(["weight { value: 4000000000 }"; 2]).len(), 1);
}

#[test]
fn the_last_filter_ends_the_chain_and_no_other_does() {
    assert_eq!(http(ROUTER), Vec::<String>::new());
    assert_eq!(http(&format!("{FAULT} {ROUTER}")), Vec::<String>::new());
    let place = "filter_chains[0].filters[0].http_connection_manager.http_filters";
    assert_eq!(
        http(FAULT),
        [format!(
            "{place}[0]: \"fault\" cannot be the last filter, since it passes everything on"
        )]
    );
    assert_eq!(http(&format!("{ROUTER} {FAULT}")).len(), 2);
    assert_eq!(http(&format!("{ROUTER} {ROUTER}")).len(), 1);
    // Other types can be either.
    let unknown = r#"http_filters { name: "x" typed_config { type_url: "type.googleapis.com/acme.Filter" } }"#;
    let discovered = r#"http_filters { name: "x" config_discovery { config_source { ads {} } type_urls: "x" } }"#;
    for last in [unknown, discovered] {
        assert_eq!(http(last), Vec::<String>::new(), "{last}");
    }
    assert_eq!(
        listener(&format!("filter_chains {{ {TCP} {TCP} }}")).len(),
        1
    );
}

#[test]
fn filter_chains_must_match_different_connections() {
    let chains = |first: &str, second: &str| {
        listener(&format!(
            "filter_chains {{ filter_chain_match {{ {first} }} }} filter_chains {{ filter_chain_match {{ {second} }} }}"
        ))
    };
    for (first, second) in [
        ("", ""),
        (r#"server_names: ["a", "b"]"#, r#"server_names: "B""#),
        ("source_ports: [1, 2]", "source_ports: 2"),
        (
            r#"prefix_ranges { address_prefix: "10.1.0.0" prefix_len { value: 8 } }"#,
            r#"prefix_ranges { address_prefix: "10.2.0.0" prefix_len { value: 8 } }"#,
        ),
    ] {
        let mut expected =
            "filter_chains[1].filter_chain_match: matches the same connections as filter_chains[0]"
                .to_owned();
        if first.starts_with("server_names") {
            expected += r#" (server name "a")"#;
        }
        assert_eq!(chains(first, second), [expected], "{first}");
    }
    for (first, second) in [
        ("", "destination_port { value: 1 }"),
        (
            r#"server_names: "a""#,
            r#"server_names: "a" transport_protocol: "tls""#,
        ),
        (r#"server_names: "*.a""#, r#"server_names: "a""#),
    ] {
        assert_eq!(chains(first, second), Vec::<String>::new(), "{first}");
    }
    assert_eq!(chains(r#"server_names: "*a""#, "").len(), 1);
}

#[test]
fn addresses_of_listeners_and_of_discovered_endpoints_are_ip_addresses() {
    let endpoint = |address: &str| {
        let endpoint =
            format!("endpoint {{ address {{ socket_address {{ {address} port_value: 1 }} }} }}");
        found(
            &ENDPOINT,
            &format!("endpoints {{ lb_endpoints {{ {endpoint} }} }}"),
        )
    };
    assert_eq!(endpoint(r#"address: "::1""#), Vec::<String>::new());
    assert_eq!(
        endpoint(r#"address: "web" resolver_name: "x""#),
        Vec::<String>::new()
    );
    let place = "endpoints[0].lb_endpoints[0].endpoint.address.socket_address.address";
    assert_eq!(
        endpoint(r#"address: "web""#),
        [format!("{place}: must be an IP address, and is \"web\"")]
    );

    let dns = |kind: &str| {
        let endpoint =
            r#"endpoint { address { socket_address { address: "web" port_value: 1 } } }"#;
        let assignment = format!(
            "load_assignment {{ cluster_name: \"c\" endpoints {{ lb_endpoints {{ {endpoint} }} }} }}"
        );
        found(&CLUSTER, &format!("type: {kind} {assignment}")).len()
    };
    assert_eq!(
        (dns("STRICT_DNS"), dns("LOGICAL_DNS"), dns("STATIC")),
        (0, 0, 1)
    );
}

#[test]
fn the_type_of_a_cluster_decides_what_it_needs() {
    let eds = "eds_cluster_config { eds_config { ads {} } }";
    for (text, problems) in [
        ("type: EDS".to_owned(), 1),
        (format!("type: EDS {eds}"), 0),
        (format!("type: STATIC {eds}"), 1),
        ("type: LOGICAL_DNS".to_owned(), 1),
        ("type: ORIGINAL_DST".to_owned(), 1),
        (
            "type: ORIGINAL_DST lb_policy: CLUSTER_PROVIDED".to_owned(),
            0,
        ),
        ("lb_policy: CLUSTER_PROVIDED".to_owned(), 1),
        (
            "lb_policy: MAGLEV maglev_lb_config { table_size { value: 10 } }".to_owned(),
            1,
        ),
        (
            "lb_policy: MAGLEV maglev_lb_config { table_size { value: 65537 } }".to_owned(),
            0,
        ),
        (
            "lb_policy: RING_HASH ring_hash_lb_config { maximum_ring_size { value: 32 } }"
                .to_owned(),
            1,
        ),
    ] {
        assert_eq!(found(&CLUSTER, &text).len(), problems, "{text}");
    }
}

#[test]
fn a_server_needs_a_certificate() {
    let tls = |context: &str| {
        let context =
            format!("[@ext.transport_sockets.tls.v3.DownstreamTlsContext] {{ {context} }}");
        let socket = format!("transport_socket {{ name: \"tls\" typed_config {{ {context} }} }}");
        listener(&format!("filter_chains {{ {socket} }}")).len()
    };
    let certificate = r#"tls_certificate_sds_secret_configs { name: "s" sds_config { ads {} } }"#;
    assert_eq!(tls(&format!("common_tls_context {{ {certificate} }}")), 0);
    assert_eq!((tls(""), tls("common_tls_context {}")), (1, 1));
}

#[test]
fn regular_expressions_that_re2_rejects_are_found() {
    let regex = |regex: &str| {
        let route =
            format!(r#"match {{ safe_regex {{ regex: {regex:?} }} }} route {{ cluster: "c" }}"#);
        routes(&format!(
            r#"virtual_hosts {{ name: "v" domains: "*" routes {{ {route} }} }}"#
        ))
    };
    for valid in ["/a+", "a{", r"\Q(\E", "[[a]", r"\d+", "([[a])", "^*"] {
        assert_eq!(regex(valid), Vec::<String>::new(), "{valid}");
    }
    let place = "virtual_hosts[0].routes[0].match.safe_regex.regex";
    assert_eq!(
        regex("/("),
        [format!("{place}: has an unclosed group, at character 2")]
    );
    for invalid in ["*", "a)", "[a", "(?=a)"] {
        assert_eq!(regex(invalid).len(), 1, "{invalid}");
    }
}

#[test]
fn gaps_in_priorities_are_a_warning_since_only_grpc_rejects_them() {
    let checks = Checks::new(EnvoyReferences::default()).with_schema(Validator::new());
    let gap = || {
        snapshot([resource(
            &ENDPOINT,
            "c",
            "endpoints { priority: 1 } endpoints { priority: 3 }",
        )])
    };
    let report = checks.check(&gap());
    let finding = &report.findings()[0];
    assert_eq!(
        (finding.kind(), finding.severity()),
        (FindingKind::Structure, Severity::Warning)
    );
    assert_eq!(
        finding.remedy(),
        Some("number the priorities from 0 without gaps")
    );

    let grpc = Validator::new().with_rule(Rule::GrpcStructure, Policy::Deny);
    assert!(checks.clone().with_schema(grpc).check(&gap()).is_denied());
    let place = Validator::new().with_place(
        "envoy.config.endpoint.v3.ClusterLoadAssignment",
        Policy::Ignore,
    );
    assert_eq!(
        checks
            .with_schema(place.unwrap())
            .check(&gap())
            .count(FindingKind::Structure),
        0
    );
}

#[test]
fn a_filter_needs_a_typed_config_unless_it_is_optional_or_discovered() {
    let filter = |more: &str| http(&format!(r#"http_filters {{ name: "f" {more} }} {ROUTER}"#));
    for untyped in ["", "typed_config {}", "disabled: true"] {
        let found = filter(untyped).concat();
        assert!(
            found.contains("http_filters[0].typed_config: must be set"),
            "{found}"
        );
    }
    let discovered = r#"config_discovery { config_source { ads {} } type_urls: "a" }"#;
    for valid in ["is_optional: true", discovered] {
        assert_eq!(filter(valid), Vec::<String>::new());
    }
}

#[test]
fn equal_server_names_are_found_among_many() {
    let names: String = (0..12_000)
        .map(|n| format!(r#"server_names: "n{n}" "#))
        .collect();
    let chain = |names: &str| format!("filter_chains {{ filter_chain_match {{ {names} }} {TCP} }}");
    assert_eq!(
        listener(&(chain(&names) + &chain(r#"server_names: "N5""#))),
        [
            r#"filter_chains[1].filter_chain_match: matches the same connections as filter_chains[0] (server name "n0")"#
        ]
    );
}

#[test]
fn a_collision_names_the_earlier_filter_chain() {
    let chains = r#"filter_chains { name: "careless" filter_chain_match { server_names: "" } } filter_chains {}"#;
    assert_eq!(
        listener(chains),
        [
            r#"filter_chains[1].filter_chain_match: matches the same connections as filter_chains[0] (filter chain "careless")"#
        ]
    );
}

#[test]
fn a_repeated_address_is_a_warning_since_only_grpc_rejects_it() {
    let checks = Checks::strict().with_schema(Validator::new());
    let check = |ports: [u16; 2]| {
        let localities = ports.map(|port| {
            let address = format!(r#"socket_address {{ address: "10.0.0.1" port_value: {port} }}"#);
            format!("endpoints {{ lb_endpoints {{ endpoint {{ address {{ {address} }} }} }} }}")
        });
        checks.check(&snapshot([resource(&ENDPOINT, "c", &localities.concat())]))
    };
    assert_eq!(check([1, 2]).count(FindingKind::Structure), 0);
    let report = check([1, 1]);
    assert!(!report.is_denied());
    assert_eq!(
        report.findings()[0].path(),
        "endpoints[1].lb_endpoints[0].endpoint.address"
    );
}

#[test]
fn the_remote_address_excludes_an_extension_that_detects_the_address() {
    let extension = r#"original_ip_detection_extensions { name: "xff" typed_config { [@ext.http.original_ip_detection.xff.v3.XffConfig] {} } }"#;
    let problems = |value: bool| {
        http(&format!(
            "use_remote_address {{ value: {value} }} {extension}"
        ))
    };
    assert_eq!(problems(false).len(), 0);
    assert!(problems(true)[0].ends_with("excludes use_remote_address"));
}

#[test]
fn a_virtual_host_on_demand_needs_a_listener_that_can_request_it() {
    let on_demand = r#"http_filters { name: "d" typed_config { [@ext.filters.http.on_demand.v3.OnDemand] {} } }"#;
    let gateway = |filter: &str, host_name: &str| {
        let chain = format!(
            r#"filter_chains {{ filters {{ name: "http" typed_config {{ [@HCM] {{ {filter} {ROUTER} }} }} }} }}"#
        );
        snapshot([
            resource(&LISTENER, "l", &chain),
            resource(&VIRTUAL_HOST, host_name, "").without_wildcard(),
        ])
    };
    let mut checker = Checker::new(Arc::new(Checks::strict()));
    for (filter, host_name, warnings) in [
        ("", "r/a", 1),
        ("", "r/b", 1),
        (on_demand, "r/b", 0),
        ("", "r/b", 1),
    ] {
        let report = checker.check(&gateway(filter, host_name));
        assert_eq!(
            report.count(FindingKind::Unreferenced),
            warnings,
            "{report}"
        );
        assert!(!report.is_denied());
    }
}

#[test]
fn a_repeated_api_key_is_named_by_its_position() {
    let keys =
        r#"credentials { key: "secret" client: "a" } credentials { key: "secret" client: "b" }"#;
    let filter = format!(
        r#"http_filters {{ name: "f" typed_config {{ [@ext.filters.http.api_key_auth.v3.ApiKeyAuth] {{ {keys} }} }} }} {ROUTER}"#
    );
    let found = http(&filter);
    assert!(
        found[0].ends_with("api_key_auth.credentials[1].key: repeats the key of credentials[0]")
    );
    assert_eq!(http(&filter.replacen("secret", "other", 1)), [""; 0]);
}

#[test]
fn only_a_health_check_that_passes_requests_on_has_a_cache() {
    let found = |passes: bool| {
        let fields = format!("pass_through_mode {{ value: {passes} }} cache_time {{ seconds: 1 }}");
        http(&format!(
            r#"http_filters {{ name: "f" typed_config {{ [@ext.filters.http.health_check.v3.HealthCheck] {{ {fields} }} }} }} {ROUTER}"#
        ))
    };
    assert!(found(false)[0].ends_with("cache_time: needs pass_through_mode"));
    assert_eq!(found(true), [""; 0]);
}

#[test]
fn a_command_of_an_extension_gets_a_warning_only_outside_of_it() {
    let mutation = r#"append { header { key: "x-item" value: "%REQUEST_BODY(item)%" } }"#;
    for (config, warnings) in [
        (
            format!(
                "[@ext.filters.http.transform.v3.TransformConfig] {{ request_transformation {{ headers_mutations {{ {mutation} }} }} }}"
            ),
            0,
        ),
        (
            format!(
                "[@ext.filters.http.header_mutation.v3.HeaderMutation] {{ mutations {{ request_mutations {{ {mutation} }} }} }}"
            ),
            1,
        ),
    ] {
        let text = format!(r#"typed_config {{ {config} }}"#);
        let checks = Checks::new(EnvoyReferences::default()).with_schema(Validator::new());
        let report = checks.check(&snapshot([resource(&EXTENSION_CONFIG, "f", &text)]));
        let found = report
            .findings()
            .iter()
            .filter(|finding| finding.kind() == FindingKind::Structure);
        assert_eq!(found.count(), warnings, "{report}");
    }
}
