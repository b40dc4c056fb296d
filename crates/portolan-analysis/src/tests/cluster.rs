use super::*;

edges! {
    endpoints_by_name: CLUSTER r#"name: "c" type: EDS eds_cluster_config { eds_config @ADS }"# => [hard ENDPOINT "c" "name"];

    c256_endpoints_by_service_name: CLUSTER r#"name: "c" type: EDS eds_cluster_config { eds_config @SELF service_name: "s" }"# => [
        hard ENDPOINT "s" "eds_cluster_config.service_name"
    ];

    b72_endpoints_of_a_file: CLUSTER r#"name: "c" type: EDS eds_cluster_config { eds_config @FILE }"# => [];

    endpoints_of_a_cluster_that_discovers_none: CLUSTER r#"name: "c" type: STRICT_DNS eds_cluster_config { eds_config @ADS }"# => [];

    endpoints_without_a_source: CLUSTER r#"name: "c" type: EDS eds_cluster_config { service_name: "s" }"# => [];

    aggregate: CLUSTER r#"name: "c" cluster_type { name: "envoy.clusters.aggregate" typed_config {
        [type.googleapis.com/envoy.extensions.clusters.aggregate.v3.ClusterConfig] { clusters: ["a", "c"] }
    } }"# => [
        hard CLUSTER "a" "cluster_type.cluster_config.clusters[0]",
        hard CLUSTER "c" "cluster_type.cluster_config.clusters[1]",
    ];

    composite: CLUSTER r#"name: "c" cluster_type { name: "envoy.clusters.composite" typed_config {
        [type.googleapis.com/envoy.extensions.clusters.composite.v3.ClusterConfig] { clusters { name: "a" } clusters { name: "b" } }
    } }"# => [
        hard CLUSTER "a" "cluster_type.cluster_config.clusters[0].name",
        hard CLUSTER "b" "cluster_type.cluster_config.clusters[1].name",
    ];

    internal_listener_of_a_cluster: CLUSTER r#"name: "c" load_assignment { endpoints {
        lb_endpoints { endpoint { address { envoy_internal_address { server_listener_name: "inner" } } } }
    } }"# => [
        soft LISTENER "inner" "load_assignment.endpoints[0].lb_endpoints[0].endpoint.address.envoy_internal_address.server_listener_name"
    ];

    internal_listener_of_an_assignment: ENDPOINT r#"cluster_name: "c" endpoints {
        lb_endpoints { endpoint { address { socket_address { address: "10.0.0.1" port_value: 80 } } } }
        lb_endpoints { endpoint { address { envoy_internal_address { server_listener_name: "inner" } } } }
    }"# => [soft LISTENER "inner" "endpoints[0].lb_endpoints[1].endpoint.address.envoy_internal_address.server_listener_name"];

    internal_listener_as_an_additional_address: ENDPOINT r#"endpoints { lb_endpoints { endpoint {
        additional_addresses { address { envoy_internal_address { server_listener_name: "inner" } } }
    } } }"# => [
        soft LISTENER "inner" "endpoints[0].lb_endpoints[0].endpoint.additional_addresses[0].address.envoy_internal_address.server_listener_name"
    ];

    internal_listener_of_a_locality_endpoint: LOCALITY_ENDPOINT r#"endpoint {
        address { envoy_internal_address { server_listener_name: "inner" } }
    }"# => [soft LISTENER "inner" "endpoint.address.envoy_internal_address.server_listener_name"];

    internal_listener_in_a_list_of_endpoints: ENDPOINT_LIST r#"entries { inline_entry { resource {
        [type.googleapis.com/envoy.config.endpoint.v3.LbEndpoint] { endpoint { address { envoy_internal_address { server_listener_name: "inner" } } } }
    } } }"# => [
        soft LISTENER "inner" "entries[0].inline_entry.lb_endpoint.endpoint.address.envoy_internal_address.server_listener_name"
    ];

    upstream_filters: CLUSTER r#"
        filters { name: "n" config_discovery { config_source @ADS } }
        typed_extension_protocol_options { key: "http" value { [type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions] {
            http_filters { name: "h" config_discovery { config_source @ADS } }
        } } }
    "# => [
        hard EXTENSION_CONFIG "h" "typed_extension_protocol_options[\"http\"].http_protocol_options.http_filters[0].config_discovery",
        hard EXTENSION_CONFIG "n" "filters[0].config_discovery",
    ];

    locality_endpoints: ENDPOINT r#"cluster_name: "c" endpoints {} endpoints {
        leds_cluster_locality_config { leds_config @ADS leds_collection_name: "xdstp://a/e/*" }
    }"# => [hard LOCALITY_ENDPOINT "xdstp://a/e/*" "endpoints[1].leds_cluster_locality_config.leds_collection_name"];
}

