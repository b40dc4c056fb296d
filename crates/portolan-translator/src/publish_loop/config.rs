use std::time::Duration;

use crate::threads::EnterScope;
use crate::{DebounceConfig, MassDeletionGuard};

/// The settings of a [`PublishLoop`](crate::publish_loop::PublishLoop), which its [builder](crate::PublishLoopBuilder) describes.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    /// `None` unless the user has chosen the times.
    pub(crate) debounce: Option<DebounceConfig>,
    pub(crate) deadline: Duration,
    pub(crate) concurrency: usize,
    pub(crate) enter_scope: Option<EnterScope>,
    pub(crate) linger: Duration,
    pub(crate) mass_deletion_guard: Option<MassDeletionGuard>,
    pub(crate) checks_bodies: bool,
    pub(crate) passes_users_gates: bool,
    pub(crate) source_keeps_last_good: bool,
    pub(crate) max_details: usize,
    pub(crate) reported_names: usize,
}

impl Config {
    /// The maximum number of threads for translations, including those that have passed their deadline.
    pub(crate) fn threads(&self) -> usize {
        self.concurrency.saturating_mul(2)
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            debounce: None,
            deadline: Duration::from_secs(10),
            concurrency: 4,
            enter_scope: None,
            linger: Duration::from_mins(1),
            mass_deletion_guard: Some(MassDeletionGuard::default()),
            checks_bodies: true,
            passes_users_gates: false,
            source_keeps_last_good: false,
            max_details: 1000,
            reported_names: 16,
        }
    }
}
