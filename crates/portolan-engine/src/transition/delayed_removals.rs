//! Delays the removal of clusters and their endpoints while the client may have resources that refer to them.
//!
//! Suppose a publication removes `v1`, and moves the route configuration `main` from there to `v2`. With the default times:
//!
//! | time | event | `v1` stays because of | deadline |
//! |---|---|---|---|
//! | 0 s | `main` waits for `v2`. | the old `main`, one of the [`KeptReferrers`] | none |
//! | 1 s | The new `main` is permitted. | the old `main`, one of the [`FormerUsers`] | 61 s, for a silent client |
//! | 2 s | The client ACKs `main`. | requests that are still running | 7 s, the end of the grace period |

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, ResourceSet};

use super::changes::TypeChange;
use super::client_state::Status;
use super::context::{Context, Key};
use super::former_users::{FormerUsers, Usage};
use super::known_clusters::KnownClusters;
use super::plan::{Plan, RemovalDetails};
use super::reconnect::clocks::{PreviousClocks, RemovalClock};
use super::used_clusters::{KeptOfType, used_removed_clusters};
use crate::{RemovalDelay, RemovalDelayEnd};

/// How often a removed cluster is re-sent. The client NACKs it again if the response also has a new invalid cluster.
const MAX_RESENDS: u8 = 4;

/// The removed clusters and load assignments that the client keeps.
#[derive(Debug, Default)]
pub(super) struct DelayedRemovals {
    clusters: BTreeMap<Name, Removal>,
    /// Sorted.
    endpoints: Vec<Name>,
}

/// The planner's knowledge of the client before this plan.
#[derive(Clone, Copy)]
pub(super) struct ClientPast<'a> {
    pub(super) known_clusters: &'a KnownClusters,
    pub(super) previous_stream: &'a PreviousClocks,
}

impl DelayedRemovals {
    pub(super) fn is_empty(&self) -> bool {
        self.clusters.is_empty() && self.endpoints.is_empty()
    }

