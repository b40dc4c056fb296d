//! The rules that read one resource, or that compare it with clusters.

use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE};

use super::parts::*;
use crate::world::{eds_cluster, resource};

#[test]
fn a_grpc_service_needs_a_cluster_with_http2() {
    let with = |cluster: &str| [listener(&filter("authz", AUTHZ)), web(cluster)];
    for wrong in [
        "",
        &protocol("explicit_http_config { http_protocol_options {} }"),
        &protocol("use_downstream_protocol_config { http2_protocol_options {} }"),
        "http2_protocol_options {} protocol_selection: USE_DOWNSTREAM_PROTOCOL",
    ] {
        assert_found(
            with(wrong),
            r#"ext_authz › grpc_service › envoy_grpc › cluster_name "web": this cluster uses HTTP/1"#,
        );
    }
    for right in [
        "http2_protocol_options {}",
        "http_protocol_options { enable_trailers: true }",
        "upstream_config {}",
        AGGREGATE,
        &protocol(HTTP2),
        &protocol("auto_config {}"),
        &protocol("explicit_http_config { http3_protocol_options {} }"),
        &protocol("explicit_http_config { http_protocol_options { enable_trailers: true } }"),
    ] {
        assert_silent(with(right));
    }
    assert!(advisories(&all_checks().with_external(CLUSTER, ["web"]), with("")).is_empty());
    assert_found(
        [
            resource(
                &EXTENSION_CONFIG,
                "authz",
                &format!("typed_config {{ {AUTHZ} }}"),
            ),
            web(""),
        ],
        "HTTP/1",
    );
    let of_bootstrap = r#"rds { config_source { api_config_source { grpc_services { envoy_grpc { cluster_name: "web" } } } } }"#;
    assert_silent([manager("in", of_bootstrap), web("")]);
}

#[test]
fn a_local_limit_needs_both_fractions_unless_one_is_an_explicit_zero() {
    let limit = |fields: &str| {
        let fields = fields.replace("ALL", "{ default_value { numerator: 100 } }");
        format!("[@ext.filters.http.local_ratelimit.v3.LocalRateLimit] {{ {fields} }}")
    };
    let with = |fields| listener(&filter("limit", &limit(fields)));
    let complete = "token_bucket {} filter_enabled ALL filter_enforced ALL";
    assert_found(
        [with("token_bucket {} filter_enforced ALL")],
        "filter_enabled: is not set",
    );
    assert_found(
        [with("token_bucket {} filter_enabled ALL")],
        "filter_enforced: is not set",
    );
    assert_found(
        [
            with(complete),
            overriding("limit", &limit("token_bucket {}")),
        ],
        r#"["limit"] › local_rate_limit › filter_enabled"#,
    );
    for right in [
        "",
        complete,
        "token_bucket {} filter_enabled { default_value {} }",
        "token_bucket {} filter_enforced { default_value {} }",
    ] {
        assert_silent([with(right)]);
    }
}

#[test]
fn a_required_client_certificate_needs_a_validation_context() {
    let with = |is_required: bool, common: &str| {
        let fields = format!(
            "require_client_certificate {{ value: {is_required} }} common_tls_context {{ {common} }}"
        );
        let socket = named(
            "tls",
            &format!("[@ext.transport_sockets.tls.v3.DownstreamTlsContext] {{ {fields} }}"),
        );
        [resource(
            &LISTENER,
            "in",
            &format!("default_filter_chain {{ transport_socket {socket} }}"),
        )]
    };
    assert_found(with(true, ""), "anyone can connect");
    for options in [
        "",
        "trust_chain_verification: ACCEPT_UNTRUSTED",
        "system_root_certs {}",
        r#"watched_directory { path: "/certs" }"#,
        "only_verify_leaf_cert_crl: true max_verify_depth { value: 2 }",
    ] {
        let common = format!("validation_context {{ {options} }}");
        assert_found(with(true, &common), "anyone can connect");
    }
    assert_silent(with(false, ""));
    for right in [
        "validation_context { trusted_ca {} max_verify_depth { value: 2 } }",
        r#"validation_context { verify_certificate_hash: "a" }"#,
        r#"validation_context { verify_certificate_spki: "a" }"#,
        "validation_context { custom_validator_config {} }",
        "validation_context { ca_certificate_provider_instance {} }",
        "validation_context_sds_secret_config {}",
        "combined_validation_context {}",
        "custom_handshaker {}",
    ] {
        assert_silent(with(true, right));
    }
}

