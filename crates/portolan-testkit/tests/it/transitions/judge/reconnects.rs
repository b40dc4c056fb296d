//! Histories in which a new stream knows less of Envoy than the previous one, or a NACK hides a part of its state.

use std::time::Duration;

use portolan_testkit::EnvoyMux;

use super::config::Edit::{self, *};
use super::config::Front::{Chain as ByChain, Routes, Scopes, Tcp};
use super::config::Pick::{New, Old};
use super::config::Quality::{Eds, Invalid, Late, Static};
use super::history::How::{self, Connected, Reconnect, Restart, Urgent};
use super::history::{Clusters, History, Step};
use super::verdict::judge;

/// Judges the steps with each mux, with and without latency.
#[track_caller]
fn check(first: &[Edit], steps: &[(How, &[Edit], u64)]) {
    let step = |(how, edits, millis): &(How, &[Edit], u64)| Step(*how, edits.to_vec(), *millis);
    for kind in portolan_cases::share(EnvoyMux::ALL) {
        for latency in [Duration::ZERO, Duration::from_millis(10)] {
            let history = History {
                kind,
                latency,
                clusters: Clusters::OnAds,
                first: first.to_vec(),
                steps: steps.iter().map(step).collect(),
            };
            judge(&history).unwrap_or_else(|finding| panic!("{kind:?}, {latency:?}: {finding}"));
        }
    }
}

#[test]
fn a_removed_cluster_that_warms_does_not_hold_back_the_request_for_clusters() {
    check(
        &[],
        &[
            (
                Connected,
                &[Listener(1, Routes(2), false), Route(2, 1, Some(New(Late)))],
                25,
            ),
            (Reconnect, &[Route(2, 1, Some(New(Static)))], 5),
            (Connected, &[HandOver(1, 1)], 10_000),
        ],
    );
}

#[test]
fn a_committed_unit_does_not_wait_for_a_removed_cluster_that_warms() {
    check(
        &[Extension(Some(New(Eds)))],
        &[
            (Connected, &[Listener(0, Tcp(New(Invalid)), false)], 3_000),
            (Connected, &[Repair], 25),
            (Restart, &[Listener(0, Scopes, true)], 25),
            (Connected, &[Listener(1, Routes(0), false)], 10_000),
        ],
    );
}

#[test]
fn routes_of_a_lost_response_are_not_sent_without_their_cluster() {
    check(
        &[Listener(2, Routes(2), true)],
        &[
            (Reconnect, &[Route(0, 0, Some(New(Static)))], 5),
            (Urgent, &[], 5),
            (
                Reconnect,
                &[
                    Listener(0, Scopes, false),
                    Route(2, 1, Some(New(Late))),
                    Route(0, 0, None),
                ],
                300,
            ),
        ],
    );
}

#[test]
fn a_reconnect_does_not_restore_a_cluster_that_a_nacked_response_removed() {
    check(
        &[
            Route(2, 0, None),
            Listener(1, Routes(2), false),
            Route(0, 1, Some(New(Eds))),
        ],
        &[
            (
                Connected,
                &[Drop(1), Route(0, 0, Some(New(Eds))), BreakCluster(0)],
                30_000,
            ),
            (Connected, &[Filter(1, Some(Old(2)))], 5),
            (
                Reconnect,
                &[Filter(1, None), Route(2, 1, Some(New(Invalid)))],
                300,
            ),
        ],
    );
}

#[test]
fn a_reconnect_does_not_delete_the_valid_cluster_of_a_nacked_response() {
    check(
        &[],
        &[
            (Connected, &[Spare(Invalid)], 5),
            (Connected, &[Route(2, 1, Some(New(Late)))], 300),
            (
                Connected,
                &[Listener(2, Tcp(New(Static)), true), Chain(Ok(2), None)],
                30_000,
            ),
            (Reconnect, &[Listener(2, ByChain, false)], 25),
        ],
    );
}

#[test]
fn a_nacked_cluster_is_still_new_after_a_reconnect() {
    check(
        &[],
        &[
            (
                Connected,
                &[
                    Listener(1, Routes(0), true),
                    Route(0, 0, Some(New(Invalid))),
                ],
                300,
            ),
            (Reconnect, &[], 10_000),
        ],
    );
}

#[test]
fn a_later_response_does_not_hide_the_nack_of_listeners() {
    check(
        &[Listener(2, ByChain, false)],
        &[
            (Connected, &[Listener(1, Scopes, true)], 30_000),
            (
                Connected,
                &[Listener(2, Routes(2), false), BreakListener(0)],
                3_000,
            ),
            (
                Connected,
                &[BreakListener(2), Filter(1, Some(New(Invalid)))],
                5,
            ),
            (Reconnect, &[], 10_000),
        ],
    );
}

