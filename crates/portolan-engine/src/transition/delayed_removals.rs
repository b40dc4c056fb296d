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
            .is_some_and(|of| of.subscription().covers(resource));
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
        (holders, users): (&Holders, &FormerUsers),
        restored: &BTreeMap<Key, RemovalClock>,
        plan: &mut Plan,
    ) {
        let (url, removed) = (change.url(), change.diff.removals());
        let mut previous = core::mem::take(&mut self.clusters);
        let unknown = users.usage(cx, None, Usage::default());
        let (mut reasons, mut ends) = (BTreeMap::new(), BTreeMap::new());
        let mut ahead: Vec<_> = removed.iter().map(|name| (name, false)).collect();
        // A member of a kept aggregate cluster comes up a second time, and then stays even if its own delay is over.
        while let Some((name, is_member)) = ahead.pop() {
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
                (end, removal.deadline) = (None, None);
            }
            let end = match end {
                _ if !change.was_subscribed(name) => Some(RemovalDelayEnd::Unsubscribed),
                None if cannot_stay(cx, name) => Some(RemovalDelayEnd::Overridden),
                end => end,
            };
            if let Some(end) = end {
                ends.insert(name, end);
            } else if !self.clusters.contains_key(name) {
                // No later stream would know that it has to remove a cluster that the client does not list.
                let is_unlisted = change.client.is_some_and(|of| of.is_unlisted(name));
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
                    .flat_map(|of| cx.facts(of).references_to(url));
                let members = members.filter(|member| removed.binary_search(member).is_ok());
                ahead.extend(members.map(|member| (member, true)));
            }
        }
        let details = self.new_details(&reasons);
        reasons.retain(|name, _| previous.remove(*name).is_none());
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
        // A client that keeps one removed cluster also keeps those that it did not subscribe to, so that clients with other
        // names share the set.
        let is_kept =
            |name: &&Name| self.clusters.contains_key(*name) || !change.was_subscribed(name);
        let kept = removed
            .iter()
            .filter(|name| !self.clusters.is_empty() && is_kept(name));
        plan.permit(url, change.keeping(&Vec::from_iter(kept.cloned())));
    }

    /// The clusters whose reason or deadline changed since the last event, by these details.
    fn new_details(
        &mut self,
        reasons: &BTreeMap<&Name, RemovalDelay>,
    ) -> Vec<(Details, Vec<Name>)> {
        // Both maps have the same keys.
        let all = self.clusters.iter_mut().zip(reasons.values());
        grouped(all.filter_map(|((name, removal), reason)| {
            // Before the ACK, the deadline is only the limit for a silent client.
            let details = (
                *reason,
                removal.deadline.filter(|_| removal.clock.since.is_none()),
            );
            (removal.shown.replace(details) != Some(details)).then_some((name, details))
        }))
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
    /// Updates the clocks. Returns why the delay is over, if it is.
    fn advance(
        &mut self,
        cx: &Context<'_>,
        usage: Usage,
        is_held: bool,
        resumes: bool,
    ) -> Option<RemovalDelayEnd> {
        let (clock, limit) = (&mut self.clock, cx.times.max_removal_delay());
        // A reconnect does not start the grace period again.
        let is_held = is_held || (resumes && clock.due.is_none());
        if core::mem::replace(&mut self.is_held, is_held) && !is_held {
            clock.due = clock
                .due
                .max(Some(cx.now.saturating_add(cx.times.grace_period())));
        }
        clock.due = clock.due.max(usage.until);
        // The limit for a silent client runs only while the server waits for nothing but its answer.
        let is_late = clock.since.is_some_and(|since| cx.has_passed(since, limit));
        clock.since = match resumes {
            true => clock.since.or(usage.unanswered),
            false if is_held || usage.is_nacked => None,
            false => usage.unanswered.map(|since| clock.since.unwrap_or(since)),
        };
        let unanswered = clock.since.map(|since| since.saturating_add(limit));
        let due = clock.due.max(unanswered).unwrap_or_default();
        let has_deadline = !is_held && !resumes && !usage.is_nacked;
        self.deadline = has_deadline.then_some(due);
        self.deadline
            .filter(|due| *due <= cx.now)
            .map(|_| match is_late {
                true => RemovalDelayEnd::TimedOut,
                false => RemovalDelayEnd::Unreferenced,
            })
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
        match groups.iter_mut().find(|(of, _)| *of == reason) {
            Some((_, names)) => names.push(name.clone()),
            None => groups.push((reason, alloc::vec![name.clone()])),
        }
    }
    groups
}
