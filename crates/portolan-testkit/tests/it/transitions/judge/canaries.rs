//! Histories in which a host waits long, and similar ones in which it does not.

use std::time::Duration;

use portolan_core::well_known::ROUTE;
use portolan_engine::Transitions;
use portolan_testkit::EnvoyMux;

use super::config::Edit::{self, *};
use super::config::Front::{Routes, Tcp};
use super::config::Pick::{New, Old};
use super::config::Quality::{self, Eds, Late, OnDemand, Static};
use super::history::How::{self, Connected, NewProxy, Reconnect, Restart};
use super::history::{Clusters, History, Run, Step};
use super::verdict::judge;
use crate::transitions::harness::times;

const NO_PODS: Quality = Quality::Empty;

/// Judges the steps with each mux. Asserts after how many whole seconds Envoy has the routes `r0` of the step at `position`.
#[track_caller]
pub(super) fn expect_wait(
    seconds: u64,
    position: usize,
    first: &[Edit],
    steps: &[(How, &[Edit], u64)],
) {
    let step =
        |(how, edits, seconds): &(How, &[Edit], u64)| Step(*how, edits.to_vec(), seconds * 1_000);
    for kind in portolan_cases::share(EnvoyMux::ALL) {
        let history = History {
            kind,
            latency: Duration::from_millis(10),
            clusters: Clusters::OnAds,
            first: first.to_vec(),
            steps: steps.iter().map(step).collect(),
        };
        judge(&history).unwrap_or_else(|finding| panic!("{kind:?}: {finding}"));

        let run = Run::play(&history, Transitions::Safe(times()));
        let published = &run.published[position + 1];
        let mut keys = published.bodies.0.keys();
        let key = keys.find(|(url, name)| *url == ROUTE && name.starts_with("r0"));
        let key = key.expect("a listener uses the routes");
        let mut moments = run.pair.client.moments.iter();
        let arrival = moments.find(|moment| {
            moment.since >= published.at && moment.bodies.0.get(key) == published.bodies.0.get(key)
        });
        let waited = arrival.map(|moment| (moment.since - published.at).as_secs());
        assert_eq!(waited, Some(seconds), "{kind:?}\n{}", run.pair.transcript());
    }
}

#[test]
fn a_canary_gets_requests_when_it_has_endpoints() {
    for shift in [
        Canary(0, 0, New(NO_PODS), 5),
        Route(0, 0, Some(New(NO_PODS))),
    ] {
        let steps: [(How, &[Edit], u64); 2] =
            [(Connected, &[shift], 10), (Connected, &[Empty(0)], 5)];
        expect_wait(10, 0, &[], &steps);
    }
}

#[test]
fn a_canary_that_stays_empty_waits_until_the_time_limit() {
    let canary = [Canary(0, 0, New(NO_PODS), 5)];
    expect_wait(20, 0, &[], &[(Connected, &canary, 30)]);
}

#[test]
fn a_change_above_its_host_limits_a_canary_to_the_short_wait() {
    let first = [Spare(Eds)];
    for other in [Filter(0, Some(Old(1))), Listener(1, Routes(0), false)] {
        expect_wait(
            2,
            0,
            &first,
            &[(Connected, &[Canary(0, 0, New(NO_PODS), 5), other], 30)],
        );
    }
}

#[test]
fn moves_to_empty_clusters_in_a_row_share_one_short_wait() {
    let first = [Spare(NO_PODS), Spare(NO_PODS), Route(0, 1, Some(Old(2)))];
    let steps: [(How, &[Edit], u64); 2] = [
        (
            Connected,
            &[Route(0, 0, Some(Old(0))), Filter(0, Some(Old(2)))],
            1,
        ),
        (Connected, &[Route(0, 1, Some(Old(1)))], 30),
    ];
    expect_wait(1, 1, &first, &steps);
}

