//! Tests the output of each example.

use std::fs;
use std::net::SocketAddr;

use portolan::well_known::{CLUSTER, ENDPOINT};
use portolan_examples::own_data_plane::POLICY;
use portolan_examples::{DemoClient, node};
use portolan_harness::{Forwarder, Program, exchange};

/// Runs an example that exits by itself, and expects lines with these texts in this order.
fn shows(path: &str, texts: &[&str]) {
    in_order(&Program::start(path, [""; 0]).finish(), texts);
}

fn in_order(lines: &[String], texts: &[&str]) {
    let mut rest = lines.iter();
    for text in texts {
        let found = rest.any(|line| line.contains(text));
        assert!(
            found,
            "no {text:?}, or in the wrong order, in:\n{}",
            lines.join("\n")
        );
    }
}

fn served_address(program: &mut Program) -> SocketAddr {
    let line = program.expect("serving on ");
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

/// Interrupts an example while a connected proxy reads nothing, not even the server's PINGs.
async fn interrupt_with_a_frozen_proxy(program: Program, server: SocketAddr) {
    let network = Forwarder::to(server).await.unwrap();
    let frozen = network.hold("envoy.config.cluster.v3.Cluster");
    let mut proxy = DemoClient::connect(network.address(), node("frozen"))
        .await
        .unwrap();
    proxy.subscribe(&CLUSTER, &["*"]).await;
    frozen.await;
    program.interrupt();
}

#[test]
fn custom_node_hash() {
    shows(
        env!("CARGO_BIN_EXE_custom_node_hash"),
        &[
            "n1 received ingress-cart.eu.example.org, ingress-search.eu.example.org",
            "n2 received ingress-cart.eu",
            "n3 received egress-cart.us",
            "n4 was denied: node.metadata[\"role\"] is not set; set it",
            "groups: [Fleet { role: \"egress\", region: \"us\" }, Fleet {",
        ],
    );
}

#[tokio::test]
async fn snapshot_cache() {
    let mut program = Program::start(env!("CARGO_BIN_EXE_snapshot_cache"), ["127.0.0.1:0"]);
    let line = program.expect("serving xDS on ");
    let address = line.rsplit(' ').next().unwrap().parse().unwrap();
    let mut proxy = node("envoy-1");
    proxy.cluster = "edge".to_owned();
    let mut client = DemoClient::connect(address, proxy).await.unwrap();
    client.subscribe(&ENDPOINT, &["web"]).await;
    client.next_update().await.unwrap();

    program.enter("nowhere");
    program.expect("\"nowhere\" is not published");
    program.enter("127.0.0.2:9002");
    let update = client.next_update().await.unwrap();
    let body = &update.resources[0].resource.as_ref().unwrap().value;
    assert!(String::from_utf8_lossy(body).contains("127.0.0.2"));
}

/// The NACK needs another thread, because `expect` blocks this one.
#[tokio::test(flavor = "multi_thread")]
async fn from_go() {
    let mut program = Program::start(env!("CARGO_BIN_EXE_from_go"), ["127.0.0.1:0"]);
    let address = served_address(&mut program);
    let mut proxy = node("envoy-1");
    proxy.cluster = "edge".to_owned();
    let mut client = DemoClient::connect(address, proxy).await.unwrap();
    client.subscribe(&ENDPOINT, &["web"]).await;
    client.next_update().await.unwrap();
    program.expect("sent 1 of");

    program.enter("127.0.0.2:9002");
    let update = client.next().await.unwrap().unwrap();
    client.reject(&update, "no such backend").await;
    program.expect("envoy-1 NACKed");
}

#[test]
fn custom_resource_type() {
    let program = Program::start(env!("CARGO_BIN_EXE_custom_resource_type"), [""; 0]);
    // There is no further line, because an unchanged flag is not sent again.
    assert_eq!(
        program.finish(),
        [
            "checkout: enabled for 10 % of users",
            "dark-mode: enabled for 50 % of users",
            "reviews: enabled for 100 % of users",
            "checkout: enabled for 20 % of users",
            "reviews: removed",
        ],
    );
}

#[test]
fn callbacks_and_admission() {
    let program = Program::start(env!("CARGO_BIN_EXE_callbacks_and_admission"), [""; 0]);
    let lines = program.finish();
    // The order between the two streams is not fixed, nor the order between responses and requests on one stream.
    for order in [
        &["edge-2: closed: not admitted: no node \"edge-2\"; register it first"][..],
        &[
            "edge-2 was denied: no node \"edge-2\"; register it first",
            "edge-1: admitted to envoy.service.discovery.v3.AggregatedDiscoveryService",
            "edge-1: ACK 1",
            "edge-1: NACK 2: search is down",
            "edge-1 was disconnected: no node \"edge-1\"; register it first",
            "NACKs: 1",
        ],
        &[
            "edge-1: admitted",
            "edge-1: sent +1 -0",
            "edge-1: sent +1 -0",
            "edge-1: sent +0 -1",
            "edge-1: closed: not admitted: ",
        ],
    ] {
        in_order(&lines, order);
    }
}

#[test]
fn large_gateway() {
    shows(
        env!("CARGO_BIN_EXE_large_gateway"),
        &[
            "the start sends 2000 of the hosts",
            "an edit sends 1 of the hosts",
            "failed: site \"blog\": VirtualHost \"routes/blog\": another virtual host has the domain",
        ],
    );
}

#[test]
fn edge_gateway() {
    let program = Program::start(env!("CARGO_BIN_EXE_edge_gateway"), [""; 0]);
    assert_eq!(
        program.finish(),
        [
            "publish 10 services",
            "  the proxy received RouteConfiguration services",
            "  the proxy received Secret shop.example",
            "send 25 % of the requests for checkout to the canary",
            "  the proxy received RouteConfiguration services",
            "renew the certificate",
            "  the proxy received Secret shop.example",
            "remove the service reviews",
            "  the proxy received RouteConfiguration services",
        ]
    );
}

#[test]
fn incremental_translator() {
    shows(
        env!("CARGO_BIN_EXE_incremental_translator"),
        &[
            "translating all of 1000 services",
            "client received 1000 clusters, 0 removed",
            "translating 1 of 1000 services",
            "client received 1 clusters, 0 removed",
            "translating 1 of 999 services",
            "client received 0 clusters, 1 removed",
            "translating all of 999 services",
            "proxy-1: unchanged",
        ],
    );
}

#[test]
fn sidecar_mesh() {
    let program = Program::start(env!("CARGO_BIN_EXE_sidecar_mesh"), [""; 0]);
    assert_eq!(
        program.finish(),
        [
            "published for 200 sidecars",
            "service-0 moved: 10 sidecars affected",
            "service-0: ACKed by 1 of 1 nodes",
            "kept: service \"service-1\": the path \"ca.pem\" is not absolute",
            "pod-0 received the endpoints of service-0",
            "permission revoked: 2 sidecars affected",
            "pod-0: the model has no such group",
        ]
    );
}

#[test]
fn linear_endpoints() {
    let program = Program::start(env!("CARGO_BIN_EXE_linear_endpoints"), [""; 0]);
    // Compare all lines: an unexpected response would add one.
    assert_eq!(
        program.finish(),
        [
            "100000 clusters have endpoints",
            "  cart received [blue-7 green-7], removed []",
            "  search received [blue-42], removed []",
            "update blue-1: publication 2",
            "update blue-7: publication 3",
            "  cart received [blue-7], removed []",
            "update blue-42: publication 4",
            "  search received [blue-42], removed []",
            "update a batch: publication 5",
            "  cart received [blue-7 green-7], removed []",
            "empty blue-42: publication 6",
            "  search received [blue-42], removed []",
            "remove blue-42: publication 7",
            "  search received [], removed [blue-42]",
            "update green-7: unchanged",
        ]
    );
}

#[test]
fn mux() {
    let program = Program::start(env!("CARGO_BIN_EXE_mux"), [""; 0]);
    assert_eq!(
        program.finish(),
        [
            "  received 10000 of type Cluster",
            "  received 1 of type ClusterLoadAssignment",
            "  received 1 of type Secret",
            "update cluster-7",
            "  received 1 of type ClusterLoadAssignment",
            "renew the certificate",
            "  received 1 of type Secret",
            "override cluster-7",
            "  cluster-7: the source overrides hides the source endpoints",
            "  received 1 of type ClusterLoadAssignment",
            "remove the override",
            "  cluster-7: no longer overridden",
            "  received 1 of type ClusterLoadAssignment",
        ]
    );
}

#[test]
fn on_demand_virtual_hosts() {
    let program = Program::start(env!("CARGO_BIN_EXE_on_demand_virtual_hosts"), [""; 0]);
    assert_eq!(
        program.finish(),
        [
            "proxy received listener ingress",
            "proxy subscribes to shop/cart.example",
            "looking up cart.example for eu",
            "  shop/cart.example: routes to cart-eu",
            "proxy subscribes to shop/nowhere.example",
            "looking up nowhere.example for eu",
            "  shop/nowhere.example: does not exist",
            "refresh cart.example while the registry is down",
            "looking up cart.example for eu",
            "  lookup failed: connection refused",
            "update cart.example",
            "  shop/cart.example: routes to cart-new",
            "proxy unsubscribes from shop/cart.example",
            "released shop/cart.example",
        ]
    );
}

/// The gate `interop` runs the control plane with a real Envoy.
#[test]
fn own_data_plane() {
    let program = Program::start(env!("CARGO_BIN_EXE_own_data_plane"), [""; 0]);
    assert_eq!(
        program.finish(),
        [
            "subscribe to all policies",
            "  received admin",
            "  received cart",
            "  received typo",
            "  NACKed typo",
            "request the service cart",
            "  cart does not exist",
            "create it",
            "  received cart",
            "reconnect without a subscription",
            "  received cart",
            "delete it",
            "  cart does not exist",
        ]
    );
}

#[tokio::test]
async fn own_data_plane_keeps_serving_after_a_failed_publication() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("model.txt");
    let write = |text: &str| {
        fs::write(directory.path().join("next"), text).unwrap();
        fs::rename(directory.path().join("next"), &file).unwrap();
    };
    write("policy cart allow");
    let args = ["--xds=127.0.0.1:0", file.to_str().unwrap()];
    let mut program = Program::start(env!("CARGO_BIN_EXE_own_data_plane"), args);
    let address = served_address(&mut program);
    let mut client = DemoClient::connect(address, node("proxy")).await.unwrap();
    client.subscribe(&POLICY, &["*"]).await;
    client.next_update().await.unwrap();

    // The second space makes the policy's name empty.
    write("policy  cart allow");
    program.expect("clients keep their policies");
    write("policy cart allow\npolicy admin deny");
    assert_eq!(
        client.next_update().await.unwrap().resources[0].name,
        "admin"
    );
}

