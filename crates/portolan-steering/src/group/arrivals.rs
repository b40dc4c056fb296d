//! Lets a running node keep the configuration that it arrives with, until a rollout reaches it.
//!
//! Two replicas have the models `v1` to `v3`, and all nodes use the first replica. There, `v2` has passed its rollout and `v3` has
//! failed. The second replica has no nodes, so it has run no rollout, and its model `v3` is *untried*. The first replica stops:
//!
//! 1. Each node reconnects to the second replica, and its [claims](super::claims) are those of `v2`. It keeps `v2`.
//! 2. The first such node starts a rollout of `v3`. New nodes still get `v3`, because a claim decides only for its own node.
//! 3. The rollout fails. Its canaries return to `v2`, and no other running node has changed. New nodes get the previous model.
//!
//! If `v3` had passed on the first replica, the nodes would arrive with it, and no rollout would start.

use std::collections::BTreeMap;

use super::canaries::outcome;
use super::kept::{Arrivals, Kept};
use super::recognition::Recognized;
use super::state::Group;
use crate::config::{ConfigId, Target};
use crate::decisions::{DecisionChange, Phase};
use crate::fleet::Cohort;
use crate::rollout::{Outcome, RolloutChange};

/// The state of a group, as far as it decides whether a node may keep its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Situation {
    /// All nodes get the served configuration: it has passed its rollout, an operator has chosen it, or there is no plan.
    Binding,
    /// The model has arrived while the group had no nodes.
    Untried,
    Rollout,
    FailedRollout,
}

impl Group {
    /// Whether a stream has got a snapshot. A stream that waits for the first model cannot have tried an earlier one.
    pub(super) fn has_nodes(&self) -> bool {
        self.streams.values().any(|stream| stream.offered.is_some())
    }

    /// Whether a change starts a rollout now. With a shared store, the nodes can be on other replicas.
    pub(super) fn changes_in_steps(&self) -> bool {
        self.settings.plan.is_some() && (self.settings.is_shared || self.has_nodes())
    }

    /// The model as the target of a release.
    pub(crate) fn target_of_release(&self) -> Option<Target> {
        Some(Target {
            in_steps: self.changes_in_steps(),
            ..self.target()?
        })
    }

    /// Whether the group only serves its model because it has no nodes.
    pub(super) fn is_untried_without_nodes(&self) -> bool {
        self.situation() == Situation::Untried && !self.has_nodes()
    }

    /// Reads the new claims of a stream, and returns the configuration that the stream gets.
    pub(super) fn planned_config(&mut self, id: u64) -> Option<Kept> {
        let served = self.served()?;
        let situation = self.situation();
        // A stored model is no measure for a claim, because it can have any age.
        let has_new_claims =
            self.is_live() && self.streams.get_mut(&id)?.claims.identify(&self.archive);
        if situation == Situation::Binding {
            return Some(Kept::Config(served));
        }
        self.arrivals.is_in_use = true;
        if has_new_claims {
            let kept = self.kept_on_arrival(id, situation);
            self.streams.get_mut(&id)?.kept = kept;
        }
        let stream = self.streams.get_mut(&id)?;
        let decisions = self.archive.ledger.decisions();
        if situation == Situation::Untried {
            let kept = *stream.kept.get_or_insert(Kept::Config(served));
            self.arrivals.needs_rollout |= kept != Kept::Config(served);
            return Some(kept);
        }
        if let Some(rollout) = decisions.rollout() {
            if stream.offered.is_none() && !stream.is_resumed {
                stream.kept = self.arrivals.for_new_nodes.map(Kept::Config);
            }
            let plan = self.settings.plan.as_ref()?;
            if let Some(target) = rollout.config_of(plan, &stream.node, stream.chosen_in) {
                self.arrivals
                    .note_reached(&stream.node, stream.kept, target);
                // The target of an overtaken rollout is older than the model.
                let has_model = stream.kept == Some(Kept::Config(rollout.to));
                if !has_model && rollout.was_overtaken_in_last_step(target, plan) {
                    // This configuration has passed its steps, so a failure of the next one must not take it from the node.
                    stream.kept = Some(Kept::Config(target));
                    if let Some(before) = self.arrivals.reached.get_mut(&stream.node) {
                        *before = stream.kept;
                    }
                }
                return Some(Kept::Config(if has_model { rollout.to } else { target }));
            }
        }
        let is_reached = self.arrivals.has_reached(&stream.node);
        let must_return = match stream.kept {
            Some(Kept::Config(config)) if decisions.denied.contains(&config) => {
                let nacks = matches!(outcome(stream, config), Outcome::Nacked(_));
                // With a shared store, another replica may have reached the node.
                is_reached || nacks || self.settings.is_shared
            }
            Some(Kept::Config(config)) => self.archive.config(config).is_none(),
            Some(Kept::Unsendable) => is_reached && situation == Situation::FailedRollout,
            None => false,
        };
        if must_return {
            stream.kept = None;
        }
        Some(stream.kept.unwrap_or(Kept::Config(served)))
    }

    /// Whether the driver must call [`catch_up`](Self::catch_up).
    pub(crate) fn needs_catch_up(&self) -> bool {
        self.arrivals.needs_rollout
    }

    /// Starts the rollout of an untried model, if a node keeps an earlier configuration.
    pub(crate) fn catch_up(&mut self) {
        let is_needed = std::mem::take(&mut self.arrivals.needs_rollout);
        if !is_needed || self.situation() != Situation::Untried {
            return;
        }
        let model = self.served().map(Kept::Config);
        let mut streams = self.streams.values();
        if !streams.any(|stream| stream.kept.is_some() && stream.kept != model) {
            return;
        }
        self.arrivals.for_new_nodes = self.start_rollout_of_model();
        if self.arrivals.for_new_nodes.is_none() {
            // Without a rollout, the nodes would wait for ever.
            for stream in self.streams.values_mut() {
                stream.kept = model;
            }
        }
    }

