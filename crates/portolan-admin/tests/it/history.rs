//! The history of a group without steering, and the differences between its entries.

use std::time::Duration;

use http::StatusCode;
use portolan_core::Snapshot;
use portolan_core::well_known::CLUSTER;
use portolan_resources::{AddTyped as _, TypedResource as _, build};
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::envoy::config::listener::v3::filter::ConfigType;
use prost::Message as _;
use serde_json::{Value, json};

use crate::bed::Bed;

fn publish(bed: &Bed, group: &str, label: &str, timeout: u64, port: u16) {
    let mut cluster = build::eds_cluster("web");
    cluster.connect_timeout = Some(Duration::from_secs(timeout).try_into().unwrap());
    let mut snapshot = Snapshot::builder();
    snapshot.add(&cluster).unwrap().set_label(CLUSTER, label);
    snapshot
        .add(&build::assignment("web", [([127, 0, 0, 1], port).into()]))
        .unwrap();
    let _ = bed.snapshots.set(&group.to_owned(), snapshot.build());
}

fn labels(history: &Value) -> Vec<&Value> {
    let entries = history["entries"].as_array().unwrap().iter();
    entries.map(|entry| &entry["label"]).collect()
}

#[tokio::test]
async fn changes_of_endpoints_neither_push_out_nor_relabel_a_configuration() {
    let bed = Bed::new();
    publish(&bed, "edge", "good", 1, 1);
    publish(&bed, "edge", "bad", 9, 1);
    for port in 2..12 {
        publish(&bed, "edge", &format!("endpoints-{port}"), 9, port);
    }
    let history = bed.json("/api/v1/groups/edge/history").await;
    assert_eq!(labels(&history), ["bad", "good"]);
    let id = history["entries"][1]["id"].as_str().unwrap();
    let expected = json!([{ "path": "connect_timeout", "before": "1s", "after": "9s" }]);
    for route in [
        "history/diff".to_owned(),
        "history/diff?from=good&to=served".to_owned(),
        format!("history/diff?from={}&to=bad", &id[..6]),
        "diff?from=1&to=2".to_owned(),
    ] {
        let diff = bed.json(&format!("/api/v1/groups/edge/{route}")).await;
        assert_eq!(diff["changes"].as_array().unwrap().len(), 1, "{route}");
        assert_eq!(diff["changes"][0]["fields"], expected, "{route}");
    }
    let group = bed.json("/api/v1/groups/edge").await;
    assert_eq!(group["publications"].as_array().unwrap().len(), 3);

    publish(&bed, "edge", "revert", 1, 11);
    assert_eq!(
        labels(&bed.json("/api/v1/groups/edge/history").await),
        ["revert", "bad", "good"]
    );
}

#[tokio::test]
async fn a_configuration_that_returns_is_listed_for_each_change() {
    let bed = Bed::new();
    for (label, timeout) in [("b", 2), ("c", 3), ("revert", 2)] {
        publish(&bed, "edge", label, timeout, 1);
    }
    let history = bed.json("/api/v1/groups/edge/history").await;
    let [revert, c, b] = &history["entries"].as_array().unwrap()[..] else {
        panic!("{history}");
    };
    assert_eq!(revert["id"], b["id"]);
    assert_eq!(
        [&revert["replaced"], &c["replaced"], &b["replaced"]],
        [&c["id"], &b["id"], &Value::Null]
    );
    assert_eq!([&revert["served"], &revert["repeated"]], [true, false]);
    assert_eq!([&b["served"], &b["repeated"]], [false, true]);
    for label in ["b", "revert"] {
        let diff = bed
            .json(&format!(
                "/api/v1/groups/edge/history/diff?from={label}&to=c"
            ))
            .await;
        assert_eq!(diff["from"], b["id"], "{label}");
    }
}

#[tokio::test]
async fn an_unknown_or_ambiguous_entry_is_an_error() {
    let bed = Bed::new();
    publish(&bed, "edge", "same", 1, 1);
    let status = async |query: &str| {
        bed.get(&format!("/api/v1/groups/edge/history/diff{query}"))
            .await
            .status()
    };
    assert_eq!(status("").await, StatusCode::NOT_FOUND);
    publish(&bed, "edge", "same", 2, 1);
    assert_eq!(status("?from=same").await, StatusCode::BAD_REQUEST);
    assert_eq!(status("?from=other").await, StatusCode::NOT_FOUND);
    assert_eq!(status("?from=").await, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn the_group_of_nodes_without_a_cluster_has_a_history() {
    let bed = Bed::new();
    publish(&bed, "", "only", 1, 1);
    assert_eq!(labels(&bed.json("/api/v1/groups//history").await), ["only"]);
}

#[tokio::test]
async fn a_changed_key_is_not_shown_but_its_filter_chain_drains() {
    let bed = Bed::new();
    for key in ["first", "second"] {
        let mut listener: Listener = build::http_listener("l", ([127, 0, 0, 1], 443).into(), "r");
        let secret = build::tls_certificate("s", "chain", format!("{key} private key"));
        let mut filter = listener.filter_chains[0].filters[0].clone();
        filter.config_type = Some(ConfigType::TypedConfig(portolan_types::Any {
            type_url: portolan_core::well_known::SECRET.to_string(),
            value: secret.encode_to_vec().into(),
        }));
        listener.filter_chains[0].filters = vec![filter];
        listener.filter_chains[0].name = "tls".to_owned();
        bed.publish("edge", [listener.to_resource()]);
    }
    let diff = bed.json("/api/v1/groups/edge/history/diff").await;
    assert_eq!(diff["changes"][0]["before"], diff["changes"][0]["after"]);
    assert_eq!(diff["changes"][0]["fields"], json!([]));
    assert_eq!(
        diff["drains"],
        json!([{ "listener": "l", "filter_chain": "tls" }])
    );
}
