//! The state of one stream's transition, and the calls of a turn.
//!
//! The invariant: `permitted` is what the client has once it has taken everything that the stream may send. Each plan compares
//! this snapshot with the newest publication, so a plan needs no record of the publications in between.

mod reconnect;
mod steps;

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::time::Duration;

use portolan_core::{Name, Publication, Selection, Snapshot, TypeUrl, View};

use super::baseline::Baseline;
use super::changes::keeps_needed;
use super::cluster_stream::{AwaitedRequest, ClusterStream};
use super::context::{Context, clusters_of, is_cluster, may_refer};
use super::delayed_removals::DelayedRemovals;
use super::delayed_updates::DelayedUpdates;
use super::draining_routes::Drains;
use super::former_users::FormerUsers;
use super::plan::Plan;
use super::resume::Resume;
use super::routes_first::RoutesFirst;
use super::{ClientState, Clocks, empty_clusters};
use crate::{Event, RemovalDelayEnd, Scope, SessionConfig, StepAsideReason};

/// The progress of one stream from one publication to the next.
#[derive(Debug, Default)]
pub(crate) struct Planner {
    /// `None` if safe transitions do not apply to the stream. The planner then delays nothing.
    config: Option<Arc<SessionConfig>>,
    permitted: Permitted,
    baseline: Baseline,
    updates: DelayedUpdates,
    removals: DelayedRemovals,
    users: FormerUsers,
    drains: Drains,
    resume: Resume,
    routes_first: RoutesFirst,
    cluster_stream: ClusterStream,
    awaited_request: Option<Box<AwaitedRequest>>,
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
    Partial(Snapshot),
    /// The whole publication.
    All(Snapshot),
}

impl Planner {
    pub(crate) fn new(config: &Arc<SessionConfig>, scope: &Scope) -> Self {
        let applies = matches!(scope, Scope::Aggregated) && config.transitions().safe().is_some();
        Self {
            config: if applies {
                Some(Arc::clone(config))
            } else {
                None
            },
            ..Self::default()
        }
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

    /// Decides which resources of `target` the server may send now. Returns `None` if there is no transition.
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
        // A newly requested type can bring resources from an earlier stream.
        let before = self.permitted().filter(|_| !self.has_new_type()).cloned();
        if self.is_overridden {
            (self.resume, self.routes_first) = Default::default();
            self.is_overridden = cx.clusters().is_none();
            self.plan_override(cx, &mut plan);
        } else {
            self.plan_transition(cx, view, &mut plan);
        }
        // The reconnect is over, and this stream has taken over the clocks that still run.
        if cx.clusters().is_some() && !self.resume.is_running(now) && !self.resume.is_paused() {
            self.restored = None;
            self.updates.has_stepped_aside = false;
        }
        match before {
            Some(before) => self.baseline.note_plan(cx, &before, &plan.permitted),
            None => self.baseline = Baseline::Unknown,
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
        self.updates.warming.end_turn(client);
        if self.config.is_some() && !is_paced {
            self.baseline.review(client);
        }
        let is_planning =
            matches!(self.permitted, Permitted::Partial(_)) || self.routes_first.awaits_acks();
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

    /// The resources of the delayed units, subscribed or not.
    pub(crate) fn delayed_updates(&self) -> impl Iterator<Item = &(TypeUrl, Name)> {
        self.updates.waits.keys()
    }

    /// Whether the client subscribes to a delayed update.
    pub(crate) fn delays_subscribed_update(&self) -> bool {
        self.updates.any_subscribed()
    }

    /// Whether subscribed resources of the publication are delayed.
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
        let clusters = before.find(|state| state.resource_type().resent_child() == url)?;
        let references = self.config.as_ref()?.references();
        empty_clusters::emptied(clusters, fresh, permitted, references)
    }

    /// The snapshot of the last plan.
    fn permitted(&self) -> Option<&Snapshot> {
        match &self.permitted {
            Permitted::Unknown => None,
            Permitted::Partial(snapshot) | Permitted::All(snapshot) => Some(snapshot),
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
            self.restored = None;
            self.updates.has_stepped_aside = false;
        }
        self.deadline.take_if(|at| *at <= now).is_some() || self.routes_first.expire(now)
    }

    /// Permits all of `target` if no transition is in progress and none is needed: referrers are unchanged, and no cluster
    /// or load assignment was removed. This is true for most publications.
    fn skip_to(&mut self, client: &[impl ClientState], target: &Snapshot) -> bool {
        let Some(state) = clusters_of(client) else {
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
            let is_backend = url == clusters.url() || Some(url) == clusters.resent_child();
            if !is_backend {
                !may_refer(&config.types().get(url), clusters)
            } else if state.subscription().is_wildcard() {
                to.keeps_all_of(from)
            } else {
                keeps_needed(client, url, from, to)
            }
        });
        if is_harmless {
            *permitted = target.clone();
        }
        is_harmless
    }

    /// Ends all delays, and permits the whole publication as ordered transitions do.
    fn step_aside(&mut self, cx: &Context<'_>, reason: StepAsideReason, plan: &mut Plan) {
        self.updates.clear(cx, Some(reason), plan);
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