#[test]
fn publish_gate() {
    const MISSING: &str =
        "    route /cart refers to service cart, which does not exist (services: search)";
    let program = Program::start(env!("CARGO_BIN_EXE_publish_gate"), [""; 0]);
    assert_eq!(
        program.finish(),
        [
            "  eu: published as 1",
            "  us: published as 1",
            "  proxy in eu received [cart search], removed []",
            "  proxy in us received [cart search], removed []",
            "dry run: remove cart in eu, move it in us",
            "  eu: would be denied",
            MISSING,
            "  us: would be published",
            "publish anyway",
            "  eu: denied, proxies keep their configuration",
            MISSING,
            "  us: published as 2",
            "  proxy in us received [cart], removed []",
            "remove the route too",
            "  eu: published as 2",
            "  us: unchanged",
            "  proxy in eu received [], removed [cart]",
            "register a misspelt region",
            "  eu: unchanged",
            "  ue: the model has no such group",
            "  us: unchanged",
        ]
    );
}

#[test]
fn ttl_runtime() {
    shows(
        env!("CARGO_BIN_EXE_ttl_runtime"),
        &[
            "base: 50000 connections, no TTL",
            "incident: 1000 connections, TTL 1s",
            "incident: heartbeat, TTL 1s",
            "incident: 500 connections, TTL 1s",
            "incident: heartbeat, TTL 1s",
            "stop the control plane",
            "base: kept",
            "incident: expired",
        ],
    );
}

