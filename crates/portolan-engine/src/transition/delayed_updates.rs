//! Delays units with new references to clusters until the clusters are active.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Draining, Name};

use super::changes::Change;
use super::context::Context;
use super::plan::{Key, Plan};
use super::times::Limit;
use super::units::Unit;
use super::waits::{Clocks, Due, Wait, Waits};
use super::warming::Warming;
use super::{ClientState, Status};
use crate::Event;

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
}

#[derive(Debug)]
struct Report {
    began: Duration,
    /// The unit, the cluster and the end of the wait in the last event.
    shown: (Key, Name, Duration),
}

/// The status and time limit of clusters, by the resource that newly refers to them.
type Needs = BTreeMap<Key, Vec<(Name, (Status, Limit))>>;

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

    /// Ends all delays, whether their clusters are active or not.
    pub(super) fn clear(&mut self, cx: &Context<'_>, is_ready: bool, plan: &mut Plan) {
        if !is_ready {
            self.warming.begin(cx);
            self.warming.assume([]);
            self.has_given_up = true;
        }
        (self.waits, self.deadline) = Default::default();
        for (key, report) in core::mem::take(&mut self.reported) {
            plan.events.push(report.ended(key, cx.now, is_ready));
        }
    }

    /// Decides which units are delayed. `resumes` is set while a client reconnects, and `restored` has the clocks of its
    /// previous stream. `units` is only called if a cluster is not active.
    pub(super) fn plan(
        &mut self,
        cx: &Context<'_>,
        changes: &[Change<'_>],
        (resumes, restored): (bool, &Clocks),
        units: impl FnOnce() -> Vec<Unit>,
        plan: &mut Plan,
    ) {
        let Some(mut needs) = self.needs(cx, changes, resumes, restored) else {
            return self.clear(cx, true, plan);
        };
        let (mut last, mut restored) = (core::mem::take(&mut self.waits), restored.waits.clone());
        last.note_changes(cx);
        restored.note_changes(cx);
        self.deadline = None;
        for unit in units() {
            let clusters = unit.members.iter().filter_map(|(key, _)| needs.remove(key));
            let clusters = clusters.flatten().collect();
            let mut wait = Wait::of(cx, &unit, &last, &restored);
            let dues = wait.update(cx, &unit, &clusters);
            // The unit waits for its slowest cluster. A unit that is not added to `waits` again is committed.
            match dues.iter().max_by_key(|due| due.at) {
                None => {}
                Some(due) if cx.now < due.at && !unit.is_broken => {
                    self.report(cx, changes, &unit, due, plan);
                    self.waits.add(cx, unit, wait);
                }
                Some(_) => {
                    let expired = dues.iter().filter(|due| due.at <= cx.now);
                    self.warming.assume(expired.map(|due| due.limit));
                    let is_ready = dues.iter().all(|due| due.limit == Limit::Nack);
                    self.has_given_up |= !is_ready;
                    for (key, _) in unit.members {
                        let report = self.reported.remove(&key);
                        plan.events
                            .extend(report.map(|of| of.ended(key, cx.now, is_ready)));
                    }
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

    /// The clusters to which resources newly refer, or `None` if all of them are active.
    fn needs(
        &mut self,
        cx: &Context<'_>,
        changes: &[Change<'_>],
        resumes: bool,
        restored: &Clocks,
    ) -> Option<Needs> {
        self.warming.begin(cx);
        let clusters = cx.target.set(cx.cluster_type.url());
        let clusters = clusters.filter(|_| !subscribes_by_name(cx))?;
        let (mut needs, mut awaited) = (Needs::new(), BTreeMap::new());
        for change in changes {
            change.new_references(cx, |reference| {
                let (url, name) = (reference.target(), reference.name());
                if url != cx.cluster_type.url() {
                    return;
                }
                let need = match clusters.get(name) {
                    Some(cluster) => {
                        let status = awaited.entry(name.clone());
                        let status =
                            *status.or_insert_with(|| self.warming.status(cx, cluster, resumes));
                        (status, self.warming.limit(cx, cluster, status))
                    }
                    None if awaits_removal(cx, name, restored) => {
                        awaited.insert(name.clone(), Status::Unsent);
                        (Status::Unsent, Limit::Full)
                    }
                    // The cluster is in the client's bootstrap, or nowhere. No wait would change that.
                    None => return,
                };
                let need = (name.clone(), need);
                needs
                    .entry(change.key(reference.referrer()))
                    .or_default()
                    .push(need);
            });
        }
        let waits = awaited.values().any(|status| *status != Status::Acked);
        self.warming.end(cx, awaited);
        waits.then_some(needs)
    }

    /// Notes the end of a unit's wait, and reports what is new about it.
    fn report(
        &mut self,
        cx: &Context<'_>,
        changes: &[Change<'_>],
        unit: &Unit,
        due: &Due,
        plan: &mut Plan,
    ) {
        let limit = Some(due.at).filter(|at| *at < Duration::MAX);
        self.deadline = self.deadline.into_iter().chain(limit).min();
        let shown = (unit.name.clone(), due.cluster.clone(), due.at);
        for (key @ (url, name), _) in &unit.members {
            let is_subscribed = |of: &Change<'_>| {
                of.url() == url && (of.is_subscribed(name) || of.was_subscribed(name))
            };
            let began = match self.reported.get(key) {
                Some(report) if report.shown == shown => continue,
                Some(report) => report.began,
                None if !changes.iter().any(is_subscribed) => continue,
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
    let listeners = || cx.requested(cx.config.type_with(Draining::KeepsVersion)?);
    let deciding = cx.clusters().or_else(listeners);
    deciding.is_some_and(|client| !client.is_wildcard())
}
