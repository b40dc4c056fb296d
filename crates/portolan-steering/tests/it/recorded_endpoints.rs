//! A replica that has the endpoints of a cluster only from the shared store cannot know whether those of a node are older or newer.

use portolan_testkit::fixture;

use crate::bed::{GROUP, Replica, model, run, with};
use crate::remote::Remote;
use crate::rollout::in_steps;

/// Envoys with all three muxes get the address `own` from a replica, while the store has `recorded`. They then move to a new replica
/// whose source lacks their cluster.
#[tokio::test(start_paused = true)]
async fn a_node_from_a_stale_replica_gets_the_recorded_endpoints_of_a_cluster_that_the_source_lacks()
 {
    let store = Remote::default();
    let [current, stale, new] =
        [(); 3].map(|()| Replica::start(in_steps().with_decisions(store.clone())));
    let source = |address: &str| with(&model("a"), [fixture::endpoints("a", address)]);
    let config = current.publish(&source("recorded"));
    let mut others = current.envoys(6..7);
    run(&mut others, 1).await;
    stale.publish(&source("own"));
    let mut nodes = stale.envoys(3..6);
    run(&mut nodes, 1).await;

    new.publish(&model("b"));
    for node in &mut nodes {
        assert_eq!(node.client.endpoints("a"), Some("host=own"));
        node.connect_to(&new.0);
    }
    run(&mut nodes, 1).await;
    for node in &nodes {
        assert_eq!(
            node.client.endpoints("a"),
            Some("host=recorded"),
            "{}",
            node.transcript()
        );
    }
    let warnings = [&current, &new].map(|replica| {
        replica
            .0
            .steering()
            .clusters_with_recorded_endpoints(GROUP, config)
            .len()
    });
    assert_eq!(warnings, [0, 1]);
}
