//! The configurations that all nodes of a group had, and when. The history lacks these times, and has failed rollouts too.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::Archive;
use crate::configuration::{Config, ConfigId};

const MAX_PERIODS: usize = 64;

/// A time during which the nodes that are not canaries got one configuration.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Period {
    pub(crate) config: ConfigId,
    pub(crate) since: SystemTime,
    /// The time and the label of the model with which the configuration appeared.
    pub(crate) born: SystemTime,
    pub(crate) label: Option<String>,
    /// Whether the group started with this configuration.
    pub(crate) is_first: bool,
}

/// How the nodes of this replica answered a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AckSummary {
    pub(crate) config: ConfigId,
    pub(crate) has_ack: bool,
    pub(crate) has_nack: bool,
    /// The replacement that nodes got when the configuration was last served, because parts of it were quarantined.
    #[serde(rename = "stand_in", default, skip_serializing_if = "Option::is_none")]
    pub(crate) sent_instead: Option<ConfigId>,
    /// The content of the last NACK, which differs from `config` if parts were withheld.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_nacked: Option<ConfigId>,
    /// Whether the group had no nodes when the configuration arrived.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) had_no_nodes: bool,
}

impl AckSummary {
    /// The NACKs that led to a quarantine do not count against the rest of the configuration.
    pub(crate) fn is_nacked(&self) -> bool {
        match self.sent_instead {
            Some(_) => self.last_nacked == self.sent_instead,
            None => self.has_nack,
        }
    }
}

impl Period {
    pub(super) fn of(config: &Config, since: SystemTime, is_first: bool) -> Self {
        Self {
            config: config.id,
            since,
            born: config.since,
            label: config.label.clone(),
            is_first,
        }
    }
}

impl Archive {
    /// Returns whether the timeline has changed.
    pub(crate) fn note_served(&mut self, id: ConfigId, now: SystemTime) -> bool {
        let mut has_joined = false;
        if self.config(id).is_some()
            && let Some((earlier, max_history)) = self.earlier.take()
        {
            self.join_earlier(*earlier, max_history);
            has_joined = true;
        }
        let has_new_period = self.start_period(id, now);
        has_joined || has_new_period
    }

    fn start_period(&mut self, id: ConfigId, now: SystemTime) -> bool {
        if self.timeline.last().is_some_and(|last| last.config == id) {
            return false;
        }
        let Some(config) = self.config(id) else {
            return false;
        };
        let is_first = self.timeline.is_empty() && self.history.len() == 1;
        self.timeline.push(Period::of(config, now, is_first));
        let excess = self.timeline.len().saturating_sub(MAX_PERIODS);
        self.timeline.drain(..excess);
        true
    }

    /// Earlier releases stored no timeline. The history is the best substitute, without the configurations that were withheld.
    pub(super) fn estimate_timeline(&mut self) {
        let decisions = self.ledger.decisions();
        let mut end = self.history.len();
        if decisions.rollout().is_some() || decisions.rollback().is_some() {
            // The configurations after the base have not reached all nodes.
            let mut ids = self.history.iter().map(|config| config.id);
            let base = ids.position(|id| Some(id) == decisions.base());
            end = base.map_or(0, |position| position + 1);
        }
        let mut timeline = Vec::new();
        for config in &self.history[..end] {
            if !decisions.denied.contains(&config.id) {
                timeline.push(Period::of(config, config.since, false));
            }
        }
        self.timeline = timeline;
    }
}