#[test]
fn wait_for_acks() {
    shows(
        env!("CARGO_BIN_EXE_wait_for_acks"),
        &[
            "blue can stop: ACKed by 3 of 3 nodes",
            "green must keep running: ACKed by 1 of 3 nodes; NACKed by \"rejecting\" \
             (envoy.config.cluster.v3.Cluster: no room for red); pending: \"silent\"",
        ],
    );
}

#[test]
fn mtls_identity() {
    shows(
        env!("CARGO_BIN_EXE_mtls_identity"),
        &[
            "edge-1 received cluster-of-edge-1",
            "edge-2 was denied: the certificate belongs to spiffe://example.org/proxy/edge-2;",
            "a client without a certificate was denied: ",
        ],
    );
}

#[test]
fn load_reports() {
    shows(
        env!("CARGO_BIN_EXE_load_reports"),
        &[
            "20 clients send 400 requests/s",
            "zone large serves 300",
            "zone small serves 100",
            "20 clients send 250 requests/s",
            "zone large serves 150",
            "zone small serves 100",
            "20 clients send 800 requests/s",
            "zone large serves 600",
            "zone small serves 200",
            "20 clients send 100 requests/s",
            "zone large serves 50",
            "zone small serves 50",
        ],
    );
}

/// The gate `grpc` tests the resources with real clients.
#[test]
#[cfg_attr(not(unix), ignore = "sends a Unix signal")]
fn proxyless_grpc() {
    let mut program = Program::start::<&str>(env!("CARGO_BIN_EXE_proxyless_grpc"), []);
    program.expect("client.py xds:///greeter");
    for (line, answer) in [
        ("101", "not a number from 0 to 100"),
        ("20", "the canary receives 20 %"),
        ("drain 9001", "127.0.0.1:9001 receives no new calls"),
        ("ready 9001", "127.0.0.1:9001 receives calls"),
        ("drain 1", "no server has the port"),
        ("", "open streams: 0"),
    ] {
        program.enter(line);
        program.expect(answer);
    }
    program.interrupt();
}

