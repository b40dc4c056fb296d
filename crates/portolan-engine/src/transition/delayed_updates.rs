//! Delays units with new references to clusters until the clusters are active.
//!
//! Each plan decides anew about each unit, and only the clocks carry over. Suppose a publication moves the route configuration `a` to
//! the new cluster `fast`, and `b` of another listener to the new cluster `slow`:
//!
//! | time | event | `a` | `b` |
//! |---|---|---|---|
//! | 0 s | The publication arrives. | waits until 20 s | waits until 20 s |
//! | 1 s | The client ACKs the endpoints of `fast`. | is committed | waits until 20 s |
//! | 20 s | The time limit ends. | | is committed early, with `Event::SteppedAside` |

use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{ResourceSet, TypeUrl};

use super::changes::{ChangedTypes, TypeChange};
use super::client_state::ClientState;
use super::context::Context;
use super::known_clusters::KnownClusters;
use super::new_clusters::{NewClusterSearch, NewClusters};
use super::plan::Plan;
use super::reconnect::acked_sets::AckedSets;
use super::reconnect::clocks::PreviousClocks;
use super::times::{Limit, earliest};
use super::units::Unit;
use super::update_reports::{UpdateReports, stepped_aside};
use super::waits::{Wait, Waits};
use super::warming::Warming;
use crate::{StepAsideReason, Variant};

/// The delayed resources of all types, requested or not. The client keeps their previous versions, or has none.
#[derive(Debug, Default)]
pub(super) struct DelayedUpdates {
    waits: Waits,
    warming: Warming,
    reports: UpdateReports,
    /// The earliest end of a wait.
    deadline: Option<Duration>,
    /// See [`has_stepped_aside`](Self::has_stepped_aside).
    has_stepped_aside: bool,
    /// See [`spans_reconnect`](Self::spans_reconnect).
    spans_reconnect: bool,
    /// Only kept while units wait.
    acked_sets: AckedSets,
}

/// The units of one plan, of which at least one may have to wait.
pub(super) struct Candidates {
    pub(super) units: Vec<Unit>,
    pub(super) new_clusters: NewClusters,
    /// Whether the client is reconnecting, or was when the delays began.
    pub(super) spans_reconnect: bool,
}

