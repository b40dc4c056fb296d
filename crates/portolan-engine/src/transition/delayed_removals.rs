//! Delays the removal of clusters and their endpoints while the client may have resources that refer to them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::Name;

use super::SafeTimes;
use super::changes::Change;
use super::context::Context;
use super::draining::Drains;
use super::plan::Plan;
use crate::{Nonce, RemovalDelay, RemovalDelayEnd};

/// The removed clusters and load assignments that the client keeps.
#[derive(Debug, Default)]
pub(super) struct DelayedRemovals {
    clusters: BTreeMap<Name, Removal>,
    endpoints: Vec<Name>,
}

#[derive(Debug)]
struct Removal {
    stage: Stage,
    /// A replaced listener refers to the cluster directly, or may do so.
    drains: bool,
}

/// The progress of the changes that remove the last references to a cluster. The maximum removal delay runs from `since`.
#[derive(Clone, Copy, Debug)]
enum Stage {
    /// Because of a delay or a NACK, the client keeps a resource that may refer to the cluster.
    Referenced,
    Unsent {
        since: Duration,
    },
    Sent {
        since: Duration,
        through: Nonce,
    },
    Acked {
        at: Duration,
    },
}

/// The reasons why the client may still use removed clusters.
#[derive(Debug, Default)]
pub(super) struct Usage {
    /// Referrers are changing, delayed, or not ACKed.
    pub(super) changing: bool,
    /// The client NACKed a referrer.
    pub(super) nacked: bool,
    /// A subscribed referrer is delayed. A listener that waits for its routes does not replace the previous one yet.
    pub(super) delayed: bool,
    /// The client keeps a previous referrer with unknown references.
    pub(super) unknown: bool,
    /// The clusters of the other previous referrers that the client keeps.
    pub(super) clusters: BTreeSet<Name>,
}

impl Usage {
    /// Adds a type of referrers, of which the client keeps the previous state of the names in `kept`.
    pub(super) fn add(
        &mut self,
        cx: &Context<'_>,
        clusters: &Change<'_>,
        change: &Change<'_>,
        kept: &[Name],
    ) {
        for name in kept {
            self.unknown |= change.from.is_pending(name);
            self.clusters
                .extend(change.previous_clusters(cx, clusters, name));
        }
        if let Some(client) = change.client {
            let is_subscribed = |name| change.was_subscribed(name) || change.is_subscribed(name);
            self.changing |=
                !client.has_answered(&change.from) || change.diff.names().any(is_subscribed);
            self.nacked |= client.uses_unreplaced();
        }
    }
}

impl DelayedRemovals {
    pub(super) fn is_empty(&self) -> bool {
        self.clusters.is_empty() && self.endpoints.is_empty()
    }

    pub(super) fn deadline(&self, times: &SafeTimes) -> Option<Duration> {
        let removals = self.clusters.values();
        removals.filter_map(|removal| removal.deadline(times)).min()
    }

    /// Starts the delays again, because further resources may refer to the clusters.
    pub(super) fn restart(&mut self, since: Duration) {
        for removal in self.clusters.values_mut() {
            removal.stage = Stage::Unsent { since };
        }
    }

    /// Ends the delays of all clusters.
    pub(super) fn clear(&mut self, cx: &Context<'_>, plan: &mut Plan) {
        let names = core::mem::take(&mut self.clusters).into_keys().collect();
        plan.removal_ended(cx.cluster_type.url(), names, RemovalDelayEnd::Unsubscribed);
    }

    /// Notes that all changes of referrers were sent.
    pub(super) fn referrers_sent(&mut self, cx: &Context<'_>) {
        let through = cx.newest_response();
        for removal in self.clusters.values_mut() {
            if let Stage::Unsent { since } = removal.stage {
                removal.stage = Stage::Sent { since, through };
            }
            removal.note_acks(cx);
        }
    }