#[test]
fn a_match_on_tls_needs_the_inspector() {
    let with = |conditions: &str, fields: &str| {
        [resource(
            &LISTENER,
            "in",
            &format!(
                "filter_chains {{}} filter_chains {{ filter_chain_match {{ {conditions} }} }} {fields}"
            ),
        )]
    };
    let listener_filter = |config| format!("listener_filters {}", named("first", config));
    assert_silent(with(r#"transport_protocol: "raw_buffer""#, ""));
    for conditions in [r#"server_names: "a""#, r#"transport_protocol: "tls""#] {
        for wrong in [
            "",
            "bind_to_port { value: true }",
            &listener_filter("[@ext.filters.listener.original_dst.v3.OriginalDst] {}"),
        ] {
            assert_found(
                with(conditions, wrong),
                "filter_chains[1] › filter_chain_match",
            );
        }
        for right in [
            "udp_listener_config { quic_options {} }",
            "bind_to_port {}",
            "deprecated_v1 { bind_to_port {} }",
            "filter_chain_matcher {}",
            "listener_filters { config_discovery {} }",
            &listener_filter(THIRD_PARTY),
            &listener_filter("[@ext.filters.listener.tls_inspector.v3.TlsInspector] {}"),
        ] {
            assert_silent(with(conditions, right));
        }
    }
}

#[test]
fn retry_conditions_are_trimmed_and_keep_their_case() {
    let with = |words: &str| {
        [routes(&format!(
            "route {{ retry_policy {{ retry_on: {words:?} }} }}"
        ))]
    };
    assert_silent(with(" 5xx , unavailable,,reset-before-request,"));
    assert_found(
        with("reset,5XX"),
        r#"retry_on "5XX": is no retry condition, so Envoy ignores it; did you mean "5xx"?"#,
    );
    assert_found(
        with("connect_failure"),
        r#"did you mean "connect-failure"?"#,
    );
    assert_found(with("503"), "ignores it (virtual host");
    assert_found(with("5xx reset"), r#""5xx reset""#);

    let many_long_words = advisories(&all_checks(), with(&("ü".repeat(101) + ",").repeat(6)));
    assert_eq!(many_long_words.len(), 5);
    assert_eq!(many_long_words[0].matches('ü').count(), 100);
}

#[test]
fn jwt_providers_need_a_rule_or_a_requirement() {
    assert_found(
        [listener(&jwt(""))],
        "providers: no rule requires one of them",
    );
    for right in [
        "rules {}",
        "filter_state_rules {}",
        r#"requirement_map { key: "a" value {} }"#,
    ] {
        assert_silent([listener(&jwt(right))]);
    }
}

#[test]
fn a_hash_policy_needs_a_target_that_reads_the_hash() {
    let typed = |message| {
        let policy = named(
            "p",
            &format!("[@ext.load_balancing_policies.{message}] {{}}"),
        );
        format!("load_balancing_policy {{ policies {{ typed_extension_config {policy} }} }}")
    };
    for wrong in [
        "",
        "lb_policy: LEAST_REQUEST",
        "lb_policy: RANDOM",
        &typed("random.v3.Random"),
    ] {
        assert_found(
            [routes(STICKY), web(wrong)],
            r#"hash_policy: Cluster "web" balances without a hash"#,
        );
    }
    for right in [
        "lb_policy: RING_HASH",
        "lb_policy: MAGLEV",
        &typed("maglev.v3.Maglev"),
        AGGREGATE,
    ] {
        assert_silent([routes(STICKY), web(right)]);
    }
    assert_silent([routes(STICKY)]);

    let split = |fields: &str, other| {
        let weights = format!(
            r#"weighted_clusters {{ clusters {{ name: "web" }} clusters {{ name: "x" }} {fields} }}"#
        );
        [
            routes(&STICKY.replace(r#"cluster: "web""#, &weights)),
            web(""),
            resource(&CLUSTER, "x", other),
        ]
    };
    assert_found(split("", ""), "like the route's other clusters");
    assert_silent(split("", "lb_policy: MAGLEV"));
    assert_silent(split("use_hash_policy { value: true }", ""));
    assert_silent(split(r#"clusters { cluster_header: "to" }"#, ""));
}

#[test]
fn the_endpoints_of_an_api_listener_need_a_weight() {
    let with = |listener, are_weighted: &[bool]| {
        [
            listener,
            routes(TO_WEB),
            eds_cluster("web"),
            endpoints("web", are_weighted),
        ]
    };
    let client = || api_listener("shop", RDS);
    assert_found(
        with(client(), &[false, false]),
        r#"ClusterLoadAssignment "web" › endpoints[0] › load_balancing_weight"#,
    );
    assert_silent(with(client(), &[true, true]));
    assert_silent(with(client(), &[]));
    assert_silent(with(listener(""), &[false]));

    let inline = api_listener(
        "shop",
        &format!("route_config {{ {} }}", host("*", &route(TO_WEB))),
    );
    assert_found(
        [
            inline,
            web(AGGREGATE),
            eds_cluster("member"),
            endpoints("member", &[false]),
        ],
        "member",
    );
}

#[test]
fn an_api_listener_reaches_only_the_best_virtual_host_for_its_name() {
    let with = |to_web, other| {
        let hosts =
            host(to_web, &route(TO_WEB)) + &host(other, &route(r#"route { cluster: "other" }"#));
        [
            api_listener("shop.example", RDS),
            resource(&ROUTE, "r", &hosts),
            eds_cluster("web"),
            endpoints("web", &[false]),
        ]
    };
    let best_first = [
        "Shop.example",
        "*.example",
        "*le",
        "shop.*",
        "s*",
        "*",
        "other",
    ];
    for pair in best_first.windows(2) {
        assert_found(with(pair[0], pair[1]), "no locality has a weight");
        assert_silent(with(pair[1], pair[0]));
    }
}

#[test]
fn verifying_the_sni_disables_other_permitted_names() {
    const VERIFIED: &str = r#"sni: "web.test" auto_sni_san_validation: true"#;
    let with = |fields: &str, common: &str| {
        let tls = format!(
            "[@ext.transport_sockets.tls.v3.UpstreamTlsContext] {{ {fields} common_tls_context {{ {common} }} }}"
        );
        [web(&format!("transport_socket {}", named("tls", &tls)))]
    };
    let typed = |kind: &str, name: &str| {
        format!(
            "match_typed_subject_alt_names {{ san_type: {kind} matcher {{ exact: {name:?} }} }}"
        )
    };
    let inline = |names: &str| format!("validation_context {{ {names} }}");
    let repeated = typed("DNS", "web.test");
    let other = typed("DNS", "pay.test");
    for common in [
        inline(&typed("URI", "web.test")),
        inline(&format!("{repeated} {other}")),
        inline(r#"match_subject_alt_names { suffix: ".test" }"#),
        format!("combined_validation_context {{ default_validation_context {{ {other} }} }}"),
    ] {
        assert_found(
            with(VERIFIED, &common),
            "alt_names: auto_sni_san_validation",
        );
        assert_silent(with(r#"sni: "web.test""#, &common));
    }
    for names in [
        "",
        &repeated,
        &format!("{other} custom_validator_config {{}}"),
    ] {
        assert_silent(with(VERIFIED, &inline(names)));
    }
}

#[test]
fn typed_http_options_disable_the_older_ones() {
    const COMMON: &str = "common_http_protocol_options { idle_timeout { seconds: 1 } }";
    const IGNORED: &str = "protocol_options: Envoy ignores";
    let with = |older: &str, typed: &str| [web(&format!("{older} {}", protocol(typed)))];
    for older in [
        COMMON,
        "upstream_http_protocol_options { auto_sni: true }",
        "http_protocol_options { enable_trailers: true }",
        "http2_protocol_options { allow_connect: true }",
    ] {
        assert_found(with(older, HTTP2), IGNORED);
        assert_silent([web(older)]);
    }
    let http1 = "explicit_http_config { http_protocol_options {} }";
    assert_found(with("http2_protocol_options {}", http1), IGNORED);
    assert_silent(with("http2_protocol_options {}", HTTP2));
    assert_silent(with(COMMON, &format!("{COMMON} {HTTP2}")));
    assert_silent(with("max_requests_per_connection { value: 1 }", HTTP2));
}
