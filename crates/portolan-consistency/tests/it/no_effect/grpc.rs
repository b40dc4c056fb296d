//! The rules for gRPC judge what its listeners reach. The `other-clients rules` gate confirms each rule with real clients.

use portolan_core::Resource;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_resources::{TypedResource as _, build};

use super::parts::*;
use crate::world::{eds_cluster, resource};

const FAULT: &str = "[@ext.filters.http.fault.v3.HTTPFault] {}";
const RBAC: &str = "[@ext.filters.http.rbac.v3.RBAC] {}";
const EDS: &str = "type: EDS eds_cluster_config { eds_config @ADS }";
const AUTHORITY: &str = r#"ca_certificate_provider_instance { instance_name: "p" }"#;
const OWN_KEY: &str = r#"tls_certificate_provider_instance { instance_name: "p" }"#;
const TYPED_NAMES: &str = r#"match_typed_subject_alt_names { matcher { exact: "a" } }"#;
const NAMES: &str = r#"match_subject_alt_names { exact: "a" }"#;

fn client() -> Resource {
    api_listener("shop", RDS)
}

fn table(hosts: &str) -> Resource {
    resource(&ROUTE, "r", hosts)
}

/// A client whose routes lead to a cluster with these fields.
fn with_cluster(fields: &str) -> [Resource; 3] {
    [client(), routes(TO_WEB), web(fields)]
}

fn socket(side: &str, common: &str, rest: &str) -> String {
    let context = format!(
        "[@ext.transport_sockets.tls.v3.{side}TlsContext] {{ common_tls_context {{ {common} }} {rest} }}"
    );
    format!(
        "transport_socket {}",
        named("envoy.transport_sockets.tls", &context)
    )
}

#[test]
fn the_builders_for_grpc_have_no_finding() {
    let address = "127.0.0.1:50051".parse().unwrap();
    let all = build::virtual_host("shop", ["shop"], [build::prefix_route("", "both")]);
    let tls = build::grpc_upstream_tls("shop", "default");
    let secure = build::ClusterExt::with_tls(build::eds_cluster("web"), &tls);
    let resources = [
        build::api_listener("shop", &build::http_connection_manager("r")).to_resource(),
        build::grpc_server_listener(address).to_resource(),
        build::route_configuration("r", [all]).to_resource(),
        build::grpc_aggregate_cluster("both", ["web"]).to_resource(),
        secure.to_resource(),
        build::assignment("web", [address]).to_resource(),
    ];
    assert_silent(resources.map(|resource| resource.build().unwrap()));
}