impl DelayedUpdates {
    pub(super) fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }

    /// Whether the client subscribes to a delayed resource.
    pub(super) fn any_subscribed(&self) -> bool {
        !self.reports.is_empty()
    }

    pub(super) fn waits(&self) -> &Waits {
        &self.waits
    }

    pub(super) fn warming(&self) -> &Warming {
        &self.warming
    }

    pub(super) fn acked_sets(&self) -> &AckedSets {
        &self.acked_sets
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.deadline
    }

    /// Whether a response of this turn may have ended a delay.
    pub(super) fn is_outdated(&self, cx: &Context<'_>) -> bool {
        !self.waits.is_empty() && self.warming.is_outdated(cx)
    }

    pub(super) fn end_turn(&mut self, client: &[impl ClientState]) {
        self.warming.end_turn(client);
    }

    /// Starts a plan. Returns the clusters to which resources newly refer, or `None` if no resource has to wait for one.
    pub(super) fn find_new_clusters(
        &mut self,
        cx: &Context<'_>,
        changes: &ChangedTypes<'_>,
        known_clusters: &KnownClusters,
        is_resuming: bool,
        previous_stream: &PreviousClocks,
    ) -> Option<NewClusters> {
        self.warming.begin_plan(cx);
        if subscribes_to_clusters_by_name(cx) {
            // gRPC requests a cluster only after it has received a route to it, so a wait would never end.
            return None;
        }
        let search = NewClusterSearch {
            cx,
            changes,
            warming: &self.warming,
            known_clusters,
            acked_sets: &self.acked_sets,
            previous_stream,
            is_resuming,
        };
        let new_clusters = search.run();
        self.warming.note_sent(cx, new_clusters.all());
        if new_clusters.are_ready() {
            return None;
        }
        Some(new_clusters)
    }

    /// Decides which of the candidates wait. A unit that is not in [`waits`](Self::waits) afterwards is committed.
    pub(super) fn plan(
        &mut self,
        cx: &Context<'_>,
        changes: &[TypeChange<'_>],
        candidates: Candidates,
        previous_stream: &PreviousClocks,
        plan: &mut Plan,
    ) {
        let mut last_plan = core::mem::take(&mut self.waits);
        last_plan.note_publication(cx);
        let mut restored = previous_stream.waits();
        restored.note_publication(cx);
        self.deadline = None;

        for unit in candidates.units {
            let clusters = candidates.new_clusters.of_unit(&unit);
            let mut wait = Wait::continued(cx, &unit, &clusters, &last_plan, &restored);
            let ack_blockers = candidates.new_clusters.ack_blockers(&unit);
            let ends = wait.update(cx, &unit, &clusters, ack_blockers);
            let Some(slowest) = ends.iter().max_by_key(|end| end.at) else {
                // All new clusters of this unit are active.
                continue;
            };
            let may_wait = cx.now < slowest.at && unit.obstacle.is_none();
            if may_wait {
                self.deadline = earliest(self.deadline, slowest.deadline());
                self.reports.report_wait(cx, changes, &unit, slowest, plan);
                self.waits.add(cx, unit, wait);
                continue;
            }

            plan.events.extend(stepped_aside(
                changes,
                &unit,
                &clusters,
                &ends,
                candidates.spans_reconnect,
            ));
            self.warming.note_early_commit();
            // A static cluster is active when it arrives. Its unit only waited for a possible NACK.
            let is_ready = ends.iter().all(|end| end.limit == Limit::Nack);
            if !is_ready {
                self.has_stepped_aside = true;
            }
            self.reports.end_unit(cx, &unit, is_ready, plan);
        }

        self.reports.end_others(cx, &self.waits, plan);
        if self.waits.is_empty() {
            self.forget_reconnect();
        } else {
            self.spans_reconnect = candidates.spans_reconnect;
        }
    }

    /// Ends all delays, because no cluster needs a wait.
    pub(super) fn commit_all(&mut self, cx: &Context<'_>, plan: &mut Plan) {
        self.forget_waits();
        self.reports.end_all(cx, plan);
    }

    /// Permits all units for a client that has no old version of them, although their clusters may not be active.
    pub(super) fn commit_for_new_client(&mut self, cx: &Context<'_>, plan: &mut Plan) {
        self.warming.note_early_commit();
        self.commit_all(cx, plan);
    }

    /// Ends all delays, although their clusters may not be active.
    pub(super) fn step_aside(
        &mut self,
        cx: &Context<'_>,
        reason: StepAsideReason,
        plan: &mut Plan,
    ) {
        self.warming.begin_plan(cx);
        self.warming.note_early_commit();
        self.has_stepped_aside = true;
        self.forget_waits();
        self.reports.abort_all(cx, reason, plan);
    }

    fn forget_waits(&mut self) {
        self.waits = Waits::default();
        self.deadline = None;
        self.forget_reconnect();
    }

    fn forget_reconnect(&mut self) {
        self.spans_reconnect = false;
        self.acked_sets = AckedSets::default();
    }

    /// Whether units have waited without a pause since the client reconnected.
    pub(super) fn spans_reconnect(&self) -> bool {
        self.spans_reconnect
    }

    /// Whether a unit was sent before its clusters were active, or before all its resources were known. The client may then combine
    /// two configurations, so the types that it requests later in a reconnect must not wait.
    pub(super) fn has_stepped_aside(&self) -> bool {
        self.has_stepped_aside
    }

    /// Notes that the client may combine two configurations for another reason than a wait that ended early.
    pub(super) fn note_stepped_aside(&mut self) {
        self.has_stepped_aside = true;
    }

    /// Notes that the client has requested all its types.
    pub(super) fn end_reconnect(&mut self) {
        self.has_stepped_aside = false;
    }

    /// Notes the clusters that a reconnecting client reports in its first request for them.
    pub(super) fn resume_clusters(
        &mut self,
        cx: &Context<'_>,
        client: &dyn ClientState,
        clusters: &ResourceSet,
    ) {
        if client.subscription().variant() == Variant::Sotw {
            self.warming.resume(clusters.clone());
        }
        // Up to here, the delayed resources only waited for this request. Their clusters can be sent only from here on.
        self.waits.restart(cx.now);
    }

    /// Notes the set that a reconnecting SotW client ACKed last.
    pub(super) fn resume_acked_set(&mut self, url: &TypeUrl, set: ResourceSet) {
        self.acked_sets.insert(url, set);
    }
}

fn subscribes_to_clusters_by_name(cx: &Context<'_>) -> bool {
    if let Some(clusters) = cx.clusters() {
        return !clusters.is_wildcard();
    }
    // Before the request for clusters, the listeners decide: a client uses names for both or for neither.
    let listeners = cx.listener_type().and_then(|url| cx.requested(url));
    listeners.is_some_and(|listeners| !listeners.is_wildcard())
}
