//! The smallest histories in which a delay does worse than ordered transitions, and no later decision can mend it.
//!
//! Most begin with the move of a route to a new cluster, which has to be delayed. The harm comes from an event that the server
//! cannot foresee then. `docs/reference/limits.md` lists them under "Transitions" and "Restarts and reconnects",
//! and these tests keep those lists true.

use std::time::Duration;

use portolan_testkit::EnvoyMux;

use super::config::Edit::{self, *};
use super::config::Front::{Routes, Tcp};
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

/// Envoy requests no clusters on a new stream while one is warming, so the old cluster stays. A new listener that refers to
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
            (
                Connected,
                &[Drop(1), Listener(1, Tcp(Old(1)), false)],
                10_000,
            ),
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
