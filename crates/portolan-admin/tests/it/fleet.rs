use axum::body::Body;
use http::{Request, StatusCode, header};
use portolan_core::well_known::CLUSTER;
use portolan_resources::{TypedResource as _, build};
use portolan_types::envoy::service::discovery::v3::DeltaDiscoveryRequest;
use portolan_types::prost_types::Duration;
use serde_json::json;
use tokio::time::advance;

use crate::bed::{Bed, connect, json};

fn clusters<const N: usize>(names: [&str; N]) -> [portolan_core::ResourceBuilder; N] {
    names.map(|name| build::eds_cluster(name).to_resource())
}

#[tokio::test]
async fn a_node_is_behind_until_it_acks_and_nacking_after_a_nack() {
    let bed = Bed::new();
    bed.publish("edge", clusters(["a", "b"]));
    let mut client = connect(&bed.xds, "n/1", "edge").await;
    client.subscribe(&CLUSTER, &["*"]);
    let first = client.next().await.unwrap();
    let path = "/api/v1/nodes/n%2F1";

    let node = bed.json_when(path, |node| node["state"] == "behind").await;
    assert_eq!(
        (&node["id"], &node["group"]),
        (&json!("n/1"), &json!("edge"))
    );
    let ty = &node["streams"][0]["types"][0];
    assert_eq!(ty["type"], "cluster");
    assert_eq!(ty["reason"], "waits for the ACK of CDS");
    assert_eq!(ty["sent_version"], ty["latest_version"]);
    assert_eq!(ty["acked_version"], json!(null));
    assert_eq!(ty["resources"], 2);

    client.ack(&first);
    let node = bed.json_when(path, |node| node["state"] == "latest").await;
    let ty = &node["streams"][0]["types"][0];
    assert_eq!(ty["acked_version"], ty["latest_version"]);

    bed.publish("edge", clusters(["a", "b", "<img>"]));
    let second = client.next().await.unwrap();
    client.nack(&second, "</script>\n\"");
    let node = bed.json_when(path, |node| node["state"] == "nacking").await;
    let ty = &node["streams"][0]["types"][0];
    assert_eq!(
        ty["nack"]["message"], "</script>\\n\"",
        "control characters are escaped"
    );
    assert_eq!(ty["nack"]["resources"], json!(["<img>"]));
    assert_ne!(ty["acked_version"], ty["latest_version"]);
}

#[tokio::test]
async fn a_resumed_client_has_a_version_although_nothing_was_sent() {
    let bed = Bed::new();
    bed.publish("edge", clusters(["a"]));
    let held = build::eds_cluster("a").to_resource().build().unwrap();
    let client = connect(&bed.xds, "n", "edge").await;
    let request = DeltaDiscoveryRequest {
        node: Some(build::node("n", "edge")),
        type_url: CLUSTER.to_string(),
        resource_names_subscribe: vec!["*".to_owned()],
        initial_resource_versions: [("a".to_owned(), held.version().to_string())].into(),
        ..DeltaDiscoveryRequest::default()
    };
    client.requests.send(request).unwrap();
    let node = bed
        .json_when("/api/v1/nodes/n", |node| node["state"] == "latest")
        .await;
    let ty = &node["streams"][0]["types"][0];
    assert_eq!(ty["sent_version"], json!(null));
    assert_eq!(ty["acked_version"], ty["latest_version"]);
    assert_eq!(ty["resources"], 1);
}

