use std::collections::BTreeSet;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::clock::Boot;

/// The setting of the wall clock by which the times of an archive are given.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ClockSetting {
    pub(super) boot: Boot,
    /// The times from before the boot that seem to be later. Usually, only a slow clock makes them seem so.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) before_boot: BTreeSet<SystemTime>,
}

impl ClockSetting {
    /// The time by the setting that `new` was read with. `None` if the time is from before that boot.
    pub(super) fn convert(&self, time: SystemTime, new: Boot) -> Option<SystemTime> {
        if self.boot.id != new.id || self.before_boot.contains(&time) {
            return None;
        }
        let since_boot = time.duration_since(self.boot.time).ok()?;
        new.time.checked_add(since_boot)
    }
}