    pub(super) fn kept_cluster_count(&self) -> usize {
        self.clusters.len()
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

    /// Ends all delays.
    pub(super) fn clear(&mut self, cx: &Context<'_>, why: RemovalDelayEnd, plan: &mut Plan) {
        let names = core::mem::take(self).clusters.into_keys().collect();
        plan.removal_ended(cx.cluster_type.url(), names, why);
    }

    /// Decides which removals of clusters are delayed. New and changed clusters are sent with the first response.
    pub(super) fn plan_clusters(
        &mut self,
        cx: &Context<'_>,
        change: &TypeChange<'_>,
        kept: &KeptReferrers<'_>,
        former_users: &FormerUsers,
        past: ClientPast<'_>,
        plan: &mut Plan,
    ) {
        let url = change.url();
        let last_plan = core::mem::take(&mut self.clusters);
        let unknown_users = former_users.unknown_usage(cx);
        let mut reasons = BTreeMap::new();
        let mut ends = BTreeMap::new();
        // A member of a kept aggregate cluster comes up a second time, as such.
        let mut unvisited = Vec::from_iter(
            change
                .diff
                .removals()
                .iter()
                .map(|name| (name, Visit::Removed)),
        );
        while let Some((name, visit)) = unvisited.pop() {
            let mut removal = match last_plan.get(name) {
                Some(removal) => *removal,
                None => Removal::new(past.previous_stream.removal_clock(url, name)),
            };
            let usage = former_users.usage(cx, change.key(name), unknown_users);
            let mut end = removal.advance(cx, usage, kept.referrer_of(name));
            if visit == Visit::MemberOfAggregate {
                // The aggregate cluster passes requests to its member, even if the member's own delay is over.
                end = None;
                removal.deadline = None;
            }
            // These reasons end a delay regardless of its clocks, and also for a member of an aggregate cluster.
            if !change.was_subscribed(name) {
                end = Some(RemovalDelayEnd::Unsubscribed);
            } else if end.is_none() && cannot_stay(cx, name) {
                end = Some(RemovalDelayEnd::Overridden);
            } else if end.is_none()
                && let Some(cluster) = change.from.get(name)
                && past.known_clusters.was_never_active(cx, cluster)
            {
                // No connection uses the cluster. While it warms, Envoy ACKs no clusters, and requests none after a reconnect
                // (`ClusterManagerImpl::updateClusterCounts`).
                end = Some(RemovalDelayEnd::Unreferenced);
            }
            if let Some(end) = end {
                ends.insert(name, end);
                continue;
            }
            if self.clusters.contains_key(name) {
                // An earlier visit has kept the cluster and queued its members.
                continue;
            }

            // No later stream would know that it has to remove a cluster that the client does not list.
            let is_unlisted = change.client.is_some_and(|client| client.is_unlisted(name));
            if is_unlisted && removal.resends < MAX_RESENDS {
                removal.resends += 1;
                plan.resends.push(change.key(name));
            }
            self.clusters.insert(name.clone(), removal);
            reasons.insert(name, reason(usage, kept));
            if let Some(cluster) = change.from.get(name) {
                for member in cx.facts(cluster).references_to(url) {
                    if change.removes(member) {
                        unvisited.push((member, Visit::MemberOfAggregate));
                    }
                }
            }
        }
        self.report(cx, last_plan, &reasons, &ends, plan);
        plan.permit(url, change.keeping(&self.kept_clusters(change)));
    }

    /// The sorted names of the removed clusters that remain in the permitted set.
    fn kept_clusters(&self, change: &TypeChange<'_>) -> Vec<Name> {
        let mut kept = Vec::new();
        if self.clusters.is_empty() {
            return kept;
        }
        for name in change.diff.removals() {
            // A client that keeps one removed cluster also keeps those that it did not subscribe to, so that clients with other
            // names share the set.
            if self.clusters.contains_key(name) || !change.was_subscribed(name) {
                kept.push(name.clone());
            }
        }
        kept
    }

    /// Reports the delays that began, ended or changed since the last plan. `reasons` has the same keys as `self.clusters`.
    fn report(
        &mut self,
        cx: &Context<'_>,
        mut last_plan: BTreeMap<Name, Removal>,
        reasons: &BTreeMap<&Name, RemovalDelay>,
        ends: &BTreeMap<&Name, RemovalDelayEnd>,
        plan: &mut Plan,
    ) {
        let mut began = NamesByReason::new();
        let mut changed = NamesByReason::new();
        for ((name, removal), &reason) in self.clusters.iter_mut().zip(reasons.values()) {
            if last_plan.remove(name).is_none() {
                began.add(reason, name);
            }
            // Most plans leave the details unchanged, and must not repeat the event.
            let details = removal.details(reason);
            if removal.shown != Some(details) {
                removal.shown = Some(details);
                changed.add(details, name);
            }
        }
        let mut ended = NamesByReason::new();
        for name in last_plan.keys() {
            // A delay without a recorded end is over because the cluster is published again.
            let why = ends.get(name).copied().unwrap_or(RemovalDelayEnd::Restored);
            ended.add(why, name);
        }

        let url = cx.cluster_type.url();
        for (why, names) in began.groups {
            plan.removal_delayed(url, names, why);
        }
        for (why, names) in ended.groups {
            plan.removal_ended(url, names, why);
        }
        for (details, names) in changed.groups {
            plan.removal_waits(url, names, details, cx.now);
        }
    }

    /// Delays the removal of a load assignment while the client may have a cluster that refers to it. If this cluster is
    /// warming, it would otherwise become active without endpoints.
    pub(super) fn plan_endpoints(
        &mut self,
        cx: &Context<'_>,
        clusters: &TypeChange<'_>,
        endpoints: &TypeChange<'_>,
        is_resuming: bool,
        plan: &mut Plan,
    ) {
        let url = endpoints.url();
        let last_plan = core::mem::take(&mut self.endpoints);
        if !endpoints.has_removals() {
            return;
        }
        // Clusters that were permitted earlier may not have been sent yet.
        let sent = clusters.client.and_then(|client| client.delivered().base());
        let unsent = clusters.to.diff_from(sent.unwrap_or(&clusters.from));
        let kept = self
            .clusters
            .keys()
            .filter_map(|name| clusters.from.get(name));
        // The client may still warm each of these clusters, and then needs its endpoints.
        let mut used = BTreeSet::new();
        for cluster in kept.chain(clusters.diff.upserts()).chain(unsent.upserts()) {
            used.extend(cx.facts(cluster).references_to(url));
        }
        // A cluster with unknown references may refer to any load assignment.
        let keeps_unknown_cluster = self
            .clusters
            .keys()
            .any(|name| clusters.from.is_pending(name));
        let permitted_clusters = plan.permitted.set(clusters.url()).unwrap_or(clusters.to);

        for name in endpoints.diff.removals() {
            // An unchanged cluster may still be warming if the last plan kept its endpoints, and so may any cluster of a
            // reconnecting client, regardless of when the client requests endpoints.
            let may_be_warming = is_resuming || last_plan.binary_search(name).is_ok();
            let stays = keeps_unknown_cluster
                || used.contains(name)
                || (may_be_warming
                    && permitted_clusters.refers_to(cx.config.references(), url, name));
            if stays {
                self.endpoints.push(name.clone());
            }
        }
        plan.permit(url, endpoints.keeping(&self.endpoints));
    }
}

/// Why a plan looks at a removed cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Visit {
    Removed,
    MemberOfAggregate,
}

