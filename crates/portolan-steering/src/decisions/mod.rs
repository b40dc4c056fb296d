//! The state of a group that all replicas share, and the rules for its changes.
//!
//! The state is replicated without a leader: a replica applies its [`DecisionChange`]s to the newest stored state, and writes the result
//! by compare-and-swap. A change must therefore make sense in every phase, also in one that its replica has not seen.
//!
//! | change | `Follow` | `Rollout` | `Rollback`, until the model changes | `Rollback`, until released |
//! |---|---|---|---|---|
//! | nodes get | the model | canaries: its target; others: `base` | `base` | `base` |
//! | another model | *start* | *start*, overtaking | *start* | only `model` changes |
//! | `Rollback` | `Rollback` | `Rollback` | `Rollback` | `Rollback` |
//! | `Release` | as a model | as a model | *start* | *start* |
//! | `Pass`, `Draft`, `Report`, `Answer` | nothing | stays, with more canaries | nothing | nothing |
//! | `Complete` | nothing | `Follow` | nothing | nothing |
//! | `Fail`, `Nacked` | nothing | `Rollback` until the model changes | nothing | nothing |
//! | `Conclude` | nothing | as `Complete` or `Fail`, by the answers | nothing | nothing |
//! | `Repeat` | nothing | nothing | *start*, if `Nacked` caused the rollback | nothing |
//! | `CatchUp` | `Rollout` | nothing | nothing | nothing |
//! | `Rebase` | nothing | only `base` changes | the same, if a rollout has failed | nothing |
//! | `Replace` | nothing | *start*, overtaking | nothing | nothing |
//!
//! *Start* leads to `Rollback` if the model is denied, to `Rollout` if there is a plan and the model differs from `base`, and
//! otherwise to `Follow`. `Rollback` and `Fail` deny the model, and `Release` permits it again. The quarantine is independent of
//! the phase. A phase of a newer release counts as a rollback until released.
//!
//! A model that the group has left does not count as another model, see [`history`].
//!
//! The changes that come from the fleet name their cause. `FleetRollback` acts as `Rollback` once for each order. `FleetRelease` and
//! `Retry` act as `Release`, but only on the rollback that their cause started.
//!
//! Each change keeps these invariants:
//!
//! - **The result only depends on the state, the change and its time.** A replica replays its pending changes after each read, and
//!   must arrive where the store will.
//! - **A repeated or late change of a rollout has no effect.** All replicas judge, so each of them may propose the same change. It
//!   names its target, and its step or place.
//! - **`base` only moves forward to a configuration that completed its steps**, if the group has a plan and nodes. A failure returns to it.
//!   `CatchUp` can only guess such a configuration, and `Rebase` corrects that guess.
//! - **No model starts a rollout of a denied configuration.**
//! - **The times of the events increase.** They show which of two states is newer after a store has lost data.

pub(crate) mod change;
mod divergence;
pub(crate) mod history;
pub(crate) mod ledger;
mod outdated;
pub(crate) mod reason;
mod rollout_changes;

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::configuration::{ConfigId, Target};
pub(crate) use crate::decisions::change::{DecisionChange, Until};
use crate::decisions::history::{History, Served};
use crate::decisions::reason::Reason;
use crate::fleet::order::Order;
use crate::quarantine::{Finding, MAX_SUSPECTS, Quarantine, QuarantineChange, Suspect};
use crate::rollout::{Report, Rollout};
use crate::status::event::{Event, EventKind, EventLog};

const MAX_DENIED: usize = 64;
const MAX_EVENTS: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Decisions {
    /// The newest configuration that a replica got from its model source. `None` until a decision depends on it.
    pub(crate) model: Option<ConfigId>,
    /// The configuration of the nodes that do not get the model. With `ConfigId::UNKNOWN`, running nodes keep theirs, and new nodes wait.
    base: Option<ConfigId>,
    pub(crate) phase: Phase,
    /// Configurations that were rolled back, oldest first.
    pub(crate) denied: Vec<ConfigId>,
    pub(crate) quarantine: Quarantine,
    /// The quarantines that ended because the model of one replica changed, oldest first. Only these can be restored. An earlier
    /// release drops the list when it writes, so its operator's release counts too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) retired: Vec<Finding>,
    /// Oldest first. Their times increase, even if the clocks of the replicas differ.
    pub(crate) events: EventLog,
    /// The start of the phase. An overtaken rollout passes it on.
    #[serde(default)]
    since: Option<SystemTime>,
    /// The cohort whose failure started the rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    failed_in: Option<ConfigId>,
    /// The last rollback of the fleet that the group took, even if the group was released since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    order: Option<Order>,
    /// Set while NACKs are the cause of the rollback. An earlier release drops it, and the group then waits for its next model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    nacked: Option<Nacked>,
    /// Set while a failed rollout is the cause of the rollback. An earlier release drops it, and the rollback then binds all nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_failed_rollout: bool,
    #[serde(default, skip_serializing_if = "History::is_empty")]
    pub(crate) history: History,
    /// The time of the last command that had an effect, on the clock of its replica. An earlier release drops it. It outdates earlier
    /// commands that still wait for the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    commanded: Option<SystemTime>,
}