#[test]
fn b72_endpoints_from_another_management_server_are_on_a_separate_stream() {
    let facts = facts(
        &CLUSTER,
        r#"name: "c" type: EDS eds_cluster_config { eds_config @API }"#,
    );
    let [endpoints] = facts.references() else {
        panic!("{facts:?}");
    };
    assert!(endpoints.is_on_own_stream());
    assert_eq!(facts.ready_when(), ReadyWhen::Acked);
}

#[test]
fn an_assignment_is_unhealthy_only_if_all_its_endpoints_are() {
    let is_unhealthy = |localities: &str| {
        let text = format!(r#"cluster_name: "c" {localities}"#);
        crate::changes::health::has_only_unhealthy(&[], &body(&ENDPOINT, &text))
    };
    let failing = "endpoints { lb_endpoints { health_status: UNHEALTHY } lb_endpoints { health_status: TIMEOUT } }";
    assert!(is_unhealthy(failing));
    assert!(!is_unhealthy("endpoints {}"));
    for other in [
        "lb_endpoints {}",
        "lb_endpoints { health_status: DRAINING }",
        "lb_endpoints { health_status: DEGRADED }",
        r#"leds_cluster_locality_config { leds_config @ADS leds_collection_name: "x" }"#,
    ] {
        let localities = format!("{failing} endpoints {{ {other} }}");
        assert!(!is_unhealthy(&localities), "{other}");
    }
}

#[test]
fn an_assignment_without_endpoints_is_empty() {
    let is_empty = |text: &str| facts(&ENDPOINT, text).is_empty();
    assert!(is_empty(r#"cluster_name: "c""#));
    assert!(is_empty(
        r#"cluster_name: "c" endpoints { priority: 1 } endpoints {}"#
    ));
    assert!(!is_empty(
        r#"cluster_name: "c" endpoints {} endpoints { lb_endpoints {} }"#
    ));
    assert!(!is_empty(
        r#"cluster_name: "c" endpoints { leds_cluster_locality_config { leds_config @ADS leds_collection_name: "x" } }"#
    ));
    assert!(!facts(&CLUSTER, r#"name: "c""#).is_empty());
}

#[test]
fn only_a_cluster_without_further_dependencies_is_ready_after_its_endpoints() {
    const PLAIN: &str = r#"name: "c" type: EDS eds_cluster_config { eds_config @ADS }"#;
    let ready_when = |more: &str| facts(&CLUSTER, &format!("{PLAIN} {more}")).ready_when();
    assert_eq!(ready_when(""), ReadyWhen::ChildAcked);
    let tls = |secret: &str| {
        ready_when(&format!(
            "transport_socket {{ typed_config {{ [@tls.UpstreamTlsContext] {{ common_tls_context {{ {secret} }} }} }} }}"
        ))
    };
    assert_eq!(tls(""), ReadyWhen::ChildAcked);
    assert_eq!(
        tls(r#"tls_certificate_sds_secret_configs { name: "s" sds_config @ADS }"#),
        ReadyWhen::BothAcked
    );
    assert_eq!(
        tls(r#"tls_certificate_sds_secret_configs { name: "s" sds_config @API }"#),
        ReadyWhen::BothAcked
    );
    assert_eq!(
        ready_when("health_checks { timeout { seconds: 1 } }"),
        ReadyWhen::BothAcked
    );
    assert_eq!(
        ready_when(r#"filters { name: "e" config_discovery { config_source @ADS } }"#),
        ReadyWhen::BothAcked
    );
}

#[test]
fn a_static_cluster_is_ready_after_it_was_sent() {
    for text in [r#"name: "c""#, r#"name: "c" type: STATIC"#] {
        assert_eq!(facts(&CLUSTER, text).ready_when(), ReadyWhen::Sent);
    }
    for text in [
        r#"name: "c" health_checks { timeout { seconds: 1 } }"#,
        r#"name: "c" filters { name: "e" config_discovery { config_source @ADS } }"#,
        r#"name: "c" cluster_type { name: "envoy.clusters.aggregate" }"#,
        r#"name: "c" type: STRICT_DNS"#,
    ] {
        assert_eq!(facts(&CLUSTER, text).ready_when(), ReadyWhen::Acked);
    }
}

#[test]
fn a_cluster_without_eds_is_ready_after_its_ack() {
    for text in [
        r#"name: "c" type: LOGICAL_DNS health_checks {}"#,
        r#"name: "c" type: EDS eds_cluster_config { eds_config @FILE }"#,
    ] {
        assert_eq!(facts(&CLUSTER, text).ready_when(), ReadyWhen::Acked);
    }
    assert_eq!(
        facts(&ROUTE, r#"name: "r" vhds { config_source @ADS }"#).ready_when(),
        ReadyWhen::Acked
    );
}
