//! The settings of a replica, which all other modules read.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, SystemTime};

use portolan_core::{Node, Peer, References};
use portolan_references::EnvoyReferences;
use tokio::time::Instant;

use crate::plan::RolloutPlan;

#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) history: usize,
    pub(crate) plan: Option<RolloutPlan>,
    pub(crate) quarantines: bool,
    pub(crate) quorum: usize,
    pub(crate) voter: fn(&Node, &Peer) -> String,
    pub(crate) references: Box<dyn References>,
    /// A random id of this process.
    pub(crate) replica: u64,
    pub(crate) clock: Clock,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            history: 16,
            plan: None,
            quarantines: false,
            quorum: 3,
            voter: |node, _| node.id().to_owned(),
            references: Box::new(EnvoyReferences::default()),
            replica: RandomState::new().hash_one(()),
            clock: Clock(Instant::now(), SystemTime::now()),
        }
    }
}

/// Tokio's clock, which never goes back.
#[derive(Debug)]
pub(crate) struct Clock(Instant, SystemTime);

impl Clock {
    pub(crate) fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }

    pub(crate) fn time(&self) -> SystemTime {
        self.1 + self.elapsed()
    }
}
