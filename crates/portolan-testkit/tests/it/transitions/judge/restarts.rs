//! Histories in which the server's memory of a node id does not describe the Envoy that connects.

use std::time::Duration;

use portolan_engine::Transitions;
use portolan_testkit::EnvoyMux;

use super::config::Edit::{self, *};
use super::config::Front::Routes;
use super::config::Pick::{New, Old};
use super::config::Quality::{Eds, Invalid, Late, Static};
use super::history::How::{
    self, Connected, DeadStream, NewProxy, OtherReplica, Reconnect, Restart,
};
use super::history::{Clusters, History, Run, Step};
use super::verdict::judge;
use crate::transitions::harness::times;

/// Judges the steps with each mux, and returns the histories.
#[track_caller]
fn check(clusters: Clusters, first: &[Edit], steps: &[(How, &[Edit], u64)]) -> [History; 3] {
    let step = |(how, edits, millis): &(How, &[Edit], u64)| Step(*how, edits.to_vec(), *millis);
    let histories = EnvoyMux::ALL.map(|kind| History {
        kind,
        latency: Duration::from_millis(10),
        clusters,
        first: first.to_vec(),
        steps: steps.iter().map(step).collect(),
    });
    for history in &histories {
        judge(history).unwrap_or_else(|finding| panic!("{:?}: {finding}", history.kind));
    }
    histories
}

/// Judges the steps. No request for the first path may fail from the last step on.
#[track_caller]
fn expect_no_loss_in_the_last_step(steps: &[(How, &[Edit], u64)]) {
    for history in check(Clusters::OnAds, &[], steps) {
        let run = Run::play(&history, Transitions::Safe(times()));
        let start = run.published[steps.len()].at;
        let mut moments = run.pair.client.moments.iter();
        let loses = moments.any(|moment| moment.since >= start && moment.outcomes[0].is_failure());
        assert!(!loses, "{:?}\n{}", history.kind, run.pair.transcript());
    }
}

#[test]
fn a_proxy_that_restarts_beside_a_nacked_cluster_gets_its_listener() {
    let broken = [Route(0, 1, Some(New(Invalid)))];
    let steps: [(How, &[Edit], u64); 3] = [
        (Connected, &broken, 3_000),
        (NewProxy, &[], 30_000),
        // This process never ACKed clusters, so its previous stream had no version either.
        (NewProxy, &[], 30_000),
    ];
    check(Clusters::OnAds, &[], &steps);
}

#[test]
fn a_new_listener_does_not_wait_for_a_nacked_cluster_without_a_limit() {
    let added = [
        Listener(1, Routes(1), false),
        Route(1, 1, Some(New(Invalid))),
    ];
    check(Clusters::OnAds, &[], &[(Connected, &added, 60_000)]);
}

#[test]
fn a_dead_stream_does_not_take_the_protection_from_a_later_move() {
    expect_no_loss_in_the_last_step(&[
        (DeadStream, &[Route(0, 0, Some(New(Eds)))], 30_000),
        (Reconnect, &[], 3_000),
        (Connected, &[Route(0, 0, Some(New(Late)))], 10_000),
    ]);
}

#[test]
fn a_client_that_returns_to_a_replica_gets_a_protected_move() {
    // With the second path, the first cluster stays, so only the routes tell that the first move has ended.
    for keeps_cluster in [&[][..], &[Route(0, 1, Some(Old(0)))]] {
        expect_no_loss_in_the_last_step(&[
            (Connected, keeps_cluster, 1_000),
            (Connected, &[Route(0, 0, Some(New(Late)))], 300),
            (OtherReplica, &[Repair], 30_000),
            (OtherReplica, &[], 3_000),
            (Connected, &[Route(0, 0, Some(New(Late)))], 10_000),
        ]);
    }
}

#[test]
fn a_client_that_returns_to_a_replica_gets_no_deleted_cluster() {
    let steps: [(How, &[Edit], u64); 3] = [
        (Connected, &[Spare(Invalid)], 3_000),
        (
            OtherReplica,
            &[Repair, Route(0, 0, Some(New(Static)))],
            30_000,
        ),
        (OtherReplica, &[], 3_000),
    ];
    for history in check(Clusters::OnAds, &[], &steps) {
        let run = Run::play(&history, Transitions::Safe(times()));
        let start = run.published[steps.len()].at;
        let mut moments = run.pair.client.moments.iter();
        let changes = moments.any(|moment| moment.since >= start);
        assert!(!changes, "{:?}\n{}", history.kind, run.pair.transcript());
    }
}

#[test]
fn routes_do_not_wait_for_clusters_of_another_stream_after_a_reconnect() {
    let moved = [Route(0, 0, Some(New(Static)))];
    check(
        Clusters::Elsewhere,
        &[],
        &[(Reconnect, &moved, 30_000), (Connected, &moved, 30_000)],
    );
    check(
        Clusters::Elsewhere,
        &[],
        &[
            (Restart, &[], 45_000),
            (Connected, &moved, 30_000),
            (Reconnect, &moved, 30_000),
        ],
    );
}
