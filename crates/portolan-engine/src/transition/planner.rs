use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{
    Draining, Name, Publication, ResourceSet, Selection, Snapshot, TypeUrl, Version, View,
};

use super::changes::{Change, keeps_needed};
use super::context::{Context, is_cluster, may_refer};
use super::delayed_removals::{DelayedRemovals, Holders};
use super::delayed_updates::DelayedUpdates;
use super::draining::Drains;
use super::former_users::FormerUsers;
use super::plan::Plan;
use super::resume::{Delayable, Resume};
use super::routes_first::RoutesFirst;
use super::size::is_oversized;
use super::units::{self, replaced};
use super::{Claim, ClientState, Clocks, empty_clusters, resumed_resources};
use crate::{Event, Nonce, RemovalDelayEnd, Scope, SessionConfig};

/// The progress of one stream from one publication to the next.
#[derive(Debug, Default)]
pub(crate) struct Planner {
    /// `None` if safe transitions do not apply to the stream. The planner then delays nothing.
    config: Option<Arc<SessionConfig>>,
    permitted: Permitted,
    updates: DelayedUpdates,
    removals: DelayedRemovals,
    users: FormerUsers,
    drains: Drains,
    resume: Resume,
    routes_first: RoutesFirst,
    /// The clocks of the previous stream, until the client has requested all its types.
    restored: Option<Box<Clocks>>,
    /// The [urgency](Publication::urgency) of the last publication.
    urgency: Option<u64>,
    /// The next plan ends all delays. So do the following ones until the client has requested clusters.
    is_overridden: bool,
    /// The earliest time at which a delay of the last plan may end.
    deadline: Option<Duration>,
}

/// The snapshot from which the next plan starts.
#[derive(Debug, Default)]
enum Permitted {
    /// The client's clusters are unknown.
    #[default]
    Unknown,
    /// A transition is in progress.
    Part(Snapshot),
    /// The whole publication.
    All(Snapshot),
}

impl Planner {
    pub(crate) fn new(config: &Arc<SessionConfig>, scope: &Scope) -> Self {
        let applies = matches!(scope, Scope::Aggregated) && config.transitions().safe().is_some();
        Self {
            config: applies.then(|| Arc::clone(config)),
            ..Self::default()
        }
    }

    /// Handles the first request for a type.
    pub(crate) fn add_type(&mut self, client: &dyn ClientState, claim: Claim) {
        if self.config.is_none() {
            return;
        }
        if is_cluster(client.resource_type()) && claim != Claim::Nothing && !client.is_wildcard() {
            self.routes_first = RoutesFirst::Reconnected;
        }
        self.resume.add(client.url(), claim);
    }

    /// Notes that the client NACKed listeners or scopes on its previous stream. It may combine two configurations, so no unit
    /// waits while it reconnects.
    pub(crate) fn note_earlier_nack(&mut self) {
        self.updates.has_given_up = true;
    }

    /// Whether the client requested a type since the last plan. It may have resources that must not be removed yet.
    pub(crate) fn has_new_type(&self) -> bool {
        self.resume.has_new_claim()
    }

    /// Ends all delays if an urgent publication is new to the client.
    pub(crate) fn note_publication(&mut self, publication: &Publication) {
        let urgency = publication.urgency();
        self.is_overridden |= self
            .urgency
            .map_or_else(|| publication.is_urgent(), |seen| seen < urgency);
        self.urgency = self.urgency.max(Some(urgency));
    }

    /// Continues from a publication that did not affect the client. Its changes are over, and must not start a transition.
    pub(crate) fn pass_over(&mut self, skipped: &Snapshot) {
        if let Permitted::All(permitted) = &mut self.permitted {
            permitted.clone_from(skipped);
        }
    }

    /// Makes the next plan permit the whole publication.
    pub(crate) fn end_delays(&mut self) {
        self.is_overridden = true;
    }

    /// Decides which part of `target` the server may send now. Returns `None` if there is no transition.
    pub(crate) fn plan(
        &mut self,
        client: &[impl ClientState],
        target: &Snapshot,
        view: &dyn View,
        now: Duration,
    ) -> Option<Plan> {
        let needs_plan = self.has_new_type() || self.is_overridden;
        if self.config.is_none() || (!needs_plan && self.skip_to(client, target)) {
            return None;
        }
        let config = self.config.clone()?;
        let cx = &Context::new(&config, client, target, now)?;
        let mut plan = Plan::new(target);
        if self.is_overridden {
            (self.resume, self.routes_first) = Default::default();
            self.is_overridden = cx.clusters().is_none();
            self.step_aside(cx, &mut plan);
        } else {
            self.plan_transition(cx, view, &mut plan);
        }
        if cx.clusters().is_some() && !self.resume.is_running(now) && !self.resume.is_paused() {
            (self.restored, self.updates.has_given_up) = (None, false);
        }
        self.set_deadline(cx);
        Some(plan)
    }

