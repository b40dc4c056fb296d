//! Delays units with new references to clusters until the clusters are active.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, ReadyWhen};

use super::changes::TypeChange;
use super::context::Context;
use super::ground::Obstacle;
use super::plan::{Key, Plan};
use super::times::Limit;
use super::units::{Unit, is_subscribed};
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
    /// Whether a unit was sent before its clusters were active, or before all its parts were known. The types that a reconnecting
    /// client requests later must not wait then. The planner resets it at the end of the reconnect.
    pub(super) has_given_up: bool,
    /// Whether units have waited without a pause since the client reconnected.
    pub(super) spans_reconnect: bool,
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
            self.has_given_up = true;
        }
        (self.waits, self.deadline, self.spans_reconnect) = Default::default();
        let mut units = BTreeSet::new();
        for (key, report) in core::mem::take(&mut self.reported) {
            let (unit, cluster, _) = report.shown.clone();
            let reason = reason.filter(|_| units.insert(unit));
            let event = reason.map(|of| Obstacle::from(of).event(key.clone(), Some(cluster)));
            plan.events.extend(event);
            plan.events
                .push(report.ended(key, cx.now, units.is_empty()));
        }
    }

    /// Decides which units are delayed. `resumes` is set while a client reconnects, and `restored` has the clocks of its
    /// previous stream. `units` is only called if a cluster is not active, and marks the inherited ones.
    pub(super) fn plan(
        &mut self,
        cx: &Context<'_>,
        changes: &[TypeChange<'_>],
        (resumes, restored): (bool, &Clocks),
        units: impl FnOnce(&mut BTreeMap<Name, Need>) -> Vec<Unit>,
        plan: &mut Plan,
    ) {
        let Some(mut needs) = self.needs(cx, changes, resumes, restored) else {
            return self.clear(cx, None, plan);
        };
        let (mut last, mut restored) = (core::mem::take(&mut self.waits), restored.waits.clone());
        last.note_changes(cx);
        restored.note_changes(cx);
        self.deadline = None;
        // One more than all units need is enough to find a cluster of another change for each.
        let warming = match needs.clusters.values().any(|need| need.awaits_ack()) {
            true => self
                .warming
                .unfinished(cx, resumes, needs.clusters.len() + 1),
            false => BTreeSet::new(),
        };
        for unit in units(&mut needs.clusters) {
            let names = unit.keys().filter_map(|key| needs.by_referrer.remove(key));
            let need = |name: Name| Some((name.clone(), *needs.clusters.get(&name)?));
            let clusters = names.flatten().filter_map(need).collect();
            let mut wait = Wait::of(cx, &unit, &last, &restored);
            let dues = wait.update(cx, &unit, &clusters, &warming);
            // The unit waits for its slowest cluster. A unit that is not added to `waits` again is committed.
            match dues.iter().max_by_key(|due| due.at) {
                None => {}
                Some(due) if cx.now < due.at && unit.obstacle.is_none() => {
                    self.report(cx, changes, &unit, due, plan);
                    self.waits.add(cx, unit, wait);
                }
                Some(_) => {
                    plan.events
                        .extend(stepped_aside(changes, &unit, &clusters, &dues));
                    let is_ready = dues.iter().all(|due| due.limit == Limit::Nack);
                    self.commit_early(cx, &unit, is_ready, plan);
                }
            }
        }
        self.reported.retain(|key, report| {
            let waits = self.waits.contains(key);
            plan.events
                .extend((!waits).then(|| report.ended(key.clone(), cx.now, true)));
            waits
        });
    }

    /// Ends the delay of a unit without the ACK of its clusters.
    fn commit_early(&mut self, cx: &Context<'_>, unit: &Unit, is_ready: bool, plan: &mut Plan) {
        self.warming.assume();
        self.has_given_up |= !is_ready;
        for key in unit.keys() {
            let report = self.reported.remove(key);
            plan.events
                .extend(report.map(|of| of.ended(key.clone(), cx.now, is_ready)));
        }
    }

    /// The clusters to which resources newly refer, or `None` if all of them are active.
    fn needs(
        &mut self,
        cx: &Context<'_>,
        changes: &[TypeChange<'_>],
        resumes: bool,
        restored: &Clocks,
    ) -> Option<Needs> {
        self.warming.begin(cx);
        let clusters = cx.target.set(cx.cluster_type.url());
        let clusters = clusters.filter(|_| !subscribes_by_name(cx))?;
        let mut needs = Needs::default();
        for change in changes {
            change.new_references(cx, |reference| {
                let (url, name) = (reference.target(), reference.name());
                if url != cx.cluster_type.url() {
                    return;
                }
                if !needs.clusters.contains_key(name) {
                    let (status, ready_when) = match clusters.get(name) {
                        Some(cluster) => (
                            self.warming.status(cx, cluster, resumes),
                            cx.facts(cluster).ready_when(),
                        ),
                        None if awaits_removal(cx, name, restored) => {
                            (Status::Unsent, ReadyWhen::Acked)
                        }
                        // The cluster is in the client's bootstrap, or nowhere. No wait would change that.
                        None => return,
                    };
                    let need = Need {
                        status,
                        ready_when,
                        is_inherited: false,
                    };
                    needs.clusters.insert(name.clone(), need);
                }
                let of_referrer = needs.by_referrer.entry(change.key(reference.referrer()));
                of_referrer.or_default().push(name.clone());
            });
        }
        self.warming.end(cx, &needs.clusters);
        let waits = needs.clusters.values().any(|of| of.status != Status::Acked);
        waits.then_some(needs)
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
    let is_risky = |due: &&Due| clusters.get(&due.cluster).is_some_and(|of| of.is_risky());
    let due = dues.iter().filter(is_risky).max_by_key(|due| due.at)?;
    let why = match (&unit.obstacle, due.limit, &unit.pressure) {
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
    let has_endpoints = |of: &dyn ClientState| of.subscription().names_name(name);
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
