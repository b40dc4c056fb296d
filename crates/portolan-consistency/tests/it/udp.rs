//! The rules for QUIC and UDP listeners. The expected verdicts are those of Envoy 1.36 and 1.40.

use portolan_consistency::schema::Validator;
use portolan_core::well_known::LISTENER;

use crate::world::resource;

const TCP: &str = r#"address { socket_address { address: "127.0.0.1" port_value: 443 } }"#;
const UDP: &str =
    r#"address { socket_address { address: "127.0.0.1" port_value: 443 protocol: UDP } }"#;
const QUIC_OPTIONS: &str = "udp_listener_config { quic_options {} }";

const CERTIFICATE: &str = r#"common_tls_context { tls_certificate_sds_secret_configs { name: "c" sds_config { ads {} } } }"#;
const INSPECTOR: &str = "@ext.filters.listener.tls_inspector.v3.TlsInspector";
const UDP_PROXY: &str = r#"listener_filters { name: "f" typed_config { [@ext.filters.udp.udp_proxy.v3.UdpProxyConfig] { stat_prefix: "u" cluster: "c" } } }"#;
const TCP_PROXY: &str = r#"filters { name: "t" typed_config { [@ext.filters.network.tcp_proxy.v3.TcpProxy] { stat_prefix: "t" cluster: "c" } } }"#;
const UNKNOWN: &str =
    r#"name: "x" typed_config { type_url: "type.googleapis.com/acme.Extension" }"#;

const CODEC: &str = "filter_chains[0].filters[0].http_connection_manager.codec_type";

fn manager(codec: &str) -> String {
    format!(
        r#"filters {{ name: "h" typed_config {{ [@HCM] {{ stat_prefix: "h" route_config {{}} codec_type: {codec} }} }} }}"#
    )
}

fn quic_socket() -> String {
    format!(
        r#"transport_socket {{ name: "s" typed_config {{ [@ext.transport_sockets.quic.v3.QuicDownstreamTransport] {{
            downstream_tls_context {{ {CERTIFICATE} }} }} }} }}"#
    )
}

/// A QUIC listener with the fields of its only filter chain.
fn quic_with(socket: &str, filters: &str) -> String {
    format!("{UDP} {QUIC_OPTIONS} filter_chains {{ {socket} {filters} }}")
}

fn quic() -> String {
    quic_with(&quic_socket(), &manager("HTTP3"))
}

fn discovered_filter(type_url: &str) -> String {
    format!(
        r#"listener_filters {{ name: "f" config_discovery {{ config_source {{ ads {{}} }} type_urls: "{type_url}" }} }}"#
    )
}

#[track_caller]
fn assert_paths(fields: &str, expected: &[&str]) {
    let listener = resource(&LISTENER, "l", fields);
    let found = Validator::new().validate(LISTENER.as_str(), &listener.body());
    let paths: Vec<_> = found.iter().map(|found| found.path()).collect();
    assert_eq!(paths, expected, "{fields}");
}

