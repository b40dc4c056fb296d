//! The destination of a connection, and the end of its TLS.

use portolan_explain::{Evaluator, HttpRequest, RequestChangeKind, RequestOutcome};
use serde_json::{Value, json};

use crate::fixtures::*;

fn tcp(cluster: &str, matcher: &Value) -> Value {
    let proxy = typed(
        "extensions.filters.network.tcp_proxy.v3.TcpProxy",
        json!({"cluster": cluster}),
    );
    json!({"filter_chain_match": matcher, "filters": [{"name": "tcp", "typed_config": proxy}]})
}

fn behind(listener_filter: &str, chains: &[Value]) -> Evaluator {
    let config = typed(
        &format!("extensions.filters.listener.{listener_filter}"),
        json!({}),
    );
    let mut own = listener(chains);
    own["listener_filters"] = json!([{"name": "f", "typed_config": config}]);
    Evaluator::new(&snapshot(&[own]))
}

#[test]
fn tls_that_appears_on_a_tcp_proxy_or_vanishes_is_a_change() {
    let side = |chain| behind("tls_inspector.v3.TlsInspector", &[chain]);
    let by_name = json!({"server_names": ["shop"]});
    let passing = side(tcp("a", &by_name));
    for cluster in ["a", "b"] {
        let mut chain = tcp(cluster, &by_name);
        let context = typed(
            "extensions.transport_sockets.tls.v3.DownstreamTlsContext",
            json!({}),
        );
        chain["transport_socket"] = json!({"name": "tls", "typed_config": context});
        let ending = side(chain);
        assert_eq!(
            passing.compare(&ending).changes()[0].kind(),
            RequestChangeKind::Unknown
        );
        assert_eq!(
            ending.compare(&passing).changes()[0].kind(),
            RequestChangeKind::FilterLost
        );
    }
}

#[test]
fn an_ipv6_listener_takes_ipv4_only_with_ipv4_compat() {
    for (address, is_compatible, outcome) in [
        ("::", true, RequestOutcome::Forward),
        ("::", false, RequestOutcome::NoListener),
        ("::ffff:192.0.2.7", true, RequestOutcome::Forward),
        ("::ffff:192.0.2.8", true, RequestOutcome::NoListener),
    ] {
        let mut own = listener(&[tcp("a", &json!({}))]);
        own["address"]["socket_address"] =
            json!({"address": address, "port_value": 80, "ipv4_compat": is_compatible});
        let request = HttpRequest::new("http://192.0.2.7/").unwrap();
        let found = Evaluator::new(&snapshot(&[own])).explain(&request);
        assert_eq!(found.outcome(), outcome, "{address}");
    }
}

#[test]
fn the_chains_see_the_destination_in_a_proxy_header() {
    let side = |cluster| {
        behind(
            "proxy_protocol.v3.ProxyProtocol",
            &[tcp(cluster, &json!({"destination_port": 5000}))],
        )
    };
    let balanced = HttpRequest::new("http://shop:5000/")
        .unwrap()
        .with_connect_to(":::80")
        .unwrap();
    assert_eq!(side("a").explain(&balanced).clusters(), ["a"]);
    assert_eq!(
        side("a").explain(&get("/")).outcome(),
        RequestOutcome::Unknown
    );
    let impact = side("a").compare(&side("b"));
    assert_eq!(impact.changes()[0].kind(), RequestChangeKind::Backend);
    assert_eq!(impact.gaps(), [""; 0]);
}

#[test]
fn the_chains_see_ipv4_only_behind_the_ipv6_wildcard() {
    let range =
        |start: &str| json!({"prefix_ranges": [{"address_prefix": start, "prefix_len": 8}]});
    for (address, cluster) in [("::", "a"), ("::ffff:192.0.2.7", "b")] {
        let mut own = listener(&[tcp("a", &range("192.0.0.0")), tcp("b", &range("::"))]);
        own["address"]["socket_address"] =
            json!({"address": address, "port_value": 80, "ipv4_compat": true});
        let request = HttpRequest::new("http://192.0.2.7/").unwrap();
        assert_eq!(
            Evaluator::new(&snapshot(&[own]))
                .explain(&request)
                .clusters(),
            [cluster]
        );
    }
}
