//! An ACK covers neither draining connections nor delayed removals, and disconnected nodes do not hide connected ones.

use std::time::Duration;

use portolan_core::ResourceBuilder;
use portolan_core::well_known::{CLUSTER, LISTENER};
use portolan_harness::Delta;
use portolan_resources::{TypedResource as _, build};
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::cluster::v3::cluster::{ClusterDiscoveryType, DiscoveryType};
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::envoy::service::discovery::v3::DeltaDiscoveryRequest;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::bed::{Bed, connect};

fn listener_to(cluster: &str) -> Listener {
    build::tcp_listener("db", ([127, 0, 0, 1], 1).into(), cluster)
}

fn proxy_to(cluster: &str) -> [ResourceBuilder; 2] {
    [
        listener_to(cluster).to_resource(),
        build::static_cluster(cluster, []).to_resource(),
    ]
}

/// ACKs responses until there is none for two seconds. The next reading of the fleet is then a new one.
pub(crate) async fn ack_all(client: &mut Delta) {
    while let Ok(response) = timeout(Duration::from_secs(2), client.accept()).await {
        response.unwrap();
    }
}

pub(crate) async fn proxy(bed: &Bed, id: &str) -> Delta {
    let mut client = connect(&bed.xds, id, "edge").await;
    client.subscribe(&CLUSTER, &["*"]);
    client.subscribe(&LISTENER, &["*"]);
    ack_all(&mut client).await;
    client
}

pub(crate) fn notes(answer: &Value) -> Vec<&str> {
    let notes = answer["notes"].as_array().unwrap().iter();
    notes.map(|note| note["text"].as_str().unwrap()).collect()
}

const DRAIN: &str = "open connections of the listener \"db\" drain with the old rules";

#[tokio::test(start_paused = true)]
async fn a_node_that_only_awaits_a_removal_has_acked_and_the_notes_name_the_rest() {
    let bed = Bed::new();
    bed.publish("edge", proxy_to("blue"));
    let mut client = proxy(&bed, "n").await;
    assert_eq!(notes(&bed.json("/api/v1/fleet").await), [""; 0]);

    bed.publish("edge", proxy_to("green"));
    client.accept().await.unwrap();
    let listeners = client.next().await.unwrap();
    let progress = bed.json("/api/v1/progress").await;
    assert_eq!(progress["acked"], 0, "{progress}");
    let in_use = "the removal of CDS blue is delayed while nodes may still send new requests there";
    assert_eq!(notes(&progress), [DRAIN, in_use]);

    client.ack(&listeners);
    ack_all(&mut client).await;
    let removal =
        "the removal of CDS blue is delayed while earlier requests and connections finish";
    let progress = bed.json("/api/v1/progress?group=edge").await;
    assert_eq!(progress["acked"], 1, "{progress}");
    assert_eq!(notes(&progress), [DRAIN, removal]);
    let fleet = bed.json("/api/v1/fleet").await;
    assert_eq!(notes(&fleet), [DRAIN, removal]);
    // The clusters of these tests are empty. Neither the drain nor the removal adds a problem.
    assert_eq!(fleet["problems"][0]["cause"], "no_endpoints");
    assert_eq!(fleet["problems"][1], json!(null));
    let group = bed.json("/api/v1/groups/edge").await;
    assert_eq!(group["publications"][0]["acked_by"], 1);
}

#[tokio::test(start_paused = true)]
async fn the_note_names_the_cluster_that_still_serves_because_its_successor_is_nacked() {
    let bed = Bed::new();
    bed.publish("edge", proxy_to("blue"));
    let mut client = proxy(&bed, "n").await;
    bed.publish("edge", proxy_to("green"));
    ack_all(&mut client).await;

    bed.publish("edge", proxy_to("red"));
    let clusters = client.next().await.unwrap();
    client.nack(&clusters, "Error adding/updating cluster(s) red: invalid");
    sleep(Duration::from_secs(2)).await;

    let in_use = "the removal of CDS green and 1 more is delayed while nodes may still send new requests there";
    assert_eq!(notes(&bed.json("/api/v1/fleet").await), [DRAIN, in_use]);
}

