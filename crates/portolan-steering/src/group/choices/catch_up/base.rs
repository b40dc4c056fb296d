//! Corrects the base of a catch-up, if this replica had withheld the previous model from most nodes.
//!
//! All nodes have `v1`. A replica stops during the rollout of `v2`, and starts with `v3`. The catch-up takes the previous model `v2` as
//! its base. That is right if the rollout has completed on another replica, but then no node has `v1` any longer. So a node that arrives
//! with `v1` shows that `v2` has not passed its steps, and `v1` becomes the base again.
//!
//! A standby has served each of its models, so it has no such doubt. A node that has missed some changes does not move its base.

use super::difference::Difference;
use crate::configuration::ConfigId;
use crate::decisions::DecisionChange;
use crate::group::state::GroupState;
use crate::group::stream::{Kept, Stream};

/// Whether the base in the decisions has reached all nodes, as far as this process knows.
#[derive(Debug, Default)]
pub(super) enum Base {
    /// No claim can change it.
    #[default]
    Trusted,
    Doubtful(Doubt),
    /// This configuration was the base, until a node showed that it has not reached all nodes.
    Refuted(ConfigId),
}

#[derive(Debug)]
pub(super) struct Doubt {
    base: ConfigId,
    /// The last configuration that this replica gave to all nodes.
    last_served: ConfigId,
    /// Between these two.
    difference: Difference,
}

impl Base {
    /// The catch-up from `base` to `model` has just started, so the timeline has no period for it yet.
    pub(super) fn new(state: &GroupState, base: ConfigId, model: ConfigId) -> Self {
        // Replicas that share their decisions know how each rollout has ended, and need no claim for that.
        if state.settings.is_shared {
            return Self::Trusted;
        }
        let mut newest_first = state.archive.timeline.iter().rev();
        let Some(period) = newest_first.find(|period| period.config != model) else {
            return Self::Trusted;
        };
        let last_served = period.config;
        if last_served == base || state.decisions().denied.contains(&last_served) {
            return Self::Trusted;
        }
        Self::Doubtful(Doubt {
            base,
            last_served,
            difference: Difference::between(state, base, last_served),
        })
    }

    pub(super) fn is_in_doubt(&self, config: ConfigId) -> bool {
        matches!(self, Self::Doubtful(doubt) if doubt.base == config)
    }

    /// Reads the streams that are ready for an examination. Returns whether the group has another base now.
    pub(super) fn replace_if_refuted(&mut self, state: &mut GroupState) -> bool {
        let Self::Doubtful(doubt) = self else {
            return false;
        };
        let from = doubt.base;
        let to = doubt.last_served;
        let is_refuted = state
            .streams
            .iter()
            .any(|stream| doubt.is_proved_by(stream));
        if !is_refuted || !state.decisions().may_rebase(from) {
            return false;
        }
        state.decide(DecisionChange::Rebase { from, to });
        // The later periods were wrong, and a rollback would choose its target by them.
        let timeline = &mut state.archive.timeline;
        if let Some(last) = timeline.iter().rposition(|period| period.config == to) {
            timeline.truncate(last + 1);
        }
        *self = Self::Refuted(from);
        true
    }
}

impl Doubt {
    fn is_proved_by(&self, stream: &Stream) -> bool {
        stream.is_ready_for_examination()
            && stream.kept == Some(Kept::Config(self.last_served))
            && self.difference.concerns(stream)
    }
}
