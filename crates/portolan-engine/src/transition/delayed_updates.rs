//! Delays units with new references to clusters until the clusters are active.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, ReadyWhen, Resource, ResourceSet, TypeUrl};

use super::changes::TypeChange;
use super::context::Context;
use super::empty_clusters::{lacks_endpoints, leaves_working_backend};
use super::plan::{Key, Plan};
use super::times::Limit;
use super::units::{Obstacle, Unit, is_subscribed};
use super::waits::{Clocks, Due, Wait, Waits};
use super::warming::{Need, Warming};
use super::{ClientState, Status};
use crate::{Event, StepAsideReason};

/// The delayed resources of all types, requested or not. The client keeps their previous versions, or has none.
#[derive(Debug, Default)]
pub(super) struct DelayedUpdates {
    pub(super) waits: Waits,
    pub(super) warming: Warming,
    /// The resources to which the client was subscribed during their delay. Only such delays are reported.
    reported: BTreeMap<Key, Report>,
    deadline: Option<Duration>,
    /// Whether a unit was sent before its clusters were active, or before all its resources were known. The types that a reconnecting
    /// client requests later must not wait then. The planner resets it at the end of the reconnect.
    pub(super) has_stepped_aside: bool,
    /// Whether units have waited without a pause since the client reconnected.
    pub(super) spans_reconnect: bool,
    /// The sets that a reconnected SotW client ACKed last, while units wait. The server must not send them, but they show where
    /// the client's routes lead.
    pub(super) acked_sets: Vec<(TypeUrl, ResourceSet)>,
}

#[derive(Debug)]
struct Report {
    began: Duration,
    /// The unit, the cluster and the end of the wait in the last event.
    shown: (Key, Name, Duration),
}

/// The clusters to which resources newly refer.
#[derive(Debug, Default)]
struct Needs {
    clusters: BTreeMap<Name, Need>,
    by_referrer: BTreeMap<Key, Vec<Name>>,
    /// The resources that move requests from a working backend to a cluster without endpoints, with that cluster.
    moves_to_empty: BTreeSet<(Key, Name)>,
}

impl Needs {
    /// The clusters to which a unit newly refers.
    fn of_unit(&self, unit: &Unit) -> BTreeMap<Name, Need> {
        let mut needs = BTreeMap::new();
        for key in unit.keys() {
            for name in self.by_referrer.get(key).into_iter().flatten() {
                let Some(need) = self.clusters.get(name) else {
                    continue;
                };
                let need = needs.entry(name.clone()).or_insert(*need);
                if self.moves_to_empty.contains(&(key.clone(), name.clone())) {
                    // The cluster may be active, but the unit waits as if its endpoints had not been sent.
                    need.status = need.status.min(Status::Unsent);
                }
            }
        }
        needs
    }
}

impl DelayedUpdates {
    pub(super) fn any_subscribed(&self) -> bool {
        !self.reported.is_empty()
    }

    /// Whether a response of this turn may have ended a delay.
    pub(super) fn is_outdated(&self, cx: &Context<'_>) -> bool {
        !self.waits.is_empty() && self.warming.is_outdated(cx)
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.deadline
    }

    /// Ends all delays. Without a reason to step aside, their clusters are active.
    pub(super) fn clear(
        &mut self,
        cx: &Context<'_>,
        reason: Option<StepAsideReason>,
        plan: &mut Plan,
    ) {
        if reason.is_some() {
            self.warming.begin(cx);
            self.warming.assume();
            self.has_stepped_aside = true;
        }
        self.waits = Waits::default();
        self.deadline = None;
        self.spans_reconnect = false;
        self.acked_sets = Vec::new();
        let mut units = BTreeSet::new();
        for (key, report) in core::mem::take(&mut self.reported) {
            let (unit, cluster, _) = report.shown.clone();
            if let Some(reason) = reason
                && units.insert(unit)
            {
                plan.events
                    .push(Obstacle::from(reason).event(key.clone(), Some(cluster)));
            }
            plan.events
                .push(report.ended(key, cx.now, reason.is_none()));
        }
    }