#[test]
fn a_listener_filter_must_fit_the_transport() {
    let inspector =
        format!(r#"listener_filters {{ name: "f" typed_config {{ [{INSPECTOR}] {{}} }} }}"#);
    let tcp = format!("{TCP} filter_chains {{}}");
    let error = ["listener_filters[0].typed_config"];
    for (listener, filter, expected) in [
        (tcp.as_str(), inspector.as_str(), &[][..]),
        (&tcp, UDP_PROXY, &error),
        (UDP, &inspector, &error),
        (UDP, UDP_PROXY, &[]),
        (&quic(), &inspector, &error),
        (&quic(), UDP_PROXY, &error),
    ] {
        assert_paths(&format!("{listener} {filter}"), expected);
    }
}

#[test]
fn a_discovered_listener_filter_must_fit_the_transport_and_never_fits_plain_udp() {
    let inspector = discovered_filter(INSPECTOR);
    let unknown = discovered_filter("type.googleapis.com/acme.Extension");
    let error = ["listener_filters[0].config_discovery"];
    assert_paths(&format!("{TCP} filter_chains {{}} {inspector}"), &[]);
    assert_paths(&format!("{} {inspector}", quic()), &error);
    assert_paths(&format!("{} {unknown}", quic()), &[]);
    assert_paths(&format!("{UDP} {unknown}"), &error);
}

#[test]
fn extensions_of_third_parties_pass_on_a_quic_listener() {
    assert_paths(&format!("{} listener_filters {{ {UNKNOWN} }}", quic()), &[]);
    let socket = format!("transport_socket {{ {UNKNOWN} }}");
    assert_paths(&quic_with(&socket, &manager("HTTP3")), &[]);
}

#[test]
fn the_codec_is_http3_exactly_if_the_listener_has_quic_options() {
    for codec in ["AUTO", "HTTP1", "HTTP2", "HTTP3"] {
        let (with_options, without_options) = match codec {
            "HTTP3" => (&[][..], &[CODEC][..]),
            _ => (&[CODEC][..], &[][..]),
        };
        let tcp = format!("{TCP} filter_chains {{ {} }}", manager(codec));
        assert_paths(&quic_with(&quic_socket(), &manager(codec)), with_options);
        assert_paths(&format!("{tcp} {QUIC_OPTIONS}"), with_options);
        assert_paths(&tcp, without_options);
    }
}

#[test]
fn a_quic_chain_needs_the_quic_socket() {
    let tls = format!(
        r#"transport_socket {{ name: "s" typed_config {{ [@ext.transport_sockets.tls.v3.DownstreamTlsContext] {{ {CERTIFICATE} }} }} }}"#
    );
    for socket in ["", &tls] {
        let listener = quic_with(socket, &manager("HTTP3"));
        assert_paths(&listener, &["filter_chains[0].transport_socket"]);
    }
}

#[test]
fn a_tcp_chain_must_not_have_the_quic_socket() {
    for (field, path) in [
        ("filter_chains", "filter_chains[0].transport_socket"),
        (
            "default_filter_chain",
            "default_filter_chain.transport_socket",
        ),
    ] {
        assert_paths(&format!("{TCP} {field} {{ {} }}", quic_socket()), &[path]);
    }
}

#[test]
fn a_quic_chain_ends_with_a_connection_manager() {
    for filters in ["", TCP_PROXY] {
        let listener = quic_with(&quic_socket(), filters);
        assert_paths(&listener, &["filter_chains[0].filters"]);
    }
}

#[test]
fn the_default_chain_of_a_quic_listener_has_the_same_rules() {
    let listener = format!("{} default_filter_chain {{ {} }}", quic(), manager("AUTO"));
    let expected = [
        "default_filter_chain.transport_socket",
        "default_filter_chain.filters[0].http_connection_manager.codec_type",
    ];
    assert_paths(&listener, &expected);
}

#[test]
fn quic_needs_filter_chains_and_plain_udp_allows_none() {
    assert_paths(UDP, &[]);
    assert_paths(&format!("{UDP} {QUIC_OPTIONS}"), &["filter_chains"]);
    assert_paths(&format!("{UDP} {QUIC_OPTIONS} fcds_config {{}}"), &[]);
    for field in ["filter_chains", "default_filter_chain"] {
        // A missing `quic_options` is one mistake, so the codec has no error.
        let listener = format!("{UDP} {field} {{ {} }}", manager("HTTP3"));
        assert_paths(&listener, &[field]);
    }
}

#[test]
fn udp_listeners_reject_some_tcp_settings() {
    let balancer = "connection_balance_config { exact_balance {} }";
    let mptcp = "enable_mptcp: true";
    let both = ["enable_mptcp", "connection_balance_config"];
    assert_paths(&format!("{} {balancer} {mptcp}", quic()), &both);
    assert_paths(&format!("{UDP} {balancer} {mptcp}"), &["enable_mptcp"]);
    assert_paths(&format!("{TCP} filter_chains {{}} {balancer} {mptcp}"), &[]);
}

#[test]
fn an_api_listener_has_no_transport() {
    assert_paths(&format!("{UDP} api_listener {{}} filter_chains {{}}"), &[]);
}

#[test]
fn a_quic_listener_must_offer_h3() {
    let path = "filter_chains[0].transport_socket.quic_downstream_transport.downstream_tls_context.common_tls_context.alpn_protocols";
    for (protocols, expected) in [
        (r#"["h2", "http/1.1"]"#, &[path][..]),
        (r#"["h2", "h3"]"#, &[]),
        (r#"["h2,h3"]"#, &[]),
    ] {
        let offering = format!("common_tls_context {{ alpn_protocols: {protocols}");
        assert_paths(&quic().replace("common_tls_context {", &offering), expected);
    }
}

#[test]
fn a_wrapper_does_not_hide_a_quic_socket_on_tcp() {
    let wrapped = |inner: &str| {
        let stats = format!("[@ext.transport_sockets.tcp_stats.v3.Config] {{ {inner} }}");
        format!(r#"transport_socket {{ name: "w" typed_config {{ {stats} }} }}"#)
    };
    let on_tcp = |socket: &str| format!("{TCP} filter_chains {{ {socket} {TCP_PROXY} }}");
    let twice = wrapped(&wrapped(&quic_socket()));
    assert_paths(&on_tcp(&twice), &["filter_chains[0].transport_socket"]);
    assert_paths(
        &on_tcp(&wrapped(&format!("transport_socket {{ {UNKNOWN} }}"))),
        &[],
    );
}
