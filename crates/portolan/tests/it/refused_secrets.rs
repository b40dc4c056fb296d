//! A node that the server refuses its secrets is among the problems of the control plane.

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
