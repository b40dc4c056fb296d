//! Behind steering, a publication wakes only the streams that it affects, unless a decision needs all of them.

use std::time::Duration;

use portolan_core::Node;
use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_steering::{DiskStore, Steering, SteeringBuilder};
use portolan_testkit::{Pair, PlainClient, Setup, fixture};

use crate::bed::{Replica, model, with};

/// Whether each of the clients of the clusters `a` and `b` is woken by new endpoints for `a`, and then by a new cluster `a`.
async fn woken(steering: SteeringBuilder) -> [[bool; 2]; 2] {
    let replica = Replica::start(steering);
    let first = with(
        &model("a"),
        [fixture::cluster("b"), fixture::endpoints("b", 1)],
    );
    replica.publish(&first);
    let mut pairs = ["a", "b"].map(|name| {
        let setup = Setup::default().with_node(Node::new(name));
        let mut pair = Pair::open(PlainClient::delta(), &replica.0, setup);
        pair.client.subscribe(&CLUSTER, [name]);
        pair.client.subscribe(&ENDPOINT, [name]);
        pair
    });
    let mut has_events = async || {
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_millis(50)).await;
            pairs.iter_mut().for_each(Pair::drive);
        }
        pairs.each_mut().map(|pair| !pair.take_events().is_empty())
    };
    has_events().await;
    let second = with(&first, [fixture::endpoints("a", 2)]);
    replica.publish(&second);
    let by_endpoints = has_events().await;
    replica.publish(&with(&second, [fixture::cluster("a").revision(2)]));
    [by_endpoints, has_events().await]
}

#[tokio::test(start_paused = true)]
async fn without_votes_only_subscribers_are_woken() {
    assert_eq!(woken(Steering::builder()).await, [[true, false]; 2]);
}

#[tokio::test(start_paused = true)]
async fn with_a_quarantine_a_new_configuration_wakes_all_streams_but_endpoints_do_not() {
    let woken = woken(Steering::builder().with_quarantine()).await;
    assert_eq!(woken, [[true, false], [true, true]]);
}

#[tokio::test(start_paused = true)]
async fn with_a_store_endpoints_wake_only_their_subscribers() {
    let directory = tempfile::tempdir().unwrap();
    let disk = DiskStore::open(directory.path().join("state.db")).unwrap();
    let disk = disk.with_write_wait(Duration::from_mins(1));
    assert_eq!(
        woken(Steering::builder().with_disk(disk)).await[0],
        [true, false]
    );
}
