//! A wait needs nodes, and a misspelt cluster does not shorten it.

use std::time::Duration;

use portolan::core::well_known::{CLUSTER, LISTENER};
use portolan_harness::Delta;

use super::*;

const DEADLINE: Duration = Duration::from_secs(30);

/// Connects the node `edge` of the group `edge`, which ACKs each response.
async fn connect(plane: &Plane) {
    let client = Delta::open(plane.xds().ads(), "edge", &[CLUSTER, LISTENER]).await;
    let mut client = client.unwrap().reading_ahead();
    tokio::spawn(async move {
        while let Ok(Some(response)) = client.responses.message().await {
            client.ack(&response);
        }
    });
}

async fn is_accepted(plane: &Plane, scope: WaitScope<String>) -> bool {
    let report = plane.publisher().wait(scope, DEADLINE).await.unwrap();
    report.is_accepted()
}

#[tokio::test(start_paused = true)]
async fn a_wait_without_nodes_is_accepted_only_with_the_named_way_out() {
    let plane = registered(builder());
    plane.publish(proxy("web")).await.unwrap();
    let report = plane
        .publisher()
        .wait(WaitScope::all(), DEADLINE)
        .await
        .unwrap();
    assert!(!report.is_accepted());
    assert!(
        report.to_string().contains("`with_min_nodes(0)`"),
        "{report}"
    );
    assert!(is_accepted(&plane, WaitScope::all().with_min_nodes(0)).await);
}

#[tokio::test(start_paused = true)]
async fn the_report_names_a_group_without_nodes() {
    let plane = registered(builder());
    plane.publish(proxy("web")).await.unwrap();
    connect(&plane).await;
    let scope = WaitScope::groups([edge(), "mesh".to_owned()]);
    let report = plane.publisher().wait(scope, DEADLINE).await.unwrap();
    let expected = r#"1 node missing; no node in "mesh";"#;
    assert!(report.to_string().contains(expected), "{report}");
}

#[tokio::test(start_paused = true)]
async fn a_wait_needs_each_named_group_and_node() {
    let plane = registered(builder());
    plane.publish(proxy("web")).await.unwrap();
    connect(&plane).await;
    for (names, expected) in [
        (&["edge"][..], true),
        (&["edge", "other"], false),
        (&[], false),
    ] {
        let names = Vec::from_iter(names.iter().map(ToString::to_string));
        for scope in [WaitScope::groups(names.clone()), WaitScope::nodes(names)] {
            assert_eq!(
                is_accepted(&plane, scope.clone()).await,
                expected,
                "{scope:?}"
            );
        }
    }
    let quorum = WaitScope::nodes(["edge", "other"]).with_min_nodes(1);
    assert!(is_accepted(&plane, quorum).await);
}

#[tokio::test(start_paused = true)]
async fn an_unknown_cluster_covers_all_delayed_removals() {
    let plane = registered(builder());
    let mut first = proxy("old");
    first.push(cluster("unused"));
    plane.publish(first).await.unwrap();
    connect(&plane).await;
    assert!(is_accepted(&plane, WaitScope::all()).await);

    // The connections of the TCP listener keep `old` for the drain time.
    plane.publish(proxy("new")).await.unwrap();
    let removal_of = |name| WaitScope::all().with_removal_of([name]);
    assert!(is_accepted(&plane, removal_of("unused")).await);
    assert!(!is_accepted(&plane, removal_of("old")).await);
    assert!(!is_accepted(&plane, removal_of("odl")).await);
}
