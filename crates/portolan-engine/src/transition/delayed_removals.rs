//! Delays the removal of clusters and their endpoints while the client may have resources that refer to them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, Referrer, ResourceSet};

use super::Status;
use super::changes::TypeChange;
use super::context::Context;
use super::former_users::{FormerUsers, Usage};
use super::plan::{Details, Key, Plan};
use super::waits::RemovalClock;
use crate::{RemovalDelay, RemovalDelayEnd};

/// How often a removed cluster is re-sent. The client NACKs it again if the response also has a new invalid cluster.
const MAX_RESENDS: u8 = 4;

/// The removed clusters and load assignments that the client keeps.
#[derive(Debug, Default)]
pub(super) struct DelayedRemovals {
    clusters: BTreeMap<Name, Removal>,
    endpoints: Vec<Name>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Removal {
    clock: RemovalClock,
    /// A [holder](Holders) referred to the cluster at the last plan. The grace period starts when there is none.
    is_held: bool,
    /// `None` while a holder or a NACK delays the removal.
    deadline: Option<Duration>,
    /// How often the cluster was re-sent so that the client lists it.
    resends: u8,
    /// The reason and the deadline in the last event.
    shown: Option<Details>,
}

/// The resources that the client keeps although the publication changes or removes them.
#[derive(Debug, Default)]
pub(super) struct Holders {
    /// The clusters to which they refer.
    pub(super) clusters: BTreeSet<Name>,
    /// The references of one of them are unknown.
    pub(super) is_unknown: bool,
    /// The client reconnects, and may have resources that it has not requested yet.
    pub(super) resumes: bool,
    /// Its clusters from the previous stream, if they are known. Unrequested resources can use no others.
    pub(super) earlier: Option<ResourceSet>,
    /// Some of them belong to a delayed unit, and not to a draining listener.
    pub(super) is_changing: bool,
}

/// Whether a removed cluster must not stay, even if the client uses it.
///
/// If the publication still refers to the cluster, the publisher wants it to be unreachable. If the client NACKed the cluster,
/// it would NACK each further response with it.
pub(super) fn cannot_stay(cx: &Context<'_>, name: &Name) -> bool {
    let Some(clusters) = cx.clusters() else {
        return false;
    };
    let is_used = |referrer: Referrer<'_>| {
        let (url, resource) = (referrer.type_url(), referrer.resource());
        let is_subscribed = cx
            .requested(url)
            .is_some_and(|client| client.subscription().covers(resource));
        let will_subscribe =
            || clusters.is_wildcard() && cx.referrers_of(url, resource.name()).next().is_some();
        referrer.reference().is_needed() && (is_subscribed || will_subscribe())
    };
    clusters.status(name, None) == Status::Nacked
        || cx.referrers_of(clusters.url(), name).any(is_used)
}

impl DelayedRemovals {
    pub(super) fn is_empty(&self) -> bool {
        self.clusters.is_empty() && self.endpoints.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.clusters
            .values()
            .filter_map(|removal| removal.deadline)
            .min()
    }

    pub(super) fn clocks(&self) -> impl Iterator<Item = (&Name, RemovalClock)> {
        self.clusters
            .iter()
            .map(|(name, removal)| (name, removal.clock))
    }

    /// Ends the delays of all clusters.
    pub(super) fn clear(&mut self, cx: &Context<'_>, why: RemovalDelayEnd, plan: &mut Plan) {
        let names = core::mem::take(&mut self.clusters).into_keys().collect();
        plan.removal_ended(cx.cluster_type.url(), names, why);
    }