    fn plan_transition(&mut self, cx: &Context<'_>, view: &dyn View, plan: &mut Plan) {
        let has_new_type = self.has_new_type();
        let delayable = match has_new_type {
            true => self.read_claims(cx, view),
            false => Delayable::All,
        };
        if delayable == Delayable::Nothing {
            return self.step_aside(cx, plan);
        }
        let Some(clusters) = self.cluster_change(cx).filter(|_| !self.resume.is_paused()) else {
            self.updates.clear(cx, true, plan);
            self.clear_removals(cx, RemovalDelayEnd::Unsubscribed, plan);
            self.permitted = Permitted::Unknown;
            return;
        };
        let mut changes = self.referrer_changes(cx, has_new_type);
        match delayable {
            Delayable::All | Delayable::IntactUnits => {
                self.plan_updates(cx, (&clusters, &changes), delayable, plan)
            }
            _ => self.updates.clear(cx, false, plan),
        }
        changes.retain(|change| !change.client.is_some_and(|of| self.resume.is_unknown(of)));
        self.plan_removals(cx, &clusters, &changes, plan);
        if is_oversized(cx, &plan.permitted) {
            self.step_aside(cx, plan);
        }
    }

    /// Ends a turn that sent `permitted`, completely unless changes are paced. Returns whether another plan is needed.
    pub(crate) fn end_turn(
        &mut self,
        client: &[impl ClientState],
        permitted: &Snapshot,
        is_paced: bool,
        now: Duration,
    ) -> bool {
        let is_planning =
            matches!(self.permitted, Permitted::Part(_)) || self.routes_first.awaits_acks();
        if !is_planning && !self.users.needs_review(now) {
            return false;
        }
        let config = self.config.clone();
        let context = |config| Context::new(config, client, permitted, now);
        let Some(cx) = &config.as_deref().and_then(context) else {
            return false;
        };
        let has_ack = self.users.review(cx, !is_paced);
        (has_ack && self.is_delaying())
            || self.updates.is_outdated(cx)
            || self.routes_first.is_outdated(cx)
    }

    /// Whether the whole response for `client[at]` is delayed, because it would remove resources that the client uses.
    pub(crate) fn delays_type(
        &mut self,
        client: &[impl ClientState],
        at: usize,
        permitted: &Snapshot,
        now: Duration,
    ) -> bool {
        if self.resume.is_paused() {
            return true;
        }
        let state: &dyn ClientState = &client[at];
        if self.routes_first != RoutesFirst::No && is_cluster(state.resource_type()) {
            let context = |config| Context::new(config, client, permitted, now);
            let cx = self.config.as_deref().and_then(context);
            return cx.is_some_and(|cx| self.routes_first.delays(&cx, state));
        }
        // The server cannot send the previous versions of the delayed resources.
        !self.updates.waits.is_empty() && self.resume.is_unknown(state)
    }

    /// Whether the resource is delayed. The server must not report such a resource as missing.
    pub(crate) fn delays(&self, url: &TypeUrl, name: &Name) -> bool {
        self.updates.waits.contains(&(url.clone(), name.clone()))
    }

    /// Whether subscribed parts of the publication are delayed.
    pub(crate) fn is_delaying(&self) -> bool {
        self.updates.any_subscribed() || !self.removals.is_empty() || self.drains.keeps_routes()
    }

    /// Reports the clusters that lose their endpoints by the new and changed resources of a response for `client[at]`.
    pub(crate) fn emptied_clusters(
        &self,
        client: &[impl ClientState],
        at: usize,
        fresh: &Selection,
        permitted: &Snapshot,
    ) -> Option<Event> {
        let url = Some(client[at].resource_type().url());
        let mut before = client[..at].iter();
        let clusters = before.find(|of| of.resource_type().resent_child() == url)?;
        let references = self.config.as_ref()?.references();
        empty_clusters::emptied(clusters, fresh, permitted, references)
    }