    /// Decides which removals of clusters are delayed. New and changed clusters are sent with the first response.
    pub(super) fn plan_clusters(
        &mut self,
        cx: &Context<'_>,
        change: &Change<'_>,
        usage: &Usage,
        drains: &Drains,
        plan: &mut Plan,
    ) {
        let (url, removed) = (change.url(), change.diff.removals());
        // A client that is subscribed to one removed cluster keeps all, so that clients with other names share the set.
        let is_wildcard = change.client.is_some_and(|client| client.is_wildcard());
        if !is_wildcard && !removed.iter().any(|name| change.was_subscribed(name)) {
            return self.clear(cx, plan);
        }
        let mut previous = core::mem::take(&mut self.clusters);
        let (mut new, mut unreferenced, mut timed_out) = (Vec::new(), Vec::new(), Vec::new());
        for name in removed {
            let is_referenced = usage.unknown || usage.clusters.contains(name);
            let drains = drains.may_use(name);
            let mut removal = match previous.remove(name) {
                Some(removal) => removal,
                None if usage.changing || usage.nacked || is_referenced || drains => {
                    new.extend(change.was_subscribed(name).then(|| name.clone()));
                    let stage = Stage::Referenced;
                    Removal { stage, drains }
                }
                None => continue,
            };
            removal.drains |= drains;
            removal.advance(cx, usage, is_referenced);
            let is_due = removal.deadline(cx.times).is_some_and(|at| at <= cx.now);
            match (is_due, removal.stage) {
                (false, _) => drop(self.clusters.insert(name.clone(), removal)),
                (true, Stage::Acked { .. }) => unreferenced.push(name.clone()),
                (true, _) => timed_out.push(name.clone()),
            }
        }
        let reason = match (usage.nacked, usage.changing) {
            (true, _) => RemovalDelay::ReferencesNacked,
            (_, true) => RemovalDelay::ReferencesChanging,
            _ => RemovalDelay::Subscribed,
        };
        let restored = previous.into_keys().collect();
        plan.removal_delayed(url, new, reason);
        plan.removal_ended(url, unreferenced, RemovalDelayEnd::Unreferenced);
        plan.removal_ended(url, timed_out, RemovalDelayEnd::TimedOut);
        plan.removal_ended(url, restored, RemovalDelayEnd::Restored);
        let kept: Vec<_> = self.clusters.keys().cloned().collect();
        plan.permit(url, change.keeping(&kept));
    }

    /// Delays the removal of a load assignment while the client may have a cluster that refers to it. If this cluster is
    /// warming, it would otherwise become active without endpoints.
    pub(super) fn plan_endpoints(
        &mut self,
        cx: &Context<'_>,
        clusters: &Change<'_>,
        change: &Change<'_>,
        resumes: bool,
        plan: &mut Plan,
    ) {
        let (url, removed) = (change.url(), change.diff.removals());
        let previous = core::mem::take(&mut self.endpoints);
        if removed.is_empty() {
            return;
        }
        // Clusters that were permitted earlier may not have been sent yet.
        let sent = clusters.client.and_then(|client| client.delivered().base());
        let unsent = clusters.to.diff_from(sent.unwrap_or(&clusters.from));
        let kept = self.clusters.keys().filter_map(|n| clusters.from.get(n));
        let users = kept.chain(clusters.diff.upserts()).chain(unsent.upserts());
        let used = users.flat_map(|cluster| cx.facts(cluster).references_to(url));
        let used: BTreeSet<_> = used.collect();
        // A cluster with unknown references may refer to any load assignment.
        let any_unknown = self.clusters.keys().any(|n| clusters.from.is_pending(n));
        let permitted = plan.permitted.set(clusters.url()).unwrap_or(clusters.to);
        let is_kept = |name: &&Name| {
            // Any cluster of a reconnecting client may be warming, regardless of when the client requests endpoints.
            let may_warm = resumes || previous.binary_search(name).is_ok();
            let is_referenced = || permitted.refers_to(cx.config.references(), url, name);
            any_unknown || used.contains(name) || (may_warm && is_referenced())
        };
        self.endpoints = removed.iter().filter(is_kept).cloned().collect();
        plan.permit(url, change.keeping(&self.endpoints));
    }
}

impl Removal {
    fn advance(&mut self, cx: &Context<'_>, usage: &Usage, is_referenced: bool) {
        let is_acked = matches!(self.stage, Stage::Acked { .. });
        if is_referenced || (usage.nacked && !is_acked) || (self.drains && usage.delayed) {
            self.stage = Stage::Referenced;
        } else if matches!(self.stage, Stage::Referenced) {
            self.stage = Stage::Unsent { since: cx.now };
        }
        self.note_acks(cx);
    }

    fn note_acks(&mut self, cx: &Context<'_>) {
        if let Stage::Sent { through, .. } = self.stage
            && !cx.referrers().any(|client| client.is_in_flight(through))
        {
            self.stage = Stage::Acked { at: cx.now };
        }
    }

    fn deadline(&self, times: &SafeTimes) -> Option<Duration> {
        let (start, time) = match self.stage {
            Stage::Referenced => return None,
            Stage::Unsent { since } | Stage::Sent { since, .. } => {
                (since, times.max_removal_delay())
            }
            Stage::Acked { at } if self.drains => {
                (at.saturating_add(times.drain_time()), times.grace_period())
            }
            Stage::Acked { at } => (at, times.grace_period()),
        };
        Some(start.saturating_add(time))
    }
}
