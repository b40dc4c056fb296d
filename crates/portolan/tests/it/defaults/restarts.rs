//! After a restart, a default wait gives the other nodes time to reconnect.

use std::time::Duration;

use portolan::core::well_known::CLUSTER;
use portolan::translator::WaitReport;
use portolan::types::envoy::service::discovery::v3::DiscoveryRequest;
use portolan_harness::Sotw;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Connects a node with this version of clusters. It answers each response with `error`.
async fn connect(
    plane: &Plane,
    (id, group): (&str, &str),
    version: &str,
    error: Option<&'static str>,
) -> JoinHandle<()> {
    let node = build::node(id, group);
    let client = Sotw::open_as(plane.xds().ads(), node.clone(), &[]).await;
    let mut client = client.unwrap();
    let first = DiscoveryRequest {
        node: Some(node),
        type_url: CLUSTER.to_string(),
        version_info: version.to_owned(),
        ..DiscoveryRequest::default()
    };
    client.requests.send(first).unwrap();
    tokio::spawn(async move {
        while let Ok(Some(response)) = client.responses.message().await {
            client.answer(&response, error);
        }
    })
}

/// A control plane whose node `early` has connected with this version.
async fn start(version: &str) -> (Plane, JoinHandle<()>) {
    let plane = registered(builder());
    plane.publish(vec![cluster("web")]).await.unwrap();
    let early = connect(&plane, ("early", "edge"), version, None).await;
    (plane, early)
}

/// The report, and the seconds until it came.
async fn wait(plane: &Plane, scope: WaitScope<String>, seconds: u32) -> (WaitReport<String>, u64) {
    let began = Instant::now();
    let report = plane.publisher().wait(scope, SECOND * seconds).await;
    (report.unwrap(), began.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn the_first_wait_covers_the_nodes_that_reconnect_within_thirty_seconds() {
    let (plane, _early) = start("earlier").await;
    let late = async {
        sleep(15 * SECOND).await;
        connect(&plane, ("late", "edge"), "earlier", None).await;
        connect(&plane, ("sidecar", "mesh"), "earlier", None).await;
    };
    let ((report, seconds), ()) = tokio::join!(wait(&plane, WaitScope::all(), 60), late);
    assert!(report.is_accepted(), "{report}");
    assert_eq!((report.nodes().count(), seconds), (3, 30));

    connect(&plane, ("moved", "edge"), "earlier", None).await;
    let (report, seconds) = wait(&plane, WaitScope::all(), 60).await;
    assert!(report.is_accepted() && seconds < 3, "{report}");
}

#[tokio::test(start_paused = true)]
async fn an_earlier_deadline_lists_the_outcomes_and_the_remaining_time() {
    let (plane, _early) = start("earlier").await;
    let (report, _) = wait(&plane, WaitScope::groups([edge()]), 10).await;
    assert!(!report.is_accepted());
    let expected =
        "ACKed by 1 of 1 node; after the restart, other nodes have 20 s left to reconnect";
    assert!(report.to_string().starts_with(expected), "{report}");
}

#[tokio::test(start_paused = true)]
async fn named_nodes_a_minimum_and_a_nack_do_not_wait_for_reconnects() {
    let (plane, _early) = start("earlier").await;
    let minimum = WaitScope::all().with_min_nodes(1);
    for scope in [WaitScope::nodes(["early"]), minimum] {
        let (report, seconds) = wait(&plane, scope, 60).await;
        assert!(report.is_accepted() && seconds < 3, "{report}");
    }
    let late = async {
        sleep(5 * SECOND).await;
        connect(&plane, ("late", "edge"), "earlier", Some("invalid")).await;
    };
    let ((report, seconds), ()) = tokio::join!(wait(&plane, WaitScope::all(), 60), late);
    assert!(report.to_string().contains("NACKed by"), "{report}");
    assert_eq!(seconds, 5);
}

#[tokio::test(start_paused = true)]
async fn neither_a_new_node_nor_its_reconnect_counts_as_a_restart() {
    let (plane, early) = start("").await;
    let (report, seconds) = wait(&plane, WaitScope::all(), 60).await;
    assert!(report.is_accepted() && seconds < 3, "{report}");
    early.abort();
    sleep(SECOND).await;
    connect(&plane, ("early", "edge"), "earlier", None).await;
    let (report, seconds) = wait(&plane, WaitScope::all(), 60).await;
    assert!(report.is_accepted() && seconds < 3, "{report}");
}
