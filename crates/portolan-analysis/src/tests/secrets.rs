use super::*;

edges! {
    certificates: LISTENER r#"filter_chains { transport_socket { typed_config { [@tls.DownstreamTlsContext] { common_tls_context {
        tls_certificate_sds_secret_configs { name: "a" sds_config @ADS } tls_certificate_sds_secret_configs { name: "b" sds_config @ADS }
    } } } } }"# => [
        hard SECRET "a" "filter_chains[0].transport_socket.downstream_tls_context.common_tls_context.tls_certificate_sds_secret_configs[0].name",
        hard SECRET "b" "filter_chains[0].transport_socket.downstream_tls_context.common_tls_context.tls_certificate_sds_secret_configs[1].name",
    ];

    validation_context: LISTENER r#"filter_chains { transport_socket { typed_config { [@tls.DownstreamTlsContext] {
        common_tls_context { validation_context_sds_secret_config { name: "v" sds_config @ADS } }
    } } } }"# => [
        hard SECRET "v" "filter_chains[0].transport_socket.downstream_tls_context.common_tls_context.validation_context_sds_secret_config.name"
    ];

    combined_validation_context: LISTENER r#"filter_chains { transport_socket { typed_config { [@tls.DownstreamTlsContext] { common_tls_context {
        combined_validation_context { validation_context_sds_secret_config { name: "v" sds_config @ADS } }
    } } } } }"# => [
        hard SECRET "v" "filter_chains[0].transport_socket.downstream_tls_context.common_tls_context.combined_validation_context.validation_context_sds_secret_config.name"
    ];

    session_ticket_keys: LISTENER r#"default_filter_chain { transport_socket { typed_config { [@tls.DownstreamTlsContext] {
        session_ticket_keys_sds_secret_config { name: "k" sds_config @ADS }
    } } } }"# => [
        hard SECRET "k" "default_filter_chain.transport_socket.downstream_tls_context.session_ticket_keys_sds_secret_config.name"
    ];

    quic: LISTENER r#"filter_chains { transport_socket { typed_config { [@socket.quic.v3.QuicDownstreamTransport] { downstream_tls_context {
        common_tls_context { tls_certificate_sds_secret_configs { name: "a" sds_config @ADS } }
    } } } } }"# => [
        hard SECRET "a" "filter_chains[0].transport_socket.quic_downstream_transport.downstream_tls_context.common_tls_context.tls_certificate_sds_secret_configs[0].name"
    ];

    upstream: CLUSTER r#"name: "c" transport_socket { typed_config { [@tls.UpstreamTlsContext] { common_tls_context {
        tls_certificate_sds_secret_configs { name: "a" sds_config @ADS } validation_context_sds_secret_config { name: "v" sds_config @ADS }
    } } } }"# => [
        hard SECRET "a" "transport_socket.upstream_tls_context.common_tls_context.tls_certificate_sds_secret_configs[0].name",
        hard SECRET "v" "transport_socket.upstream_tls_context.common_tls_context.validation_context_sds_secret_config.name",
    ];

    upstream_by_match: CLUSTER r#"transport_socket_matches { name: "m" transport_socket { typed_config { [@tls.UpstreamTlsContext] {
        common_tls_context { tls_certificate_sds_secret_configs { name: "a" sds_config @ADS } }
    } } } }"# => [
        hard SECRET "a" "transport_socket_matches[0].transport_socket.upstream_tls_context.common_tls_context.tls_certificate_sds_secret_configs[0].name"
    ];

    upstream_within_another_socket: CLUSTER r#"transport_socket { typed_config { [@socket.proxy_protocol.v3.ProxyProtocolUpstreamTransport] {
        transport_socket { typed_config { [@tls.UpstreamTlsContext] {
            common_tls_context { tls_certificate_sds_secret_configs { name: "a" sds_config @ADS } }
        } } }
    } } }"# => [
        hard SECRET "a" "transport_socket.proxy_protocol_upstream_transport.transport_socket.upstream_tls_context.common_tls_context.tls_certificate_sds_secret_configs[0].name"
    ];

    secrets_of_the_bootstrap_and_of_files: CLUSTER r#"transport_socket { typed_config { [@tls.UpstreamTlsContext] { common_tls_context {
        tls_certificate_sds_secret_configs { name: "a" } validation_context_sds_secret_config { name: "v" sds_config @FILE }
    } } } }"# => [];
}

/// The facts of a static cluster with an on-demand certificate selector.
fn selecting(source: &str, mapper: &str, more: &str) -> Facts {
    let mapper =
        format!("certificate_mapper {{ typed_config {{ [@socket.tls.cert_mappers.{mapper} }} }}");
    let selector = format!(
        "[@socket.tls.cert_selectors.on_demand_secret.v3.Config] {{ config_source {source} {mapper} {more} }}"
    );
    let context = format!(
        "common_tls_context {{ custom_tls_certificate_selector {{ typed_config {{ {selector} }} }} }}"
    );
    facts(
        &CLUSTER,
        &format!(
            "transport_socket {{ typed_config {{ [@tls.UpstreamTlsContext] {{ {context} }} }} }}"
        ),
    )
}

#[test]
fn a_certificate_selector_refers_to_its_mapped_and_prefetched_secrets() {
    let selector = "transport_socket.upstream_tls_context.common_tls_context.custom_tls_certificate_selector.config";
    for (mapper, path) in [
        (
            r#"static_name.v3.StaticName] { name: "a" }"#,
            "static_name.name",
        ),
        (r#"sni.v3.SNI] { default_value: "a" }"#, "sni.default_value"),
        (
            r#"filter_state_override.v3.Config] { default_value: "a" }"#,
            "config.default_value",
        ),
    ] {
        let facts = selecting("@ADS", mapper, r#"prefetch_secret_names: ["a", "b"]"#);
        let expected = [
            soft(
                SECRET,
                "a",
                &format!("{selector}.certificate_mapper.{path}"),
            ),
            soft(SECRET, "b", &format!("{selector}.prefetch_secret_names[1]")),
        ];
        assert_eq!(without_sources(&facts), expected);
        assert_eq!(facts.ready_when(), ReadyWhen::Acked);
    }
}

#[test]
fn the_secrets_of_a_certificate_selector_have_its_config_source() {
    let streams = |source| {
        let facts = selecting(source, r#"sni.v3.SNI] { default_value: "a" }"#, "");
        Vec::from_iter(facts.references().iter().map(Reference::is_on_own_stream))
    };
    assert_eq!(streams("@ADS"), [false]);
    assert_eq!(streams("@API"), [true]);
    assert!(streams("@FILE").is_empty());
}
