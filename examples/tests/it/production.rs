//! The example `production` serves its source, takes a command, and stops although a client is connected.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan::core::{Resource, ResourceError, SnapshotBuilder};
use portolan::testing::Translation;
use portolan::types::envoy::config::core::v3::Node;
use portolan_examples::{DemoClient, node};
use portolan_harness::{Program, exchange};
use tokio::time::timeout;

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(unix), ignore = "sends a Unix signal")]
async fn production() {
    let state = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        fs::write(state.path().join("next"), text).unwrap();
        fs::rename(state.path().join("next"), state.path().join(name)).unwrap();
    };
    write("token", "the-token-of-the-operators");
    write("services.txt", "web 127.0.0.1:9001");
    let args = [
        "--xds=127.0.0.1:0",
        "--admin=127.0.0.1:0",
        "--metrics=127.0.0.1:0",
        state.path().to_str().unwrap(),
    ];
    let mut program = Program::start(env!("CARGO_BIN_EXE_production"), args);
    let [metrics, admin, xds]: [SocketAddr; 3] =
        ["the metrics are at", "the fleet is at", "serving on"].map(|text| {
            program
                .expect(text)
                .rsplit(' ')
                .next()
                .unwrap()
                .parse()
                .unwrap()
        });

    let edge = Node {
        cluster: "edge".to_owned(),
        ..node("proxy")
    };
    let served = served_routing(xds, &edge).await;
    for (path, reaches_web) in [("/web", true), ("/web/cart", true), ("/web2", false)] {
        let url = format!("http://127.0.0.1:10000{path}");
        assert_eq!(
            served.explain(&url).unwrap().clusters() == ["web"],
            reaches_web,
            "{path}"
        );
    }

    let mut client = DemoClient::connect(xds, edge).await.unwrap();
    client.subscribe(&CLUSTER, &["*"]).await;
    assert_eq!(client.next_update().await.unwrap().resources[0].name, "web");
    write("services.txt", "web 127.0.0.1:9001\napi 127.0.0.1:9002");
    assert_eq!(client.next_update().await.unwrap().resources[0].name, "api");

    let command = r#"{"group": "edge", "author": "ada", "reason": "a test"}"#;
    let headers = [
        "authorization: Bearer the-token-of-the-operators",
        "content-type: application/json",
    ];
    let response = exchange(admin, "POST /api/v1/commands/rollback", &headers, command);
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    let removal = timeout(Duration::from_mins(1), client.next())
        .await
        .unwrap();
    assert_eq!(removal.unwrap().unwrap().removed_resources, ["api"]);
    assert!(exchange(metrics, "GET /metrics", &[], "").contains("portolan_acks_total"));
    program.interrupt();
}

/// Fetches the resources that determine where a proxy sends a request.
async fn served_routing(xds: SocketAddr, proxy: &Node) -> Translation {
    let mut resources = Vec::new();
    for (type_url, name) in [(LISTENER, "ingress"), (ROUTE, "routes"), (CLUSTER, "web")] {
        let mut client = DemoClient::connect(xds, proxy.clone()).await.unwrap();
        client.subscribe(&type_url, &[name]).await;
        let received = client.next_update().await.unwrap().resources.remove(0);
        let body = received.resource.unwrap().value;
        resources.push(Resource::builder(type_url, name, body).build().unwrap());
    }
    let copy = move |(): &(), (): &(), out: &mut SnapshotBuilder| {
        for resource in &resources {
            out.insert_shared(resource.clone())?;
        }
        Ok::<_, ResourceError>(())
    };
    Translation::new(&copy, &(), &()).unwrap()
}
