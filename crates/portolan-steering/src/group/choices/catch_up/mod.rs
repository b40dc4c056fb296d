//! The rollout of a model that has arrived while the group had no nodes, and what the arriving nodes show about the fleet.
//!
//! A standby and a restarted server have not seen their nodes, so they guess that the previous model is the base of this rollout, and
//! that the fleet may have the model already. Each [arrival](super::arrivals) can correct one of these guesses:
//!
//! | file | question |
//! |---|---|
//! | `new_nodes` | Does a new node get the model or the base? |
//! | `base` | Has the base ever reached all nodes? |
//! | `difference` | Does the claim of a node distinguish two configurations? |
//!
//! A client chooses its claims. So they only decide between two configurations that this replica has chosen, and they take no
//! configuration from a running node that is no canary and has arrived with it.

mod base;
mod difference;
mod new_nodes;

use std::time::Duration;

use self::base::Base;
use self::new_nodes::NewNodes;
use crate::configuration::ConfigId;
use crate::decisions::DecisionChange;
use crate::group::state::GroupState;
use crate::group::stream::Stream;

/// The time in which the nodes of a restarted server return. Envoy pauses for up to 30 s before a reconnect.
const RECONNECTION: Duration = Duration::from_mins(1);

/// The last catch-up of a group. The default stands for none.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// `None` if new nodes get the served configuration, as in any other rollout.
    new_nodes: Option<NewNodes>,
    /// It outlasts the rollout, because a failure leaves the base in use.
    base: Base,
}

impl CatchUp {
    /// Starts the rollout of the model for a node that has arrived without it. `None` if the group has no earlier configuration to
    /// which a failure could return.
    pub(super) fn start(state: &mut GroupState) -> Option<Self> {
        let mut catch_up = Self::start_withheld(state)?;
        catch_up.new_nodes = Some(NewNodes::new(state, state.model_id()?));
        Some(catch_up)
    }

    /// Like [`start`](Self::start), for a model that other groups withhold. The fleet lacks that model, so no new node gets it.
    pub(super) fn start_withheld(state: &mut GroupState) -> Option<Self> {
        let to = state.model_id()?;
        let decisions = state.decisions();
        // The base is the previous model, and never the claim of a node, because a client chooses its claims.
        let newest_first = state.archive.history.iter().rev().map(|config| config.id);
        let mut earlier = newest_first.chain(decisions.base());
        let base = earlier.find(|id| *id != to && !decisions.denied.contains(id))?;
        state.archive.config(base)?;
        state.decide(DecisionChange::CatchUp { to, base });
        retract_period(state, to);
        examine_anew(state);
        Some(Self {
            new_nodes: None,
            base: Base::new(state, base, to),
        })
    }

    /// Whether `examine_arrivals` has work because of this stream. It reads a stream once, and again if its claims or subscriptions change.
    pub(super) fn must_examine(&self, stream: &Stream) -> bool {
        self.has_questions() && stream.is_ready_for_examination()
    }

    /// Draws the conclusions from the configurations that the nodes have arrived with.
    pub(super) fn examine_arrivals(&mut self, state: &mut GroupState) {
        if !self.has_questions() {
            return;
        }
        if self.base.replace_if_refuted(state) {
            // The nodes were compared with the wrong base so far.
            self.new_nodes = self.new_nodes.take().map(|old| old.reset(state));
            examine_anew(state);
        }
        if let Some(new_nodes) = &mut self.new_nodes {
            new_nodes.examine(state, &self.base);
        }
        for stream in state.streams.iter_mut() {
            stream.is_examined |= stream.is_ready_for_examination();
        }
    }

    /// The configuration that a new node keeps until a step selects it. `None` for the served one.
    pub(super) fn config_for_new_node(&self) -> Option<ConfigId> {
        self.new_nodes.as_ref()?.config()
    }

    /// Whether this configuration is the base, although this replica had withheld it from most nodes.
    pub(super) fn is_doubtful_base(&self, config: ConfigId) -> bool {
        self.base.is_in_doubt(config)
    }

    /// Whether this configuration was taken for the base, although its rollout has not completed.
    pub(super) fn is_refuted_base(&self, config: ConfigId) -> bool {
        matches!(self.base, Base::Refuted(refuted) if refuted == config)
    }

    /// The rollout has ended, and so have those that overtook it.
    pub(super) fn rollout_ended(&mut self) {
        self.new_nodes = None;
    }

    fn has_questions(&self) -> bool {
        self.new_nodes.is_some() || matches!(self.base, Base::Doubtful(_))
    }
}

fn examine_anew(state: &mut GroupState) {
    for stream in state.streams.iter_mut() {
        stream.is_examined = false;
    }
}

/// Takes the untried model out of the timeline, if it only counted as served while the nodes were reconnecting. A longer period stays,
/// because the fleet may have had the model from another replica during that time.
fn retract_period(state: &mut GroupState, model: ConfigId) {
    let now = state.settings.clock.time();
    let timeline = &mut state.archive.timeline;
    if let [.., _, last] = &timeline[..]
        && last.config == model
        && now.duration_since(last.since).unwrap_or_default() < RECONNECTION
    {
        timeline.pop();
    }
}
