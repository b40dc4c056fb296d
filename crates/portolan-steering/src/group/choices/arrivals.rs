//! Lets a running node keep the configuration that it arrives with, until a rollout reaches it.
//!
//! Two replicas have the models `v1` to `v3`, and all nodes use the first replica. There, `v2` has passed its rollout and `v3` has
//! failed. The second replica has no nodes, so it has run no rollout, and its model `v3` is *untried*. The first replica stops:
//!
//! 1. Each node reconnects to the second replica, and its [claims](crate::group::stream::claims) are those of `v2`. It keeps `v2`.
//! 2. The first such node starts a rollout of `v3`, the [catch-up](super::catch_up). New nodes get `v2`, as the fleet has.
//! 3. The rollout fails. Its canaries return to `v2`, and no other running node has changed. New nodes get the previous model.
//!
//! If `v3` had passed on the first replica, the nodes would arrive with it, and no rollout would start.

use std::collections::{BTreeMap, BTreeSet};

use super::catch_up::CatchUp;
use super::recognition::{Recognized, recognize};
use crate::configuration::ConfigId;
use crate::decisions::{DecisionChange, Phase};
use crate::fleet::Cohort;
use crate::group::state::GroupState;
use crate::group::stream::{Kept, Stream};
use crate::rollout::plan::RolloutPlan;
use crate::rollout::{Rollout, RolloutChange};

/// The reached nodes that a group remembers. Above this number, each node counts as reached, so a failure rolls more nodes back.
const MAX_REACHED: usize = 65_536;

/// The rollouts since all nodes last had to get the same configuration. Only this process knows them.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    /// Whether a stream may have a `Kept` configuration. Set it with any other field, or `forget_if_over` skips the reset.
    is_in_use: bool,
    /// Whether an arrival may start the catch-up, or correct it.
    needs_pass: bool,
    catch_up: CatchUp,
    /// The target of the rollout that this process has read from its disk.
    restored_target: Option<ConfigId>,
    /// The configurations that the rollouts have sent. A reached node that reconnects with one of them resumes its entry in `reached`.
    targets: BTreeSet<ConfigId>,
    /// The nodes that got them, each with the configuration that it had kept before. A failure takes the denied one from these nodes.
    reached: BTreeMap<String, Option<Kept>>,
    /// The targets that were overtaken after they had passed their steps. Only reports read them.
    passed: BTreeSet<ConfigId>,
}

/// The state of a group, as far as it decides whether a node may keep its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Situation {
    /// All nodes get the served configuration: it has passed its rollout, an operator has chosen it, or there is no plan.
    Binding,
    /// The model has arrived while the group had no nodes.
    Untried,
    Rollout,
    FailedRollout,
    /// The shared store fails, so a node from another replica can have a newer configuration than this replica knows of.
    Isolated,
}

impl Arrivals {
    pub(crate) fn new(state: &GroupState) -> Self {
        Self {
            restored_target: state.rollout_target(),
            ..Self::default()
        }
    }

    /// Reads the new claims of a stream, and returns the configuration that the stream gets. Each load and each pass calls it for the
    /// stream, so a repeated call must give the same result.
    pub(crate) fn config_for(&mut self, state: &mut GroupState, id: u64) -> Option<Kept> {
        let served = Kept::Config(state.served()?);
        let situation = Situation::of(state);
        let mut has_new_claims = false;
        // A stored model is no measure for a claim, because it can have any age. But a node that gets a binding configuration no longer
        // has what it claimed, so its claims must not count as new when the first model arrives.
        if state.is_live() || situation == Situation::Binding {
            has_new_claims = state.streams.get_mut(id)?.claims.identify(&state.archive);
        }
        if situation == Situation::Binding {
            return Some(served);
        }
        self.is_in_use = true;
        if has_new_claims {
            let kept = self.kept_on_arrival(state, id, situation);
            state.streams.get_mut(id)?.kept = kept;
        }

        let stream = state.streams.get_mut(id)?;
        if situation == Situation::Untried {
            let kept = *stream.kept.get_or_insert(served);
            self.needs_pass |= kept != served;
            return Some(kept);
        }
        self.needs_pass |= self.catch_up.must_examine(stream);
        if let Some(rollout) = state.archive.ledger.decisions().rollout() {
            let is_new_node = stream.chosen.is_none() && !stream.is_resumed;
            if is_new_node {
                stream.kept = self.catch_up.config_for_new_node().map(Kept::Config);
            }
            let plan = state.settings.plan.as_ref()?;
            if let Some(config) = self.config_if_reached(stream, rollout, plan) {
                return Some(Kept::Config(config));
            }
        }
        if self.must_return_to_served(state, state.streams.get(id)?, situation) {
            state.streams.get_mut(id)?.kept = None;
        }
        Some(state.streams.get(id)?.kept.unwrap_or(served))
    }

