use http::StatusCode;
use portolan_core::well_known::CLUSTER;
use portolan_resources::{TypedResource as _, build};
use serde_json::json;

use crate::bed::{Bed, connect};

#[tokio::test]
async fn a_group_has_its_publications_with_their_differences_and_acks() {
    let bed = Bed::new();
    let clusters = |names: &[&str]| {
        let clusters = names
            .iter()
            .map(|name| build::eds_cluster(*name).to_resource());
        bed.publish("a/b", clusters);
    };
    clusters(&["old", "kept"]);
    let mut client = connect(&bed.xds, "n", "a/b").await;
    client.subscribe(&CLUSTER, &["*"]);
    client.accept().await.unwrap();
    let path = "/api/v1/groups/a%2Fb";
    let is_acked = |group: &serde_json::Value| group["publications"][0]["acked_by"] == 1;
    bed.json_when(path, is_acked).await;

    clusters(&["kept", "new"]);
    let group = bed.json(path).await;
    let last = &group["publications"][0];
    assert_eq!(
        (&last["number"], &last["current"]),
        (&json!(2), &json!(true))
    );
    assert_eq!(last["not_acked_by"], json!(["n"]));
    assert_eq!(
        last["changes"],
        json!({ "added": 1, "changed": 0, "removed": 1 })
    );
    assert_eq!(group["publications"][1]["acked_by"], 1);
    let resource = &group["resources"][0];
    assert_eq!(
        (&resource["type"], &resource["name"]),
        (&json!("cluster"), &json!("kept"))
    );
    assert_eq!(
        resource["refers_to"],
        json!([{ "type": "endpoint", "name": "kept" }])
    );

    let diff = bed.json(&format!("{path}/diff?from=1&to=2")).await;
    let [added, removed] = &diff["changes"].as_array().unwrap()[..] else {
        panic!("{diff}");
    };
    assert_eq!(
        (&added["change"], &added["after"]["name"]),
        (&json!("added"), &json!("new"))
    );
    assert_eq!(
        (&removed["change"], &removed["after"]),
        (&json!("removed"), &json!(null))
    );
    let groups = bed.json("/api/v1/groups").await;
    assert_eq!(
        (&groups["groups"][0]["name"], &groups["groups"][0]["nodes"]),
        (&json!("a/b"), &json!(1))
    );
    for missing in ["/diff?from=1&to=9", "x"] {
        let response = bed.get(&format!("{path}{missing}")).await;
        assert_eq!(response.status(), StatusCode::NOT_FOUND);
    }
}

#[tokio::test]
async fn the_group_with_the_empty_name_has_its_routes() {
    let bed = Bed::new();
    for name in ["old", "new"] {
        bed.publish("", [build::eds_cluster(name).to_resource()]);
    }
    let group = bed.json("/api/v1/groups/").await;
    assert_eq!(group["name"], "");
    assert_eq!(group["resources"][0]["name"], "new");
    let diff = bed.json("/api/v1/groups//diff").await;
    assert_eq!(diff["changes"][0]["name"], "new");
}

#[tokio::test]
async fn a_large_resource_is_abridged_unless_the_request_has_whole() {
    let bed = Bed::new();
    for cluster in ["old", "new"] {
        let hosts = (0..100).map(|at| {
            let route = build::prefix_route("/".repeat(400), if at == 7 { cluster } else { "web" });
            build::virtual_host(format!("h{at}"), [format!("h{at}")], [route])
        });
        bed.publish(
            "edge",
            [build::route_configuration("routes", hosts).to_resource()],
        );
    }
    for (query, domains) in [("", json!(null)), ("?whole", json!(["h0"]))] {
        let diff = bed.json(&format!("/api/v1/groups/edge/diff{query}")).await;
        let hosts = &diff["changes"][0]["after"]["virtual_hosts"];
        assert_eq!(
            (&hosts[0]["name"], &hosts[0]["domains"]),
            (&json!("h0"), &domains)
        );
        assert_eq!(hosts[7]["routes"][0]["route"]["cluster"], "new");
    }
}
