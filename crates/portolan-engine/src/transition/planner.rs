use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Draining, Name, ResourceSet, Selection, Snapshot, TypeUrl, Version, View};

use super::changes::Change;
use super::context::{Context, is_cluster, may_refer};
use super::delayed_removals::{DelayedRemovals, Usage};
use super::delayed_updates::DelayedUpdates;
use super::draining::Drains;
use super::plan::Plan;
use super::resume::Resume;
use super::routes_first::RoutesFirst;
use super::{Claim, ClientState, empty_clusters, resumed_resources};
use crate::{Event, Nonce, Scope, SessionConfig, Variant};

/// The progress of one stream from one publication to the next.
#[derive(Debug, Default)]
pub(crate) struct Planner {
    /// `None` if safe transitions do not apply to the stream. The planner then delays nothing.
    config: Option<Arc<SessionConfig>>,
    permitted: Permitted,
    updates: DelayedUpdates,
    removals: DelayedRemovals,
    drains: Drains,
    resume: Resume,
    routes_first: RoutesFirst,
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

    /// Whether the client requested a type since the last plan. It may have resources that must not be removed yet.
    pub(crate) fn has_new_type(&self) -> bool {
        self.resume.has_new_claim()
    }

    /// Decides which part of `target` the server may send now. Returns `None` if there is no transition.
    pub(crate) fn plan(
        &mut self,
        client: &[impl ClientState],
        target: &Snapshot,
        view: &dyn View,
        now: Duration,
    ) -> Option<Plan> {
        if self.config.is_none() || (!self.has_new_type() && self.skip_to(client, target)) {
            return None;
        }
        let config = self.config.clone()?;
        let cx = &Context::new(&config, client, target, now)?;
        let has_new_type = self.has_new_type();
        if has_new_type {
            self.read_claims(cx, view);
        }
        let mut plan = Plan::new(target);
        match self.cluster_change(cx).filter(|_| !self.resume.is_paused()) {
            Some(clusters) => self.plan_types(cx, &clusters, has_new_type, &mut plan),
            None => self.clear(cx, &mut plan),
        }
        self.set_deadline(cx);
        Some(plan)
    }

    /// Ends a turn that sent `permitted`, completely unless changes are paced. Returns whether another plan is needed.
    pub(crate) fn end_turn(
        &mut self,
        client: &[impl ClientState],
        permitted: &Snapshot,
        is_paced: bool,
        now: Duration,
    ) -> bool {
        if !matches!(self.permitted, Permitted::Part(_)) && !self.routes_first.awaits_acks() {
            return false;
        }
        let config = self.config.clone();
        let context = |config| Context::new(config, client, permitted, now);
        let Some(cx) = &config.as_deref().and_then(context) else {
            return false;
        };
        // A response that was NACKed during the turn is not in flight, but the client still uses the previous resources.
        let is_nacked = cx.referrers().any(|client| client.uses_unreplaced());
        if !is_paced && !is_nacked && !self.resume.is_running(now) && !self.removals.is_empty() {
            self.removals.referrers_sent(cx);
            self.set_deadline(cx);
        }
        self.updates.is_outdated(cx) || self.routes_first.is_outdated(cx)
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
        self.updates.names(state.url()).next().is_some() && self.resume.is_unknown(state)
    }