    /// The version of the route configurations that the client may request. If the stream ends now, the client may have
    /// a listener or scope that lacks one of them. Returns `None` if they may refer to a cluster in a response after `read`.
    pub(crate) fn permitted_routes(
        &self,
        client: &[impl ClientState],
        read: Option<Nonce>,
    ) -> Option<Version> {
        if !self.updates.warming.is_proven(client, read) {
            return None;
        }
        let url = self
            .config
            .as_ref()?
            .type_with(Draining::KeepsSubscription)?;
        let mut sent = client.iter().filter(|of| of.delivered().base().is_some());
        let is_sent = sent.any(|of| of.resource_type().url() == url);
        let previous = self.resume.routes.as_ref().filter(|_| !is_sent);
        previous
            .or_else(|| Some(self.permitted()?.set(url)?.version()))
            .cloned()
    }

    /// Sets the [permitted routes](Self::permitted_routes) of the client's previous stream.
    pub(crate) fn restore_routes(&mut self, version: Option<Version>) {
        self.resume.routes = version;
    }

    /// The clocks of the running delays, including those of the previous stream that this one has not taken over yet.
    pub(crate) fn clocks(&self) -> Clocks {
        let mut clocks = self.restored.as_deref().cloned().unwrap_or_default();
        if !self.updates.waits.is_empty() {
            clocks.waits = self.updates.waits.clone();
        }
        let mut types = self.config.iter().flat_map(|config| config.types().iter());
        if let Some(clusters) = types.find(|of| is_cluster(of)) {
            let own = self.removals.clocks();
            let own = own.map(|(name, clock)| ((clusters.url().clone(), name.clone()), clock));
            clocks.removals.extend(own.chain(self.drains.clocks()));
        }
        clocks
    }

    /// Sets the [clocks](Self::clocks) of the client's previous stream.
    pub(crate) fn restore_clocks(&mut self, clocks: Option<Box<Clocks>>) {
        self.restored = clocks.filter(|_| self.config.is_some());
    }

    /// The resources whose removal the previous stream delayed.
    pub(crate) fn restored_removals(&self, url: &TypeUrl) -> impl Iterator<Item = &Name> {
        let keys = self.restored.iter().flat_map(|of| of.removals.keys());
        keys.filter_map(move |(of, name)| (of == url).then_some(name))
    }

    /// The snapshot of the last plan.
    fn permitted(&self) -> Option<&Snapshot> {
        match &self.permitted {
            Permitted::Unknown => None,
            Permitted::Part(snapshot) | Permitted::All(snapshot) => Some(snapshot),
        }
    }

    /// When to call [`expire`](Self::expire).
    pub(crate) fn deadline(&self) -> Option<Duration> {
        let deadlines = [self.deadline, self.routes_first.deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Returns once for each deadline that it has passed, so that another plan is needed.
    pub(crate) fn expire(&mut self, now: Duration) -> bool {
        let was_resuming = self.resume.deadline().is_some();
        self.resume.expire(now);
        if was_resuming && self.resume.deadline().is_none() {
            (self.restored, self.updates.has_given_up) = (None, false);
        }
        self.deadline.take_if(|at| *at <= now).is_some() || self.routes_first.expire(now)
    }

    /// Permits all of `target` if no transition is in progress and none is needed: referrers are unchanged, and no cluster
    /// or load assignment was removed. This is true for most publications.
    fn skip_to(&mut self, client: &[impl ClientState], target: &Snapshot) -> bool {
        let Some(state) = client.iter().find(|of| is_cluster(of.resource_type())) else {
            return !self.resume.has_claims();
        };
        let clusters = state.resource_type();
        let (Permitted::All(permitted), Some(config)) = (&mut self.permitted, &self.config) else {
            return false;
        };
        if permitted.id() == target.id() {
            return true;
        }
        let is_harmless = target.all_changed_sets(permitted, |url, from, to| {
            match url == clusters.url() || Some(url) == clusters.resent_child() {
                true if state.subscription().is_wildcard() => to.keeps_all_of(from),
                true => keeps_needed(client, url, from, to),
                false => !may_refer(&config.types().get(url), clusters),
            }
        });
        if is_harmless {
            *permitted = target.clone();
        }
        is_harmless
    }

    /// Continues from the resources that a reconnecting client has. Returns what the server may still delay.
    fn read_claims(&mut self, cx: &Context<'_>, view: &dyn View) -> Delayable {
        let mut delayable = Delayable::All;
        let listeners = cx.config.type_with(Draining::KeepsVersion);
        for (client, has_any, set) in self.resume.read_claims(cx, view) {
            if is_cluster(client.resource_type()) {
                if set.is_none() {
                    return Delayable::Nothing;
                }
                // Until now, the delayed resources only waited for this request.
                self.updates.waits.restart(cx.now);
            } else if cx.is_referrer(client.resource_type()) {
                if set.is_none() {
                    self.users.add_unknown(cx, client.url());
                }
                // Unknown resources are replaced now, and so were those of a unit that did not wait. The new type may have
                // other parts of their units. A client without any resource of a type has a listener that waits for them.
                let is_replaced = set.is_none() && !self.resume.is_unknown(client);
                let is_awaited =
                    !has_any && client.is_wildcard() && Some(client.url()) != listeners;
                delayable = delayable.max(
                    match self.updates.has_given_up || is_replaced || is_awaited {
                        true => Delayable::Removals,
                        false => Delayable::IntactUnits,
                    },
                );
            }
            let Some(set) = set else { continue };
            let others = self.permitted().cloned().unwrap_or_else(|| {
                let types = cx.types.iter();
                cx.target.with_sets(
                    types.filter_map(|of| Some((of.url().clone(), of.delivered().base()?.clone()))),
                )
            });
            self.permitted = Permitted::Part(others.with_sets([(client.url().clone(), set)]));
        }
        delayable
    }

    /// The change of the client's clusters, if they are known. It is empty before a reconnecting client requests them.
    fn cluster_change<'a>(&self, cx: &Context<'a>) -> Option<Change<'a>> {
        if let Some(client) = cx.clusters() {
            return Change::of(cx, client, self.permitted());
        }
        let url = cx.cluster_type.url();
        let is_expected = |to: &&ResourceSet| !to.is_empty() && self.resume.expects_clusters(cx);
        Change::new(cx, url, cx.target.set(url).filter(is_expected)?.clone())
    }