    /// A group without nodes has followed a change that other groups withhold. Its first node must not get this change either.
    pub(super) fn join_withheld_change(&mut self) {
        if !self.settings.shares_rollouts() || !self.is_live() || !self.is_untried_without_nodes() {
            return;
        }
        let view = self.fleet.view();
        let model = self.archive.model();
        let Some(cohort) = model.and_then(|model| view.withheld.cohort_of(model, &view.state))
        else {
            return;
        };
        let failure = view.state.cohort(cohort).and_then(Cohort::failure);
        if let Some(to) = self.start_rollout_of_model()
            && let Some(reason) = failure
        {
            let change = RolloutChange::FailShared(cohort, reason.to_owned());
            self.decide(DecisionChange::Rollout(to, change));
        }
    }

    /// Forgets the kept configurations when all nodes must get the served one. Must run after each decision.
    pub(super) fn end_arrivals(&mut self) {
        if !self.arrivals.is_in_use {
            return;
        }
        let situation = self.situation();
        let is_over = situation == Situation::Binding
            || (situation == Situation::Untried && !self.has_nodes());
        if is_over {
            self.arrivals = Arrivals::default();
            for stream in self.streams.values_mut() {
                stream.kept = None;
            }
        } else if situation != Situation::Rollout {
            self.arrivals.for_new_nodes = None;
        }
        // Rollouts can overtake each other without an end.
        let archive = &self.archive;
        self.arrivals
            .targets
            .retain(|target| archive.config(*target).is_some());
    }

    /// The number of streams that a failed rollout leaves with another configuration than the served one.
    pub(super) fn streams_left_alone(&self) -> usize {
        if self.situation() != Situation::FailedRollout {
            return 0;
        }
        let served = self.served().map(Kept::Config);
        let streams = self.streams.values();
        streams
            .filter(|stream| stream.kept.is_some() && stream.kept != served)
            .count()
    }

    /// Counts the streams by the configuration that they have unless a rollout reaches them. `None` is an unknown configuration.
    pub(crate) fn kept_configs(&self) -> BTreeMap<Option<ConfigId>, usize> {
        let mut counts = BTreeMap::new();
        if self.situation() == Situation::Binding {
            return counts;
        }
        for stream in self
            .streams
            .values()
            .filter(|stream| stream.ended.is_none())
        {
            let config = match stream.kept {
                Some(Kept::Config(config)) => Some(config),
                Some(Kept::Unsendable) => None,
                None => self.served(),
            };
            *counts.entry(config).or_default() += 1;
        }
        counts
    }

    fn situation(&self) -> Situation {
        let decisions = self.decisions();
        let Some(model) = self.archive.model() else {
            return Situation::Binding;
        };
        if self.settings.plan.is_none() {
            return Situation::Binding;
        }
        if decisions.rollout().is_some() {
            return Situation::Rollout;
        }
        // Replicas that share their decisions run each rollout together, so no model is untried, and a failure concerns them all.
        if self.settings.is_shared {
            return Situation::Binding;
        }
        if decisions.has_failed_rollout() {
            return Situation::FailedRollout;
        }
        let is_proven = decisions.base() == Some(model.id) || model.snapshot.is_urgent();
        if decisions.phase == Phase::Follow && !is_proven && self.served() == Some(model.id) {
            return Situation::Untried;
        }
        Situation::Binding
    }

    fn kept_on_arrival(&mut self, id: u64, situation: Situation) -> Option<Kept> {
        let served = self.served()?;
        let model = self.archive.model()?.id;
        let recognized = self.recognize(id)?;
        let node = &self.streams.get(&id)?.node;
        // A canary that reconnects still returns to its earlier configuration, unless its claims show that it has moved on.
        let fits_memory = match recognized {
            Recognized::Config(config) => self.arrivals.targets.contains(&config),
            Recognized::Ambiguous => true,
            Recognized::Unknown => situation == Situation::FailedRollout,
        };
        if fits_memory && let Some(before) = self.arrivals.reached.get(node) {
            return *before;
        }
        match (recognized, situation) {
            (Recognized::Config(config), _) if config == served || config == model => {
                Some(Kept::Config(config))
            }
            (Recognized::Config(config), Situation::Untried)
                if self.decisions().denied.contains(&config) =>
            {
                None
            }
            // A claim must not obtain a secret that the model has removed, because it may be revoked.
            (Recognized::Config(config), _) => match self.missing_secret(config) {
                Some(_) => Some(Kept::Unsendable),
                None => Some(Kept::Config(config)),
            },
            (_, Situation::Untried) => None,
            // The node can have a newer configuration than the served one. Only the model is certainly no step back.
            (Recognized::Unknown, Situation::Rollout) => {
                self.arrivals.note_reached(node, None, model);
                Some(Kept::Config(model))
            }
            (Recognized::Unknown | Recognized::Ambiguous, _) => Some(Kept::Unsendable),
        }
    }

    /// Returns the model, unless the group has no earlier configuration to which a failure could return.
    fn start_rollout_of_model(&mut self) -> Option<ConfigId> {
        let to = self.archive.model()?.id;
        let decisions = self.decisions();
        let history = self.archive.history.iter().rev().map(|config| config.id);
        let mut earlier = history.chain(decisions.base());
        let base = earlier.find(|id| *id != to && !decisions.denied.contains(id))?;
        self.archive.config(base)?;
        self.decide(DecisionChange::CatchUp { to, base });
        Some(to)
    }
}