/// A rollout that failed because of NACKs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Nacked {
    pub(crate) rollout: Rollout,
    /// The start of the rollout, which also identifies it.
    pub(crate) began: Option<SystemTime>,
    /// See [`Nacked`](crate::rollout::RolloutChange::Nacked).
    pub(crate) voters: Option<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum Phase {
    #[default]
    Follow,
    Rollback {
        until: Until,
        reason: Reason,
    },
    Rollout(Rollout),
    /// A phase of a newer release. It is written back unchanged.
    #[serde(untagged)]
    Unknown(serde_json::Value),
}

impl Decisions {
    /// The configuration of all nodes except canaries, on a replica with this model.
    pub(crate) fn served(&self, model: ConfigId, in_steps: bool) -> ConfigId {
        // The model of a replica that lags behind may never have passed a rollout.
        let is_rolled_out = in_steps && self.base == self.model;
        let follows =
            self.phase == Phase::Follow && !is_rolled_out && !self.denied.contains(&model);
        self.base.filter(|_| !follows).unwrap_or(model)
    }

    pub(crate) fn rollout(&self) -> Option<&Rollout> {
        match &self.phase {
            Phase::Rollout(rollout) => Some(rollout),
            _ => None,
        }
    }

    /// The end and the reason of the rollback in effect.
    pub(crate) fn rollback(&self) -> Option<(Until, &str)> {
        match &self.phase {
            Phase::Rollback { until, reason } => Some((*until, reason.text())),
            Phase::Unknown(_) => Some((Until::Released, "decided by a newer release")),
            Phase::Follow | Phase::Rollout(_) => None,
        }
    }

    pub(crate) fn base(&self) -> Option<ConfigId> {
        self.base
    }

    pub(crate) fn failed_in(&self) -> Option<ConfigId> {
        self.failed_in
    }

    pub(crate) fn order(&self) -> Option<&Order> {
        self.order.as_ref()
    }

    pub(crate) fn is_held_by_fleet(&self) -> bool {
        matches!(&self.phase, Phase::Rollback { reason, .. } if reason.is_of_fleet())
    }

    pub(crate) fn nacked(&self) -> Option<&Nacked> {
        self.nacked.as_ref()
    }

    pub(crate) fn has_failed_rollout(&self) -> bool {
        self.has_failed_rollout && matches!(self.phase, Phase::Rollback { .. })
    }

    /// Whether these decisions, which were never stored, are better than the record that another replica has created.
    pub(crate) fn outrank(&self, stored: &Self) -> bool {
        let lacks_base = |decisions: &Self| decisions.base == Some(ConfigId::UNKNOWN);
        let has_better_base =
            lacks_base(stored) && !lacks_base(self) && stored.rollback().is_none();
        self.decided().is_some()
            && (stored.decided().is_none() || (has_better_base && stored.model == self.model))
    }

    /// The start of the phase. Earlier releases only recorded the events.
    pub(crate) fn since(&self) -> Option<SystemTime> {
        self.since.or_else(|| self.decided())
    }

    /// The time of the last event.
    pub(crate) fn decided(&self) -> Option<SystemTime> {
        Some(self.events.last()?.at)
    }

    /// Whether `other` lacks the last event of these decisions, and has no later one. A store that had these decisions and now has
    /// `other` has lost data.
    pub(crate) fn outdates(&self, other: &Self) -> bool {
        let decided = self.decided();
        decided.is_some() && other.events.iter().all(|event| Some(event.at) < decided)
    }

    /// The configurations that a replica needs in addition to its model. The archive keeps a copy of each after it has left the history.
    pub(crate) fn configs(&self) -> BTreeSet<ConfigId> {
        let overtaken = self.rollout().into_iter().flat_map(Rollout::overtaken);
        self.quarantine
            .fallbacks()
            .chain(self.base.filter(|base| *base != ConfigId::UNKNOWN))
            .chain(overtaken)
            .collect()
    }

