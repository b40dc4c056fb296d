//! Two tenants with a virtual host each in one route configuration. They move, block and break their hosts independently.

use std::time::Duration;

use portolan_engine::{StepAsideReason, Transitions};
use portolan_testkit::EnvoyMux;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::config::Edit::{self, *};
use super::config::Health;
use super::config::Pick::{New, Old};
use super::config::Quality::{self, Eds, Invalid, Late, Static};
use super::history::How::{self, Connected, Reconnect, Restart};
use super::history::{Clusters, History, Run, Step};
use super::probe::PATHS;
use super::verdict::judge;
use crate::transitions::harness::{histories, times};

const NO_PODS: Quality = Quality::Empty;

/// The tenant of the first path starts with the cluster `c0`, and this edit gives the other one `c1`.
const SECOND_TENANT: Edit = Route(0, 1, Some(New(Eds)));

fn busy_days() -> impl Strategy<Value = History> {
    let cluster = || {
        let quality = select(vec![Late, Late, NO_PODS, Eds, Eds, Static, Invalid]);
        prop_oneof![4 => quality.prop_map(New), 1 => (0..3usize).prop_map(Old)]
    };
    let edit = prop_oneof![
        6 => (0..PATHS, cluster()).prop_map(|(path, to)| Route(0, path, Some(to))),
        2 => (0..PATHS, cluster()).prop_map(|(path, to)| Canary(0, path, to, 5)),
        3 => (0..PATHS).prop_map(|path| Route(0, path, None)),
        2 => (0..PATHS).prop_map(|path| Details(0, path)),
        1 => (0..PATHS).prop_map(|path| RemoveRoute(0, path)),
        2 => (0..PATHS).prop_map(|path| BreakRoute(0, path)),
        2 => (0..3usize).prop_flat_map(|age| select(vec![Scale(age), Reuse(age), Empty(age)])),
        3 => select(vec![Repair, Fill]),
        1 => select(vec![HealthChecks(Health::Slow), HealthChecks(Health::Unchecked)]),
    ];
    let how = prop_oneof![14 => Just(Connected), 1 => select(vec![Reconnect, Restart])];
    let step = (
        how,
        vec(edit, 1..3),
        select(vec![5, 300, 1_500, 3_000, 9_000]),
    );
    let steps = vec(
        step.prop_map(|(how, edits, millis)| Step(how, edits, millis)),
        2..9,
    );
    let link = (select(EnvoyMux::ALL.to_vec()), select(vec![0, 20]));
    (link, steps).prop_map(|((kind, latency), steps)| History {
        kind,
        latency: Duration::from_millis(latency),
        clusters: Clusters::OnAds,
        first: vec![SECOND_TENANT],
        steps,
    })
}

proptest! {
    #![proptest_config(histories(256))]

    #[test]
    fn a_tenant_neither_delays_its_neighbour_nor_ends_its_wait(history in busy_days()) {
        judge(&history).map_err(TestCaseError::fail)?;
    }
}

/// Judges the steps, which last for whole seconds. Asserts the outcomes of each tenant's requests, each with the second in which it
/// begins, and the reasons of the waits that ended early.
#[track_caller]
fn expect(steps: &[(How, &[Edit], u64)], outcomes: [&str; PATHS], steps_aside: &[StepAsideReason]) {
    let step =
        |(how, edits, seconds): &(How, &[Edit], u64)| Step(*how, edits.to_vec(), seconds * 1_000);
    for kind in portolan_cases::share(EnvoyMux::ALL) {
        let history = History {
            kind,
            latency: Duration::from_millis(10),
            clusters: Clusters::OnAds,
            first: vec![SECOND_TENANT],
            steps: steps.iter().map(step).collect(),
        };
        judge(&history).unwrap_or_else(|finding| panic!("{kind:?}: {finding}"));
        let mut run = Run::play(&history, Transitions::Safe(times()));
        // A restarted server also reports that it does not know the clusters of a SotW client.
        run.steps_aside.dedup();
        let transcript = run.pair.transcript();
        assert_eq!(
            [0, 1].map(|probe| changes_of(&run, probe)),
            outcomes,
            "{kind:?}\n{transcript}"
        );
        assert_eq!(run.steps_aside, steps_aside, "{kind:?}\n{transcript}");
    }
}

fn changes_of(run: &Run, probe: usize) -> String {
    let start = run.published[1].at;
    let moments = &run.pair.client.moments;
    let mut changes = Vec::new();
    for (before, after) in moments.iter().zip(&moments[1..]) {
        let outcome = &after.outcomes[probe];
        if after.since >= start && before.outcomes[probe] != *outcome {
            changes.push(format!(
                "{}: {}",
                (after.since - start).as_secs(),
                outcome.end
            ));
        }
    }
    changes.join(", ")
}

const SLOW_MOVE: Edit = Route(0, 0, Some(New(Late)));