#[test]
fn a_filter_must_exist_on_its_side_or_be_optional() {
    let with = |filters: &str| [api_listener("shop", &format!("{RDS} {filters}"))];
    let in_struct = r#"[type.googleapis.com/xds.type.v3.TypedStruct] { type_url: "@ext.filters.http.cors.v3.Cors" }"#;
    for config in [CORS, in_struct] {
        assert_found(
            with(&filter("f", config)),
            r#"http_filters[0] "f": gRPC clients lack the filter cors"#,
        );
    }
    assert_found(
        with(&filter("f", RBAC)),
        "gRPC clients lack the filter rbac",
    );
    assert_found(with(r#"http_filters { name: "f" }"#), "has no typed_config");
    assert_found(
        with(&filter("router", FAULT)),
        "an earlier filter has this name",
    );
    assert_silent(with(
        &filter("f", CORS).replace("name:", "is_optional: true name:"),
    ));
    for config in [FAULT, AUTHZ, THIRD_PARTY] {
        assert_silent(with(&filter("f", config)));
    }
    assert_found(
        [server(&filter("f", FAULT), "", "")],
        "gRPC servers lack the filter fault",
    );
    assert_silent([server(&filter("f", RBAC), "", "")]);
}

#[test]
fn a_manager_needs_routes_from_its_own_stream_and_no_trusted_hops() {
    for (fields, expected) in [
        ("xff_num_trusted_hops: 1", "xff_num_trusted_hops: gRPC"),
        (
            "original_ip_detection_extensions {}",
            "original_ip_detection_extensions: gRPC",
        ),
        ("scoped_routes {}", "scoped_routes: gRPC"),
        (
            "rds { config_source { api_config_source {} } }",
            "config_source: is neither",
        ),
    ] {
        assert_found([api_listener("shop", fields)], expected);
    }
    assert_silent([api_listener("shop", "rds { config_source { self {} } }")]);
    let bare = resource(
        &LISTENER,
        "shop",
        "api_listener { api_listener { [@HCM] {} } }",
    );
    assert_found([bare], "http_filters: is empty");
}

#[test]
fn any_virtual_host_can_cause_a_nack_also_beside_envoy() {
    let with = |of_other_host: &str| {
        let hosts = host("shop", &route(TO_WEB)) + &host("www", of_other_host);
        [client(), listener(&filter("cors", CORS)), table(&hosts)]
    };
    let cors = entry("cors", CORS_POLICY);
    for (fields, expected) in [
        (
            matching(r#"path_separated_prefix: "/a""#),
            "path_separated_prefix: gRPC",
        ),
        (matching("connect_matcher {}"), "connect_matcher: gRPC"),
        (
            matching(r#"prefix: "/" headers { name: "a" }"#),
            "headers[0]: has only a name",
        ),
        (
            cors.clone(),
            r#"virtual_hosts[1] › typed_per_filter_config["cors"]: gRPC lacks"#,
        ),
        (
            route(&format!("{TO_WEB} {cors}")),
            r#"routes[0] › typed_per_filter_config["cors"]"#,
        ),
        (
            route(&format!(
                "route {{ weighted_clusters {{ clusters {{ {cors} }} }} }}"
            )),
            "clusters[0] › typed",
        ),
        (entry("cors", &wrapped("disabled: true")), "has no config"),
        (
            "retry_policy { num_retries {} }".to_owned(),
            "num_retries: is 0",
        ),
    ] {
        assert_found(with(&fields), expected);
    }
    assert_silent(with(&matching(
        r#"path_separated_prefix: "/a" query_parameters { name: "q" }"#,
    )));
    assert_silent(with(&entry(
        "cors",
        &wrapped(&format!("is_optional: true config {{ {CORS_POLICY} }}")),
    )));
    assert_silent(with(&route(&format!(
        r#"route {{ cluster_header: "to" }} {cors}"#
    ))));
    assert_found(
        [
            client(),
            table(&(host("*", &route(TO_WEB)) + &host("a.*.b", ""))),
        ],
        "so gRPC NACKs the routes",
    );
}

#[test]
fn a_listener_needs_a_domain_with_its_whole_name() {
    let with = |name, domain| {
        [
            api_listener(name, RDS),
            table(&host(domain, &route(TO_WEB))),
        ]
    };
    assert_found(
        with("shop", "www"),
        r#"Listener "shop" › name: matches no domain of RouteConfiguration "r""#,
    );
    assert_found(with("shop:80", "shop"), "gRPC compares the port too");
    assert_found(with("shop", "shop*"), "matches no domain");
    assert_silent(with("Shop:80", "shop:*"));
    assert_silent(with("team/shop", "www"));
    assert_silent([client()]);
    let inline = format!("route_config {{ {} }}", host("www", ""));
    assert_found(
        [api_listener("shop", &inline)],
        "matches no domain of route_config",
    );
}

#[test]
fn the_slash_in_a_name_is_escaped_unless_the_name_is_an_xdstp_one() {
    let with = |name, domain| [api_listener(name, RDS), table(&host(domain, ""))];
    assert_found(
        with("team/shop", "team%2Fshop"),
        "no route that gRPC can choose",
    );
    assert_silent(with("team/shop", "team"));
    let federated = "xdstp://a/envoy.config.listener.v3.Listener/shop?k=v";
    assert_found(with(federated, "shop"), "no route that gRPC can choose");
}

#[test]
fn a_name_with_a_slash_can_come_from_a_template_unless_a_domain_has_the_whole_name() {
    let with = |hosts: [String; 2]| [api_listener("clients/shop", RDS), table(&hosts.concat())];
    let broken = |domain| host(domain, "");
    let working = |domain| {
        host(
            domain,
            r#"routes { match { prefix: "" } route { cluster: "web" } }"#,
        )
    };
    assert_silent(with([working("shop"), broken("*")]));
    assert_silent(with([broken("shop"), working("clients%2Fshop")]));
    assert_found(
        with([broken("shop"), working("*")]),
        "no route that gRPC can choose",
    );
}

#[test]
fn an_ignored_setting_counts_only_in_the_chosen_host_of_a_group_without_envoy() {
    for (fields, expected) in [
        (
            matching(r#"prefix: "/" query_parameters { name: "q" }"#),
            "query_parameters: gRPC skips",
        ),
        (
            matching(r#"prefix: "/" headers { name: ":method" exact_match: "POST" }"#),
            "does not see this header",
        ),
        (
            matching(r#"prefix: "/a/b/""#),
            "cannot match /package.Service/Method",
        ),
        (
            matching(r#"path: "/a/""#),
            "cannot match /package.Service/Method",
        ),
        (
            route(r#"route { cluster_header: "to" }"#),
            "cluster_header: gRPC skips",
        ),
        (
            route(r#"route { cluster: "web" timeout { seconds: 1 } }"#),
            "timeout: gRPC ignores",
        ),
        (
            r#"retry_policy { retry_on: "5xx" }"#.to_owned(),
            "gRPC retries no call",
        ),
    ] {
        let wrong = fields + &route(TO_WEB);
        let own = || table(&host("shop", &wrong));
        assert_found([client(), own()], expected);
        assert_silent([client(), own(), listener("")]);
        assert_silent([
            client(),
            table(&(host("shop", &route(TO_WEB)) + &host("*", &wrong))),
        ]);
        let with_static = all_checks().with_external(LISTENER, ["static"]);
        assert!(advisories(&with_static, [client(), own()]).is_empty());
    }
}

#[test]
fn a_setting_for_envoy_is_no_fault_beside_the_one_for_grpc() {
    let with = |fields: &str| routes(&format!(r#"route {{ cluster: "web" {fields} }}"#));
    let timeout = "timeout { seconds: 1 }";
    for fields in [
        "timeout {}",
        &format!("{timeout} max_stream_duration {{ max_stream_duration {{ seconds: 1 }} }}"),
        &format!("{timeout} max_stream_duration {{ grpc_timeout_header_max {{}} }}"),
        r#"retry_policy { retry_on: "5xx,unavailable" }"#,
    ] {
        assert_silent([client(), with(fields)]);
    }
    let patient = || api_listener("other", &format!("{RDS} {DEADLINE}"));
    assert_silent([patient(), with(timeout)]);
    assert_found(
        [patient(), client(), with(timeout)],
        "timeout: gRPC ignores",
    );

    let detection =
        |fields| format!("{EDS} outlier_detection {{ consecutive_5xx {{ value: 3 }} {fields} }}");
    assert_found(
        with_cluster(&detection("")),
        "consecutive_5xx: gRPC ignores",
    );
    assert_silent(with_cluster(&detection("failure_percentage_threshold {}")));
}

#[test]
fn the_chosen_host_needs_a_route_with_a_cluster_also_beside_envoy() {
    let with = |rules: &str| [client(), listener(""), table(&host("shop", rules))];
    for rules in [
        route("direct_response {}"),
        matching(r#"prefix: "/a/b/c""#),
        String::new(),
    ] {
        assert_found(with(&rules), "routes: no route that gRPC can choose");
    }
    for conditions in [
        r#"prefix: "/a.B""#,
        r#"prefix: "/a.B/C""#,
        r#"path: "/a.B/C""#,
    ] {
        assert_silent(with(&(route("redirect {}") + &matching(conditions))));
    }
    assert_silent(with(&route(
        r#"route { cluster_specifier_plugin: "lookup" }"#,
    )));
}

#[test]
fn a_client_requests_no_mirror_no_weight_of_zero_and_no_cluster_of_a_skipped_route() {
    let with = |rules: &str| {
        let hosts = host("shop", &(route(r#"route { cluster: "a" }"#) + rules));
        [client(), listener(""), table(&hosts), web("")]
    };
    let share = |weight| {
        route(&format!(
            r#"route {{ weighted_clusters {{ clusters {{ name: "web" weight {{ value: {weight} }} }} }} }}"#
        ))
    };
    assert_found(with(&share(1)), "type: is STATIC, the default");
    assert_silent(with(&share(0)));
    assert_silent(with(&route(
        r#"route { cluster: "a" request_mirror_policies { cluster: "web" } }"#,
    )));
    assert_silent(with(&matching(
        r#"prefix: "/" query_parameters { name: "q" }"#,
    )));
    let with_static = all_checks().with_external(CLUSTER, ["web"]);
    assert!(advisories(&with_static, with(&share(1))).is_empty());
}

#[test]
fn a_cluster_needs_a_type_and_a_policy_that_grpc_has() {
    let policy = |message: &str, fields: &str| {
        let config = format!("[@ext.load_balancing_policies.{message}] {{ {fields} }}");
        format!(
            "policies {{ typed_extension_config {} }}",
            named("p", &config)
        )
    };
    let list =
        |policies: &str| format!("{EDS} lb_policy: MAGLEV load_balancing_policy {{ {policies} }}");
    let maglev = policy("maglev.v3.Maglev", "");
    let by_locality = policy(
        "wrr_locality.v3.WrrLocality",
        &format!("endpoint_picking_policy {{ {maglev} }}"),
    );
    for (fields, expected) in [
        ("type: STRICT_DNS".to_owned(), "type: is STRICT_DNS"),
        ("cluster_type {}".to_owned(), "is no aggregate"),
        ("type: EDS".to_owned(), "eds_config: is neither"),
        (format!("{EDS} lrs_server @ADS"), "lrs_server: is not self"),
        (format!("{EDS} lb_policy: MAGLEV"), "lb_policy: is MAGLEV"),
        (
            format!("{AGGREGATE} lb_policy: CLUSTER_PROVIDED"),
            "is CLUSTER_PROVIDED",
        ),
        (
            format!(
                "{EDS} lb_policy: RING_HASH ring_hash_lb_config {{ hash_function: MURMUR_HASH_2 }}"
            ),
            "not XX_HASH",
        ),
        (list(&policy("ring_hash.v3.RingHash", "")), "not XX_HASH"),
        (list(&maglev), "has none of these policies"),
        (
            list(&by_locality),
            "endpoint_picking_policy › policies: gRPC has none",
        ),
        (
            format!("{EDS} transport_socket_matches {{}}"),
            "transport_socket_matches: gRPC",
        ),
    ] {
        assert_found(with_cluster(&fields), expected);
    }
    assert_silent(with_cluster("type: LOGICAL_DNS lb_policy: LEAST_REQUEST"));
    assert_silent(with_cluster(&list(
        &(maglev + &policy("round_robin.v3.RoundRobin", "")),
    )));
}

#[test]
fn the_tls_of_a_client_needs_providers_and_plain_names() {
    let tls = |common: &str| format!("{EDS} {}", socket("Upstream", common, ""));
    let trusting = |fields: &str| format!("validation_context {{ {AUTHORITY} {fields} }}");
    for (fields, expected) in [
        (
            tls("validation_context { trusted_ca {} }"),
            "ca_certificate_provider_instance: is not set",
        ),
        (
            tls(&format!("{} tls_certificates {{}}", trusting(""))),
            "tls_certificates: gRPC",
        ),
        (
            tls(&format!("{} tls_params {{}}", trusting(""))),
            "tls_params: gRPC",
        ),
        (
            tls(&trusting(r#"verify_certificate_spki: "a""#)),
            "verify_certificate_spki: gRPC",
        ),
        (
            tls(&trusting(TYPED_NAMES)),
            "accepts each certificate of the authority",
        ),
        (
            tls(&trusting("")).replace("envoy.transport_sockets.tls\"", "tls\""),
            r#"name "tls""#,
        ),
        (format!("{EDS} transport_socket {{}}"), "is no TLS context"),
    ] {
        assert_found(with_cluster(&fields), expected);
    }
    for common in [
        &trusting(&format!("{TYPED_NAMES} {NAMES}")),
        &format!("{} tls_certificates {{}} {OWN_KEY}", trusting("")),
        "validation_context { system_root_certs {} }",
        "combined_validation_context { validation_context_certificate_provider_instance {} }",
    ] {
        assert_silent(with_cluster(&tls(common)));
    }
    let proxy = |inner: &str| {
        let config = format!(
            "[@ext.transport_sockets.http_11_proxy.v3.Http11ProxyUpstreamTransport] {{ {inner} }}"
        );
        format!("{EDS} transport_socket {}", named("proxy", &config))
    };
    assert_silent(with_cluster(&proxy("")));
    assert_found(
        with_cluster(&proxy(&socket("Upstream", "", ""))),
        "http11_proxy_upstream_transport › transport_socket",
    );
}

#[test]
fn each_locality_needs_a_weight_and_a_name_of_its_own() {
    let with = |localities: &str| {
        let assignment = resource(&ENDPOINT, "web", localities);
        [client(), routes(TO_WEB), eds_cluster("web"), assignment]
    };
    let weighted =
        |fields: &str| format!("endpoints {{ load_balancing_weight {{ value: 1 }} {fields} }}");
    let first = weighted("locality {}");
    let pipe = "locality {} lb_endpoints { endpoint { address { pipe {} } } }";
    assert_found(with(&weighted("")), "locality: is not set");
    assert_found(
        with(&first.repeat(2)),
        "endpoints[1] › locality: an earlier element",
    );
    assert_found(with(&weighted(pipe)), "address: is no IP address");
    assert_found(
        with(&format!("{first} endpoints {{ lb_endpoints {{}} }}")),
        "sends no call to this locality",
    );
    assert_silent(with(&format!("{first} endpoints {{ locality {{}} }}")));
    assert_silent(with(&(first + &weighted("locality {} priority: 1"))));
}

#[test]
fn a_server_needs_its_address_and_a_chain_that_grpc_keeps() {
    let inspector = named(
        "i",
        "[@ext.filters.listener.tls_inspector.v3.TlsInspector] {}",
    );
    let by_name = r#"filter_chain_match { server_names: "a" }"#;
    for (of_chain, of_listener, expected) in [
        (
            "",
            &*format!("listener_filters {inspector}"),
            "listener_filters: gRPC for Go and Java",
        ),
        (
            "",
            "use_original_dst { value: true }",
            "use_original_dst: gRPC",
        ),
        (
            r#"filters { name: "tcp" }"#,
            "",
            r#"filters[0] "tcp": a gRPC server has no network filter"#,
        ),
        (by_name, "", "the server accepts no call"),
    ] {
        assert_found([server("", of_chain, of_listener)], expected);
    }
    assert_silent([server("", by_name, "default_filter_chain {}")]);
    assert_silent([server(
        "",
        r#"filter_chain_match { transport_protocol: "raw_buffer" }"#,
        "",
    )]);

    let at = |ip: &str, port: u16| {
        let name = "grpc/server?xds.resource.listening_address=[::]:80";
        [resource(
            &LISTENER,
            name,
            &format!(r#"address {{ socket_address {{ address: "{ip}" port_value: {port} }} }}"#),
        )]
    };
    assert_found(at("0.0.0.0", 0), "address: differs from [::]:80");
    assert_found(at("::", 81), "address: differs from [::]:80");
    assert_silent(at("::", 80));
    assert_silent(at("::", 0));
}

#[test]
fn the_routes_of_a_server_need_a_non_forwarding_action_and_no_cluster_is_judged() {
    assert_found(
        [server("", "", ""), routes(TO_WEB), web("")],
        "virtual_hosts: no route that gRPC reads",
    );
    assert_silent([server("", "", ""), routes("non_forwarding_action {}")]);
}

#[test]
fn the_tls_of_a_server_needs_providers_and_is_not_open_without_them() {
    let with = |common: &str, rest| [server("", &socket("Downstream", common, rest), "")];
    let required = "require_client_certificate { value: true }";
    let mutual = |fields: &str| format!("{OWN_KEY} validation_context {{ {AUTHORITY} {fields} }}");
    assert_found(
        with("tls_certificates {}", ""),
        "tls_certificate_provider_instance: is not set",
    );
    assert_found(
        with(OWN_KEY, required),
        "so the gRPC server NACKs the listener",
    );
    assert_found(
        with(OWN_KEY, "require_sni { value: true }"),
        "require_sni: gRPC",
    );
    assert_found(
        with(&mutual(NAMES), required),
        "a gRPC server matches no names",
    );
    assert_found(
        with(&mutual(TYPED_NAMES), required),
        "accepts each certificate of the authority",
    );
    assert_silent(with(&mutual(""), required));
}

#[test]
fn rbac_cannot_have_a_condition_or_a_reserved_header() {
    let rules =
        |policy: &str| format!(r#"rules {{ policies {{ key: "p" value {{ {policy} }} }} }}"#);
    let with = |fields: &str| {
        [server(
            &filter("rbac", &RBAC.replace("{}", &format!("{{ {fields} }}"))),
            "",
            "",
        )]
    };
    let nested = |name| {
        format!("principals {{ or_ids {{ ids {{ not_id {{ header {{ name: {name:?} }} }} }} }} }}")
    };
    assert_found(
        with(&rules("condition {}")),
        r#"policies["p"] › condition: gRPC"#,
    );
    assert_found(
        with(&rules(&nested("grpc-timeout"))),
        r#"principals[0] "grpc-timeout""#,
    );
    assert_silent(with(&rules(&nested("x-grpc"))));
    assert_silent(with(&format!("shadow_{}", rules("condition {}"))));
    let config = RBAC.replace("{}", &format!("{{ {} }}", rules("condition {}")));
    let optional = filter("rbac", &config).replacen('{', "{ is_optional: true", 1);
    assert_silent([api_listener("shop", &format!("{RDS} {optional}"))]);

    let per_route = format!(
        "[@ext.filters.http.rbac.v3.RBACPerRoute] {{ rbac {{ {} }} }}",
        rules("condition {}")
    );
    let answering = routes(&format!(
        "non_forwarding_action {{}} {}",
        entry("rbac", &per_route)
    ));
    assert_found(
        [server(&filter("rbac", RBAC), "", ""), answering],
        "condition: gRPC",
    );
}
