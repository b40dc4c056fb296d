//! The reasons of nodes that have ACKed each response, or none, and still lack the publication.

use std::time::Duration;

use portolan_core::ResourceBuilder;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_harness::{Delta, Sotw};
use portolan_resources::build::all_setters::*;
use portolan_resources::{TypedResource as _, build};
use serde_json::json;
use tokio::time::sleep;

use crate::bed::{Bed, connect};

const NODE: &str = "/api/v1/nodes/n";
const SECOND: Duration = Duration::from_secs(1);

/// A listener whose hosts `a` and `b` route to these clusters.
fn routed_to(clusters: [&str; 2]) -> Vec<ResourceBuilder> {
    let hosts = ["a", "b"].into_iter().zip(clusters);
    let hosts =
        hosts.map(|(host, to)| build::virtual_host(host, [host], [build::prefix_route("/", to)]));
    vec![
        build::api_listener("l", &build::http_connection_manager("r")).to_resource(),
        build::route_configuration("r", hosts).to_resource(),
    ]
}

fn checked_cluster(name: &str) -> ResourceBuilder {
    let cluster = build::static_cluster(name, [([127, 0, 0, 1], 1).into()]);
    cluster
        .with_health_check(build::http_health_check("/"))
        .to_resource()
}

async fn reason(bed: &Bed) -> String {
    sleep(SECOND).await;
    bed.json(NODE).await["reason"]
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

#[tokio::test(start_paused = true)]
async fn the_status_names_each_waiting_host_with_its_cluster() {
    let bed = Bed::new();
    let model = |clusters: [&str; 2]| {
        let mut resources = routed_to(clusters);
        resources.extend(clusters.map(checked_cluster));
        resources
    };
    bed.publish("edge", model(["a1", "b1"]));
    let mut client = connect(&bed.xds, "n", "edge").await;
    for (url, name) in [(CLUSTER, "*"), (LISTENER, "*"), (ROUTE, "r")] {
        client.subscribe(&url, &[name]);
        client.accept().await.unwrap();
    }
    sleep(SECOND).await;

    bed.publish("edge", model(["a2", "b2"]));
    assert_eq!(
        reason(&bed).await,
        "waits for the ACK of CDS; virtual host a of RDS r waits for the cluster a2, virtual host b of RDS r waits for the cluster b2"
    );
    let node = bed.json(NODE).await;
    let hosts = json!([{"name": "a", "cluster": "a2"}, {"name": "b", "cluster": "b2"}]);
    assert_eq!(node["streams"][0]["types"][2]["delays"][0]["hosts"], hosts);
}

async fn grpc_client(bed: &Bed) -> Sotw {
    let mut node = build::node("n", "edge");
    node.user_agent_name = "gRPC Go".into();
    let client = Sotw::open_as(bed.xds.ads(), node, &[]).await.unwrap();
    client.reading_ahead()
}

#[tokio::test(start_paused = true)]
async fn the_status_names_the_routes_that_a_grpc_client_lacks() {
    let bed = Bed::new();
    let listener = build::api_listener("l", &build::http_connection_manager("r"));
    let other_routes = build::route_configuration("other", []);
    bed.publish(
        "edge",
        vec![listener.to_resource(), other_routes.to_resource()],
    );
    let mut client = grpc_client(&bed).await;
    client.subscribe(&LISTENER, &["l"]);
    client.accept().await.unwrap();
    client.subscribe(&ROUTE, &["r"]);
    sleep(30 * SECOND).await;
    assert_eq!(
        reason(&bed).await,
        "waits for the source of RDS r, which is not published, but the listener l needs it"
    );
}

#[tokio::test(start_paused = true)]
async fn the_status_names_the_assignment_that_a_grpc_client_lacks() {
    let bed = Bed::new();
    let mut model = routed_to(["c", "c"]);
    model.push(build::eds_cluster("c").to_resource());
    bed.publish("edge", model);
    let mut client = grpc_client(&bed).await;
    for (url, name) in [(LISTENER, "l"), (ROUTE, "r"), (CLUSTER, "c")] {
        client.subscribe(&url, &[name]);
        client.accept().await.unwrap();
    }
    client.subscribe(&ENDPOINT, &["c"]);
    sleep(30 * SECOND).await;
    assert_eq!(
        reason(&bed).await,
        "waits for the source of EDS c, which is not published, but the cluster c needs it"
    );
}

#[tokio::test(start_paused = true)]
async fn the_list_and_the_progress_name_a_lost_stream() {
    let bed = Bed::new();
    bed.publish("edge", routed_to(["c", "c"]));
    let mut streams = Vec::new();
    let cds = "/envoy.service.cluster.v3.ClusterDiscoveryService/DeltaClusters";
    let lds = "/envoy.service.listener.v3.ListenerDiscoveryService/DeltaListeners";
    for (path, url) in [(cds, CLUSTER), (lds, LISTENER)] {
        let node = build::node("n", "edge");
        let mut client = Delta::open_at(bed.xds.routes(), path, node, &[url])
            .await
            .unwrap();
        streams.push(tokio::spawn(async move {
            while let Ok(Some(response)) = client.responses.message().await {
                client.ack(&response);
            }
        }));
    }
    assert_eq!(reason(&bed).await, "");

    streams[1].abort();
    let lost = "has not reconnected its LDS stream";
    assert_eq!(reason(&bed).await, lost);
    assert_eq!(bed.json("/api/v1/fleet").await["nodes"][0]["reason"], lost);
    assert_eq!(bed.json("/api/v1/progress").await["acked"], 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_is_behind_since_its_oldest_unanswered_response() {
    let bed = Bed::new();
    bed.publish("edge", [checked_cluster("0")]);
    let mut client = connect(&bed.xds, "n", "edge").await;
    client.subscribe(&CLUSTER, &["*"]);
    let first = client.next().await.unwrap();
    sleep(SECOND).await;
    let since = bed.json(NODE).await["since"].clone();

    for name in 1..=20 {
        // The status has the times of the system's clock, which a paused runtime does not advance.
        std::thread::sleep(Duration::from_millis(2));
        bed.publish("edge", [checked_cluster(&name.to_string())]);
        sleep(10 * SECOND).await;
    }
    assert_eq!(bed.json(NODE).await["since"], since);

    client.ack(&first);
    assert_eq!(reason(&bed).await, "waits for the ACK of CDS");
    assert_ne!(bed.json(NODE).await["since"], since);
}
