//! Health checks that healthy endpoints fail.

use portolan_core::Resource;
use portolan_core::well_known::CLUSTER;

use super::parts::*;
use crate::world::resource;

fn checked(name: &str, of_cluster: &str, of_check: &str, of_http: &str) -> [Resource; 1] {
    let check =
        format!(r#"health_checks {{ {of_check} http_health_check {{ path: "/" {of_http} }} }}"#);
    [resource(&CLUSTER, name, &format!("{of_cluster} {check}"))]
}

#[test]
fn a_cluster_name_that_is_no_host_needs_a_host_in_the_check() {
    assert_found(
        checked("shop/cart", "", "", ""),
        "http_health_check › host: is not set",
    );
    assert_silent(checked("shop/cart", "", "", r#"host: "cart.example""#));
    assert_silent(checked("shop_cart", "", "", ""));
}

#[test]
fn an_http2_cluster_needs_a_chosen_protocol_in_the_check() {
    for http2 in [&*protocol(HTTP2), "http2_protocol_options {}"] {
        assert_found(checked("web", http2, "", ""), "codec_client_type: is HTTP1");
        assert_silent(checked("web", http2, "", "codec_client_type: HTTP2"));
        assert_silent(checked(
            "web",
            http2,
            r#"tls_options { alpn_protocols: "http/1.1" }"#,
            "",
        ));
    }
    assert_silent(checked("web", &protocol("auto_config {}"), "", ""));
}

#[test]
fn a_grpc_check_through_tls_must_offer_a_protocol() {
    let cluster = |of_tls: &str, of_check: &str| {
        let tls = format!(
            "[@ext.transport_sockets.tls.v3.UpstreamTlsContext] {{ common_tls_context {{ {of_tls} }} }}"
        );
        let check = format!("health_checks {{ grpc_health_check {{}} {of_check} }}");
        [web(&format!(
            "transport_socket {} {check}",
            named("tls", &tls)
        ))]
    };
    let is_reported = |resources| {
        advisories(&all_checks(), resources)
            .iter()
            .any(|text| text.contains("offers no h2"))
    };
    assert!(is_reported(cluster("", "")));
    assert!(!is_reported(cluster(r#"alpn_protocols: "h2""#, "")));
    assert!(!is_reported(cluster(
        "",
        r#"tls_options { alpn_protocols: "h2" }"#
    )));
    assert_silent([web("health_checks { grpc_health_check {} }")]);
}