#[test]
fn a_new_route_to_an_empty_cluster_does_not_wait() {
    expect_wait(
        0,
        0,
        &[],
        &[(Connected, &[Route(0, 1, Some(New(NO_PODS)))], 30)],
    );
}

#[test]
fn nothing_waits_for_a_cluster_with_the_weight_zero() {
    for quality in [NO_PODS, Late] {
        expect_wait(
            0,
            0,
            &[],
            &[(Connected, &[Canary(0, 0, New(quality), 0)], 30)],
        );
    }
}

#[test]
fn a_canary_waits_when_its_weight_rises_from_zero() {
    for (quality, start) in [(NO_PODS, Empty(0)), (Late, Repair)] {
        let steps: [(How, &[Edit], u64); 3] = [
            (Connected, &[Canary(0, 0, New(quality), 0)], 1),
            (Connected, &[Canary(0, 0, Old(0), 5)], 8),
            (Connected, &[start], 5),
        ];
        expect_wait(8, 1, &[], &steps);
    }
}

#[test]
fn a_route_does_not_wait_for_a_cluster_on_demand() {
    expect_wait(
        0,
        0,
        &[],
        &[(Connected, &[Route(0, 0, Some(New(OnDemand)))], 30)],
    );
}

#[test]
fn a_starting_proxy_gets_the_newest_routes() {
    // The spare cluster keeps Envoy from requesting listeners for 15 s.
    let steps: [(How, &[Edit], u64); 2] = [
        (NewProxy, &[Spare(Late)], 10),
        (Connected, &[Canary(0, 0, New(NO_PODS), 5)], 30),
    ];
    expect_wait(5, 1, &[], &steps);
}

#[test]
fn a_block_that_comes_with_a_restart_does_not_wait() {
    let steps: [(How, &[Edit], u64); 2] = [
        (Connected, &[Route(0, 1, Some(New(Late)))], 30),
        (Restart, &[Route(0, 0, None)], 30),
    ];
    // The second listener keeps the cluster of the blocked path in the publication.
    expect_wait(0, 1, &[Listener(1, Routes(1), false)], &steps);
}

#[test]
fn a_move_to_a_cluster_from_the_previous_stream_does_not_wait_beside_a_warming_one() {
    let moved = [Route(0, 0, Some(Old(1)))];
    let warming: (How, &[Edit], u64) = (Connected, &[Spare(Late)], 1);
    expect_wait(0, 1, &[Spare(Static)], &[warming, (Reconnect, &moved, 30)]);
    let steps = [warming, (Reconnect, &[], 3), (Connected, &moved, 30)];
    expect_wait(0, 2, &[Spare(Static)], &steps);
}

/// The other replica does not know of the NACK, and Envoy reports the listener that the repair restores.
#[test]
fn a_listener_that_envoy_has_kept_is_no_change_beside_a_canary() {
    for kind in EnvoyMux::ALL {
        let history = History {
            kind,
            latency: Duration::from_millis(10),
            clusters: Clusters::OnAds,
            first: vec![Listener(1, Routes(1), false)],
            steps: vec![
                Step(Connected, vec![BreakListener(1)], 3_000),
                Step(
                    How::OtherReplica,
                    vec![Route(0, 0, Some(New(NO_PODS))), Repair],
                    30_000,
                ),
            ],
        };
        judge(&history).unwrap_or_else(|finding| panic!("{kind:?}: {finding}"));
    }
}

#[test]
fn an_envoy_that_loses_its_last_listener_is_not_starting() {
    let edits = vec![RemoveListener(0), Listener(1, Tcp(New(Late)), false)];
    let history = History {
        kind: EnvoyMux::Unified,
        latency: Duration::ZERO,
        clusters: Clusters::OnAds,
        first: Vec::new(),
        steps: vec![Step(Connected, edits, 3_000)],
    };
    judge(&history).unwrap_or_else(|finding| panic!("{finding}"));
}
