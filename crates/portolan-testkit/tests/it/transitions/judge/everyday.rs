//! Moves with the company that they have in an ordinary week. Most of the other random histories have a reason to step aside, and
//! so rarely require a wait.

use std::time::Duration;

use portolan_engine::{StepAsideReason, Transitions};
use portolan_testkit::EnvoyMux;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::canaries::expect_wait;
use super::config::Edit::{self, *};
use super::config::Front::Routes;
use super::config::Pick::{New, Old};
use super::config::Quality::{self, Eds, Invalid, Late, Static};
use super::history::How::{Connected, Reconnect};
use super::history::{Clusters, History, Run, Step};
use super::probe::PATHS;
use super::protection::check_protection;
use super::verdict::judge;
use super::{edits, referrer_edits};
use crate::transitions::harness::{histories, times};

const NO_PODS: Quality = Quality::Empty;

/// A move in the route configuration `at`, further edits of its publication, and the start of its clusters.
fn releases(at: usize) -> impl Strategy<Value = [Step; 2]> {
    let new = || select(vec![Late, Late, NO_PODS, NO_PODS, Eds, Static]).prop_map(New);
    let moved = prop_oneof![
        2 => new().prop_map(move |to| Route(at, 0, Some(to))),
        1 => new().prop_map(move |to| Canary(at, 0, to, 5)),
    ];
    let company = prop_oneof![
        3 => (0..PATHS, new()).prop_map(move |(path, to)| Canary(at, path, to, 0)),
        3 => new().prop_map(move |to| Route(at, 1, Some(to))),
        2 => (0..PATHS).prop_map(move |path| Details(at, path)),
        2 => (0..PATHS).prop_map(move |path| Rematch(at, path)),
        2 => select(vec![Rename(at), RemoveRoute(at, 1)]),
        1 => new().prop_map(|to| Filter(0, Some(to))),
        1 => edits(),
    ];
    let millis = select(vec![1_000, 6_000, 18_000]);
    (moved, vec(company, 0..3), millis).prop_map(|(moved, mut edits, millis)| {
        edits.insert(0, moved);
        [
            Step(Connected, edits, millis),
            Step(Connected, vec![Repair, Fill], 30_000),
        ]
    })
}

pub(super) fn weeks() -> impl Strategy<Value = History> {
    (0..2usize).prop_flat_map(|at| {
        let link = (select(EnvoyMux::ALL.to_vec()), select(vec![0, 10]));
        let neighbour = select(vec![RemoveRoute(at, 1), Route(at, 1, Some(New(Eds)))]);
        let parts = (
            link,
            neighbour,
            vec(referrer_edits(), 0..2),
            vec(releases(at), 1..4),
        );
        parts.prop_map(
            move |((kind, latency), neighbour, others, releases)| History {
                kind,
                latency: Duration::from_millis(latency),
                clusters: Clusters::OnAds,
                first: [vec![Listener(0, Routes(at), false), neighbour], others].concat(),
                steps: releases.concat(),
            },
        )
    })
}

proptest! {
    #![proptest_config(histories(256))]

    #[test]
    fn a_move_loses_no_request_without_a_reason_to_step_aside(history in weeks()) {
        judge(&history).map_err(TestCaseError::fail)?;
    }
}

#[test]
fn the_judge_misses_the_waits_of_ordered_transitions_in_most_histories() {
    const HISTORIES: usize = 32;
    let mut runner = TestRunner::deterministic();
    let mut findings = 0;
    for _ in 0..HISTORIES {
        let history = weeks().new_tree(&mut runner).expect("no filter").current();
        if check_protection(&Run::play(&history, Transitions::Ordered)).is_err() {
            findings += 1;
        }
    }
    assert!(findings > HISTORIES / 2, "{findings}");
}

/// Asserts the wait of one publication, whose clusters start after 8 s.
#[track_caller]
fn expect(seconds: u64, first: &[Edit], edits: &[Edit]) {
    let steps = [(Connected, edits, 8), (Connected, &[Repair, Fill], 30)];
    expect_wait(seconds, 0, first, &steps);
}

#[test]
fn a_new_cluster_with_the_weight_zero_ends_no_wait() {
    let first = [Route(0, 1, Some(New(Eds)))];
    for (target, path, idle) in [(Late, 0, NO_PODS), (Late, 1, Eds), (NO_PODS, 0, Static)] {
        let edits = [
            Route(0, 0, Some(New(target))),
            Canary(0, path, New(idle), 0),
        ];
        expect(8, &first, &edits);
    }
}

#[test]
fn the_weight_zero_on_another_listener_does_not_shorten_the_wait_for_a_cluster() {
    let steps: [(_, &[Edit], _); 2] = [
        (Connected, &[Canary(1, 0, New(Late), 0)], 1),
        (Connected, &[Canary(0, 0, Old(0), 5)], 8),
    ];
    expect_wait(8, 1, &[Listener(1, Routes(1), false)], &steps);
}

#[test]
fn only_the_details_of_the_shifting_route_keep_the_wait_for_an_empty_cluster() {
    let first = [Details(0, 0), Route(0, 1, Some(New(Eds)))];
    let shift = Canary(0, 0, New(NO_PODS), 5);
    expect(8, &first, &[shift]);
    expect(2, &first, &[shift, Details(0, 1)]);
    expect(2, &first, &[shift, Rematch(0, 1)]);
}

#[test]
fn a_new_service_holds_a_move_only_for_the_short_wait() {
    let first = [RemoveRoute(0, 1)];
    let edits = [Route(0, 0, Some(New(Eds))), Route(0, 1, Some(New(Late)))];
    expect(2, &first, &edits);
    expect_wait(2, 0, &first, &[(Reconnect, &edits, 30)]);

    let history = History {
        kind: EnvoyMux::Delta,
        latency: Duration::ZERO,
        clusters: Clusters::OnAds,
        first: first.to_vec(),
        steps: vec![Step(Connected, edits.to_vec(), 8_000)],
    };
    let run = Run::play(&history, Transitions::Safe(times()));
    assert_eq!(run.steps_aside, [StepAsideReason::OtherChange]);
}

#[test]
fn a_new_listener_holds_a_move_of_its_routes_only_for_the_short_wait() {
    let edits = [
        Route(0, 0, Some(New(Eds))),
        Listener(1, Routes(0), false),
        Filter(1, Some(New(Late))),
    ];
    expect(2, &[], &edits);
}

#[test]
fn a_new_service_keeps_its_long_wait_without_a_move_of_another_cluster() {
    let first = [RemoveRoute(0, 1)];
    let service = Route(0, 1, Some(New(Late)));
    expect(8, &first, &[service]);
    expect(8, &first, &[service, Route(0, 0, None)]);
    expect(8, &first, &[service, Route(0, 0, Some(Old(0)))]);
}

#[test]
fn a_nacked_new_service_keeps_the_old_version_of_its_unit() {
    let edits = [Route(0, 0, Some(New(Eds))), Route(0, 1, Some(New(Invalid)))];
    expect(8, &[RemoveRoute(0, 1)], &edits);
}

#[test]
fn a_renamed_route_configuration_a_changed_match_and_a_new_filter_keep_their_long_wait_beside_a_move()
 {
    let first = [Route(0, 1, Some(New(Eds)))];
    let ready = Route(0, 0, Some(New(Eds)));
    let slow = Route(0, 1, Some(New(Late)));
    expect(8, &first, &[ready, slow, Rename(0)]);
    expect(8, &first, &[ready, slow, Rematch(0, 1)]);
    expect(8, &first, &[ready, Filter(0, Some(New(Late)))]);
}
