//! The listeners of sidecars and of gRPC clients.

use portolan_core::Snapshot;
use portolan_explain::{Evaluator, HttpRequest, RequestOutcome};
use serde_json::{Value, json};

use crate::fixtures::*;

fn listener_filter(message: &str) -> Value {
    let config = typed(&format!("extensions.filters.listener.{message}"), json!({}));
    json!({"name": message, "typed_config": config})
}

fn of_istio(name: &str) -> Value {
    json!({"name": name, "typed_config": {"@type": format!("type.googleapis.com/{name}")}})
}

fn at(name: &str, address: &str, port: u16, chains: &[Value]) -> Value {
    let mut listener = listener(chains);
    listener["name"] = name.into();
    listener["address"] = json!({"socket_address": {"address": address, "port_value": port}});
    listener
}

fn tcp(cluster: &str) -> Value {
    let proxy = typed(
        "extensions.filters.network.tcp_proxy.v3.TcpProxy",
        json!({"cluster": cluster}),
    );
    json!({"filters": [of_istio("stats.PluginConfig"), {"name": "tcp", "typed_config": proxy}]})
}

/// Requests for port 80 go to `cluster`, in both directions. The rest goes to `c`.
fn sidecar(cluster: &str) -> Snapshot {
    let telemetry = [
        of_istio("io.istio.http.peer_metadata.Config"),
        of_istio("stats.PluginConfig"),
    ];
    let mut http = chain("routes", &telemetry);
    http["filter_chain_match"] = json!({"application_protocols": ["http/1.1", "h2c"]});
    let mut inspector = listener_filter("http_inspector.v3.HttpInspector");
    inspector["filter_disabled"] = json!({"destination_port_range": {"start": 81, "end": 82}});

    let mut outbound = at("outbound", "0.0.0.0", 15001, &[tcp("c")]);
    outbound["use_original_dst"] = true.into();
    let mut web = at("web", "0.0.0.0", 80, &[http.clone()]);
    web["bind_to_port"] = false.into();
    web["listener_filters"] = json!([inspector]);
    let mut database = at("database", "10.0.0.1", 5432, &[tcp("b")]);
    database["bind_to_port"] = false.into();

    let mut chains = vec![tcp("c")];
    for port in [80, 81] {
        http["filter_chain_match"]["destination_port"] = port.into();
        chains.push(http.clone());
    }
    let mut inbound = at("inbound", "0.0.0.0", 15006, &chains);
    inbound["listener_filters"] =
        json!([listener_filter("original_dst.v3.OriginalDst"), inspector]);
    let routes = table("routes", &[host("*", &[to(cluster, "/")])]);
    snapshot(&[outbound, web, database, inbound, routes])
}

#[test]
fn a_chain_for_all_destinations_needs_no_address() {
    for (address, prefixes, expected) in [
        ("0.0.0.0", &["0.0.0.0"][..], RequestOutcome::Forward),
        ("::", &["0.0.0.0", "::"], RequestOutcome::Forward),
        ("::", &["0.0.0.0"], RequestOutcome::Unknown),
    ] {
        let range = |prefix| json!({"address_prefix": prefix, "prefix_len": 0});
        let mut chain = tcp("a");
        chain["filter_chain_match"] =
            json!({"prefix_ranges": Vec::from_iter(prefixes.iter().map(range))});
        let snapshot = snapshot(&[at("all", address, 80, &[chain])]);
        assert_eq!(
            explain(&snapshot, "/").outcome(),
            expected,
            "{address} {prefixes:?}"
        );
    }
}

#[test]
fn a_sidecar_takes_redirected_connections() {
    let evaluator = Evaluator::new(&sidecar("a"));
    let request = |url: &str| HttpRequest::new(url).unwrap();
    for (request, listener, outcome) in [
        (request("http://shop/"), Some("web"), "forward to a"),
        (
            request("http://shop/").with_port(15001),
            Some("web"),
            "forward to a",
        ),
        (
            request("http://shop:8080/"),
            Some("outbound"),
            "forward to c",
        ),
        (
            request("http://10.0.0.1:5432/"),
            Some("database"),
            "forward to b",
        ),
        (
            request("http://10.0.0.2:5432/"),
            Some("outbound"),
            "forward to c",
        ),
        (request("http://shop:5432/"), None, "unknown"),
        (
            request("http://shop/").with_port(15006),
            Some("inbound"),
            "forward to a",
        ),
        (
            request("http://shop:8080/").with_port(15006),
            Some("inbound"),
            "forward to c",
        ),
        // The inspector is disabled for this port, so the connection has no protocol.
        (
            request("http://shop:81/").with_port(15006),
            Some("inbound"),
            "no listener",
        ),
    ] {
        let explanation = evaluator.explain(&request);
        assert_eq!(explanation.listener(), listener, "{request}");
        assert!(
            explanation.to_string().starts_with(outcome),
            "{request}: {explanation}"
        );
    }
}