    /// Decides which units are delayed. `resumes` is set while a client reconnects, and `restored` has the clocks of its
    /// previous stream. `units` is only called if a cluster is not active, and marks the inherited ones.
    pub(super) fn plan(
        &mut self,
        cx: &Context<'_>,
        (clusters, changes): (&TypeChange<'_>, &[TypeChange<'_>]),
        (resumes, restored): (bool, &Clocks),
        units: impl FnOnce(&mut BTreeMap<Name, Need>, &Warming) -> Vec<Unit>,
        plan: &mut Plan,
    ) {
        let Some(mut needs) = self.needs(cx, clusters, changes, resumes, restored) else {
            return self.clear(cx, None, plan);
        };
        let mut last = core::mem::take(&mut self.waits);
        last.note_changes(cx);
        let mut restored = restored.waits.clone();
        restored.note_changes(cx);
        self.deadline = None;
        let mut warming = BTreeSet::new();
        if needs.clusters.values().any(|need| need.awaits_ack()) {
            // One more than all units need is enough to find a cluster of another change for each.
            warming = self
                .warming
                .unfinished(cx, resumes, needs.clusters.len() + 1);
        }
        for unit in units(&mut needs.clusters, &self.warming) {
            let needed = needs.of_unit(&unit);
            let mut wait = Wait::of(cx, &unit, &needed, &last, &restored);
            let dues = wait.update(cx, &unit, &needed, &warming);
            // The unit waits for its slowest cluster. A unit that is not added to `waits` again is committed.
            let Some(due) = dues.iter().max_by_key(|due| due.at) else {
                continue;
            };
            if cx.now < due.at && unit.obstacle.is_none() {
                self.report(cx, changes, &unit, due, plan);
                self.waits.add(cx, unit, wait);
            } else {
                // The time is up, or the unit must not wait.
                plan.events
                    .extend(stepped_aside(changes, &unit, &needed, &dues));
                let is_ready = dues.iter().all(|due| due.limit == Limit::Nack);
                self.commit_early(cx, &unit, is_ready, plan);
            }
        }
        self.reported.retain(|key, report| {
            let still_waits = self.waits.contains(key);
            if !still_waits {
                plan.events.push(report.ended(key.clone(), cx.now, true));
            }
            still_waits
        });
        if self.waits.is_empty() {
            self.acked_sets = Vec::new();
        }
    }

    /// Ends the delay of a unit without the ACK of its clusters.
    fn commit_early(&mut self, cx: &Context<'_>, unit: &Unit, is_ready: bool, plan: &mut Plan) {
        self.warming.assume();
        self.has_stepped_aside |= !is_ready;
        for key in unit.keys() {
            if let Some(report) = self.reported.remove(key) {
                plan.events
                    .push(report.ended(key.clone(), cx.now, is_ready));
            }
        }
    }

    /// The clusters to which resources newly refer, or `None` if no resource has to wait for one.
    fn needs(
        &mut self,
        cx: &Context<'_>,
        clusters: &TypeChange<'_>,
        changes: &[TypeChange<'_>],
        resumes: bool,
        restored: &Clocks,
    ) -> Option<Needs> {
        self.warming.begin(cx);
        if subscribes_by_name(cx) {
            return None;
        }
        let mut needs = Needs::default();
        for change in changes {
            change.new_references(cx, |reference| {
                if reference.target() != clusters.url() {
                    return;
                }
                let name = reference.name();
                let cluster = clusters.to.get(name);
                if cluster.is_none() && !awaits_removal(cx, name, restored) {
                    // The cluster is in the client's bootstrap, or nowhere. No wait would change that.
                    return;
                }
                needs
                    .clusters
                    .entry(name.clone())
                    .or_insert_with(|| self.need(cx, cluster, resumes));
                let referrer = reference.referrer();
                needs
                    .by_referrer
                    .entry(change.key(referrer))
                    .or_default()
                    .push(name.clone());
                if cluster.is_some_and(|cluster| lacks_endpoints(cx, cluster))
                    && let Some(old) = self.old_version(change, referrer)
                    && let Some(new) = change.to.get(referrer)
                    // With an unknown version in `change.from`, all references count as new.
                    && cx.facts(old).references_to(clusters.url()).all(|former| former != name)
                    && leaves_working_backend(cx, clusters, old, new, name)
                {
                    needs
                        .moves_to_empty
                        .insert((change.key(referrer), name.clone()));
                }
            });
        }
        self.warming.end(cx, &needs.clusters);
        let are_active = needs
            .clusters
            .values()
            .all(|need| need.status == Status::Acked);
        if are_active && needs.moves_to_empty.is_empty() {
            return None;
        }
        Some(needs)
    }

    /// The state of a published cluster, or with `None` of one that [awaits its removal](awaits_removal).
    fn need(&self, cx: &Context<'_>, cluster: Option<&Resource>, resumes: bool) -> Need {
        let mut need = Need {
            status: Status::Unsent,
            ready_when: ReadyWhen::Acked,
            is_inherited: false,
        };
        if let Some(cluster) = cluster {
            need.status = self.warming.status(cx, cluster, resumes);
            need.ready_when = cx.facts(cluster).ready_when();
        }
        need
    }

    /// The version of a changed resource that the client most likely uses.
    fn old_version<'a>(&'a self, change: &'a TypeChange<'_>, name: &Name) -> Option<&'a Resource> {
        if !change.from.is_pending(name) {
            return change.from.get(name);
        }
        let (_, acked) = self
            .acked_sets
            .iter()
            .find(|(url, _)| url == change.url())?;
        acked.get(name)
    }

    /// Notes the end of a unit's wait, and reports what is new about it.
    fn report(
        &mut self,
        cx: &Context<'_>,
        changes: &[TypeChange<'_>],
        unit: &Unit,
        due: &Due,
        plan: &mut Plan,
    ) {
        let limit = Some(due.at).filter(|at| *at < Duration::MAX);
        self.deadline = self.deadline.into_iter().chain(limit).min();
        let shown = (unit.name.clone(), due.cluster.clone(), due.at);
        for key @ (url, name) in unit.keys() {
            let began = match self.reported.get(key) {
                // The last event is still true.
                Some(report) if report.shown == shown => continue,
                Some(report) => report.began,
                None if !is_subscribed(changes, key) => continue,
                None => {
                    plan.events.push(Event::UpdateDelayed {
                        type_url: url.clone(),
                        name: name.clone(),
                        awaits: due.cluster.clone(),
                    });
                    cx.now
                }
            };
            plan.events.push(Event::UpdateWaits {
                type_url: url.clone(),
                name: name.clone(),
                unit_type: unit.name.0.clone(),
                unit: unit.name.1.clone(),
                awaits: due.cluster.clone(),
                remaining: limit.map(|at| at - cx.now),
            });
            let shown = shown.clone();
            self.reported.insert(key.clone(), Report { began, shown });
        }
    }
}