    /// Decides which removals of clusters are delayed. New and changed clusters are sent with the first response.
    pub(super) fn plan_clusters(
        &mut self,
        cx: &Context<'_>,
        change: &TypeChange<'_>,
        holders: &Holders,
        users: &FormerUsers,
        restored: &BTreeMap<Key, RemovalClock>,
        plan: &mut Plan,
    ) {
        let url = change.url();
        let removed = change.diff.removals();
        let previous = core::mem::take(&mut self.clusters);
        let unknown = users.usage(cx, None, Usage::default());
        let mut reasons = BTreeMap::new();
        let mut ends = BTreeMap::new();
        let mut unvisited: Vec<_> = removed.iter().map(|name| (name, false)).collect();
        // A member of a kept aggregate cluster comes up a second time, and then stays even if its own delay is over.
        while let Some((name, is_member)) = unvisited.pop() {
            let restore = || Removal {
                clock: restored.get(&change.key(name)).copied().unwrap_or_default(),
                ..Removal::default()
            };
            let mut removal = previous.get(name).copied().unwrap_or_else(restore);
            let usage = users.usage(cx, Some(change.key(name)), unknown);
            let is_held = holders.is_unknown || holders.clusters.contains(name);
            let had = |earlier: &ResourceSet| earlier.held(name).is_some();
            let resumes = holders.resumes && holders.earlier.as_ref().is_none_or(had);
            let mut end = removal.advance(cx, usage, is_held, resumes);
            if is_member {
                end = None;
                removal.deadline = None;
            }
            if !change.was_subscribed(name) {
                end = Some(RemovalDelayEnd::Unsubscribed);
            } else if end.is_none() && cannot_stay(cx, name) {
                end = Some(RemovalDelayEnd::Overridden);
            }
            if let Some(end) = end {
                ends.insert(name, end);
            } else if !self.clusters.contains_key(name) {
                // No later stream would know that it has to remove a cluster that the client does not list.
                let is_unlisted = change.client.is_some_and(|client| client.is_unlisted(name));
                if is_unlisted && removal.resends < MAX_RESENDS {
                    removal.resends += 1;
                    plan.resends.push(change.key(name));
                }
                self.clusters.insert(name.clone(), removal);
                reasons.insert(name, reason(usage, holders));
                // The members of an aggregate cluster stay as long as it does.
                let members = change
                    .from
                    .get(name)
                    .into_iter()
                    .flat_map(|cluster| cx.facts(cluster).references_to(url));
                let members = members.filter(|member| removed.binary_search(member).is_ok());
                unvisited.extend(members.map(|member| (member, true)));
            }
        }
        self.report(cx, previous, reasons, &ends, plan);
        // A client that keeps one removed cluster also keeps those that it did not subscribe to, so that clients with other
        // names share the set.
        let is_kept =
            |name: &&Name| self.clusters.contains_key(*name) || !change.was_subscribed(name);
        let kept = removed
            .iter()
            .filter(|name| !self.clusters.is_empty() && is_kept(name));
        plan.permit(url, change.keeping(&Vec::from_iter(kept.cloned())));
    }

    /// Reports the delays that began, ended or changed since the `previous` plan.
    fn report(
        &mut self,
        cx: &Context<'_>,
        mut previous: BTreeMap<Name, Removal>,
        mut reasons: BTreeMap<&Name, RemovalDelay>,
        ends: &BTreeMap<&Name, RemovalDelayEnd>,
        plan: &mut Plan,
    ) {
        let url = cx.cluster_type.url();
        let details = self.new_details(&reasons);
        // Afterwards `reasons` has the new delays, and `previous` the ended ones.
        reasons.retain(|name, _| previous.remove(*name).is_none());
        // A delay without a recorded end is over because the cluster is published again.
        let ended = previous.keys().map(|name| {
            (
                name,
                ends.get(name).copied().unwrap_or(RemovalDelayEnd::Restored),
            )
        });
        for (why, names) in grouped(reasons) {
            plan.removal_delayed(url, names, why);
        }
        for (why, names) in grouped(ended) {
            plan.removal_ended(url, names, why);
        }
        for (details, names) in details {
            plan.removal_waits(url, names, details, cx.now);
        }
    }

    /// The clusters whose reason or deadline changed since the last event, by these details.
    fn new_details(
        &mut self,
        reasons: &BTreeMap<&Name, RemovalDelay>,
    ) -> Vec<(Details, Vec<Name>)> {
        // Both maps have the same keys.
        let all = self.clusters.iter_mut().zip(reasons.values());
        let mut changed = Vec::new();
        for ((name, removal), reason) in all {
            // Before the ACK, the deadline is only the limit for a silent client.
            let awaits_answer = removal.clock.since.is_some();
            let deadline = if awaits_answer {
                None
            } else {
                removal.deadline
            };
            let details = (*reason, deadline);
            if removal.shown != Some(details) {
                removal.shown = Some(details);
                changed.push((name, details));
            }
        }
        grouped(changed)
    }

