//! Which nodes get which configuration, and which configurations nodes have had.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use portolan_core::Snapshot;

use crate::archive::Period;
use crate::configuration::ConfigId;
use crate::decisions::Until;
use crate::group::choices::arrivals;
use crate::group::node_group::Group;
use crate::group::state::{GroupState, timeline};
use crate::group::stream::{Kept, Stream};
use crate::rollout::Rollout;
use crate::rollout::plan::{RolloutPlan, Step};

/// The configurations that a group assigns to its nodes.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Placement {
    /// The configuration of all nodes except canaries.
    pub served: ConfigId,
    /// The time since when these nodes get it. A store keeps it over a restart.
    pub since: Option<SystemTime>,
    /// The configuration of the canaries.
    pub canaries: Option<ConfigId>,
    /// The end of the rollback in effect.
    pub until: Option<Until>,
    /// The model of the other replicas, if this replica lags.
    pub other_model: Option<ConfigId>,
}

/// A node of this replica during a rollout.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PlacedNode {
    /// The id of the node.
    pub id: String,
    /// The configuration that its stream has loaded, or else the assigned one.
    pub config: ConfigId,
    /// The step that has reached the node or will reach it, from 1.
    pub step: usize,
}

/// A node of this replica that keeps another configuration than the served one, unless a rollout reaches it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KeepingNode {
    /// The node ID.
    pub id: String,
    /// `None` if this replica does not know the configuration, or cannot send it.
    pub config: Option<ConfigId>,
    /// Whether the configuration is a change that has not passed its rollout here.
    pub is_unproven: bool,
}

/// A step of the rollout plan.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct PlannedStep {
    /// `None` if the step selects nodes by their attributes.
    pub percent: Option<u8>,
    /// The soak time.
    pub soak: Duration,
}

/// How far a configuration of the history has come.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ConfigAckStatus {
    /// The configuration.
    pub id: ConfigId,
    /// The number of later periods in the timeline, if the configuration was ever assigned to all nodes.
    pub periods_ago: Option<usize>,
    /// Whether a node ACKed it.
    pub has_ack: bool,
    /// Whether a node NACKed it, apart from its quarantined parts.
    pub has_nack: bool,
    /// Its replacement on the nodes, if parts of it were in a quarantine that has ended. A rollback to it sends this configuration.
    pub stand_in: Option<ConfigId>,
    /// Whether no node of this replica could answer it. The nodes may have had it from another replica.
    pub had_no_nodes: bool,
    /// Whether it was rolled back.
    pub is_denied: bool,
    /// Whether the record that the replicas share lists it as served. This replica can lack its content.
    pub is_in_record: bool,
    /// Whether it only counts as served because its rollout may have completed on another replica.
    pub is_doubtful_base: bool,
}

impl Group {
    pub(crate) fn placement(&self) -> Option<Placement> {
        let state = &self.state;
        let served = state.served()?;
        let periods = timeline::of(&state.archive);
        let current = periods.last().filter(|period| period.config == served);
        Some(Placement {
            served,
            since: current.map(|period| period.since),
            canaries: state.rollout_target(),
            other_model: state.model_of_other_replicas(),
            until: state.decisions().rollback().map(|(until, _)| until),
        })
    }

    pub(crate) fn served_periods(&self) -> Vec<(ConfigId, SystemTime)> {
        let periods = timeline::of(&self.state.archive);
        Vec::from_iter(periods.iter().map(|period| (period.config, period.since)))
    }

    /// Empty without a rollout. A node has an entry for each of its streams.
    pub(crate) fn placed_nodes(&self) -> Vec<PlacedNode> {
        let state = &self.state;
        let (Some(rollout), Some(plan)) = (state.decisions().rollout(), &state.settings.plan)
        else {
            return Vec::new();
        };
        let streams = state.streams.open();
        streams
            .filter_map(|stream| place(state, stream, rollout, plan))
            .collect()
    }

    /// Counts the streams by the configuration that they have unless a rollout reaches them. `None` is an unknown configuration.
    pub(crate) fn kept_configs(&self) -> BTreeMap<Option<ConfigId>, usize> {
        arrivals::kept_configs(&self.state)
    }