    /// The configurations whose content the store keeps.
    pub(crate) fn stored_configs(&self) -> BTreeSet<ConfigId> {
        let mut configs = self.configs();
        configs.extend(self.history.with_content());
        configs
    }

    /// Whether all nodes get the model unchanged. The record then has no SDS secrets, and can expire after a day.
    pub(crate) fn is_idle(&self) -> bool {
        self.phase == Phase::Follow && self.quarantine.fallbacks().next().is_none()
    }

    /// Returns the events that the change caused. They are later than all earlier ones, even if the clock of `proposed` is slow.
    pub(crate) fn apply(&mut self, change: &DecisionChange, proposed: SystemTime) -> Vec<Event> {
        let earliest = self
            .decided()
            .and_then(|last| last.checked_add(Duration::from_nanos(1)));
        let at = earliest.map_or(proposed, |earliest| earliest.max(proposed));
        // Each model states whether the group keeps a history, and all other changes leave that as it is.
        let mut keeps_history = !self.history.is_empty();
        if let DecisionChange::Model(target) = change {
            keeps_history = target.is_recorded;
            if !keeps_history {
                self.history = History::default();
            } else if self.history.is_empty() {
                self.start_history(at);
            } else if self.history.is_late(target) {
                return Vec::new();
            }
        }
        // The end of a rollout drops its reports, so the history takes their result first.
        let answers = self.rollout().map(|rollout| Served {
            config: rollout.to,
            since: at,
            has_ack: rollout.has_reported_ack(),
            has_nack: rollout.has_reported_nack(),
        });
        let events = self.change_phase(change, at);
        if keeps_history {
            self.update_history(at, answers);
        }
        if !events.is_empty() {
            self.commanded = change.time_of_command(proposed).or(self.commanded);
        }
        events
    }

    fn start_history(&mut self, at: SystemTime) {
        for denied in &self.denied {
            self.history.add_model(*denied);
        }
        self.update_history(self.since.unwrap_or(at), None);
    }

    /// `rolled_out` is the entry for the target of the rollout, in case it has become the base.
    fn update_history(&mut self, at: SystemTime, rolled_out: Option<Served>) {
        // After a time without rollouts, the base can be the target of a rollback that has long ended.
        let is_base_served = self.phase != Phase::Follow || self.base == self.model;
        if let Some(base) = self.base
            && base != ConfigId::UNKNOWN
            && is_base_served
        {
            let rolled_out = rolled_out.filter(|served| served.config == base);
            self.history
                .add_served(rolled_out.unwrap_or_else(|| Served::without_answers(base, at)));
        }
        if let Some(model) = self.model {
            self.history.add_model(model);
        }
    }

    fn change_phase(&mut self, change: &DecisionChange, at: SystemTime) -> Vec<Event> {
        let phase = std::mem::discriminant(&self.phase);
        let requester = match change {
            DecisionChange::Requested(requester, _) => Some(requester.as_str()),
            _ => None,
        };
        let events = match change.bare() {
            DecisionChange::Model(target) => self.model_changed(*target),
            DecisionChange::Rollback {
                from,
                to,
                until,
                warning,
            } => {
                self.return_to(*from, *to, at);
                let mut reason = format!("requested by {}", requester.unwrap_or("an operator"));
                reason.extend(warning.iter().flat_map(|warning| ["; ", warning]));
                vec![self.hold(*until, Reason::of_group(reason))]
            }
            DecisionChange::Release(target) => self.release(*target),
            DecisionChange::Rollout(to, change) => self.change_rollout(*to, change),
            DecisionChange::Quarantine(change) => self.change_quarantine(change, at),
            DecisionChange::Retire(finding) => self.retire(finding, at),
            DecisionChange::Restore(suspect) => self.restore(suspect),
            DecisionChange::Enter(to) => self.enter(*to),
            DecisionChange::CatchUp { to, base } => self.catch_up(*to, *base),
            DecisionChange::Rebase { from, to } => self.rebase(*from, *to),
            DecisionChange::Repeat { began, replica } => self.repeat(*began, *replica),
            DecisionChange::FleetRollback { order, from, to } => {
                self.follow_order(order, *from, *to, at)
            }
            DecisionChange::Retry(cohort, target) if self.failed_in == Some(*cohort) => {
                self.resume(*target)
            }
            DecisionChange::FleetRelease(id, target)
                if self.is_held_by_fleet()
                    && self.order.as_ref().is_none_or(|order| order.id <= *id) =>
            {
                self.resume(*target)
            }
            DecisionChange::Dropped { text, order } => {
                // The order counts as taken, or the group would take it again while the fleet still has it.
                let orders = self.order.take().into_iter().chain(order.clone());
                self.order = orders.max_by_key(|order| order.id);
                vec![(EventKind::Other, text.clone())]
            }
            DecisionChange::Retry(..)
            | DecisionChange::FleetRelease(..)
            | DecisionChange::Requested(..) => Vec::new(),
        };
        if phase != std::mem::discriminant(&self.phase) {
            self.since = Some(at);
        }
        let events: Vec<_> = events
            .into_iter()
            .map(|(kind, text)| Event { at, kind, text }.requested(requester))
            .collect();
        self.events.append(&events, MAX_EVENTS);
        events
    }