impl Report {
    fn ended(&self, (type_url, name): Key, now: Duration, ready: bool) -> Event {
        Event::UpdateDelayEnded {
            type_url,
            name,
            waited: now.saturating_sub(self.began),
            ready,
        }
    }
}

/// The event for a unit that is sent before its clusters are active, unless that cannot fail a request of this client.
fn stepped_aside(
    changes: &[TypeChange<'_>],
    unit: &Unit,
    clusters: &BTreeMap<Name, Need>,
    dues: &[Due],
) -> Option<Event> {
    let is_risky = |due: &&Due| {
        clusters
            .get(&due.cluster)
            .is_some_and(|need| need.is_risky())
    };
    let due = dues.iter().filter(is_risky).max_by_key(|due| due.at)?;
    let why = match (&unit.obstacle, due.limit, &unit.short_wait_cause) {
        (Some(why), ..) | (None, Limit::Brief, Some(why)) => why.clone(),
        (None, Limit::Brief, None) => StepAsideReason::OtherChange.into(),
        (None, ..) => StepAsideReason::TimeLimit.into(),
    };
    let first = unit.first_subscribed(changes)?.clone();
    Some(why.event(first, Some(due.cluster.clone())))
}

/// Whether a reconnected client still has a removed cluster, and has not requested clusters. The server cannot remove the
/// cluster yet, so a new reference would reach a backend that the publication does not have.
fn awaits_removal(cx: &Context<'_>, name: &Name, restored: &Clocks) -> bool {
    let key = || (cx.cluster_type.url().clone(), name.clone());
    let has_endpoints = |client: &dyn ClientState| client.subscription().names_name(name);
    cx.clusters().is_none()
        && (restored.removals.contains_key(&key()) || cx.endpoints().is_some_and(has_endpoints))
}

/// Whether the client subscribes to clusters by name, and so only after it has received routes to them. Before it requests
/// clusters, its listeners decide: a client uses names for both or for neither.
fn subscribes_by_name(cx: &Context<'_>) -> bool {
    let listeners = || cx.requested(cx.listener_type()?);
    let deciding = cx.clusters().or_else(listeners);
    deciding.is_some_and(|client| !client.is_wildcard())
}
