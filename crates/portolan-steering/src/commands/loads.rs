//! Lets the check of error rates compare canaries with the nodes of other replicas.
//!
//! The only canary is on replica A, and all other nodes are on B. B calls no health check, because it has no canary. It still adds the
//! requests of its nodes to its report, and the check on A reads them. In the last step all nodes are canaries, so B leaves its last
//! sums in the report until the rollout ends.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use portolan_core::internal::lock;

use super::Steering;
use crate::configuration::{ConfigId, digest};
use crate::fleet::load::Load;
use crate::registry::Groups;
use crate::rollout::EXPIRY;
use crate::rollout::plan::Canary;

/// With these limits, the loads use at most half of a value in the store.
const MAX_ROLLOUTS: usize = 1024;
const MAX_BYTES: usize = 512 * 1024;

/// Does not keep steering alive, because steering owns the check.
#[derive(Clone, Debug)]
pub struct LoadExchange(Weak<Groups>);

impl Steering {
    /// `None` unless replicas share their rollouts.
    #[doc(hidden)]
    #[must_use]
    pub fn load_exchange(&self) -> Option<LoadExchange> {
        let settings = &self.groups.settings;
        if !settings.is_shared || settings.plan.is_none() {
            return None;
        }
        Some(LoadExchange(Arc::downgrade(&self.groups)))
    }
}

impl LoadExchange {
    /// Updates the report of this replica. For each rollout, `measure` gets the sorted nodes that it has not reached.
    pub fn report(&self, measure: &dyn Fn(&[String]) -> Option<Load>) {
        let Some(groups) = self.0.upgrade() else {
            return;
        };
        let fleet = &groups.fleet;
        let before = lock(&fleet.exchange).own.loads.clone();
        let rollouts = unreached_nodes(&groups);
        let max_bytes = MAX_BYTES / rollouts.len().clamp(1, MAX_ROLLOUTS);
        let mut loads = BTreeMap::new();
        for (rollout, mut nodes) in rollouts.into_iter().take(MAX_ROLLOUTS) {
            nodes.sort_unstable();
            let past = || {
                Some(Load {
                    is_past: true,
                    ..before.get(&rollout)?.clone()
                })
            };
            if let Some(load) = measure(&nodes).or_else(past) {
                loads.insert(rollout, shortened(load, max_bytes));
            }
        }
        if loads != before {
            lock(&fleet.exchange).own.loads = loads;
            fleet.needs_sync.notify_one();
        }
    }

    /// The loads of the other replicas for the rollout of these canaries, and a past one of this replica.
    #[must_use]
    pub fn loads(&self, canary: &Canary) -> Vec<Load> {
        let Some(groups) = self.0.upgrade() else {
            return Vec::new();
        };
        let rollout = rollout_id(&canary.group, canary.config, canary.shared);
        let now = groups.settings.clock.elapsed();
        let exchange = lock(&groups.fleet.exchange);
        let own = exchange.own.loads.get(&rollout);
        let mut loads = Vec::from_iter(own.filter(|load| load.is_past).cloned());
        for other in exchange.others.values() {
            if let Some(mut load) = other.report.loads.get(&rollout).cloned() {
                load.is_past |= other.changed.is_none_or(|changed| now >= changed + EXPIRY);
                loads.push(load);
            }
        }
        loads
    }
}

fn unreached_nodes(groups: &Groups) -> BTreeMap<ConfigId, Vec<String>> {
    let view = groups.fleet.view();
    let mut rollouts = BTreeMap::<_, Vec<_>>::new();
    for driver in groups.all() {
        let group = driver.group();
        let Some(to) = group.rollout_target() else {
            continue;
        };
        let cohort = view
            .state
            .cohort_of(to)
            .filter(|_| group.shares_rollout(&view));
        let id = rollout_id(&driver.name, to, cohort.map(|cohort| cohort.id));
        let placed = group.placed_nodes().into_iter();
        let unreached = placed.filter(|node| node.config != to);
        rollouts
            .entry(id)
            .or_default()
            .extend(unreached.map(|node| node.id));
    }
    rollouts
}

/// Groups with the same configuration can have very different requests, so the name of the group counts too.
fn rollout_id(group: &str, to: ConfigId, cohort: Option<ConfigId>) -> ConfigId {
    cohort.unwrap_or_else(|| ConfigId(digest([group.as_bytes(), &to.0.to_le_bytes()])))
}

/// Clients choose the names of the clusters. The total always fits.
fn shortened(mut load: Load, max_bytes: usize) -> Load {
    while serde_json::to_vec(&load).is_ok_and(|json| json.len() > max_bytes) {
        load.clusters.truncate(load.clusters.len() / 2);
        load.nodes.truncate(load.nodes.len() / 2);
    }
    load
}
