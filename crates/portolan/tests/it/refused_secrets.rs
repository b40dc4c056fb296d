//! A node that the server refuses its secrets is among the problems of the control plane.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::time::Duration;

use portolan::core::Peer;
use portolan::core::well_known::SECRET;
use portolan::prelude::*;
use portolan_harness::Delta;
use tokio::time::sleep;

fn translate((): &(), _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let site = portolan_harness::Identity::localhost();
    let (chain, key) = (site.chain().to_owned(), site.key().to_owned());
    out.add(&build::tls_certificate("site", chain, key))?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_refused_node_is_a_problem_until_it_disconnects() {
    let remote = |_: &_| Peer::unknown().with_address(([192, 0, 2, 1], 4000).into());
    let plane = ControlPlane::builder(NodeCluster::default(), translate)
        .with_server(move |server| server.with_peer(remote))
        .start();
    plane.publish(()).await.unwrap();
    let status = plane.publisher().status();
    let opened = Delta::open_as(plane.xds().ads(), build::node("proxy", "edge"), &[]).await;
    let mut client = opened.unwrap();
    client.subscribe(&SECRET, &["site"]);
    let response = tokio::time::timeout(Duration::from_secs(3), client.next()).await;
    assert!(response.is_err(), "{response:?}");

    let [problem] = &status.problems()[..] else {
        panic!("{:?}", status.problems());
    };
    assert_eq!(problem.cause.name(), "secrets_refused");
    assert_eq!(&*problem.name, "edge");
    for part in ["\"proxy\"", "\"site\"", "with_admission(AdmitAll)"] {
        assert!(problem.reason.contains(part), "{}", problem.reason);
    }

    drop(client);
    sleep(Duration::from_millis(100)).await;
    assert!(status.problems().is_empty());
}

/// Connects a node of the group `edge`, which ACKs each response.
async fn connect(plane: &ControlPlane<(), String>, id: &str, secret: &str) {
    let opened = Delta::open_as(plane.xds().ads(), build::node(id, "edge"), &[]).await;
    let mut client = opened.unwrap().reading_ahead();
    client.subscribe(&SECRET, &[secret]);
    tokio::spawn(async move {
        while let Ok(Some(response)) = client.responses.message().await {
            client.ack(&response);
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_wait_that_covers_a_refused_node_is_not_accepted() {
    let remote = |_: &_| Peer::unknown().with_address(([192, 0, 2, 1], 4000).into());
    let plane = ControlPlane::builder(NodeCluster::default(), translate)
        .with_server(move |server| server.with_peer(remote))
        .start();
    plane.publish(()).await.unwrap();
    connect(&plane, "refused", "site").await;
    connect(&plane, "served", "other").await;

    // The refused stream is open at the first wait, and closed at the second.
    for pause in [1, 6] {
        sleep(Duration::from_secs(pause)).await;
        for (scope, covers_refused) in [
            (WaitScope::all(), true),
            (WaitScope::groups(["edge".to_owned()]), true),
            (
                WaitScope::groups(["mesh".to_owned()]).with_min_nodes(0),
                false,
            ),
            (WaitScope::nodes(["served"]), false),
        ] {
            let report = plane.publisher().wait(scope, Duration::from_secs(1));
            let report = report.await.unwrap();
            assert_eq!(report.is_accepted(), !covers_refused, "{report}");
            let names_node = report.to_string().contains(r#"secrets: "refused""#);
            assert_eq!(names_node, covers_refused, "{report}");
        }
    }
}
