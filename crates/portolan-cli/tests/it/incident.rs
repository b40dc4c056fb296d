//! During an incident, the commands report what the proxies really run.

use std::fs;
use std::time::SystemTime;

use portolan::build;
use portolan::core::well_known::{CLUSTER, LISTENER};
use portolan_harness::{Delta, connect};
use portolan_types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};
use tempfile::TempDir;

use crate::check::{self, CLUSTERS, TABLE};
use crate::operate::{eventually, expect, keep_answering, serve};
use crate::production::get;
use crate::serve::{Server, write};

/// A directory with the folder `edge`, which has the cluster `good`.
fn directory() -> TempDir {
    let directory = TempDir::new().unwrap();
    fs::create_dir(directory.path().join("edge")).unwrap();
    write(directory.path(), "edge/own.yaml", &["good"]);
    directory
}

#[tokio::test(flavor = "multi_thread")]
async fn history_and_explain_count_the_nacks_of_their_configuration() {
    let directory = directory();
    let (server, url) = serve(directory.path(), &[]);
    expect(&url, &["status"], "", 0, "portolan bootstrap");
    keep_answering(server.client("edge").await);
    eventually(&url, &["status"], "1 on the latest");
    write(directory.path(), "edge/own.yaml", &["good", "invalid"]);
    eventually(&url, &["status"], "1 NACKing");

    expect(
        &url,
        &["history", "edge"],
        "",
        0,
        "model, NACKed by 1 of 1 node",
    );
    let explain = ["explain", "--group", "edge", "http://127.0.0.1/"];
    expect(&url, &explain, "", 0, "NACKed by 1 of 1 node");
    let previous = [&explain[..], &["--configuration", "previous"]].concat();
    assert!(!expect(&url, &previous, "", 0, "").contains("NACK"));
}

/// Connects a node that already has the clusters of this response.
async fn resume(server: &Server, id: &str, held: DeltaDiscoveryResponse) {
    let channel = connect(&server.address).await.unwrap();
    let node = build::node(id, "edge");
    let client = Delta::open_as(channel, node.clone(), &[]).await.unwrap();
    let resources = held.resources.into_iter();
    let request = DeltaDiscoveryRequest {
        node: Some(node),
        type_url: CLUSTER.to_string(),
        initial_resource_versions: resources.map(|one| (one.name, one.version)).collect(),
        ..DeltaDiscoveryRequest::default()
    };
    client.requests.send(request).unwrap();
    keep_answering(client);
}

#[tokio::test(flavor = "multi_thread")]
async fn cancel_rollout_fails_only_if_a_node_keeps_a_change_that_has_not_passed() {
    for (has_early_pod, is_overtaken) in [(false, false), (true, false), (true, true)] {
        let directory = directory();
        let path = directory.path();
        let owner = Server::start(path);
        let good = owner.client("edge").await.accept().await.unwrap();
        drop(owner);
        let (server, url) = serve(path, &["--rollout", "canary=true", "--soak", "1h"]);
        eventually(&url, &["history", "edge"], "model");
        let commit = |cluster: &str| {
            write(path, "edge/own.yaml", &["good", cluster]);
            let added = format!("added cluster {cluster}");
            eventually(&url, &["history", "edge", "--json"], &added);
        };
        commit("untried");
        commit("wrong");
        if has_early_pod {
            keep_answering(server.client("edge").await);
            eventually(&url, &["status"], "1 on the latest");
        }
        resume(&server, "running", good).await;
        eventually(&url, &["history", "edge"], "started");
        if is_overtaken {
            commit("newest");
        }

        let cancel = ["cancel-rollout", "edge", "--yes"];
        if has_early_pod {
            let text = expect(&url, &cancel, "", 1, "Run `portolan rollback`");
            assert_eq!(text.matches(" keeping ").count(), 1, "{text}");
        } else {
            expect(&url, &cancel, "", 0, "Done.");
        }
    }
}

#[test]
fn a_rollback_warns_only_if_it_removes_the_listener_of_a_grpc_server() {
    let directory = directory();
    let (_server, url) = serve(directory.path(), &[]);
    eventually(&url, &["history", "edge"], "model");
    let start = humantime::format_rfc3339_nanos(SystemTime::now()).to_string();
    let listener = format!(
        "\"@type\": {LISTENER}
name: grpc/server?xds.resource.listening_address=127.0.0.1:1
address: {{socket_address: {{address: 127.0.0.1, port_value: 1}}}}
filter_chains: [{{}}]"
    );
    fs::write(directory.path().join("edge/server.yaml"), listener).unwrap();
    eventually(&url, &["diff", "edge"], "added listener");
    let warning = "removes gRPC server listeners";
    let of_group = ["rollback", "edge", "--dry-run"];
    expect(&url, &of_group, "", 0, warning);
    expect(
        &url,
        &["rollback", "--all", "--at", &start, "--dry-run"],
        "",
        0,
        warning,
    );

    write(directory.path(), "edge/own.yaml", &["good", "later"]);
    eventually(&url, &["diff", "edge"], "added cluster later");
    assert!(!expect(&url, &of_group, "", 0, "later").contains(warning));
}

#[test]
fn a_group_lists_its_advisories_and_an_invalid_source_keeps_its_hint() {
    let directory = directory();
    let put = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
    let with_cors = format!("{TABLE}  cors: {{ max_age: '1' }}\n");
    put("listener.yaml", check::LISTENER);
    put("clusters.json", CLUSTERS);
    put("edge/routes.yaml", &with_cors);
    let (_server, url) = serve(directory.path(), &[]);
    let has_advisory = || get(&url, "/api/v1/groups/edge").contains("no-effect");
    eventually(&url, &["history", "edge"], "model");
    assert!(has_advisory());
    expect(&url, &["status"], "", 0, "OK.");

    put(
        "edge/routes.yaml",
        &TABLE.replace("cluster: web", "cluster: wbe"),
    );
    eventually(&url, &["status"], "hint: there are ");
    put(
        "edge/routes.yaml",
        &TABLE.replace("cluster: web", "clusters: web"),
    );
    eventually(&url, &["status"], "did you mean \"cluster\"?");
    assert!(has_advisory(), "the earlier routes are still served");

    put("edge/routes.yaml", TABLE);
    eventually(&url, &["diff", "edge"], "cors");
    assert!(!has_advisory());
}