    /// Whether the resource is delayed. The server must not report such a resource as missing.
    pub(crate) fn delays(&self, url: &TypeUrl, name: &Name) -> bool {
        self.updates.contains(&(url.clone(), name.clone()))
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
        if !self.updates.warming.is_proven(read) {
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
        self.resume.expire(now);
        self.deadline.take_if(|at| *at <= now).is_some() || self.routes_first.expire(now)
    }

    /// Permits all of `target` if no transition is in progress and none is needed: referrers are unchanged, and no cluster
    /// or load assignment was removed. This is true for most publications.
    fn skip_to(&mut self, client: &[impl ClientState], target: &Snapshot) -> bool {
        let mut types = client.iter().map(ClientState::resource_type);
        let Some(clusters) = types.find(|of| is_cluster(of)) else {
            return !self.resume.has_claims();
        };
        let (Permitted::All(permitted), Some(config)) = (&mut self.permitted, &self.config) else {
            return false;
        };
        if permitted.id() == target.id() {
            return true;
        }
        let is_harmless = target.all_changed_sets(permitted, |url, from, to| {
            match url == clusters.url() || Some(url) == clusters.resent_child() {
                true => to.keeps_all_of(from),
                false => !may_refer(&config.types().get(url), clusters),
            }
        });
        if is_harmless {
            *permitted = target.clone();
        }
        is_harmless
    }

    /// Continues from the resources that a reconnecting client has.
    fn read_claims(&mut self, cx: &Context<'_>, view: &dyn View) {
        for (client, set) in self.resume.read_claims(cx, view) {
            if is_cluster(client.resource_type()) {
                // Until now, the delayed resources only waited for this request.
                self.updates.restart(cx.now);
            } else if cx.is_referrer(client.resource_type()) {
                self.removals.restart(cx.now);
                if set.is_none() {
                    self.drains.replace_unknown(cx.now);
                }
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
        let is_unrequested = |url: &TypeUrl| {
            cx.requested(url).is_none() && cx.is_referrer(&cx.config.types().get(url))
        };
        let is_first = has_new_type || self.permitted().is_none();
        if self.resume.knows_clusters() || (cx.clusters().is_none() && is_first) {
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

    /// Plans the referrers, and then the removals that depend on them.
    fn plan_types(
        &mut self,
        cx: &Context<'_>,
        clusters: &Change<'_>,
        has_new_type: bool,
        plan: &mut Plan,
    ) {
        let resumes = self.resume.is_running(cx.now);
        let mut changes = self.referrer_changes(cx, has_new_type);
        self.updates.plan(cx, &changes, resumes, plan);
        changes.retain(|change| !change.client.is_some_and(|of| self.resume.is_unknown(of)));
        let mut usage = Usage {
            changing: resumes,
            delayed: self.updates.any_subscribed(),
            ..Usage::default()
        };
        for change in &changes {
            let kept = self.plan_referrers(cx, clusters, change, plan);
            usage.add(cx, clusters, change, &kept);
        }
        self.drains.expire(cx);
        if clusters.client.is_some() {
            self.removals
                .plan_clusters(cx, clusters, &usage, &self.drains, plan);
            if let Some(endpoints) = self.endpoint_change(cx) {
                self.removals
                    .plan_endpoints(cx, clusters, &endpoints, resumes, plan);
            }
        } else if let Some((client, to)) = cx.endpoints().zip(cx.target.set(cx.endpoint_type))
            && client.subscription().variant() == Variant::Delta
        {
            // After the removal of its load assignment, a warming cluster would become active without endpoints.
            plan.permit(
                client.url(),
                resumed_resources::without_removals(client, to),
            );
        }
        let is_over = clusters.client.is_some() && self.updates.is_empty() && !self.is_delaying();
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
        plan: &mut Plan,
    ) -> Vec<Name> {
        let draining = change.resource_type.draining();
        let mut kept = self.updates.kept(change);
        if let (Some(client), Draining::KeepsSubscription) = (change.client, draining) {
            kept.extend(self.drains.plan_routes(cx, client, change, plan));
        }
        kept.sort_unstable();
        kept.dedup();
        plan.permit(change.url(), change.keeping(&kept));
        let Some(client) = change.client else {
            return kept;
        };
        plan.events
            .extend(empty_clusters::referenced(cx, change, &kept));
        if draining == Draining::KeepsVersion {
            self.drains.replace_listeners(cx, clusters, change, &kept);
        }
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

    /// Ends all delays, because the client's clusters are unknown.
    fn clear(&mut self, cx: &Context<'_>, plan: &mut Plan) {
        core::mem::take(&mut self.removals).clear(cx, plan);
        self.updates.clear(cx.now, plan);
        self.drains.clear(plan);
        self.permitted = Permitted::Unknown;
    }

    fn set_deadline(&mut self, cx: &Context<'_>) {
        let deadlines = [
            self.updates.deadline(cx.times),
            self.removals.deadline(cx.times),
            self.drains.deadline(cx.times),
            self.resume.deadline(),
        ];
        self.deadline = deadlines.into_iter().flatten().min();
    }
}
