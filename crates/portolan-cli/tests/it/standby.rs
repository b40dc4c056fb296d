//! A replica of `portolan serve` to which a node moves with a configuration from another one.

use std::fs;

use portolan::core::well_known::CLUSTER;
use portolan::prelude::build;
use portolan_harness::{Delta, connect};
use portolan_types::envoy::service::discovery::v3::DeltaDiscoveryRequest;
use tempfile::TempDir;

use crate::operate::{eventually, portolan, serve};
use crate::serve::{Server, write};

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_starts_from_the_configuration_that_the_nodes_keep() {
    let directory = TempDir::new().unwrap();
    let path = directory.path();
    fs::create_dir(path.join("edge")).unwrap();
    write(path, "edge/own.yaml", &["good"]);
    let owner = Server::start(path);
    let response = owner.client("edge").await.accept().await.unwrap();
    drop(owner);
    let (standby, url) = serve(path, &["--rollout", "canary=true", "--soak", "1h"]);
    eventually(&url, &["history", "edge"], "model");
    for cluster in ["untried", "newest"] {
        write(path, "edge/own.yaml", &["good", cluster]);
        eventually(&url, &["diff", "edge"], cluster);
    }

    let channel = connect(&standby.address).await.unwrap();
    let node = build::node("proxy", "edge");
    let client = Delta::open_as(channel, node.clone(), &[]).await.unwrap();
    let resources = response.resources.into_iter();
    let request = DeltaDiscoveryRequest {
        node: Some(node),
        type_url: CLUSTER.to_string(),
        initial_resource_versions: resources.map(|one| (one.name, one.version)).collect(),
        ..DeltaDiscoveryRequest::default()
    };
    client.requests.send(request).unwrap();
    eventually(&url, &["history", "edge"], "started");
    let run = |args: &[&str]| portolan(&url, args, "").1;
    run(&["cancel-rollout", "edge", "--yes", "--wait", "0s"]);
    eventually(&url, &["status"], "1 streams keep");

    let preview = run(&["rollback", "edge", "--to", "served", "--dry-run"]);
    assert!(preview.contains("added cluster untried"), "{preview}");
    let preview = run(&["rollback", "edge", "--dry-run"]);
    assert!(preview.contains("removed cluster untried"), "{preview}");

    // A new node gets the served configuration, and the two nodes disagree.
    let mut new = standby.client("edge").await;
    assert_eq!(new.accept_names().await, ["good", "untried"]);
    let refusal = run(&["rollback", "edge", "--yes"]);
    assert!(refusal.contains("--to"), "{refusal}");
}