    /// The configuration of a node that this rollout or an overtaken one has reached.
    fn config_if_reached(
        &mut self,
        stream: &mut Stream,
        rollout: &Rollout,
        plan: &RolloutPlan,
    ) -> Option<ConfigId> {
        let target = rollout.config_of(plan, stream.ranked_in(rollout))?;
        // The canary has got this target before the restart, and it is still untested. If the canary kept it, it would stay there
        // after the failure of a later rollout.
        let continues_rollout = target == rollout.to && self.restored_target == Some(target);
        if continues_rollout && stream.kept == Some(Kept::Config(target)) {
            stream.kept = None;
        }
        self.note_reached(&stream.node, stream.kept, target);
        // The target of an overtaken rollout would be a step back for a node that arrived with the model.
        if stream.kept == Some(Kept::Config(rollout.to)) {
            return Some(rollout.to);
        }
        if rollout.was_overtaken_in_last_step(target, plan) {
            // This configuration has passed its steps, so a failure of the next one must not take it from the node.
            stream.kept = Some(Kept::Config(target));
            self.passed.insert(target);
            if let Some(before) = self.reached.get_mut(&stream.node) {
                *before = stream.kept;
            }
        }
        Some(target)
    }

    /// Whether a node that is no canary loses the configuration that it has kept so far.
    fn must_return_to_served(
        &self,
        state: &GroupState,
        stream: &Stream,
        situation: Situation,
    ) -> bool {
        let is_failed_canary =
            situation == Situation::FailedRollout && self.has_reached(&stream.node);
        match stream.kept {
            // A node that got the failed change from another replica keeps it, unless the node NACKs it. With a shared store, that
            // replica ran the same rollout, so the failure applies.
            Some(Kept::Config(config)) if state.decisions().denied.contains(&config) => {
                self.has_reached(&stream.node) || stream.nacks(config) || state.settings.is_shared
            }
            // A canary must not return to a change that has not passed its steps either.
            Some(Kept::Config(config)) if self.catch_up.is_refuted_base(config) => is_failed_canary,
            // The configuration has dropped out of the history.
            Some(Kept::Config(config)) => state.archive.config(config).is_none(),
            // A canary must lose the failed change, and this replica cannot send what the node had before.
            Some(Kept::Unsendable) => is_failed_canary,
            None => false,
        }
    }

