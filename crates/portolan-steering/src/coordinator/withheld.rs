//! Finds the changes that failed cohorts withhold.
//!
//! Say a cohort has failed with a new version of the route `r`. A pod starts, and its new group has `r` and a cluster of its own, so
//! no cohort lists its configuration. The group still has to wait, because its model contains this version of `r`. That only holds
//! while no group serves this version, which would show that it works.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::task::yield_now;

use super::visit::{BATCH, Visited};
use crate::configuration::ConfigId;
use crate::driver::Driver;
use crate::fleet::{FleetState, WithheldChanges};

/// The groups and the resources that are compared. A change of many groups is in most of them. A new group can get a change that this
/// sample misses.
const MAX_GROUPS: usize = 32;
const MAX_RESOURCES: usize = 256;

/// A group that a failed cohort has rolled back.
struct RolledBack<'a> {
    driver: &'a Driver,
    cohort: ConfigId,
}

pub(super) async fn update(
    before: &Arc<WithheldChanges>,
    state: &FleetState,
    groups: &[Visited],
) -> Arc<WithheldChanges> {
    let failed: BTreeSet<_> = state.failed().map(|cohort| cohort.id).collect();
    if failed.is_empty() {
        return Arc::default();
    }
    let mut rolled_back = Vec::new();
    for Visited { driver, summary } in groups {
        // A group without a base has no configuration from which its change could be read.
        if let Some(cohort) = summary.failed_in
            && failed.contains(&cohort)
            && summary.has_base
        {
            rolled_back.push(RolledBack { driver, cohort });
        }
    }
    let key = key(&rolled_back, state);
    if key == before.key {
        return Arc::clone(before);
    }

    let mut next = WithheldChanges::new(key);
    let stride = rolled_back.len().div_ceil(MAX_GROUPS).max(1);
    for group in rolled_back.iter().step_by(stride) {
        let resources = group.driver.group().withheld_resources();
        // One group must leave room for the changes of others.
        for resource in resources.iter().take(MAX_RESOURCES / 4) {
            if next.len() < MAX_RESOURCES {
                next.add(resource, group.cohort);
            }
        }
    }
    for batch in groups.chunks(BATCH) {
        for group in batch {
            let served = group.driver.group().settled_config();
            if let Some(served) = served {
                next.exempt(&served, state);
            }
        }
        yield_now().await;
    }
    Arc::new(next)
}

/// Changes whenever the result can change.
fn key(rolled_back: &[RolledBack<'_>], state: &FleetState) -> u64 {
    let mut key: u64 = 0;
    for group in rolled_back {
        key = key.wrapping_mul(31).wrapping_add(group.cohort.0);
    }
    // A cohort that passes can make a resource a served one.
    for cohort in &state.cohorts {
        if !cohort.is_running() {
            key = key.wrapping_mul(31).wrapping_add(cohort.id.0);
        }
    }
    key
}
