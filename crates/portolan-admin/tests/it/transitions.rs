//! The state of a node during a transition.

use portolan_core::ResourceBuilder;
use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_resources::{TypedResource as _, build};
use serde_json::Value;

use crate::bed::{Bed, connect};

const NODE: &str = "/api/v1/nodes/n";

fn routed_to(cluster: &str) -> Vec<ResourceBuilder> {
    let host = build::virtual_host("all", ["*"], [build::prefix_route("/", cluster)]);
    vec![
        build::eds_cluster(cluster).to_resource(),
        build::api_listener("l", &build::http_connection_manager("r")).to_resource(),
        build::route_configuration("r", [host]).to_resource(),
    ]
}

fn reason_ends_with(node: &Value, text: &str) -> bool {
    node["reason"].as_str().is_some_and(|of| of.ends_with(text))
}

#[tokio::test(start_paused = true)]
async fn a_repair_shows_its_wait_and_is_latest_during_the_grace_period() {
    let bed = Bed::new();
    bed.publish("edge", routed_to("a"));
    let mut client = connect(&bed.xds, "n", "edge").await;
    for type_url in [CLUSTER, LISTENER] {
        client.subscribe(&type_url, &["*"]);
        client.accept().await.unwrap();
    }
    client.subscribe(&ROUTE, &["r"]);
    client.accept().await.unwrap();
    bed.json_when(NODE, |node| node["state"] == "latest").await;

    let mut invalid = routed_to("a");
    invalid[2] =
        build::route_configuration("r", [build::virtual_host("bad", ["*"], [])]).to_resource();
    bed.publish("edge", invalid);
    let routes = client.next().await.unwrap();
    client.nack(&routes, "invalid");
    bed.json_when(NODE, |node| node["state"] == "nacking").await;

    bed.publish("edge", routed_to("b"));
    let clusters = client.next().await.unwrap();
    let wait = "invalid; RDS r waits for the cluster b, in the unit l";
    bed.json_when(NODE, |node| reason_ends_with(node, wait))
        .await;
    client.ack(&clusters);
    client.accept().await.unwrap();
    let node = bed.json_when(NODE, |node| node["state"] == "latest").await;
    let removal = &node["streams"][0]["types"][0]["delays"][0];
    assert_eq!(removal["name"], "a");
    assert!(removal["until"].is_string(), "{removal}");
}
