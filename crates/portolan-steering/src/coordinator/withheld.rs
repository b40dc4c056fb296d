//! Finds the changes that failed cohorts withhold.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::task::yield_now;

use super::member::{BATCH, Member};
use crate::fleet::{Changed, FleetState, Withheld};

/// The groups and the resources that are compared. A change of many groups is in most of them.
const MAX_GROUPS: usize = 32;
const MAX_RESOURCES: usize = 256;

pub(super) async fn update(
    before: &Arc<Withheld>,
    state: &FleetState,
    groups: &[Member],
) -> Arc<Withheld> {
    let failed: BTreeSet<_> = state.failed().map(|cohort| cohort.id).collect();
    let held = groups.iter().filter(|(_, group)| group.has_base);
    let held = held.filter_map(|(driver, group)| Some((driver, group.failed_in?)));
    let held: Vec<_> = held.filter(|(_, cohort)| failed.contains(cohort)).collect();
    // A cohort that passes can make a resource a served one.
    let ended = state
        .cohorts
        .iter()
        .filter(|cohort| cohort.verdict.is_some());
    let ids = held
        .iter()
        .map(|(_, cohort)| *cohort)
        .chain(ended.map(|cohort| cohort.id));
    let key = ids.fold(0, |key: u64, id| key.wrapping_mul(31).wrapping_add(id.0));
    if failed.is_empty() {
        return Arc::default();
    } else if key == before.key {
        return Arc::clone(before);
    }
    let mut next = Withheld {
        key,
        ..Withheld::default()
    };
    for (driver, cohort) in held.iter().step_by(held.len().div_ceil(MAX_GROUPS).max(1)) {
        let changed = driver.group().withheld_resources();
        for changed in changed.iter().take(MAX_RESOURCES / 4).map(Changed::of) {
            if next.resources.len() < MAX_RESOURCES
                && next.resources.iter().all(|(known, _)| *known != changed)
            {
                next.resources.push((changed, *cohort));
            }
        }
    }
    for batch in groups.chunks(BATCH) {
        for served in batch
            .iter()
            .filter_map(|(driver, _)| driver.group().settled_config())
        {
            next.resources
                .retain(|(changed, _)| !changed.is_in(&served.snapshot));
            if state.failed().any(|cohort| cohort.has(served.id)) {
                next.served.insert(served.id);
            }
        }
        yield_now().await;
    }
    Arc::new(next)
}
