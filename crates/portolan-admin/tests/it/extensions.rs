//! A node that lacks an extension of its configuration is a warning.

use std::time::Duration;

use portolan_core::well_known::LISTENER;
use portolan_harness::Delta;
use portolan_resources::{TypedResource as _, build};
use portolan_types::envoy::config::core::v3::{Extension, Node};
use serde_json::{Value, json};

use crate::bed::Bed;

const PROXY: &str = "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy";

fn extension(message: &str) -> Extension {
    Extension {
        type_urls: vec![message.to_owned()],
        ..Extension::default()
    }
}

async fn connect(bed: &Bed, id: &str, group: &str, extensions: Vec<Extension>) -> Delta {
    let node = Node {
        extensions,
        ..build::node(id, group)
    };
    let opened = Delta::open_as(bed.xds.ads(), node, &[]).await;
    let mut client = opened.unwrap().reading_ahead();
    client.subscribe(&LISTENER, &["*"]);
    client
}

fn publish_proxy(bed: &Bed, group: &str) {
    let listener = build::tcp_listener("db", ([127, 0, 0, 1], 1).into(), "db");
    bed.publish(group, [listener.to_resource()]);
}

async fn problems(bed: &Bed) -> Value {
    // The paused clock makes the last reading look fresh.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let fleet = bed.json("/api/v1/fleet?fresh").await;
    let problems = fleet["problems"].as_array().unwrap().iter();
    problems
        .map(|it| json!([it["cause"], it["warning"], it["groups"], it["reason"]]))
        .collect()
}

fn warning(nodes: &str) -> Value {
    let reason = format!("{nodes} {PROXY}, which listener \"db\" uses");
    json!([["missing_extension", true, ["edge"], reason]])
}

#[tokio::test(start_paused = true)]
async fn the_warning_lasts_while_a_node_lacks_an_extension_that_its_group_uses() {
    let bed = Bed::new();
    bed.publish("edge", []);
    bed.publish("other", []);
    let old = || vec![extension("example.Other")];
    let first = connect(&bed, "old-1", "edge", old()).await;
    let _others = [
        connect(&bed, "old-2", "edge", old()).await,
        connect(&bed, "old-3", "other", old()).await,
        connect(&bed, "new", "edge", vec![extension(PROXY)]).await,
    ];
    assert_eq!(problems(&bed).await, json!([]));
    publish_proxy(&bed, "edge");
    assert_eq!(
        problems(&bed).await,
        warning("\"old-1\" and 1 more node lack")
    );
    drop(first);
    assert_eq!(problems(&bed).await, warning("\"old-2\" lacks"));
    bed.publish("edge", []);
    assert_eq!(problems(&bed).await, json!([]));
}

#[tokio::test(start_paused = true)]
async fn a_disabled_extension_is_missing_but_a_node_without_a_list_of_types_lacks_nothing() {
    let bed = Bed::new();
    publish_proxy(&bed, "edge");
    let _silent = [
        connect(&bed, "grpc", "edge", Vec::new()).await,
        connect(&bed, "names", "edge", vec![Extension::default()]).await,
    ];
    assert_eq!(problems(&bed).await, json!([]));
    let disabled = Extension {
        disabled: true,
        ..extension(PROXY)
    };
    let extensions = vec![disabled, extension("example.Other")];
    let _strict = connect(&bed, "strict", "edge", extensions).await;
    assert_eq!(problems(&bed).await, warning("\"strict\" lacks"));
}
