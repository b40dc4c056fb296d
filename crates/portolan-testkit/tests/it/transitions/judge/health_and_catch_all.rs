//! Random histories with health checks and catch-all routes. Two [limitations](super::limits) are frequent in them, so the seeds are
//! fixed, and each finding is listed.

use proptest::prelude::*;
use proptest::sample::select;

use super::canaries::expect_wait;
use super::config::Pick::New;
use super::config::Quality::{Eds, Late};
use super::config::{Edit, Health};
use super::everyday::weeks;
use super::history::History;
use super::history::How::Connected;
use super::verdict::judge;
use super::{histories_with_restarts, kind_of, shortened};
use crate::seeded;

const SEEDS: u32 = 256;

/// The kind of each known finding, and its seeds.
const FINDINGS: &[(&str, &[u32])] = &[
    // A slow new path under a catch-all waits only 2 s beside a move.
    ("lost", &[5, 42, 107, 140, 248]),
    // A move to a cluster with health checks waits for a cluster that it does not need, and that has no assignment.
    ("unproven", &[3, 12, 87, 129, 154, 185, 199, 202, 227]),
    // The same, but it waits for the slow health check of that cluster.
    ("unproven", &[155, 206]),
    // A route shifts to an empty cluster beside a slow new service, and moves to another empty one during the short wait.
    ("unproven", &[238]),
];

pub(super) fn histories() -> impl Strategy<Value = History> {
    let plain =
        prop_oneof![2 => weeks(), 1 => weeks_with_a_new_path(), 1 => histories_with_restarts()];
    let health = select(vec![Health::Unchecked, Health::Fast, Health::Slow]);
    let parts = (plain, any::<bool>(), health, any::<bool>());
    parts.prop_map(|(mut history, has_catch_all, health, checks_all)| {
        if has_catch_all {
            history.first.push(Edit::CatchAll);
        }
        for step in &mut history.steps {
            let edits = &mut step.1;
            if !checks_all && !edits.is_empty() {
                // Only the cluster of the first edit has health checks. In a week, that edit is the move.
                edits.insert(1, Edit::HealthChecks(Health::Unchecked));
            }
            edits.insert(0, Edit::HealthChecks(health));
        }
        history
    })
}

/// The first publication also adds a route, whose cluster starts late.
pub(super) fn weeks_with_a_new_path() -> impl Strategy<Value = History> {
    weeks().prop_map(|mut history| {
        // A week uses one of these two route configurations.
        for routes in [0, 1] {
            history.first.push(Edit::RemoveRoute(routes, 1));
            history.steps[0]
                .1
                .push(Edit::Route(routes, 1, Some(New(Late))));
        }
        history
    })
}

#[test]
fn histories_with_health_checks_and_catch_all_routes_have_only_the_listed_findings() {
    let histories = histories();
    let mut differences = Vec::new();
    for seed in 0..portolan_cases::count(SEEDS) {
        let history = seeded::value(&histories, seed);
        let listed = FINDINGS.iter().find(|(_, seeds)| seeds.contains(&seed));
        let listed_kind = listed.map(|(kind, _)| *kind);
        let Err(finding) = judge(&history) else {
            if listed.is_some() {
                differences.push(format!("seed {seed} no longer has its finding"));
            }
            continue;
        };
        let kind = kind_of(&finding);
        if listed_kind != Some(kind) {
            let short = shortened(history, kind);
            println!(
                "seed {seed}: {}",
                judge(&short).expect_err("it has the finding")
            );
            differences.push(format!("seed {seed} has the finding `{kind}`: {short:?}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn a_move_waits_for_a_slow_health_check() {
    let edits = [
        Edit::HealthChecks(Health::Slow),
        Edit::Route(0, 0, Some(New(Eds))),
    ];
    expect_wait(4, 0, &[], &[(Connected, &edits, 30)]);
}

#[test]
fn a_new_path_under_a_catch_all_waits_for_its_cluster_if_it_is_published_by_itself() {
    let first = [Edit::CatchAll, Edit::RemoveRoute(0, 1)];
    let edits = [Edit::Route(0, 1, Some(New(Late)))];
    expect_wait(8, 0, &first, &[(Connected, &edits, 8)]);
}
