//! Another `@type` over a transport socket.

use portolan_files::FieldsExt;
use portolan_resources::build;
use portolan_resources::build::all_setters::*;
use portolan_types::envoy::config::cluster::v3::Cluster;

use super::{EXTENSIONS, assert_error, cluster};

const TLS: &str = "tls.v3.UpstreamTlsContext";
const PLAIN: &str = "raw_buffer.v3.RawBuffer";
const TUNNEL: &str = "http_11_proxy.v3.Http11ProxyUpstreamTransport";
const QUIC: &str = "quic.v3.QuicUpstreamTransport";
const CA: &str = "common_tls_context: { validation_context: { trusted_ca: { filename: ca.pem } } }";
const NAME: &str = "sni: db.example, auto_sni_san_validation: true";

fn socket(message: &str, fields: &str) -> String {
    format!(
        "transport_socket: {{ name: s, typed_config: {{ '@type': {EXTENSIONS}.transport_sockets.{message}, {fields} }} }}"
    )
}

fn with_tls() -> Cluster {
    cluster().with_tls(&build::upstream_tls_from_file("db.example", "ca.pem"))
}

#[test]
fn a_patch_that_drops_tls_is_an_error() {
    let lost = ["would drop the socket's TLS", "`transport_socket: null`"];
    for patch in [
        socket(PLAIN, ""),
        socket(TUNNEL, ""),
        socket(TUNNEL, &socket(PLAIN, "")),
    ] {
        assert_error(with_tls().with_yaml(&patch), &lost);
    }
    let inner = format!(
        "transport_socket: {{ typed_config: {{ {} }} }}",
        socket(PLAIN, "")
    );
    assert_error(
        with_tls()
            .with_proxy_protocol(ProxyProtocolVersion::V2)
            .with_yaml(&inner),
        &lost,
    );
    let chain = build::filter_chain([]).with_tls(&build::downstream_tls("own"));
    assert_error(chain.with_yaml(&socket(PLAIN, "")), &lost);
}

#[test]
fn a_patch_that_drops_the_proxy_header_is_an_error() {
    for before in [cluster(), with_tls()] {
        let before = before.with_proxy_protocol(ProxyProtocolVersion::V2);
        assert_error(
            before.with_yaml(&socket(TLS, &format!("{CA}, {NAME}"))),
            &["would drop the socket's PROXY header"],
        );
    }
}

#[test]
fn a_patch_that_drops_the_check_of_the_peer_is_an_error() {
    for patch in [
        socket(TUNNEL, &socket(TLS, "sni: db.example")),
        socket(TUNNEL, &socket(TLS, &format!("{CA}, sni: db.example"))),
        socket(
            TUNNEL,
            &socket(
                TLS,
                &format!("{NAME}, {}", CA.replace("ca.pem", "other.pem")),
            ),
        ),
        socket(QUIC, "upstream_tls_context: {}"),
        format!(
            "transport_socket: {{ typed_config: {{ '@type': type.googleapis.com/xds.type.v3.TypedStruct, type_url: {EXTENSIONS}.transport_sockets.{TLS} }} }}"
        ),
    ] {
        assert_error(
            with_tls().with_yaml(&patch),
            &["check of the peer's certificate"],
        );
    }
}

#[test]
fn a_socket_is_replaced_if_it_keeps_tls_or_is_cleared_first() {
    let cleared = with_tls().with_yaml("transport_socket: null").unwrap();
    for (before, patch) in [
        (
            with_tls(),
            socket(TUNNEL, &socket(TLS, &format!("{CA}, {NAME}"))),
        ),
        (
            with_tls(),
            socket(QUIC, &format!("upstream_tls_context: {{ {CA}, {NAME} }}")),
        ),
        (cleared, socket(PLAIN, "")),
    ] {
        assert_eq!(
            before.with_yaml(&patch).unwrap(),
            cluster().with_yaml(&patch).unwrap()
        );
    }
}