    /// The configuration that a node keeps because of its claims. `None` if it gets the served one.
    fn kept_on_arrival(
        &self,
        state: &mut GroupState,
        id: u64,
        situation: Situation,
    ) -> Option<Kept> {
        let served = state.served()?;
        let model = state.model_id()?;
        let recognized = recognize(state, id)?;
        let node = &state.streams.get(id)?.node;
        // A canary that reconnects still returns to its earlier configuration, unless its claims show that it has moved on.
        let may_be_from_our_rollout = match recognized {
            Recognized::Config(config) => self.targets.contains(&config),
            Recognized::Ambiguous => true,
            Recognized::Unknown => situation == Situation::FailedRollout,
        };
        if may_be_from_our_rollout && let Some(before) = self.reached.get(node) {
            return *before;
        }
        match (recognized, situation) {
            (Recognized::Config(config), _) if config == served || config == model => {
                Some(Kept::Config(config))
            }
            // The node has missed a rollback, so it gets the model without waiting for a step.
            (Recognized::Config(config), Situation::Untried)
                if state.decisions().denied.contains(&config) =>
            {
                None
            }
            // A claim must not obtain a secret that the model has removed, because it may be revoked.
            (Recognized::Config(config), _) => match state.missing_secret(config) {
                Some(_) => Some(Kept::Unsendable),
                None => Some(Kept::Config(config)),
            },
            // Only a known earlier configuration starts the rollout of an untried model.
            (_, Situation::Untried) => None,
            // The served configuration can be a step back, and the model is untested. Unknown content is common: an Envoy still
            // reports the routes of a removed listener while that listener drains.
            (Recognized::Unknown | Recognized::Ambiguous, _) => Some(Kept::Unsendable),
        }
    }

    /// Whether the driver must call [`catch_up`](Self::catch_up).
    pub(crate) fn needs_pass(&self) -> bool {
        self.needs_pass
    }

    /// Starts the rollout of an untried model if a node keeps an earlier configuration, and lets the arrivals correct it.
    pub(crate) fn catch_up(&mut self, state: &mut GroupState) {
        if std::mem::take(&mut self.needs_pass) && Situation::of(state) == Situation::Untried {
            self.start_needed_rollout(state);
        }
        self.catch_up.examine_arrivals(state);
    }

    fn start_needed_rollout(&mut self, state: &mut GroupState) {
        // The node may have left since, or a later claim may have shown that it has the model.
        let model = state.served().map(Kept::Config);
        let is_other_kept = state
            .streams
            .iter()
            .any(|stream| keeps_other(stream, model));
        if !is_other_kept {
            return;
        }
        let Some(catch_up) = CatchUp::start(state) else {
            // Without a rollout, the nodes would wait for ever.
            for stream in state.streams.iter_mut() {
                stream.kept = model;
            }
            return;
        };
        self.catch_up = catch_up;
    }

    /// A group without nodes has followed a change that other groups withhold. Its first node must not get this change either.
    pub(crate) fn join_withheld_change(&mut self, state: &mut GroupState) {
        let may_join = state.settings.shares_rollouts() && state.is_live();
        if !may_join || !is_untried_without_nodes(state) {
            return;
        }
        let view = state.fleet.view();
        let Some(model) = state.archive.model() else {
            return;
        };
        let to = model.id;
        let Some(cohort) = view.withheld.cohort_of(model, &view.state) else {
            return;
        };
        let Some(catch_up) = CatchUp::start_withheld(state) else {
            return;
        };
        self.catch_up = catch_up;
        self.is_in_use = true;
        if let Some(reason) = view.state.cohort(cohort).and_then(Cohort::failure) {
            state.decide_on_rollout(to, RolloutChange::FailShared(cohort, reason.to_owned()));
        }
    }

    /// Forgets the kept configurations when all nodes must get the served one. Must run after each decision.
    pub(crate) fn forget_if_over(&mut self, state: &mut GroupState) {
        if !self.is_in_use {
            return;
        }
        let situation = Situation::of(state);
        // A stream counts before its first snapshot too, because its claims are read only once.
        let is_abandoned = situation == Situation::Untried && state.streams.is_empty();
        if situation == Situation::Binding || is_abandoned {
            *self = Self::default();
            for stream in state.streams.iter_mut() {
                stream.kept = None;
            }
            return;
        }
        if situation != Situation::Rollout {
            self.catch_up.rollout_ended();
        }
        // Rollouts can overtake each other without an end, so the set needs a limit.
        self.targets
            .retain(|target| state.archive.config(*target).is_some());
        self.passed.retain(|target| self.targets.contains(target));
    }