    /// The change of the load assignments. A client that keeps a removed cluster may request them only later.
    fn endpoint_change<'a>(&self, cx: &Context<'a>) -> Option<Change<'a>> {
        if let Some(client) = cx.endpoints() {
            return Change::of(cx, client, self.permitted());
        }
        let permitted = self.permitted().filter(|_| !self.removals.is_empty())?;
        Change::new(
            cx,
            cx.endpoint_type,
            permitted.set(cx.endpoint_type)?.clone(),
        )
    }

    /// The changes of all types that may refer to clusters. Requested types come first, in rank order.
    fn referrer_changes<'a>(&self, cx: &Context<'a>, has_new_type: bool) -> Vec<Change<'a>> {
        let of_requested = |client| match self.resume.is_unknown(client) {
            true => Change::new(cx, client.url(), ResourceSet::empty()),
            false => Change::of_referrers(cx, client, self.permitted()),
        };
        let mut changes: Vec<_> = cx.referrers().filter_map(of_requested).collect();
        let is_unrequested = |url: &TypeUrl| cx.is_unrequested_referrer(url);
        let is_first = has_new_type || self.permitted().is_none();
        if self.resume.clusters().is_some() || (cx.clusters().is_none() && is_first) {
            for (url, to) in cx.target.sets().filter(|(url, _)| is_unrequested(url)) {
                let mut from = to.edit();
                for name in self.resume.with_new_clusters(cx, url) {
                    from.remove(name);
                }
                changes.extend(Change::new(cx, url, from.finish()));
            }
        } else if let Some(permitted) = self.permitted() {
            cx.target.all_changed_sets(permitted, |url, from, _| {
                if is_unrequested(url) {
                    changes.extend(Change::new(cx, url, from.clone()));
                }
                true
            });
        }
        changes
    }

    /// Decides which units wait for their clusters.
    fn plan_updates(
        &mut self,
        cx: &Context<'_>,
        (clusters, changes): (&Change<'_>, &[Change<'_>]),
        delayable: Delayable,
        plan: &mut Plan,
    ) {
        let endpoints = self.endpoint_change(cx);
        let (resume, nothing) = (&self.resume, Clocks::default());
        let units = || {
            // The types of a reconnecting client arrive one by one, and each has to see all changes of clusters.
            let had = resume
                .clusters()
                .filter(|_| delayable == Delayable::IntactUnits)
                .unwrap_or(&clusters.from);
            let knowledge = resume.knowledge(cx, changes);
            units::divide(
                cx,
                changes,
                replaced(cx, clusters, had, endpoints),
                knowledge,
            )
        };
        let restored = &self.restored.as_deref().unwrap_or(&nothing).waits;
        self.updates.plan(
            cx,
            changes,
            (resume.is_running(cx.now), restored),
            units,
            plan,
        );
    }

    /// Permits the referrers, and then plans the removals that depend on them.
    fn plan_removals(
        &mut self,
        cx: &Context<'_>,
        clusters: &Change<'_>,
        changes: &[Change<'_>],
        plan: &mut Plan,
    ) {
        let resumes = self.resume.is_running(cx.now);
        let restored = self.restored.take();
        let nothing = Clocks::default();
        let clocks = restored.as_deref().unwrap_or(&nothing);
        let mut holders = Holders {
            resumes,
            is_changing: !self.updates.waits.is_empty(),
            ..Holders::default()
        };
        self.users.review(cx, false);
        let mut is_keeping = false;
        for change in changes {
            let kept = self.plan_referrers(cx, clusters, change, clocks, plan);
            is_keeping |= !kept.is_empty();
            for name in kept.iter().filter(|_| !clusters.diff.removals().is_empty()) {
                holders.is_unknown |= change.from.is_pending(name);
                holders
                    .clusters
                    .extend(change.previous_clusters(cx, clusters, name));
            }
        }
        if clusters.client.is_some() {
            self.removals.plan_clusters(
                cx,
                clusters,
                (&holders, &self.users),
                &clocks.removals,
                plan,
            );
            if let Some(endpoints) = self.endpoint_change(cx) {
                self.removals
                    .plan_endpoints(cx, clusters, &endpoints, resumes, plan);
            }
        } else if holders.is_changing && !self.updates.has_given_up {
            resumed_resources::keep_endpoints(cx, plan);
        }
        self.restored = restored;
        let is_over = clusters.client.is_some()
            && self.updates.waits.is_empty()
            && !self.is_delaying()
            && !is_keeping;
        self.permitted = match is_over {
            true => Permitted::All(plan.permitted.clone()),
            false => Permitted::Part(plan.permitted.clone()),
        };
    }

    /// Permits a set for one type of referrers. Returns the sorted names that keep their previous state.
    fn plan_referrers(
        &mut self,
        cx: &Context<'_>,
        clusters: &Change<'_>,
        change: &Change<'_>,
        restored: &Clocks,
        plan: &mut Plan,
    ) -> Vec<Name> {
        let mut kept: Vec<_> = self.updates.waits.names(change.url()).cloned().collect();
        let removed = change.diff.removals().iter();
        let used = removed.filter(|name| self.users.is_used_after_nack(cx, change.key(name)));
        let used: Vec<_> = used.cloned().collect();
        match (change.client, change.resource_type.draining()) {
            (Some(client), Draining::KeepsSubscription) => {
                kept.extend(self.drains.plan_routes(
                    cx,
                    client,
                    (change, &used),
                    &restored.removals,
                    plan,
                ));
            }
            _ => kept.extend(used),
        }
        kept.sort_unstable();
        kept.dedup();
        let permitted = change.keeping(&kept);
        self.users.add(cx, change, &permitted);
        plan.permit(change.url(), permitted);
        let Some(client) = change.client else {
            return kept;
        };
        plan.events
            .extend(empty_clusters::referenced(cx, change, &kept));
        // The rest of a NACKed response may be valid after a part of it was removed or replaced. Without a new answer, it
        // would delay the removal of clusters until the end of the stream. No other case needs this answer (C-111).
        if !clusters.diff.removals().is_empty() {
            let exists = |name: &Name| change.to.held(name).is_some() && change.is_subscribed(name);
            for name in client.unreplaced().left_behind(exists) {
                plan.resends.push((change.url().clone(), name));
            }
        }
        kept
    }

    /// Ends all delays, and permits the whole publication as ordered transitions do.
    fn step_aside(&mut self, cx: &Context<'_>, plan: &mut Plan) {
        self.updates.clear(cx, false, plan);
        self.clear_removals(cx, RemovalDelayEnd::Overridden, plan);
        plan.permitted = cx.target.clone();
        self.permitted = match cx.clusters() {
            Some(_) => Permitted::All(cx.target.clone()),
            None => Permitted::Unknown,
        };
    }

    fn clear_removals(&mut self, cx: &Context<'_>, why: RemovalDelayEnd, plan: &mut Plan) {
        core::mem::take(&mut self.removals).clear(cx, why, plan);
        self.drains.clear(why, plan);
        self.users = FormerUsers::default();
    }

    fn set_deadline(&mut self, cx: &Context<'_>) {
        let deadlines = [
            self.updates.deadline(),
            self.removals.deadline(),
            self.drains.deadline(cx.times),
            self.resume.deadline(),
        ];
        self.deadline = deadlines.into_iter().flatten().min();
    }
}