#[test]
fn plan_searches_the_chains_behind_a_redirection() {
    let impact = Evaluator::new(&sidecar("a")).compare(&Evaluator::new(&sidecar("b")));
    let listeners = impact
        .changes()
        .iter()
        .map(|change| change.after().listener().unwrap());
    assert_eq!(listeners.collect::<Vec<_>>(), ["web", "inbound"]);
}

#[test]
fn the_listener_of_a_grpc_client_has_an_unknown_outcome() {
    let api = typed(
        "config.listener.v3.Listener",
        json!({"name": "hello:50051", "api_listener": {}}),
    );
    let evaluator = Evaluator::new(&snapshot(&[api, listener(&[tcp("a")])]));
    let outcome = |url: &str| evaluator.explain(&HttpRequest::new(url).unwrap()).outcome();
    assert_eq!(outcome("http://hello:50051/"), RequestOutcome::Unknown);
    assert_eq!(outcome("http://other:50051/"), RequestOutcome::NoListener);
}

fn with_resources(snapshot: &Snapshot, resources: &[Value]) -> Snapshot {
    let mut builder = snapshot.edit();
    let added = crate::fixtures::snapshot(resources);
    for resource in added.sets().flat_map(|(_, set)| set.iter()) {
        builder.put_entry(resource.clone());
    }
    builder.build()
}

#[test]
fn a_service_with_its_own_listener_gives_a_complete_plan() {
    let mut http = chain("routes", &[]);
    http["filter_chain_match"] = json!({"application_protocols": ["http/1.1", "h2c"]});
    let mut with_timeout = tcp("c");
    with_timeout["filters"][1]["typed_config"]["idle_timeout"] = "0s".into();
    for (address, chain, kind) in [
        ("10.0.0.7", tcp("a"), "backend"),
        ("10.0.0.7", with_timeout, "settings"),
        ("0.0.0.0", http, "filter_lost"),
    ] {
        let mut service = at("service", address, 9080, &[chain]);
        service["bind_to_port"] = false.into();
        service["traffic_direction"] = "OUTBOUND".into();
        service["default_filter_chain"] = tcp("c");
        service["listener_filters"] = json!([listener_filter("http_inspector.v3.HttpInspector")]);
        let without = Evaluator::new(&sidecar("a"));
        let with = Evaluator::new(&with_resources(&sidecar("a"), &[service]));
        let added = without.compare(&with);
        assert_eq!(added.changes()[0].kind().to_string(), kind, "{added:?}");
        assert_eq!(added.gaps(), [""; 0]);
        assert_eq!(with.compare(&without).gaps(), [""; 0]);
    }
}

#[test]
fn plan_searches_the_chains_for_mutual_tls_and_for_plain_tcp() {
    let side = |filters: &[Value], of_tcp: &str| {
        let context = typed(
            "extensions.transport_sockets.tls.v3.DownstreamTlsContext",
            json!({}),
        );
        let mut mutual = chain("routes", filters);
        mutual["filter_chain_match"] =
            json!({"transport_protocol": "tls", "application_protocols": ["istio-h2"]});
        mutual["transport_socket"] = json!({"name": "tls", "typed_config": context});
        let mut plain = chain("routes", &[]);
        plain["filter_chain_match"] = json!({"transport_protocol": "raw_buffer", "application_protocols": ["http/1.1", "h2c"]});
        let mut other = tcp(of_tcp);
        other["filter_chain_match"] = json!({"transport_protocol": "raw_buffer"});
        let mut inbound = listener(&[mutual, plain, other]);
        inbound["listener_filters"] = json!(
            [
                "tls_inspector.v3.TlsInspector",
                "http_inspector.v3.HttpInspector"
            ]
            .map(listener_filter)
        );
        Evaluator::new(&snapshot(&[
            inbound,
            table("routes", &[host("shop", &[to("a", "/")])]),
        ]))
    };
    let old = side(&[rbac("f")], "a");
    for (new, expected) in [
        (
            side(&[], "a"),
            "forward to a, now without f; not certain, because this way is for a client with the application protocol istio-h2",
        ),
        (
            side(&[rbac("f")], "b"),
            "forward to a → forward to b; not certain, because this way is for a client that does not use HTTP",
        ),
    ] {
        let impact = old.compare(&new);
        assert_eq!(impact.changes()[0].to_string(), expected);
        assert_eq!(impact.gaps(), [""; 0]);
    }
}

#[test]
fn a_request_that_needs_an_address_lists_the_candidates() {
    let mut orders = at("orders", "10.0.0.2", 5432, &[tcp("orders.shop")]);
    orders["bind_to_port"] = false.into();
    let evaluator = Evaluator::new(&with_resources(&sidecar("a"), &[orders]));
    let explanation = evaluator.explain(&HttpRequest::new("http://orders.shop:5432/").unwrap());
    let reason = explanation.reason().unwrap();
    assert!(
        reason.ends_with("such as ::10.0.0.2:5432 for orders, ::10.0.0.1:5432 for database"),
        "{reason}"
    );
}
