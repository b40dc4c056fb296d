//! The configurations that a group has served, in the order of time.

use std::time::SystemTime;

use super::Archive;
use crate::archive::timeline::Period;
use crate::configuration::ConfigId;

const MAX_PERIODS: usize = 64;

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
    pub(in crate::archive) fn estimate_timeline(&mut self) {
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
