//! The smallest histories in which a delay does worse than ordered transitions, and no later decision can mend it.
//!
//! Most begin with the move of a route to a new cluster, which has to be delayed. The harm comes from an event that the server
//! cannot foresee then. `transitions.md` and `reconnects.md` in `docs/internals/design` list them as limitations,
//! and these tests keep those lists true.

use std::time::Duration;

use portolan_testkit::EnvoyMux;

use super::config::Edit::{self, *};
use super::config::Front::{self, Routes, Tcp};
use super::config::Health;
use super::config::Pick::{New, Old};
use super::config::Quality::{Eds, Invalid, Late};
use super::history::How::{self, Connected, Reconnect, Restart, Urgent};
use super::history::{Clusters, History, Step};
use super::verdict::judge;

#[track_caller]
fn expect(finding: &str, kind: EnvoyMux, first: &[Edit], steps: &[(How, &[Edit], u64)]) {
    let step = |(how, edits, millis): &(How, &[Edit], u64)| Step(*how, edits.to_vec(), *millis);
    let history = History {
        kind,
        latency: Duration::from_millis(10),
        clusters: Clusters::OnAds,
        first: first.to_vec(),
        steps: steps.iter().map(step).collect(),
    };
    let found = judge(&history).expect_err("the limitation no longer exists");
    assert!(found.starts_with(finding), "{found}");
}

/// Two listeners change their ports, and one of them becomes invalid during the delay. Envoy keeps its first version, and so
/// rejects the other listener too. Without the delay, it would have taken both in the version between.
#[test]
fn a_delay_skips_the_last_version_before_a_nack() {
    expect(
        "invented",
        EnvoyMux::Legacy,
        &[Listener(1, Routes(0), false)],
        &[
            (Connected, &[HandOver(0, 1), Route(0, 0, Some(New(Eds)))], 5),
            (Connected, &[BreakListener(0)], 30_000),
        ],
    );
}

/// Envoy requests no clusters on a new stream while one is warming, so the old cluster stays. An urgent listener that refers to
/// it cannot wait, and reaches a backend that the publication does not have.
#[test]
fn a_removal_cannot_be_finished_while_a_reconnected_envoy_warms_a_cluster() {
    expect(
        "invented",
        EnvoyMux::Legacy,
        &[],
        &[
            (Connected, &[Route(0, 0, Some(New(Late)))], 3_000),
            (Reconnect, &[], 300),
            (Urgent, &[Drop(1), Listener(1, Tcp(Old(1)), false)], 10_000),
        ],
    );
}

/// A delta Envoy never lists the valid cluster of a response with an invalid one. Only the first server knew that it has to
/// remove this cluster.
#[test]
fn a_restart_forgets_the_delayed_removal_of_a_cluster_that_envoy_does_not_list() {
    let both = [
        Spare(Late),
        Route(2, 1, Some(New(Eds))),
        Route(0, 1, Some(New(Invalid))),
    ];
    expect(
        "unconverged",
        EnvoyMux::Delta,
        &[Listener(1, Routes(2), false)],
        &[
            (Urgent, &both, 300),
            (Connected, &[Route(2, 1, Some(New(Late)))], 300),
            (Restart, &[], 300),
        ],
    );
}

/// The restarted server does not know the version of the routes, so all their references count as new. One of them leads to a removed
/// cluster, which stays while Envoy warms another one. The new listener needs neither, and waits with the routes.
#[test]
fn an_unknown_version_gives_an_unrelated_change_a_long_wait() {
    let moved = [
        Listener(0, Routes(1), true),
        Route(4, 1, Some(New(Eds))),
        Spare(Late),
    ];
    expect(
        "unproven",
        EnvoyMux::Unified,
        &[Route(1, 0, Some(New(Late)))],
        &[
            (Connected, &moved, 305),
            (Restart, &[Listener(2, Front::Chain, true), Drop(2)], 10_000),
        ],
    );
}

/// The added route counts as a new service, which holds a move only for the short wait. But its requests had a backend before.
#[test]
fn a_slow_new_path_under_a_catch_all_fails_beside_a_move() {
    let first = [CatchAll, Listener(0, Routes(1), false), RemoveRoute(1, 1)];
    for shift in [Route(1, 0, Some(New(Eds))), Canary(1, 0, New(Eds), 5)] {
        for kind in EnvoyMux::ALL {
            let edits = [shift, Route(1, 1, Some(New(Late)))];
            expect("lost", kind, &first, &[(Connected, &edits, 6_000)]);
        }
    }
}

/// Only the ACK of clusters shows that the health check has ended, and Envoy withholds that ACK while the other cluster warms.
#[test]
fn a_move_to_a_cluster_with_health_checks_waits_for_an_unneeded_cluster_without_an_assignment() {
    let first = [HealthChecks(Health::Fast), RemoveRoute(0, 1)];
    for unneeded in [Canary(0, 0, New(Late), 0), Route(0, 1, Some(New(Late)))] {
        for kind in EnvoyMux::ALL {
            let edits = [Route(0, 0, Some(New(Eds))), unneeded];
            expect("unproven", kind, &first, &[(Connected, &edits, 30_000)]);
        }
    }
}
