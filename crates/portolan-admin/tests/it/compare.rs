use axum::body::Body;
use http::{Request, StatusCode};
use portolan_core::well_known::CLUSTER;
use portolan_resources::{TypedResource as _, build};
use serde_json::{Value, json};

use crate::bed::{Bed, connect, json};

async fn compare(bed: &Bed, dump: &Value) -> Value {
    let request = Request::post("/api/v1/nodes/n/compare").body(Body::from(dump.to_string()));
    let response = bed.send(request.unwrap()).await;
    assert_eq!(response.status(), StatusCode::OK);
    json(response).await
}

#[tokio::test]
async fn a_dump_is_compared_with_the_resources_that_the_node_was_sent() {
    let bed = Bed::new();
    let clusters = ["a", "b"].map(|name| build::eds_cluster(name).to_resource());
    bed.publish("edge", clusters);
    let mut client = connect(&bed.xds, "n", "edge").await;
    client.subscribe(&CLUSTER, &["*"]);
    client.accept().await.unwrap();
    bed.json_when("/api/v1/nodes/n", |node| node["state"] == "latest")
        .await;

    let mut dump = bed.json("/config_dump?node_id=n").await;
    let same = compare(&bed, &dump).await;
    assert_eq!(
        same,
        json!({ "equal": 2, "missing_types": [], "differences": [] })
    );

    let mut changed = build::eds_cluster("a");
    changed.alt_stat_name = "changed".to_owned();
    let kept = build::eds_cluster("b");
    bed.publish("edge", [changed.to_resource(), kept.to_resource()]);
    let unanswered = client.next().await.unwrap();
    let same = compare(&bed, &dump).await;
    assert_eq!(
        (&same["equal"], &same["differences"]),
        (&json!(1), &json!([]))
    );
    client.ack(&unanswered);
    bed.json_when("/api/v1/nodes/n", |node| node["state"] == "latest")
        .await;

    let clusters = &mut dump["configs"][0]["dynamic_active_clusters"];
    clusters[0]["cluster"]["connect_timeout"] = "1s".into();
    clusters[1]["cluster"]["name"] = "c".into();
    let differences = compare(&bed, &dump).await["differences"].take();
    let names: Vec<_> = differences
        .as_array()
        .unwrap()
        .iter()
        .map(|d| &d["name"])
        .collect();
    assert_eq!(names, ["a", "b", "c"]);
    assert_eq!(differences[0]["has"]["connect_timeout"], "1s");
    assert_eq!(
        (&differences[1]["has"], &differences[2]["sent"]),
        (&Value::Null, &Value::Null)
    );
}