#[test]
fn a_block_does_not_wait_for_the_move_of_another_host() {
    let block = Route(0, 1, None);
    expect(
        &[(Connected, &[SLOW_MOVE, block], 9)],
        ["9: backend 3", "0: denied"],
        &[],
    );
    expect(
        &[(Connected, &[SLOW_MOVE], 4), (Connected, &[block], 5)],
        ["9: backend 3", "4: denied"],
        &[],
    );
}

#[test]
fn a_block_does_not_wait_for_a_nacked_cluster_of_another_host() {
    let edits = [Route(0, 0, Some(New(Invalid))), Route(0, 1, None)];
    expect(
        &[(Connected, &edits, 60)],
        ["60: backend 3", "0: denied"],
        &[],
    );
}

#[test]
fn each_host_moves_when_its_own_cluster_is_active() {
    let steps: [(_, &[_], _); 2] = [
        (Connected, &[SLOW_MOVE, Route(0, 1, Some(New(NO_PODS)))], 4),
        (Connected, &[Fill], 5),
    ];
    expect(&steps, ["9: backend 3", "4: backend 4"], &[]);
}

#[test]
fn another_move_does_not_restart_the_clock_of_a_host() {
    let again: (_, &[_], _) = (Connected, &[Route(0, 0, Some(New(NO_PODS)))], 8);
    expect(
        &[again; 3],
        ["20: unavailable", ""],
        &[StepAsideReason::TimeLimit],
    );
}

#[test]
fn a_host_waits_for_a_cluster_that_another_host_already_names() {
    let opened = Route(0, 1, Some(New(Late)));
    let moved = Route(0, 0, Some(Old(0)));
    let blocked: (_, &[_], _) = (Connected, &[Route(0, 1, None)], 1);
    let outcomes = ["10: backend 3", "0: denied, 3: unavailable, 10: backend 3"];
    expect(
        &[blocked, (Connected, &[opened, moved], 9)],
        outcomes,
        &[StepAsideReason::TimeLimit],
    );
    expect(
        &[blocked, (Connected, &[opened], 4), (Connected, &[moved], 5)],
        outcomes,
        &[StepAsideReason::TimeLimit],
    );
}

#[test]
fn the_nack_of_another_host_ends_no_wait() {
    let (broken, moved) = (BreakRoute(0, 1), Route(0, 0, Some(New(NO_PODS))));
    let filled: (_, &[_], _) = (Connected, &[Fill], 1);
    let during: [(_, &[_], _); 4] = [
        (Connected, &[moved], 1),
        (Connected, &[broken], 1),
        (Connected, &[Repair], 7),
        filled,
    ];
    expect(&during, ["9: backend 3", ""], &[]);
    let before: [(_, &[_], _); 3] = [
        (Connected, &[broken], 2),
        (Connected, &[moved, Repair], 7),
        filled,
    ];
    expect(&before, ["9: backend 3", ""], &[]);
}

#[test]
fn a_host_does_not_wait_in_a_version_that_the_client_has_only_nacked() {
    let steps: [(_, &[_], _); 3] = [
        (Connected, &[Route(0, 0, Some(Old(0))), BreakRoute(0, 1)], 2),
        (Connected, &[Route(0, 0, Some(New(NO_PODS))), Repair], 7),
        (Connected, &[Fill], 1),
    ];
    expect(
        &steps,
        ["4: unavailable, 9: backend 3", ""],
        &[StepAsideReason::TimeLimit],
    );
}

#[test]
fn a_new_endpoint_ends_a_wait_only_after_another_host_has_taken_the_old_cluster_over() {
    let scaled: (_, &[_], _) = (Connected, &[Scale(2)], 5);
    // The spare cluster keeps `c0` in the publication.
    let moved: (_, &[_], _) = (Connected, &[Keep(1), SLOW_MOVE], 1);
    expect(
        &[moved, (Connected, &[], 3), scaled],
        ["9: backend 3", ""],
        &[],
    );
    expect(
        &[moved, (Connected, &[Route(0, 1, Some(Old(2)))], 3), scaled],
        ["4: unavailable, 9: backend 3", "1: backend 1"],
        &[StepAsideReason::ClusterReplaced],
    );
}

#[test]
fn only_its_own_replaced_backend_ends_the_wait_of_a_host() {
    let moved: (_, &[_], _) = (Connected, &[Keep(1), SLOW_MOVE], 4);
    expect(
        &[moved, (Connected, &[Reuse(1), Details(0, 1)], 5)],
        ["9: backend 3", "4: backend 4"],
        &[],
    );
    expect(
        &[moved, (Connected, &[Reuse(2)], 5)],
        ["4: unavailable, 9: backend 3", ""],
        &[StepAsideReason::ClusterReplaced],
    );
}

#[test]
fn a_reconnect_ends_a_wait_and_is_reported() {
    for how in [Reconnect, Restart] {
        let steps: [(_, &[_], _); 2] = [(Connected, &[SLOW_MOVE, Details(0, 1)], 4), (how, &[], 5)];
        expect(
            &steps,
            ["4: unavailable, 9: backend 3", ""],
            &[StepAsideReason::Reconnect],
        );
    }
}