#[tokio::test]
async fn a_node_that_disconnected_has_a_reason() {
    let bed = Bed::new();
    let client = connect(&bed.xds, "n", "edge").await;
    drop(client);
    let mut client = connect(&bed.xds, "n", "edge").await;
    client.subscribe(&CLUSTER, &["*"]);
    let node = bed
        .json_when("/api/v1/nodes/n", |node| node["state"] == "behind")
        .await;
    assert_eq!(
        node["reason"],
        "gets no response until its group has a configuration for it"
    );
    bed.xds.drain();
    let is_over = |node: &serde_json::Value| node["state"] == "disconnected";
    let node = bed.json_when("/api/v1/nodes/n", is_over).await;
    assert_eq!(node["reason"], "the server is shutting down");
    let fleet = bed.json("/api/v1/fleet").await;
    assert_eq!(fleet["summary"]["disconnected"], 1);
    assert_eq!(
        (&fleet["nodes"][0]["id"], &fleet["nodes"][0]["group"]),
        (&json!("n"), &json!("edge"))
    );
    let ended = &node["ended_streams"][0];
    assert_eq!(ended["reason"], "the server is shutting down");
    let unknown = bed.get("/api/v1/nodes/m").await;
    assert_eq!(unknown.status(), StatusCode::NOT_FOUND);
    assert_eq!(
        json(unknown).await,
        json!({ "error": "this node is not connected" })
    );
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_a_change_of_the_fleet() {
    let bed = Bed::new();
    let first = bed.get("/api/v1/fleet").await;
    let tag = first.headers()[header::ETAG].clone();
    assert_eq!(json(first).await["summary"]["nodes"], 0);
    let wait = || {
        let request = Request::get("/api/v1/fleet?wait=10").header(header::IF_NONE_MATCH, &tag);
        request.body(Body::empty()).unwrap()
    };
    let unchanged = bed.send(wait()).await;
    assert_eq!(unchanged.status(), StatusCode::NOT_MODIFIED);
    assert_eq!(unchanged.headers()["portolan-read-interval"], "1");

    bed.publish("edge", clusters(["a"]));
    let mut client = connect(&bed.xds, "n", "edge").await;
    client.subscribe(&CLUSTER, &["*"]);
    client.next().await.unwrap();
    let changed = bed.send(wait()).await;
    assert_eq!(changed.status(), StatusCode::OK);
    let fleet = json(changed).await;
    assert_eq!(fleet["summary"]["behind"], 1);
    assert_eq!(fleet["nodes"][0]["id"], "n");
    let invalid = bed.get("/api/v1/fleet?wait=x").await;
    assert_eq!(invalid.status(), StatusCode::BAD_REQUEST);
}

#[tokio::test(start_paused = true)]
async fn a_node_has_the_publication_that_it_acked_and_findings_about_a_nacked_one() {
    let bed = Bed::new();
    bed.publish("edge", clusters(["a"]));
    let mut client = connect(&bed.xds, "n", "edge").await;
    client.subscribe(&CLUSTER, &["*"]);
    client.accept().await.unwrap();
    let path = "/api/v1/nodes/n";
    bed.json_when(path, |node| node["state"] == "latest").await;
    let fleet = bed.json("/api/v1/fleet").await;
    assert_eq!(fleet["nodes"][0]["publication"], 1);
    assert_eq!(fleet["nodes"][0]["late"], json!(null));

    let mut invalid = build::eds_cluster("a");
    invalid.connect_timeout = Some(Duration::default());
    bed.publish("edge", [invalid.to_resource()]);
    let second = client.next().await.unwrap();
    client.nack(&second, "no");
    let node = bed.json_when(path, |node| node["state"] == "nacking").await;
    let finding = &node["streams"][0]["types"][0]["nack"]["findings"][0];
    assert_eq!(finding["resource"], "a");
    assert_eq!(finding["field"], "connect_timeout");
    advance(std::time::Duration::from_secs(1)).await;
    let fleet = bed.json("/api/v1/fleet").await;
    assert_eq!(fleet["nodes"][0]["publication"], json!(null));
    assert_eq!(fleet["nodes"][0]["late"], json!(["cluster"]));
}

#[tokio::test(start_paused = true)]
async fn summaries_read_only_the_nodes_whose_streams_changed() {
    let bed = Bed::new();
    bed.publish("edge", clusters(["a"]));
    let mut summaries = portolan_server::internal::NodeSummaries::default();
    let mut update = async || {
        // The paused clock advances when all streams are idle.
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        let mut read = Vec::new();
        let nodes = summaries
            .update(bed.xds.status(), |node| read.push(node.id().to_owned()))
            .count();
        (nodes, read.concat())
    };
    let mut clients = Vec::new();
    for (id, nodes) in [("a", 1), ("b", 2), ("a", 2)] {
        let mut client = connect(&bed.xds, id, "edge").await;
        client.subscribe(&CLUSTER, &["*"]);
        assert_eq!(update().await, (nodes, id.to_owned()));
        clients.push(client);
    }
    assert_eq!(update().await, (2, String::new()));
    let response = clients[0].next().await.unwrap();
    clients[0].ack(&response);
    assert_eq!(update().await, (2, "a".to_owned()));
    clients.remove(0);
    assert_eq!(update().await, (2, "a".to_owned()));
    clients.remove(0);
    assert_eq!(update().await, (1, String::new()));
}

#[tokio::test]
async fn a_node_is_behind_if_it_requests_a_secret_without_a_source_after_it_has_settled() {
    let bed = Bed::new();
    let mut stored = portolan_core::Snapshot::builder();
    stored.cover_only([CLUSTER]);
    let _ = bed.snapshots.set(&"edge".to_owned(), stored.build());
    let mut client = connect(&bed.xds, "n", "edge").await;
    client.subscribe(&CLUSTER, &["*"]);
    client.accept().await.unwrap();
    let path = "/api/v1/nodes/n";
    bed.json_when(path, |node| node["state"] == "latest").await;
    client.subscribe(&portolan_core::well_known::SECRET, &["s"]);
    let has_secrets = |node: &serde_json::Value| node["streams"][0]["types"][1].is_object();
    let node = bed.json_when(path, has_secrets).await;
    assert_eq!(node["reason"], "waits for the source of SDS");
    let types = &node["streams"][0]["types"];
    assert_eq!(
        [&types[0]["state"], &types[1]["state"]],
        ["latest", "behind"]
    );
}

#[tokio::test]
async fn the_reason_of_a_node_names_the_pending_secrets_that_it_waits_for() {
    use portolan_core::well_known::SECRET;
    use portolan_core::{Resource, Snapshot};
    let (bed, names) = (Bed::new(), ["a", "b", "c", "d", "e"]);
    let publish = |found: usize| {
        let mut snapshot = Snapshot::builder();
        for (at, name) in names.into_iter().enumerate() {
            snapshot.put_entry(match at < found {
                true => Resource::builder(SECRET, name, Vec::new()).build().unwrap(),
                false => Resource::pending(SECRET, name).unwrap(),
            });
        }
        let _ = bed.snapshots.set(&"edge".to_owned(), snapshot.build());
    };
    let mut client = connect(&bed.xds, "n", "edge").await;
    client.subscribe(&SECRET, &names);
    let path = "/api/v1/nodes/n";
    for (found, awaited) in [(1, "b, c, d and 1 more"), (4, "e")] {
        publish(found);
        client.accept().await.unwrap();
        let reason = format!("waits for the source of SDS {awaited}");
        let node = bed.json_when(path, |node| node["reason"] == *reason).await;
        assert_eq!(node["streams"][0]["types"][0]["state"], "behind");
    }
    publish(names.len());
    client.accept().await.unwrap();
    bed.json_when(path, |node| node["state"] == "latest").await;
}