/// The referrers that the client keeps although the publication changes or removes them.
#[derive(Debug)]
pub(super) struct KeptReferrers<'a> {
    /// The removed clusters to which they refer.
    clusters: BTreeSet<Name>,
    /// The references of one of them are unknown.
    has_unknown_references: bool,
    /// Some of them belong to a delayed unit, and not to a draining listener.
    has_delayed_unit: bool,
    /// The client reconnects, and may have referrers that it has not requested yet.
    is_resuming: bool,
    /// The client's clusters from the previous stream, if they are known.
    resumed_clusters: Option<&'a ResourceSet>,
}

impl<'a> KeptReferrers<'a> {
    pub(super) fn new(
        has_delayed_unit: bool,
        is_resuming: bool,
        resumed_clusters: Option<&'a ResourceSet>,
    ) -> Self {
        Self {
            clusters: BTreeSet::new(),
            has_unknown_references: false,
            has_delayed_unit,
            is_resuming,
            resumed_clusters,
        }
    }

    /// Adds the previous versions of these referrers, without the references for which `is_deleted` holds.
    pub(super) fn add(
        &mut self,
        cx: &Context<'_>,
        clusters: &TypeChange<'_>,
        kept: &[KeptOfType<'_>],
        is_deleted: impl Fn(&Key, &Name) -> bool,
    ) {
        for KeptOfType { change, names } in kept {
            self.has_unknown_references |= names.iter().any(|name| change.from.is_pending(name));
        }
        self.clusters
            .append(&mut used_removed_clusters(cx, clusters, kept, is_deleted));
    }

    fn referrer_of(&self, cluster: &Name) -> Referrer {
        let is_kept = self.has_unknown_references || self.clusters.contains(cluster);
        match (is_kept, self.unrequested_may_refer_to(cluster)) {
            (false, false) => Referrer::None,
            (true, false) => Referrer::Kept,
            (false, true) => Referrer::Unrequested,
            (true, true) => Referrer::KeptAndUnrequested,
        }
    }

    /// Whether a reconnecting client may have a resource that refers to the cluster, and has not requested it yet.
    fn unrequested_may_refer_to(&self, cluster: &Name) -> bool {
        if !self.is_resuming {
            return false;
        }
        match self.resumed_clusters {
            // A resource from the previous stream can only use the clusters from there.
            Some(resumed) => resumed.held(cluster).is_some(),
            None => true,
        }
    }
}

/// The resources outside of the publication through which the client may still route to a removed cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Referrer {
    /// Only the clocks and a NACK can delay the removal.
    None,
    /// One of the [`KeptReferrers`]. The grace period starts when the last one leaves.
    Kept,
    /// A resource from the previous stream that the reconnecting client has not requested yet. It only stops the removal, and
    /// leaves the clocks of that stream running.
    Unrequested,
    KeptAndUnrequested,
}

/// The delayed removal of one cluster.
#[derive(Clone, Copy, Debug, Default)]
struct Removal {
    clock: RemovalClock,
    /// One of the [`KeptReferrers`] referred to the cluster at the last plan. The grace period starts when none does.
    has_kept_referrer: bool,
    /// `None` while a kept referrer or a NACK delays the removal.
    deadline: Option<Duration>,
    /// How often the cluster was re-sent so that the client lists it.
    resends: u8,
    /// The content of the last event.
    shown: Option<RemovalDetails>,
}

impl Removal {
    /// Continues with the clock of the previous stream, if that has delayed the removal too.
    fn new(restored: Option<RemovalClock>) -> Self {
        Self {
            clock: restored.unwrap_or_default(),
            ..Self::default()
        }
    }