    /// Delays the removal of a load assignment while the client may have a cluster that refers to it. If this cluster is
    /// warming, it would otherwise become active without endpoints.
    pub(super) fn plan_endpoints(
        &mut self,
        cx: &Context<'_>,
        clusters: &TypeChange<'_>,
        change: &TypeChange<'_>,
        resumes: bool,
        plan: &mut Plan,
    ) {
        let url = change.url();
        let removed = change.diff.removals();
        let previous = core::mem::take(&mut self.endpoints);
        if removed.is_empty() {
            return;
        }
        // Clusters that were permitted earlier may not have been sent yet.
        let sent = clusters.client.and_then(|client| client.delivered().base());
        let unsent = clusters.to.diff_from(sent.unwrap_or(&clusters.from));
        let kept = self
            .clusters
            .keys()
            .filter_map(|name| clusters.from.get(name));
        let users = kept.chain(clusters.diff.upserts()).chain(unsent.upserts());
        let used = users.flat_map(|cluster| cx.facts(cluster).references_to(url));
        let used: BTreeSet<_> = used.collect();
        // A cluster with unknown references may refer to any load assignment.
        let any_unknown = self
            .clusters
            .keys()
            .any(|name| clusters.from.is_pending(name));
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
    /// Updates the clocks. Returns why the delay is over, if it is.
    fn advance(
        &mut self,
        cx: &Context<'_>,
        usage: Usage,
        is_held: bool,
        resumes: bool,
    ) -> Option<RemovalDelayEnd> {
        let clock = &mut self.clock;
        let limit = cx.times.max_removal_delay();
        // A reconnect does not start the grace period again.
        let is_held = is_held || (resumes && clock.due.is_none());
        if self.is_held && !is_held {
            // The last holder has just left, and requests that it routed may still be running.
            let end_of_grace = cx.now.saturating_add(cx.times.grace_period());
            clock.due = clock.due.max(Some(end_of_grace));
        }
        self.is_held = is_held;
        clock.due = clock.due.max(usage.until);

        // The limit for a silent client runs only while the server waits for nothing but its answer.
        let is_late = clock.since.is_some_and(|since| cx.has_passed(since, limit));
        if resumes {
            // The limit continues through a reconnect.
            clock.since = clock.since.or(usage.unanswered);
        } else if is_held || usage.is_nacked || usage.unanswered.is_none() {
            clock.since = None;
        } else if clock.since.is_none() {
            clock.since = usage.unanswered;
        }

        if is_held || resumes || usage.is_nacked {
            // The client may still route to the cluster, so no timer removes it.
            self.deadline = None;
            return None;
        }
        let answer_due = clock.since.map(|since| since.saturating_add(limit));
        let due = clock.due.max(answer_due).unwrap_or_default();
        self.deadline = Some(due);
        if cx.now < due {
            None
        } else if is_late {
            Some(RemovalDelayEnd::TimedOut)
        } else {
            Some(RemovalDelayEnd::Unreferenced)
        }
    }
}

fn reason(usage: Usage, holders: &Holders) -> RemovalDelay {
    let is_in_grace_period = usage.until.is_some() && !usage.drains;
    if usage.is_nacked {
        RemovalDelay::ReferencesNacked
    } else if usage.unanswered.is_some()
        || is_in_grace_period
        || holders.is_changing
        || holders.resumes
    {
        RemovalDelay::ReferencesChanging
    } else {
        RemovalDelay::Subscribed
    }
}

/// The names with each reason.
fn grouped<'a, R: PartialEq>(all: impl IntoIterator<Item = (&'a Name, R)>) -> Vec<(R, Vec<Name>)> {
    let mut groups: Vec<(R, Vec<Name>)> = Vec::new();
    for (name, reason) in all {
        match groups.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, names)) => names.push(name.clone()),
            None => groups.push((reason, alloc::vec![name.clone()])),
        }
    }
    groups
}