    /// Whether a kept configuration was rolled back, or is newer than the served one and has not passed its steps. Only reports use it.
    pub(crate) fn is_unproven(&self, state: &GroupState, kept: ConfigId) -> bool {
        let history = &state.archive.history;
        let position = |id: ConfigId| history.iter().position(|config| config.id == id);
        let is_newer = position(kept) > state.served().and_then(position);
        state.decisions().denied.contains(&kept) || (is_newer && !self.passed.contains(&kept))
    }

    /// See [`CatchUp::is_doubtful_base`].
    pub(crate) fn is_doubtful_base(&self, config: ConfigId) -> bool {
        self.catch_up.is_doubtful_base(config)
    }

    fn has_reached(&self, node: &str) -> bool {
        self.reached.len() >= MAX_REACHED || self.reached.contains_key(node)
    }

    fn note_reached(&mut self, node: &str, before: Option<Kept>, target: ConfigId) {
        self.targets.insert(target);
        if !self.has_reached(node) {
            self.reached.insert(node.to_owned(), before);
        }
    }
}

impl Situation {
    /// `Binding` makes all nodes take the served configuration, and each other result lets a running node keep its own.
    fn of(state: &GroupState) -> Self {
        let decisions = state.decisions();
        let Some(model) = state.archive.model() else {
            return Self::Binding;
        };
        if state.settings.plan.is_none() {
            return Self::Binding;
        }
        if decisions.rollout().is_some() {
            return Self::Rollout;
        }
        // Replicas that share their decisions run each rollout together, so no model is untried, and a failure concerns them all.
        if state.settings.is_shared {
            if state.is_isolated() && !has_decided_alone(state) {
                return Self::Isolated;
            }
            return Self::Binding;
        }
        if decisions.has_failed_rollout() {
            return Self::FailedRollout;
        }
        let needs_no_rollout = decisions.base() == Some(model.id) || model.snapshot.is_urgent();
        let serves_model = decisions.phase == Phase::Follow && state.served() == Some(model.id);
        if serves_model && !needs_no_rollout {
            return Self::Untried;
        }
        Self::Binding
    }
}

/// Whether a command or a verdict waits for the store. It applies to all nodes of this replica.
fn has_decided_alone(state: &GroupState) -> bool {
    let mut pending = state.archive.ledger.pending().iter();
    pending.any(|(change, _)| match change.bare() {
        DecisionChange::Rollout(_, change) => matches!(
            change,
            RolloutChange::Complete
                | RolloutChange::Conclude
                | RolloutChange::Fail(_)
                | RolloutChange::FailShared(..)
                | RolloutChange::Nacked { .. }
        ),
        DecisionChange::Rollback { .. }
        | DecisionChange::FleetRollback { .. }
        | DecisionChange::Release(_) => true,
        _ => false,
    })
}

/// Whether the group only serves its model because it has no nodes.
pub(crate) fn is_untried_without_nodes(state: &GroupState) -> bool {
    Situation::of(state) == Situation::Untried && !state.streams.has_nodes()
}

/// The number of streams that a failed rollout leaves with another configuration than the served one.
pub(crate) fn streams_left_alone(state: &GroupState) -> usize {
    if Situation::of(state) != Situation::FailedRollout {
        return 0;
    }
    let served = state.served().map(Kept::Config);
    let streams = state.streams.iter();
    streams.filter(|stream| keeps_other(stream, served)).count()
}

/// Counts the streams by the configuration that they have unless a rollout reaches them. `None` is an unknown configuration.
pub(crate) fn kept_configs(state: &GroupState) -> BTreeMap<Option<ConfigId>, usize> {
    let mut counts = BTreeMap::new();
    if Situation::of(state) == Situation::Binding {
        return counts;
    }
    for stream in state.streams.open() {
        let config = match stream.kept {
            Some(Kept::Config(config)) => Some(config),
            Some(Kept::Unsendable) => None,
            None => state.served(),
        };
        *counts.entry(config).or_default() += 1;
    }
    counts
}

fn keeps_other(stream: &Stream, served: Option<Kept>) -> bool {
    stream.kept.is_some() && stream.kept != served
}