    fn change_quarantine(
        &mut self,
        change: &QuarantineChange,
        at: SystemTime,
    ) -> Vec<(EventKind, String)> {
        if let QuarantineChange::Release(finding) = change {
            self.retired.retain(|retired| retired != finding);
        }
        self.quarantine.apply(change, at)
    }

    fn retire(&mut self, finding: &Finding, at: SystemTime) -> Vec<(EventKind, String)> {
        let release = QuarantineChange::Release(finding.clone());
        // Without an event, the suspect had no quorum, or another replica or an operator was faster.
        let events = self.quarantine.apply(&release, at);
        if !events.is_empty() {
            self.retired.retain(|retired| retired != finding);
            self.retired.push(finding.clone());
            self.retired
                .drain(..self.retired.len().saturating_sub(MAX_SUSPECTS));
        }
        events
    }

    fn restore(&mut self, suspect: &Suspect) -> Vec<(EventKind, String)> {
        let is_same = |retired: &Finding| *retired == suspect.finding;
        let Some(at) = self.retired.iter().position(is_same) else {
            return Vec::new();
        };
        self.retired.remove(at);
        Vec::from_iter(self.quarantine.restore(suspect))
    }

    fn return_to(&mut self, from: ConfigId, to: ConfigId, at: SystemTime) {
        // The replica that got the command may not have the bad model yet.
        let model = *self.model.get_or_insert(from);
        self.base = Some(to);
        self.since = Some(at);
        self.deny(model);
        // The target can be the model itself, which freezes the group, or a configuration that was rolled back before.
        self.denied.retain(|id| *id != to);
    }

    fn follow_order(
        &mut self,
        order: &Order,
        from: ConfigId,
        to: ConfigId,
        at: SystemTime,
    ) -> Vec<(EventKind, String)> {
        let known = self.order.as_ref().map_or(0, |order| order.id);
        // Another replica may have the configuration that the first one lacked.
        let is_better = self.is_held_by_fleet()
            && self.base == Some(ConfigId::UNKNOWN)
            && to != ConfigId::UNKNOWN;
        // An order applies once, so that the release of one group lasts although the fleet stays rolled back.
        if order.id < known || (order.id == known && !is_better) {
            return Vec::new();
        }
        self.order = Some(order.clone());
        let mut reason = Reason::of_fleet(order);
        // The release of the fleet must not end a rollback that an operator requested for this group.
        if matches!(self.rollback(), Some((Until::Released, _))) && !self.is_held_by_fleet() {
            if to == ConfigId::UNKNOWN {
                return Vec::new();
            }
            let text = reason.text();
            reason = Reason::of_group(format!("the group has its own rollback, and then {text}"));
        }
        self.return_to(from, to, at);
        vec![self.hold(Until::Released, reason)]
    }

    fn enter(&mut self, to: ConfigId) -> Vec<(EventKind, String)> {
        // Any decision is from a replica that knows the group better than one that has just met it.
        if self.decided().is_some() || self.model.is_some_and(|model| model != to) {
            return Vec::new();
        }
        self.model = Some(to);
        self.base = Some(ConfigId::UNKNOWN);
        self.phase = Phase::Rollout(Rollout::new(to));
        let text = format!("the group started while {to} was withheld from other groups");
        vec![(EventKind::RolloutStarted, text)]
    }

    fn catch_up(&mut self, to: ConfigId, base: ConfigId) -> Vec<(EventKind, String)> {
        if self.phase != Phase::Follow || self.base == Some(to) {
            return Vec::new();
        }
        self.model = Some(to);
        self.base = Some(base);
        self.phase = Phase::Rollout(Rollout::new(to));
        let text = format!("rollout of {to} started");
        vec![(EventKind::RolloutStarted, text)]
    }