#[tokio::test(start_paused = true)]
async fn the_note_of_a_drain_waits_for_the_delayed_listener() {
    let bed = Bed::new();
    bed.publish("edge", proxy_to("blue"));
    let mut client = proxy(&bed, "n").await;
    let slow = build::strict_dns_cluster("green", "localhost", 1);
    let mut resources = Vec::from(proxy_to("blue"));
    resources[0] = listener_to("green").to_resource();
    resources.push(slow.to_resource());
    bed.publish("edge", resources);
    let clusters = client.next().await.unwrap();
    sleep(Duration::from_secs(2)).await;
    for path in ["/api/v1/fleet", "/api/v1/progress"] {
        assert_eq!(notes(&bed.json(path).await), [""; 0], "{path}");
    }

    client.ack(&clusters);
    ack_all(&mut client).await;
    for path in ["/api/v1/fleet", "/api/v1/progress"] {
        assert_eq!(notes(&bed.json(path).await), [DRAIN], "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_note_of_a_drain_outlasts_the_stored_publications() {
    let bed = Bed::new();
    bed.publish("edge", [listener_to("a").to_resource()]);
    let mut client = proxy(&bed, "n").await;
    bed.publish("edge", [listener_to("b").to_resource()]);
    ack_all(&mut client).await;
    assert_eq!(notes(&bed.json("/api/v1/fleet").await), [DRAIN]);
    for number in 0..5 {
        let mut cluster = build::static_cluster("other", []);
        cluster.alt_stat_name = number.to_string();
        bed.publish(
            "edge",
            [listener_to("b").to_resource(), cluster.to_resource()],
        );
    }
    ack_all(&mut client).await;
    assert_eq!(notes(&bed.json("/api/v1/fleet").await), [DRAIN]);
}

/// A warming Envoy does that at a restarted server.
#[tokio::test(start_paused = true)]
async fn a_node_that_resumes_listeners_and_requests_no_clusters_has_not_acked() {
    let bed = Bed::new();
    bed.publish("edge", proxy_to("blue"));
    let held = listener_to("blue").to_resource().build().unwrap();
    let mut client = connect(&bed.xds, "n", "edge").await;
    let request = DeltaDiscoveryRequest {
        node: Some(build::node("n", "edge")),
        type_url: LISTENER.to_string(),
        resource_names_subscribe: vec!["*".to_owned()],
        initial_resource_versions: [("db".to_owned(), held.version().to_string())].into(),
        ..DeltaDiscoveryRequest::default()
    };
    client.requests.send(request).unwrap();
    ack_all(&mut client).await;
    let node = bed.json("/api/v1/nodes/n").await;
    assert_eq!(node["reason"], "has not requested clusters", "{node}");
    assert_eq!(bed.json("/api/v1/progress").await["acked"], 0);

    client.subscribe(&CLUSTER, &["*"]);
    ack_all(&mut client).await;
    assert_eq!(bed.json("/api/v1/nodes/n").await["state"], "latest");
    assert_eq!(bed.json("/api/v1/progress").await["acked"], 1);
}

async fn connect_as(bed: &Bed, user_agent: &str) -> Delta {
    let mut node = build::node("n", "edge");
    user_agent.clone_into(&mut node.user_agent_name);
    let opened = Delta::open_as(bed.xds.ads(), node, &[]).await;
    opened.unwrap().reading_ahead()
}

#[tokio::test(start_paused = true)]
async fn a_starting_envoy_is_behind_until_its_request_for_listeners_is_overdue() {
    let bed = Bed::new();
    bed.publish("edge", proxy_to("blue"));
    let mut client = connect_as(&bed, "envoy").await;
    client.subscribe(&CLUSTER, &["*"]);
    ack_all(&mut client).await;
    let node = bed.json("/api/v1/nodes/n").await;
    assert_eq!(node["reason"], "has not requested listeners", "{node}");
    assert_eq!(bed.json("/api/v1/progress").await["acked"], 0);

    sleep(Duration::from_secs(59)).await;
    assert_eq!(bed.json("/api/v1/nodes/n").await["state"], "latest");
    assert_eq!(bed.json("/api/v1/progress").await["acked"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_grpc_client_is_behind_until_it_requests_a_new_cluster() {
    let bed = Bed::new();
    bed.publish("edge", proxy_to("blue"));
    let mut client = connect_as(&bed, "gRPC Go").await;
    client.subscribe(&LISTENER, &["db"]);
    client.subscribe(&CLUSTER, &["blue"]);
    ack_all(&mut client).await;
    bed.publish("edge", proxy_to("green"));
    client.accept().await.unwrap();
    sleep(Duration::from_millis(1)).await;
    let node = bed.json("/api/v1/nodes/n").await;
    assert_eq!(
        node["reason"], "has not requested the new clusters",
        "{node}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_filter_chain_has_no_note() {
    let bed = Bed::new();
    let mut listener = listener_to("a");
    bed.publish("edge", [listener.to_resource()]);
    let mut client = proxy(&bed, "n").await;
    listener.filter_chains.push(build::filter_chain([]));
    bed.publish("edge", [listener.to_resource()]);
    ack_all(&mut client).await;
    assert_eq!(notes(&bed.json("/api/v1/fleet").await), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_first_view_of_the_page_has_connected_nodes_before_disconnected_ones() {
    let bed = Bed::new();
    bed.publish("edge", proxy_to("blue"));
    for number in 0..120 {
        drop(proxy(&bed, &format!("old-{number}")).await);
    }
    let _running = proxy(&bed, "running").await;
    let fleet = bed.json("/api/v1/fleet?top").await;
    assert_eq!(fleet["summary"]["disconnected"], 120);
    let nodes = fleet["nodes"].as_array().unwrap();
    assert!(nodes.iter().any(|node| node["id"] == "running"), "{fleet}");
}

#[tokio::test(start_paused = true)]
async fn an_original_dst_cluster_is_a_warning_only_if_rollouts_check_error_rates() {
    let bed = Bed::new();
    let cluster = Cluster {
        name: "passthrough".to_owned(),
        cluster_discovery_type: Some(ClusterDiscoveryType::Type(
            DiscoveryType::OriginalDst.into(),
        )),
        ..Cluster::default()
    };
    bed.publish("edge", [cluster.to_resource()]);
    assert_eq!(bed.json("/api/v1/fleet").await["problems"], json!([]));

    bed.xds.status().note_error_rate_check();
    sleep(Duration::from_secs(2)).await;
    let problem = &bed.json("/api/v1/fleet").await["problems"][0];
    assert_eq!(problem["cause"], "unreported_load");
    assert_eq!(problem["warning"], true);
    assert!(problem["reason"].as_str().unwrap().contains("passthrough"));
}

#[tokio::test(start_paused = true)]
async fn a_listener_that_all_nodes_nack_drains_neither_then_nor_at_its_revert() {
    let listed = "Error adding/updating listener(s) db: cannot bind\n";
    let of_other = "Error adding/updating listener(s) other: cannot bind\n";
    let unlisted = "Proto constraint validation failed";
    for (errors, expected) in [
        ([Some(listed), Some(listed)], &[][..]),
        ([Some(unlisted), Some(listed)], &[]),
        ([Some(listed), Some(of_other)], &[DRAIN]),
        ([Some(listed), None], &[DRAIN]),
        ([None, Some(listed)], &[DRAIN]),
    ] {
        let bed = Bed::new();
        bed.publish("edge", [listener_to("a").to_resource()]);
        let mut clients = [proxy(&bed, "m").await, proxy(&bed, "n").await];
        bed.publish("edge", [listener_to("b").to_resource()]);
        for (client, error) in clients.iter_mut().zip(errors) {
            let response = client.next().await.unwrap();
            client.answer(&response, error);
        }
        sleep(Duration::from_secs(2)).await;
        for path in ["/api/v1/fleet", "/api/v1/progress"] {
            assert_eq!(notes(&bed.json(path).await), expected, "{errors:?}");
        }
        let node = bed.json("/api/v1/nodes/m").await.to_string();
        assert!(!node.contains(r"\n"), "{node}");

        bed.publish("edge", [listener_to("a").to_resource()]);
        // A reading between the revert and its ACK still sees the NACKs.
        bed.json("/api/v1/progress").await;
        for client in &mut clients {
            ack_all(client).await;
        }
        let fleet = bed.json("/api/v1/fleet").await;
        assert_eq!(notes(&fleet), expected, "{errors:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn nacking_a_new_filter_chain_does_not_hide_an_earlier_drain() {
    let bed = Bed::new();
    bed.publish("edge", [listener_to("a").to_resource()]);
    let mut client = proxy(&bed, "n").await;
    let mut listener = listener_to("b");
    bed.publish("edge", [listener.to_resource()]);
    ack_all(&mut client).await;

    let mut added = listener.filter_chains[0].clone();
    added
        .filter_chain_match
        .get_or_insert_default()
        .source_ports = vec![2];
    listener.filter_chains.push(added);
    bed.publish("edge", [listener.to_resource()]);
    let response = client.next().await.unwrap();
    client.answer(
        &response,
        Some("Error adding/updating listener(s) db: bad path\n"),
    );
    sleep(Duration::from_secs(2)).await;
    assert_eq!(notes(&bed.json("/api/v1/fleet").await), [DRAIN]);
}