    /// Updates the clocks. Returns why the delay is over, if it is.
    fn advance(
        &mut self,
        cx: &Context<'_>,
        usage: Usage,
        referrer: Referrer,
    ) -> Option<RemovalDelayEnd> {
        let clock = &mut self.clock;
        let has_kept_referrer = match referrer {
            Referrer::None => false,
            Referrer::Kept | Referrer::KeptAndUnrequested => true,
            // A reconnect does not restart a grace period. If none has started, it starts after the client's requests.
            Referrer::Unrequested => clock.due.is_none(),
        };
        if self.has_kept_referrer && !has_kept_referrer {
            // The last one has just left, and requests that it routed may still be running.
            let end_of_grace = cx.now.saturating_add(cx.times.grace_period());
            clock.due = clock.due.max(Some(end_of_grace));
        }
        self.has_kept_referrer = has_kept_referrer;
        clock.due = clock.due.max(usage.until);

        // The limit for a silent client runs only while the server waits for nothing but its answer.
        let limit = cx.times.max_removal_delay();
        let is_late = clock.since.is_some_and(|since| cx.has_passed(since, limit));
        let awaits_only_answer =
            usage.unanswered.is_some() && !has_kept_referrer && !usage.is_nacked;
        // The limit also continues through a reconnect.
        let is_reconnecting = matches!(
            referrer,
            Referrer::Unrequested | Referrer::KeptAndUnrequested
        );
        if awaits_only_answer || is_reconnecting {
            clock.since = clock.since.or(usage.unanswered);
        } else {
            clock.since = None;
        }

        if referrer != Referrer::None || usage.is_nacked {
            // The client may still route to the cluster, so no timer removes it.
            self.deadline = None;
            return None;
        }
        // Both clocks must have run out. If neither has started, nothing has used the cluster, and it is due immediately.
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

    fn details(&self, reason: RemovalDelay) -> RemovalDetails {
        // Before the ACK, the deadline is only the limit for a silent client, and not the expected time of the removal.
        let awaits_answer = self.clock.since.is_some();
        let deadline = if awaits_answer { None } else { self.deadline };
        RemovalDetails { reason, deadline }
    }
}

/// Whether a removed cluster must not stay, even if the client uses it. `backends` then counts it as replaced, which can end waits.
pub(super) fn cannot_stay(cx: &Context<'_>, name: &Name) -> bool {
    let Some(clusters) = cx.clusters() else {
        return false;
    };
    if clusters.status(name, None) == Status::Nacked {
        // The client would NACK each further response with the cluster.
        return true;
    }
    // If the publication still refers to the cluster, the publisher wants it to be unreachable.
    for referrer in cx.referrers_of(clusters.url(), name) {
        if !referrer.reference().is_needed() {
            continue;
        }
        let url = referrer.type_url();
        let resource = referrer.resource();
        if cx
            .requested(url)
            .is_some_and(|client| client.subscription().covers(resource))
        {
            return true;
        }
        // Envoy will subscribe to a route configuration that a listener refers to (the constructor of `RdsRouteConfigSubscription`).
        if clusters.is_wildcard() && cx.referrers_of(url, resource.name()).next().is_some() {
            return true;
        }
    }
    false
}

fn reason(usage: Usage, kept: &KeptReferrers<'_>) -> RemovalDelay {
    // A NACK comes first, because someone has to correct the configuration.
    if usage.is_nacked {
        return RemovalDelay::ReferencesNacked;
    }
    let is_in_grace_period = usage.until.is_some() && !usage.drains;
    let awaits_referrers = usage.unanswered.is_some() || kept.has_delayed_unit || kept.is_resuming;
    if awaits_referrers || is_in_grace_period {
        return RemovalDelay::ReferencesChanging;
    }
    // Only a draining listener or its routes are left.
    RemovalDelay::Subscribed
}

/// Collects names for one event per reason, in the order in which the reasons first occur.
struct NamesByReason<R> {
    groups: Vec<(R, Vec<Name>)>,
}

impl<R: PartialEq> NamesByReason<R> {
    fn new() -> Self {
        Self { groups: Vec::new() }
    }

    fn add(&mut self, reason: R, name: &Name) {
        match self.groups.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, names)) => names.push(name.clone()),
            None => self.groups.push((reason, alloc::vec![name.clone()])),
        }
    }
}
