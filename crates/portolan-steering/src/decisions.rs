//! The state of a group that all replicas share, and the rules for its changes.

use std::collections::BTreeSet;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::config::{ConfigId, Target};
use crate::event::{Event, EventKind};
use crate::quarantine::{Quarantine, QuarantineChange};
use crate::rollout::{Rollout, RolloutChange};

const MAX_DENIED: usize = 64;
const MAX_EVENTS: usize = 16;

/// The end of a rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Until {
    /// The rollback ends when the model has another [configuration](crate), or when it is released.
    ModelChanges,
    /// Only [`Steering::release`](crate::Steering::release) ends the rollback.
    Released,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Decisions {
    /// The newest configuration that a replica got from its source. `None` until a decision depends on it.
    pub(crate) model: Option<ConfigId>,
    /// The configuration of the nodes that do not get the model.
    base: Option<ConfigId>,
    pub(crate) phase: Phase,
    /// Configurations that were rolled back, oldest first.
    pub(crate) denied: Vec<ConfigId>,
    pub(crate) quarantine: Quarantine,
    pub(crate) events: Vec<Event>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum Phase {
    #[default]
    Follow,
    Rollback {
        until: Until,
        reason: String,
    },
    Rollout(Rollout),
}

/// A replica applies a change to the newest decisions in the store, which may differ from those that it has seen.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    /// The model of a replica changed.
    Model(Target),
    Rollback {
        from: ConfigId,
        to: ConfigId,
        until: Until,
    },
    Release(Target),
    /// Has no effect unless this configuration is being rolled out.
    Rollout(ConfigId, RolloutChange),
    Quarantine(QuarantineChange),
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

    /// The configurations that a replica needs in addition to its model.
    pub(crate) fn configs(&self) -> BTreeSet<ConfigId> {
        self.quarantine.fallbacks().chain(self.base).collect()
    }

    /// Whether all nodes get the model unchanged.
    pub(crate) fn is_idle(&self) -> bool {
        self.phase == Phase::Follow && self.quarantine.fallbacks().next().is_none()
    }

    /// Returns the events that the change caused.
    pub(crate) fn apply(&mut self, change: &Change, at: SystemTime) -> Vec<Event> {
        let events = match change {
            Change::Model(target) => self.model_changed(*target),
            Change::Rollback { from, to, until } => {
                // The replica that got the command may not have the bad model yet.
                let model = *self.model.get_or_insert(*from);
                self.base = Some(*to);
                self.deny(model);
                self.denied.retain(|id| id != to);
                vec![self.hold(*until, "requested by an operator".to_owned())]
            }
            Change::Release(target) => self.release(*target),
            Change::Rollout(to, change) => self.change_rollout(*to, change),
            Change::Quarantine(change) => self.quarantine.apply(change),
        };
        let events: Vec<_> = events
            .into_iter()
            .map(|(kind, text)| Event { at, kind, text })
            .collect();
        self.events.extend_from_slice(&events);
        self.events
            .drain(..self.events.len().saturating_sub(MAX_EVENTS));
        events
    }

    fn model_changed(&mut self, target: Target) -> Vec<(EventKind, String)> {
        let is_news = match self.model {
            Some(model) => model != target.id,
            None => target.in_steps && target.previous.is_some_and(|id| id != target.id),
        };
        if matches!(
            self.phase,
            Phase::Rollback {
                until: Until::Released,
                ..
            }
        ) {
            self.model = Some(target.id);
        } else if is_news {
            return self.head_for(target);
        }
        Vec::new()
    }

    fn release(&mut self, target: Target) -> Vec<(EventKind, String)> {
        self.denied.retain(|id| *id != target.id);
        match self.phase {
            Phase::Rollback { .. } => self.head_for(target),
            _ => self.model_changed(target),
        }
    }

    /// Ends the current phase, and starts the one for a new model.
    fn head_for(&mut self, target: Target) -> Vec<(EventKind, String)> {
        let Target {
            id,
            previous,
            in_steps,
        } = target;
        let is_denied = self.denied.contains(&id);
        let mut events = Vec::new();
        match std::mem::take(&mut self.phase) {
            Phase::Rollout(rollout) => {
                let text = format!("rollout of {} overtaken by {id}", rollout.to);
                events.push((EventKind::RolloutOvertaken, text));
            }
            Phase::Rollback { .. } if is_denied => {}
            Phase::Rollback { .. } => {
                events.push((EventKind::RollbackEnded, format!("rollback ended for {id}")))
            }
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
            events.push(self.hold(Until::ModelChanges, format!("{id} was rolled back before")));
        } else if in_steps && self.base.is_some_and(|base| base != id) {
            self.phase = Phase::Rollout(Rollout::new(id));
            events.push((
                EventKind::RolloutStarted,
                format!("rollout of {id} started"),
            ));
        }
        events
    }

    fn change_rollout(&mut self, to: ConfigId, change: &RolloutChange) -> Vec<(EventKind, String)> {
        let rollout = match &mut self.phase {
            Phase::Rollout(rollout) if rollout.to == to => rollout,
            _ => return Vec::new(),
        };
        match change {
            RolloutChange::Report(replica, report) => rollout.report(*replica, report),
            RolloutChange::Draft { place, node } if *place == rollout.drafted.len() => {
                rollout.drafted.push(node.clone())
            }
            RolloutChange::Pass(step) if *step == rollout.step => {
                rollout.step += 1;
                return vec![(
                    EventKind::StepPassed,
                    format!("rollout of {to} passed step {}", step + 1),
                )];
            }
            RolloutChange::Complete => {
                (self.phase, self.base) = (Phase::Follow, Some(to));
                return vec![(
                    EventKind::RolloutCompleted,
                    format!("rollout of {to} completed"),
                )];
            }
            RolloutChange::Fail(reason) => {
                let reason = format!(
                    "rollout of {to} failed in step {}: {reason}",
                    rollout.step + 1
                );
                self.deny(to);
                let (_, text) = self.hold(Until::ModelChanges, reason);
                return vec![(EventKind::RolloutFailed, text)];
            }
            RolloutChange::Replace(target) => return self.head_for(*target),
            // Another replica was faster.
            RolloutChange::Draft { .. } | RolloutChange::Pass(_) => {}
        }
        Vec::new()
    }

    fn hold(&mut self, until: Until, reason: String) -> (EventKind, String) {
        let base = self.base.map(String::from).unwrap_or_default();
        let text = format!("rolled back to {base}: {reason}");
        self.phase = Phase::Rollback { until, reason };
        (EventKind::RolledBack, text)
    }

    fn deny(&mut self, id: ConfigId) {
        self.denied.retain(|denied| *denied != id);
        self.denied.push(id);
        self.denied
            .drain(..self.denied.len().saturating_sub(MAX_DENIED));
    }
}
