//! Gives a new node what the fleet has: the base of a catch-up, or its model.
//!
//! A server is redeployed with `v2`, and its nodes return with `v1`. A pod that starts now must get `v1`, and wait for its step.
//!
//! A standby also has `v2`, which has passed its rollout on the active replica. After a failover, one node that was away arrives with
//! `v1`, and the others with `v2`. Here a new pod must get `v2`, because `v1` may lead to backends that no longer exist.

use super::base::Base;
use super::difference::Difference;
use crate::configuration::ConfigId;
use crate::group::state::GroupState;
use crate::group::stream::Kept;

#[derive(Debug)]
pub(super) struct NewNodes {
    /// The target of the catch-up, even if a newer model has overtaken it.
    model: ConfigId,
    /// Between `model` and the base.
    difference: Difference,
    fleet: FleetHas,
}

/// It only moves down this list, so the nodes that have shown it may leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FleetHas {
    /// The nodes have arrived with other configurations, so the base is no better a guess than the model.
    Unknown,
    /// A node has arrived with the base.
    Base,
    /// A node that is no canary has arrived with the model, so the model has passed a step on another replica.
    Model,
}

impl NewNodes {
    pub(super) fn new(state: &GroupState, model: ConfigId) -> Self {
        let base = state.decisions().base().unwrap_or(model);
        Self {
            model,
            difference: Difference::between(state, base, model),
            fleet: FleetHas::Unknown,
        }
    }

    /// The same question for another base.
    pub(super) fn reset(self, state: &GroupState) -> Self {
        Self::new(state, self.model)
    }

    /// `None` for the base.
    pub(super) fn config(&self) -> Option<ConfigId> {
        match self.fleet {
            FleetHas::Base => None,
            FleetHas::Unknown | FleetHas::Model => Some(self.model),
        }
    }

    /// Reads the streams that are ready for an examination.
    pub(super) fn examine(&mut self, state: &GroupState, base: &Base) {
        let decisions = state.decisions();
        let (Some(rollout), Some(plan)) = (decisions.rollout(), &state.settings.plan) else {
            return;
        };
        for stream in state.streams.iter() {
            if self.fleet == FleetHas::Model || !stream.is_ready_for_examination() {
                continue;
            }
            let Some(Kept::Config(config)) = stream.kept else {
                continue;
            };
            // A canary also has the model if the first step was interrupted.
            let is_canary = rollout.selects(plan, stream.ranked_in(rollout));
            // It has the base if the rollout of the base was interrupted, and the model may be the correction of that change.
            let may_have_untested_base = is_canary && base.is_in_doubt(config);
            let shown = if config == self.model && !is_canary {
                FleetHas::Model
            } else if Some(config) == decisions.base() && !may_have_untested_base {
                FleetHas::Base
            } else {
                continue;
            };
            if shown != self.fleet && self.difference.concerns(stream) {
                self.fleet = shown;
            }
        }
    }
}
