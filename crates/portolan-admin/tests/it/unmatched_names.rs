//! The names that a node requests in vain, and the resources that it does not request.

use std::time::Duration;

use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_core::{Resource, TypeUrl};
use portolan_harness::Delta;
use portolan_resources::build;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::bed::Bed;

fn bed() -> Bed {
    let bed = Bed::new();
    let resources = [
        Resource::builder(LISTENER, "greeter", ""),
        Resource::builder(LISTENER, "shop", ""),
        Resource::builder(CLUSTER, "web", ""),
        Resource::builder(CLUSTER, "on-request", "").on_demand(true),
    ];
    bed.publish("edge", resources);
    bed
}

/// The status of a node that has a stream for each subscription, and has ACKed all responses.
pub(crate) async fn status(user_agent: &str, subscriptions: &[(TypeUrl, &[&str])]) -> Value {
    let bed = bed();
    let mut node = build::node("n", "edge");
    node.user_agent_name = user_agent.into();
    let mut streams = Vec::new();
    for (type_url, names) in subscriptions {
        let opened = Delta::open_as(bed.xds.ads(), node.clone(), &[]).await;
        let mut stream = opened.unwrap().reading_ahead();
        stream.subscribe(type_url, names);
        stream.accept().await.unwrap();
        streams.push(stream);
    }
    // An Envoy has a minute for its first request of each type.
    sleep(Duration::from_secs(61)).await;
    let is_latest = |node: &Value| node["state"] == "latest";
    bed.json_when("/api/v1/nodes/n", is_latest).await
}

#[tokio::test(start_paused = true)]
async fn an_envoy_without_lds_config_or_cds_config_shows_the_unrequested_resources() {
    for (requested, names, setting) in [
        (CLUSTER, json!(["greeter", "shop"]), "lds_config"),
        (LISTENER, json!(["web"]), "cds_config"),
    ] {
        let node = status("envoy", &[(requested, &[])]).await;
        let [list] = &node["unrequested"].as_array().unwrap()[..] else {
            panic!("{node}");
        };
        assert_eq!(list["names"], names);
        assert!(list["hint"].as_str().unwrap().contains(setting), "{list}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_target_of_grpc_is_shown_beside_the_other_listeners() {
    let node = status("gRPC Go", &[(LISTENER, &["greeter:50051", "shop"])]).await;
    assert_eq!(node["missing"][0]["names"], json!(["greeter:50051"]));
    assert_eq!(node["unrequested"][0]["names"], json!(["greeter"]));
    assert!(node["unrequested"][1].is_null(), "{node}");
}

#[tokio::test(start_paused = true)]
async fn the_missing_listener_of_a_grpc_server_has_a_hint_for_servers() {
    let name = "grpc/server?xds.resource.listening_address=[::]:80";
    let node = status("gRPC Go", &[(LISTENER, &[name])]).await;
    let hint = node["missing"][0]["hint"].as_str().unwrap();
    assert!(hint.starts_with("A gRPC server accepts no calls"), "{hint}");
}

#[tokio::test(start_paused = true)]
async fn healthy_nodes_have_no_unmatched_names() {
    let envoy = status("envoy", &[(CLUSTER, &["*", "unknown"]), (LISTENER, &[])]).await;
    let grpc = status("gRPC Go", &[(LISTENER, &["greeter"])]).await;
    for node in [envoy, grpc] {
        assert!(node["missing"].is_null(), "{node}");
        assert!(node["unrequested"].is_null(), "{node}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_status_lists_few_of_many_missing_names() {
    let names = Vec::from_iter((0..100).map(|number| format!("{number:-<900}")));
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let node = status("envoy", &[(ROUTE, &names)]).await;
    let list = &node["missing"][0];
    assert_eq!(list["count"], 100);
    assert_eq!(list["names"].as_array().unwrap().len(), 5);
    assert!(list.to_string().len() < 2000, "{list}");
}
