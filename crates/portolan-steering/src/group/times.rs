//! The times of a group that depend on the wall clock: its last use, and those of its history.

use std::time::{Duration, UNIX_EPOCH};

use super::state::Group;

/// A group keeps its history for this time after its last node.
pub(super) const RETENTION: Duration = Duration::from_secs(24 * 3600);
/// The time of the last use on the disk may be this much too early. Otherwise each reconnect would cost a write.
const STORED_PRECISION: Duration = Duration::from_secs(3600);

impl Group {
    /// The group has a stream, or its last one has just ended. Returns whether the disk needs the new time.
    pub(crate) fn note_use(&mut self) -> bool {
        let now = self.settings.clock.time();
        self.last_used = now;
        // A write of a restored group could replace the newer one of another process. The first model is written with the time.
        if !self.is_live() {
            return false;
        }
        let stored = self.archive.last_used.unwrap_or(UNIX_EPOCH);
        let is_outdated = now.duration_since(stored).unwrap_or_default() >= STORED_PRECISION;
        if is_outdated {
            self.archive.last_used = Some(now);
            self.is_unsaved = true;
        }
        is_outdated
    }

    /// Whether the group has had a stream within the retention of its history, in this process or an earlier one.
    pub(crate) fn was_used_recently(&self) -> bool {
        let unused_for = self.settings.clock.time().duration_since(self.last_used);
        !self.streams.is_empty() || unused_for.unwrap_or_default() < RETENTION
    }

    /// Corrects the times of the history after steps of the wall clock.
    pub(super) fn follow_clock(&mut self) {
        for step in self.settings.clock.steps_after(&mut self.clock_steps) {
            self.archive.follow_step(step);
            self.is_unsaved |= self.archive.model().is_some();
        }
    }
}