#[test]
fn the_valid_cluster_of_a_nacked_response_is_removed_after_a_restart() {
    check(
        &[],
        &[
            (
                Connected,
                &[
                    BreakCluster(3),
                    Extension(Some(New(Eds))),
                    Listener(1, Routes(1), true),
                ],
                3_000,
            ),
            (
                Connected,
                &[Extension(Some(New(Static))), BreakCluster(3)],
                10_000,
            ),
            (Restart, &[], 30_000),
        ],
    );
}

#[test]
fn the_valid_cluster_of_a_nacked_response_is_removed_after_a_reconnect() {
    check(
        &[Listener(1, Tcp(Old(2)), true)],
        &[
            (
                Connected,
                &[Spare(Invalid), Filter(1, Some(New(Static)))],
                30_000,
            ),
            (Connected, &[Reuse(3), Spare(Late)], 300),
            (Connected, &[Filter(1, Some(New(Static)))], 25),
            (Reconnect, &[], 3_000),
        ],
    );
}

#[test]
fn routes_do_not_overtake_the_listeners_of_a_lost_response() {
    check(
        &[Route(0, 1, Some(Old(1))), Listener(1, Scopes, true)],
        &[
            (Connected, &[RemoveListener(0), Route(0, 1, None)], 5),
            (Reconnect, &[Route(0, 0, Some(New(Late)))], 10_000),
        ],
    );
}

#[test]
fn routes_do_not_overtake_the_removal_of_the_last_scope() {
    check(
        &[Listener(2, Scopes, true)],
        &[(
            Reconnect,
            &[Listener(2, Tcp(New(Invalid)), true), Route(0, 0, None)],
            25,
        )],
    );
}

#[test]
fn a_listener_gets_its_port_when_the_nacked_owner_is_repaired() {
    check(
        &[],
        &[
            (Connected, &[BreakListener(0), HandOver(0, 0)], 5),
            (Connected, &[Route(0, 0, Some(New(Late)))], 30_000),
            (
                Connected,
                &[Listener(2, ByChain, false), Filter(0, Some(New(Late)))],
                300,
            ),
        ],
    );
}

#[test]
fn a_late_nack_of_a_replaced_listener_does_not_hold_another_one() {
    check(
        &[Listener(2, Routes(1), true), Listener(1, ByChain, false)],
        &[
            (Connected, &[BreakListener(0)], 10_000),
            (Connected, &[Filter(2, Some(New(Eds))), HandOver(0, 1)], 300),
            (Reconnect, &[], 25),
            (Connected, &[Filter(2, None), Repair], 5),
        ],
    );
}

#[test]
fn a_unit_whose_cluster_was_still_warming_does_not_wait_after_a_reconnect() {
    let filtered = [Listener(1, Routes(2), false), Filter(0, Some(New(Eds)))];
    let unfiltered = [
        RemoveListener(0),
        Route(2, 0, Some(New(Late))),
        Listener(0, Scopes, true),
    ];
    check(
        &[],
        &[(Urgent, &filtered, 25), (Reconnect, &unfiltered, 3_000)],
    );
}

#[test]
fn a_cluster_of_the_new_stream_is_not_kept_for_resources_of_the_previous_one() {
    check(
        &[],
        &[
            (Reconnect, &[Spare(Late)], 300),
            (Connected, &[Drop(0)], 300),
            (Reconnect, &[Drop(1), Listener(1, Routes(0), true)], 3_000),
        ],
    );
}

/// The listener loses its filter, and the path that the filter protected is blocked.
#[test]
fn routes_do_not_wait_after_their_listener_was_sent_during_a_reconnect() {
    let protected = [
        Filter(0, Some(New(Static))),
        Route(0, 1, Some(New(Eds))),
        Listener(1, ByChain, false),
    ];
    let blocked = [Filter(0, None), Chain(Ok(1), None), Route(0, 1, None)];
    check(
        &protected,
        &[
            (Reconnect, &blocked, 25),
            (Connected, &[Route(1, 0, Some(New(Invalid)))], 3_000),
        ],
    );
}

#[test]
fn the_valid_listener_of_a_nacked_response_is_removed_during_a_reconnect() {
    let added = [BreakListener(0), Listener(1, Routes(0), false)];
    for removal in [&[RemoveListener(1)][..], &[RemoveListener(1), Repair]] {
        check(
            &[],
            &[(Connected, &added, 1_000), (Reconnect, removal, 30_000)],
        );
    }
}
