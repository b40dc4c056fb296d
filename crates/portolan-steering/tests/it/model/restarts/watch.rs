//! The properties of a running node. They compare its resources with the configurations as the source had them, so a
//! configuration that a store returns differently is noticed.

use std::collections::{BTreeMap, BTreeSet};

use portolan_steering::{ConfigId, GroupStatus, HoldCause};

use super::clients::Client;
use super::source::{Revisions, Source};
use crate::model::judge::{Judge, SECOND};

/// A node can get a configuration for this time after the replicas have reported it.
const ON_ITS_WAY: u64 = 2 * SECOND;

pub(super) struct Proxy {
    pub(super) client: Client,
    pub(super) replica: usize,
    pub(super) is_canary: bool,
    /// Whether the node has had the served configuration. A new node can start with less, or as an additional canary.
    pub(super) is_running: bool,
    pub(super) last: Revisions,
}

#[derive(Default)]
pub(super) struct Watch {
    pub(super) judge: Judge,
    pub(super) configs: BTreeMap<ConfigId, Source>,
    /// The configurations that some replica has reported for all nodes.
    served: BTreeSet<ConfigId>,
    /// The versions that canaries have run during a quarantine. They can replace an invalid one, although no served configuration has them.
    replacements: BTreeSet<(String, u32)>,
    /// The last tick in which each configuration was served or rolled out.
    in_use: BTreeMap<ConfigId, u64>,
}

impl Watch {
    pub(super) fn replicas(&mut self, statuses: &[Option<GroupStatus>]) {
        self.judge.tick += 1;
        let tick = self.judge.tick;
        let mut has_rollout = false;
        for status in statuses.iter().flatten() {
            // The stores work in these histories, so only a configuration that they have lost can cause this hold.
            if let Some(hold) = status
                .holds
                .iter()
                .find(|hold| hold.cause == HoldCause::StoreFailed)
            {
                self.judge
                    .fault("a store lost a configuration", hold.reason.clone());
            }
            self.served.insert(status.served);
            self.in_use.insert(status.served, tick);
            if let Some(rollout) = &status.rollout {
                self.in_use.insert(rollout.to, tick);
                has_rollout = true;
                // The last step sends the change to all nodes.
                if rollout.step == rollout.steps {
                    self.served.insert(rollout.to);
                }
            }
        }
        // The canaries of an overtaken rollout keep its target until the last rollout has ended.
        if !has_rollout {
            self.in_use.retain(|_, last| tick <= *last + ON_ITS_WAY);
        }
    }

    pub(super) fn node(&mut self, number: usize, proxy: &mut Proxy, status: Option<&GroupStatus>) {
        let now = proxy.client.revisions();
        let last = std::mem::replace(&mut proxy.last, now.clone());
        let details = || {
            format!(
                "node {number} went from {last:?} to {now:?}; {status:?}\n{}",
                proxy.client.last_messages()
            )
        };
        for name in last.keys().filter(|name| !now.contains_key(*name)) {
            let mut in_use = self.in_use.keys().filter_map(|id| self.configs.get(id));
            if in_use.all(|config| config.revisions.contains_key(name)) {
                let fault = "a running node lost a resource that each configuration in use has";
                self.judge.fault(fault, details());
            }
        }
        let has_quarantine = status.is_some_and(|status| !status.quarantine.is_empty());
        if has_quarantine && proxy.is_canary {
            self.replacements.extend(now.clone());
        }
        for (name, revision) in &now {
            if has_quarantine && self.replacements.contains(&(name.clone(), *revision)) {
                continue;
            }
            if proxy.is_canary || !proxy.is_running || last.get(name) == Some(revision) {
                continue;
            }
            let mut served = self.served.iter().filter_map(|id| self.configs.get(id));
            if !served.any(|config| config.revisions.get(name) == Some(revision)) {
                self.judge
                    .fault("a running node got an untested change", details());
            }
        }
        if !proxy.is_running
            && let Some(served) = status.and_then(|status| self.configs.get(&status.served))
        {
            proxy.is_running = !now.is_empty() && proxy.client.has(&served.revisions);
        }
    }
}
