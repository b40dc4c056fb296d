//! A node that keeps disconnecting at an oversized response is a problem.

use std::time::Duration;

use portolan_core::Resource;
use portolan_core::well_known::{CLUSTER, ROUTE};
use portolan_harness::Delta;
use portolan_resources::build;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::bed::{Bed, connect};

const SECOND: Duration = Duration::from_secs(1);

/// A bed whose routes are just above the limit of a gRPC client.
fn bed() -> Bed {
    let bed = Bed::new();
    publish_routes(&bed, 4 << 20);
    bed
}

fn publish_routes(bed: &Bed, len: usize) {
    bed.publish("edge", [Resource::builder(ROUTE, "shop", vec![0; len])]);
}

/// Connects a client with gRPC's message limit, and cancels the stream at the response.
async fn fail(bed: &Bed, node: &str) {
    let opened = Delta::open_as(bed.xds.ads(), build::node(node, "edge"), &[]).await;
    let mut client = opened.unwrap();
    client.subscribe(&ROUTE, &["shop"]);
    client.next().await.unwrap_err();
    drop(client);
    sleep(SECOND).await;
}

async fn fail_three_times(bed: &Bed, node: &str) {
    for _ in 0..3 {
        fail(bed, node).await;
    }
}

async fn fleet(bed: &Bed) -> Value {
    // The paused clock makes the last reading look fresh.
    sleep(2 * SECOND).await;
    bed.json("/api/v1/fleet?fresh").await
}

async fn causes(bed: &Bed) -> Vec<Value> {
    let fleet = fleet(bed).await;
    let problems = fleet["problems"].as_array().unwrap().iter();
    problems.map(|problem| problem["cause"].clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn the_third_failure_names_the_resource_and_its_size_beside_a_healthy_node() {
    let bed = bed();
    let mut healthy = connect(&bed.xds, "healthy", "edge").await;
    healthy.subscribe(&CLUSTER, &["*"]);
    healthy.accept().await.unwrap();
    fail(&bed, "a").await;
    fail(&bed, "a").await;
    assert_eq!(causes(&bed).await, [""; 0]);
    fail(&bed, "a").await;
    fail_three_times(&bed, "b").await;

    let group = bed.json("/api/v1/groups/edge").await;
    assert_eq!(group["problems"], fleet(&bed).await["problems"]);
    let problem = &group["problems"][0];
    assert_eq!(problem["cause"], "oversized_response");
    assert_eq!(problem["warning"], false);
    assert_eq!(problem["groups"], json!(["edge"]));
    let reason = problem["reason"].as_str().unwrap();
    let start = "\"a\" and 1 more node keep disconnecting at a response of 4194";
    assert!(reason.starts_with(start), "{reason}");
    assert!(reason.ends_with(" bytes with route \"shop\""), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_ends_at_an_oversized_response_is_no_return_of_its_node() {
    let bed = bed();
    fail_three_times(&bed, "a").await;
    let ended = bed.xds.status().ended_streams("a");
    assert_eq!(ended.len(), 3);
    assert!(ended[2].disconnected_since() <= ended[0].ended());

    let since = fleet(&bed).await["nodes"][0]["since"].clone();
    assert!(since.is_string() || since.is_number(), "{since}");
    // The JSON has the time of the system's clock in milliseconds.
    std::thread::sleep(Duration::from_millis(2));
    fail(&bed, "a").await;
    assert_eq!(fleet(&bed).await["nodes"][0]["since"], since);
}

#[tokio::test(start_paused = true)]
async fn the_problem_ends_when_the_node_receives_a_smaller_resource() {
    let bed = bed();
    fail_three_times(&bed, "a").await;
    assert_eq!(causes(&bed).await, ["oversized_response"]);
    publish_routes(&bed, 10);
    let mut client = connect(&bed.xds, "a", "edge").await;
    client.subscribe(&ROUTE, &["shop"]);
    client.accept().await.unwrap();
    assert_eq!(causes(&bed).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_problem_outlasts_a_long_backoff_but_ends_when_the_node_has_stopped() {
    let bed = bed();
    for backoff in [40, 70, 120] {
        fail(&bed, "a").await;
        sleep(backoff * SECOND).await;
    }
    assert_eq!(causes(&bed).await, ["oversized_response"]);
    fail_three_times(&bed, "a").await;
    sleep(30 * SECOND).await;
    assert_eq!(causes(&bed).await, [""; 0]);
}