#[test]
fn certificate_renewal() {
    let mut program = Program::start(env!("CARGO_BIN_EXE_certificate_renewal"), ["6"]);
    for update in 1..=6 {
        program.expect(&format!(
            "certificate {update}: a new client connected, the first one received cluster-{update}"
        ));
    }
}

#[tokio::test]
#[cfg_attr(not(unix), ignore = "sends a Unix signal")]
async fn embed_in_axum() {
    let mut program = Program::start(env!("CARGO_BIN_EXE_embed_in_axum"), ["127.0.0.1:0"]);
    let address = served_address(&mut program);

    let answer = exchange(address, "POST /backends/127.0.0.1:9001", &[], "");
    assert!(answer.starts_with("HTTP/1.1 202 "), "{answer}");
    program.expect("client received cluster 127.0.0.1:9001");
    let answer = exchange(address, "GET /nodes", &[], "");
    let line = "\r\n\r\n\"proxy-1\" from Some(127.0.0.1:";
    assert!(answer.contains(line), "{answer}");
    let answer = exchange(address, "GET /elsewhere", &[], "");
    assert!(answer.starts_with("HTTP/1.1 404 "), "{answer}");

    interrupt_with_a_frozen_proxy(program, address).await;
}

#[tokio::test]
#[cfg_attr(not(unix), ignore = "sends a Unix signal")]
async fn metrics_prometheus() {
    let mut program = Program::start(env!("CARGO_BIN_EXE_metrics_prometheus"), ["127.0.0.1:0"]);
    let address = served_address(&mut program);
    program.expect("proxy-1: NACKed: ");
    let page = exchange(address, "GET /metrics", &[], "");
    for sample in [
        "portolan_streams{service=\"envoy.service.discovery.v3.AggregatedDiscoveryService\",method=\"delta\"} 1",
        "portolan_acks_total{type=\"CDS\",method=\"delta\"} 1",
        "portolan_nacks_total{type=\"CDS\",method=\"delta\"} 1",
        "portolan_rejecting_streams{method=\"delta\"} 1",
    ] {
        assert!(
            page.lines().any(|line| line == sample),
            "no {sample} in:\n{page}"
        );
    }
    interrupt_with_a_frozen_proxy(program, address).await;
}

#[test]
fn rollback() {
    shows(
        env!("CARGO_BIN_EXE_rollback"),
        &[
            "first model: cart-v1",
            "bad change: cart-v2",
            "after the rollback: cart-v1",
            "corrected model: cart-v3",
            "was rolled back before",
            "after the release: cart-v2",
        ],
    );
}

#[test]
fn restart_without_source() {
    shows(
        env!("CARGO_BIN_EXE_restart_without_source"),
        &[
            "a new proxy gets 30 clusters",
            "restored from the disk: true",
            "mass deletion denied",
            "the proxy gets service-30",
            "restored from the disk: false",
        ],
    );
}

#[test]
fn canary() {
    shows(
        env!("CARGO_BIN_EXE_canary"),
        &[
            "canary gets cart-broken",
            "requests of the canaries failed",
            "canary gets cart-v1",
            "canary gets cart-v2",
            "other gets cart-v2",
        ],
    );
}

#[test]
fn authorization_gateway() {
    let model = concat!(env!("CARGO_MANIFEST_DIR"), "/api_keys.json");
    let mut program = Program::start(
        env!("CARGO_BIN_EXE_authorization_gateway"),
        [model, "--listen", "127.0.0.1:0"],
    );
    program.expect("serving on ");
    program.interrupt();
}