    /// Releases the newest model of all replicas. The replica that is first to follow the fleet may lag behind.
    fn resume(&mut self, target: Target) -> Vec<(EventKind, String)> {
        let id = self.model.unwrap_or(target.id);
        self.release(Target { id, ..target })
    }

    fn repeat(&mut self, began: Option<SystemTime>, replica: u64) -> Vec<(EventKind, String)> {
        let Some(Nacked { mut rollout, .. }) = self.nacked.take_if(|nacked| nacked.began == began)
        else {
            return Vec::new();
        };
        let was_shared = self.failed_in.is_some();
        let events = self.release(Target {
            id: rollout.to,
            previous: None,
            in_steps: true,
            is_recorded: false,
        });
        // The cohort keeps its verdict, so the group goes on alone. Earlier steps may have had their canaries in other groups.
        if was_shared && self.rollout().is_some() {
            rollout.report(replica, &Report::default());
            self.phase = Phase::Rollout(rollout);
        }
        events
    }

    fn model_changed(&mut self, target: Target) -> Vec<(EventKind, String)> {
        // Each replica reports the same model, and only the first report starts anything. Without a recorded model, the replica's
        // previous one shows whether this is a change or a first configuration, which has nothing to return to.
        let is_news = match self.model {
            Some(model) => model != target.id,
            None => target.in_steps && target.previous.is_some_and(|id| id != target.id),
        };
        if matches!(self.rollback(), Some((Until::Released, _))) {
            self.model = Some(target.id);
        } else if is_news {
            return self.head_for(target);
        } else if self.model.is_none() && target.is_recorded {
            self.model = Some(target.id);
            self.base = Some(target.id);
        }
        Vec::new()
    }

    fn release(&mut self, target: Target) -> Vec<(EventKind, String)> {
        self.denied.retain(|id| *id != target.id);
        match self.rollback() {
            Some(_) => self.head_for(target),
            None => self.model_changed(target),
        }
    }

    /// The *start* of the table above: ends the current phase, and starts the one for a new model.
    fn head_for(&mut self, target: Target) -> Vec<(EventKind, String)> {
        let Target {
            id,
            previous,
            in_steps,
            ..
        } = target;
        let is_denied = self.denied.contains(&id);
        self.forget_failure();
        let mut events = Vec::new();
        let mut next = Rollout::new(id);
        match std::mem::take(&mut self.phase) {
            Phase::Rollout(rollout) => {
                let text = if rollout.to == id && !in_steps {
                    format!("rollout of {id} ended, because the group has no nodes")
                } else {
                    format!("rollout of {} overtaken by {id}", rollout.to)
                };
                events.push((EventKind::RolloutOvertaken, text));
                next = rollout.overtaken_by(id);
            }
            Phase::Rollback { .. } | Phase::Unknown(_) if is_denied => {}
            Phase::Rollback { .. } | Phase::Unknown(_) => {
                events.push((EventKind::RollbackEnded, format!("rollback ended for {id}")))
            }
            // The nodes have `base` if it was rolled out. Otherwise they have the replica's previous model.
            Phase::Follow if self.base.is_some() && self.base == self.model => {}
            Phase::Follow if is_denied || in_steps => {
                self.base = previous
                    .filter(|id| !self.denied.contains(id))
                    .or(self.base);
            }
            Phase::Follow => {}
        }
        self.model = Some(id);
        if is_denied {
            let reason = Reason::of_group(format!("{id} was rolled back before"));
            events.push(self.hold(Until::ModelChanges, reason));
        } else if in_steps && self.base.is_some_and(|base| base != id) {
            self.phase = Phase::Rollout(next);
            let text = format!("rollout of {id} started");
            events.push((EventKind::RolloutStarted, text));
        }
        events
    }

    /// Starts a rollback to `base`. The caller sets the fields that describe a failure afterwards.
    fn hold(&mut self, until: Until, reason: Reason) -> (EventKind, String) {
        let base = self.base.map(String::from).unwrap_or_default();
        let text = match self.base {
            Some(ConfigId::UNKNOWN) => format!("the model is withheld: {}", reason.text()),
            _ => format!("rolled back to {base}: {}", reason.text()),
        };
        self.forget_failure();
        self.phase = Phase::Rollback { until, reason };
        (EventKind::RolledBack, text)
    }

    fn forget_failure(&mut self) {
        self.failed_in = None;
        self.nacked = None;
        self.has_failed_rollout = false;
    }

    fn deny(&mut self, id: ConfigId) {
        self.denied.retain(|denied| *denied != id);
        self.denied.push(id);
        self.denied
            .drain(..self.denied.len().saturating_sub(MAX_DENIED));
    }
}
