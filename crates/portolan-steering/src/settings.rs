//! The settings of a replica, which all other modules read.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use portolan_analysis::EnvoyReferences;
use portolan_core::{Node, Peer, References};

use crate::clock::Clock;
use crate::configuration::types::ConfigTypes;
use crate::configuration::{ConfigId, Target};
use crate::rollout::plan::RolloutPlan;

/// The groups that share their rollouts, see [`SteeringBuilder::with_sharing`](crate::SteeringBuilder::with_sharing).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sharing {
    /// Groups with fewer nodes than the quorum share a rollout. Each other group has its own rollout and verdict.
    #[default]
    SmallGroups,
    /// All groups share a rollout.
    AllGroups,
    /// Each group has its own rollout, and only its own nodes count towards the quorum of its quarantine.
    Never,
}

#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) history: usize,
    /// Whether a group keeps its history after the publisher has cleared it.
    pub(crate) keeps_histories: bool,
    pub(crate) types: ConfigTypes,
    pub(crate) plan: Option<RolloutPlan>,
    pub(crate) quarantines: bool,
    pub(crate) quorum: usize,
    pub(crate) sharing: Sharing,
    pub(crate) voter: fn(&Node, &Peer) -> String,
    pub(crate) references: Arc<dyn References>,
    /// Whether the user set a decision store, which other replicas may use.
    pub(crate) is_shared: bool,
    /// A random id of this process. It keys the reports, so a restart adds a report instead of replacing the previous one.
    pub(crate) replica: u64,
    pub(crate) clock: Clock,
}

impl Settings {
    /// Whether decisions depend on the answers of nodes. Otherwise streams record neither their subscriptions nor their claims.
    pub(crate) fn counts_nodes(&self) -> bool {
        self.quarantines || self.plan.is_some()
    }

    pub(crate) fn shares_rollouts(&self) -> bool {
        self.plan.is_some() && self.sharing != Sharing::Never
    }

    pub(crate) fn steps(&self) -> usize {
        self.plan.as_ref().map_or(0, |plan| plan.steps.len())
    }

    pub(crate) fn target(&self, id: ConfigId, previous: Option<ConfigId>) -> Target {
        Target {
            id,
            previous,
            in_steps: self.plan.is_some(),
            is_recorded: self.plan.is_some() && self.is_shared,
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            history: 16,
            keeps_histories: false,
            types: ConfigTypes::default(),
            plan: None,
            quarantines: false,
            quorum: 3,
            sharing: Sharing::default(),
            voter: |node, _| node.id().to_owned(),
            references: Arc::new(EnvoyReferences::default()),
            is_shared: false,
            replica: RandomState::new().hash_one(()),
            clock: Clock::start(),
        }
    }
}
