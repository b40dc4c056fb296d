//! Decides which steps back are permitted. Each new version has a higher number, so a lower one at a node is a step back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use portolan_steering::ConfigId;
use tokio::time::Instant;

pub(super) struct Judge {
    pub(super) faults: BTreeMap<&'static str, String>,
    pub(super) versions: BTreeMap<ConfigId, u32>,
    /// The configurations of all nodes except canaries, each with its start. Oldest first.
    pub(super) served: Vec<(ConfigId, SystemTime)>,
    /// The versions that a replica has read while it could reach the store.
    announced: BTreeSet<u32>,
    /// The versions to which nodes may step back in this round.
    permitted: BTreeSet<u32>,
    started: (Instant, SystemTime),
    log: Vec<String>,
}

/// A replica reads its copy of the source.
pub(super) struct Read {
    pub(super) version: u32,
    /// `None` after a start without a disk.
    pub(super) previous: Option<u32>,
    /// Whether the source has a later commit.
    pub(super) is_late: bool,
    pub(super) reaches_store: bool,
}

impl Judge {
    pub(super) fn new() -> Self {
        Self {
            faults: BTreeMap::new(),
            versions: BTreeMap::new(),
            served: Vec::new(),
            announced: BTreeSet::new(),
            permitted: BTreeSet::new(),
            started: (Instant::now(), SystemTime::now()),
            log: Vec::new(),
        }
    }

    /// The time of day on the paused clock.
    pub(super) fn now(&self) -> SystemTime {
        self.started.1 + self.started.0.elapsed()
    }

    pub(super) fn note(&mut self, text: impl std::fmt::Display) {
        let seconds = self.started.0.elapsed().as_secs_f64();
        self.log.push(format!("{seconds:>7.2} s  {text}"));
    }

    pub(super) fn fault(&mut self, fault: &'static str, details: &str) {
        let history = || format!("{}\n{details}", self.log.join("\n"));
        self.faults.entry(fault).or_insert_with(history);
    }

    /// The source or an operator has chosen this version.
    pub(super) fn permit(&mut self, version: u32) {
        self.permitted.insert(version);
    }

    pub(super) fn permits(&self, version: u32) -> bool {
        self.permitted.contains(&version)
    }

    /// Whether a node loses a version that the fleet has never completed, and keeps at least the version of the fleet.
    pub(super) fn returns_to_fleet(&self, from: Option<u32>, to: Option<u32>) -> bool {
        let served = self.served.iter();
        let versions = Vec::from_iter(served.map(|(id, _)| self.versions.get(id).copied()));
        !versions.contains(&from) && Some(&to) >= versions.last()
    }

    /// Models have no order, so two kinds of late reads look like changes of the source.
    pub(super) fn watch_read(&mut self, read: &Read) {
        let arrives_late = read.is_late || !read.reaches_store;
        let was_skipped_by_others = !self.announced.contains(&read.version);
        // The fleet has returned to the version of this replica, which now reads the commit after it.
        let was_reverted = read.previous.is_some_and(|previous| self.permits(previous));
        if arrives_late && (was_skipped_by_others || was_reverted) {
            self.permit(read.version);
        }
        if read.reaches_store {
            self.announced.insert(read.version);
        }
    }

    pub(super) fn watch_served(&mut self, config: ConfigId) {
        if self.served.last().is_none_or(|(last, _)| *last != config) {
            self.note(format!(
                "    the fleet has {:?}",
                self.versions.get(&config)
            ));
            self.served.push((config, self.now()));
        }
    }

    pub(super) fn end_round(&mut self) {
        self.permitted.clear();
    }
}
