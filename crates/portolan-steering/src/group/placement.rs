//! Which nodes get which configuration, and which configurations nodes have had.

use std::time::{Duration, SystemTime};

use portolan_core::Snapshot;

use super::state::Group;
use crate::config::{Config, ConfigId};
use crate::decisions::Until;
use crate::plan::Step;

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
pub struct Reception {
    /// The configuration.
    pub id: ConfigId,
    /// The number of later periods in the timeline, if the configuration was ever assigned to all nodes.
    pub periods_ago: Option<usize>,
    /// Whether a node of this replica ACKed it.
    pub has_ack: bool,
    /// Whether a node of this replica NACKed it, apart from its quarantined parts.
    pub has_nack: bool,
    /// Its replacement on the nodes, if parts of it were in a quarantine that has ended. A rollback to it sends this configuration.
    pub stand_in: Option<ConfigId>,
    /// Whether no node of this replica could answer it. The nodes may have had it from another replica.
    pub had_no_nodes: bool,
}

impl Group {
    pub(crate) fn placement(&self) -> Option<Placement> {
        let (served, decisions) = (self.served()?, self.decisions());
        let period = self.archive.timeline.last();
        Some(Placement {
            served,
            since: period.filter(|it| it.config == served).map(|it| it.since),
            canaries: decisions.rollout().map(|rollout| rollout.to),
            until: decisions.rollback().map(|(until, _)| until),
        })
    }

    /// Empty without a rollout. A node has an entry for each of its streams.
    pub(crate) fn placed_nodes(&self) -> Vec<PlacedNode> {
        let Some((rollout, plan)) = self.decisions().rollout().zip(self.settings.plan.as_ref())
        else {
            return Vec::new();
        };
        let streams = self.streams.values().filter(|it| it.ended.is_none());
        let nodes = streams.filter_map(|stream| {
            // A stream loads no whole configuration while the model is from the disk, but a canary remains one.
            let loaded = stream.loaded.as_ref().map(|it| it.origin);
            let assigned = || rollout.config_of(plan, &stream.node, stream.chosen_in);
            let config = loaded.or_else(assigned).or_else(|| self.served())?;
            let rank = rollout.rank(&stream.node);
            let selects = |step: &Step| step.share().is_some_and(|share| rank < share.into());
            let by_share = plan.steps.iter().position(selects);
            // A step can draft a node ahead of the plan.
            let reached = (config == rollout.to).then_some(rollout.step);
            let step = [by_share, stream.chosen_in, reached].into_iter().flatten();
            Some(PlacedNode {
                id: stream.node.clone(),
                config,
                step: step.min()? + 1,
            })
        });
        nodes.collect()
    }

    pub(crate) fn receptions(&mut self) -> Vec<Reception> {
        let ids = Vec::from_iter(self.archive.configs().map(|config| config.id));
        let receptions = ids.into_iter().map(|id| {
            let (stand_in, answers) = (self.stand_in(id), self.archive.answers_to(id));
            let mut periods = self.archive.timeline.iter().rev().map(|it| it.config);
            // A rollback to the configuration has a period of its stand-in.
            let is_listed = |id| self.archive.history.iter().any(|it| it.id == id);
            let alias = stand_in.filter(|it| !is_listed(*it));
            let periods_ago = periods.position(|it| it == id || Some(it) == alias);
            Reception {
                id,
                periods_ago,
                // Earlier releases stored no answers.
                has_ack: answers.map_or_else(|| periods_ago.is_some(), |it| it.has_ack),
                has_nack: answers.is_some_and(|it| it.is_nacked()),
                stand_in,
                had_no_nodes: answers.is_some_and(|answers| {
                    answers.had_no_nodes && !answers.has_ack && !answers.has_nack
                }),
            }
        });
        receptions.collect()
    }

    /// The earlier replacement of a configuration, if nodes would now get something else for it. The end of a quarantine forgets the
    /// replacements. A return to the invalid parts would be NACKed, and the nodes would keep the newer parts that they should lose.
    pub(crate) fn stand_in(&mut self, id: ConfigId) -> Option<ConfigId> {
        let had = self.archive.answers_to(id)?.stand_in?;
        self.archive.config(had)?;
        let is_in_use = self.served() == Some(id) || self.variant_of(id, "")?.content == had;
        (!is_in_use).then_some(had)
    }

    pub(crate) fn without_quarantined(&mut self, id: ConfigId) -> Option<Snapshot> {
        self.decisions().quarantine.fallbacks().next()?;
        let variant = self.variant_of(id, "")?;
        (variant.content != id).then_some(variant.snapshot)
    }

    /// Keeps the served configuration without its quarantined parts for a later rollback.
    pub(super) fn note_stand_in(&mut self, served: ConfigId) -> Option<()> {
        let known = self.archive.answers_to(served)?.stand_in;
        let has_quarantine = self.decisions().quarantine.fallbacks().next().is_some();
        let variant = match has_quarantine {
            true => Some(self.variant_of(served, "")?).filter(|it| it.content != served),
            false => None,
        };
        if variant.as_ref().map(|it| it.content) == known {
            return None;
        }
        // The content also differs if a store left resources out.
        let (types, whole) = (&self.settings.types, self.archive.filled(served)?);
        if variant.is_some() && types.id(&whole) != served {
            return None;
        }
        let since = self.archive.config(served)?.since;
        let stand_in = variant.map(|it| Config {
            label: None,
            ..types.config(it.snapshot, since)
        });
        self.is_unsaved |= self.archive.note_stand_in(served, stand_in);
        Some(())
    }
}

impl PlannedStep {
    pub(crate) fn of(step: &Step) -> Self {
        Self {
            percent: step.share(),
            soak: step.soak_time,
        }
    }
}
