//! Random histories with health checks and catch-all routes.

use proptest::prelude::*;
use proptest::sample::select;

use super::canaries::expect_wait;
use super::config::Pick::New;
use super::config::Quality::{Eds, Late};
use super::config::{Edit, Health};
use super::everyday::weeks;
use super::histories_with_restarts;
use super::history::History;
use super::history::How::Connected;
use super::verdict::judge;
use crate::transitions::harness;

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

proptest! {
    #![proptest_config(harness::histories(256))]

    #[test]
    fn histories_with_health_checks_and_catch_all_routes_have_no_finding(history in histories()) {
        judge(&history).map_err(TestCaseError::fail)?;
    }
}

#[test]
fn a_move_waits_for_a_slow_health_check() {
    let edits = [
        Edit::HealthChecks(Health::Slow),
        Edit::Route(0, 0, Some(New(Eds))),
    ];
    expect_wait(4, 0, &[], &[(Connected, &edits, 30)]);
}