    /// A node has an entry for each of its streams.
    pub(crate) fn keeping_nodes(&self) -> Vec<KeepingNode> {
        let state = &self.state;
        let served = state.served();
        let mut nodes = Vec::new();
        for stream in state.streams.open() {
            let config = match stream.kept {
                Some(Kept::Config(config)) if Some(config) != served => Some(config),
                Some(Kept::Unsendable) => None,
                _ => continue,
            };
            nodes.push(KeepingNode {
                id: stream.node.clone(),
                config,
                is_unproven: config.is_some_and(|kept| self.arrivals.is_unproven(state, kept)),
            });
        }
        nodes
    }

    pub(crate) fn ack_statuses(&mut self) -> Vec<ConfigAckStatus> {
        let state = &mut self.state;
        let mut ids = Vec::from_iter(state.archive.configs().map(|config| config.id));
        // A command must know these configurations even without their content, or it would choose an older one.
        for served in state.decisions().history.served() {
            if !ids.contains(&served.config) {
                ids.push(served.config);
            }
        }
        let periods = timeline::of(&state.archive).into_owned();
        let mut ack_statuses = Vec::new();
        for id in ids {
            ack_statuses.push(ConfigAckStatus {
                is_doubtful_base: self.arrivals.is_doubtful_base(id),
                ..ack_status(state, id, &periods)
            });
        }
        ack_statuses
    }

    /// A configuration without its quarantined pieces. `None` if it has none.
    pub(crate) fn without_quarantined(&mut self, id: ConfigId) -> Option<Snapshot> {
        if !self.state.has_quarantine() {
            return None;
        }
        let variant = self.state.default_variant(id)?;
        (variant.content != id).then_some(variant.snapshot)
    }
}

fn place(
    state: &GroupState,
    stream: &Stream,
    rollout: &Rollout,
    plan: &RolloutPlan,
) -> Option<PlacedNode> {
    // A stream loads no whole configuration while the model is from the disk, but a canary remains one.
    let config = stream
        .loaded_config()
        .or_else(|| rollout.config_of(plan, stream.ranked_in(rollout)))
        .or_else(|| state.served())?;
    let rank = stream.ranked_in(rollout).rank;
    let mut shares = plan.steps.iter().map(Step::share);
    let by_share = shares.position(|share| share.is_some_and(|share| rank < share.into()));
    // A step can draft a node ahead of the plan.
    let by_draft = (config == rollout.to).then_some(rollout.step);
    let steps = [by_share, stream.chosen_in, by_draft];
    Some(PlacedNode {
        id: stream.node.clone(),
        config,
        step: steps.into_iter().flatten().min()? + 1,
    })
}

fn ack_status(state: &mut GroupState, id: ConfigId, periods: &[Period]) -> ConfigAckStatus {
    let sent_instead = state.sent_instead_of(id);
    let archive = &state.archive;
    // A rollback to the configuration has a period of the one that is sent instead, unless that one has its own entry.
    let alias = match sent_instead {
        Some(sent) if !archive.history.iter().any(|config| config.id == sent) => sent,
        _ => id,
    };
    let mut periods = periods.iter().rev();
    let periods_ago = periods.position(|period| period.config == id || period.config == alias);
    let mut ack_status = ConfigAckStatus {
        id,
        periods_ago,
        // Earlier releases stored no answers.
        has_ack: periods_ago.is_some(),
        has_nack: false,
        stand_in: sent_instead,
        had_no_nodes: false,
        is_in_record: false,
        is_doubtful_base: false,
        is_denied: state.decisions().denied.contains(&id),
    };
    if let Some(answers) = archive.answers_to(id) {
        ack_status.has_ack = answers.has_ack;
        ack_status.has_nack = answers.is_nacked();
        ack_status.had_no_nodes = answers.had_no_nodes && !answers.has_ack && !answers.has_nack;
    }
    for served in state.decisions().history.served() {
        if served.config == id {
            ack_status.is_in_record = true;
            ack_status.has_ack |= served.has_ack;
            ack_status.has_nack |= served.has_nack;
            // The rollout has passed on other replicas, so the silence of the own nodes does not count against it.
            ack_status.had_no_nodes = !ack_status.has_ack && !ack_status.has_nack;
        }
    }
    ack_status
}

impl PlannedStep {
    pub(crate) fn of(step: &Step) -> Self {
        Self {
            percent: step.share(),
            soak: step.soak_time,
        }
    }
}
