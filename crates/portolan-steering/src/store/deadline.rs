//! Limits the time of each operation of a decision store, and notices a store that is slow.

use std::sync::Mutex;
use std::time::Duration;

use portolan_core::internal::lock;
use tokio::time::{Instant, timeout};

use super::decision_store::{StoreError, StoreFuture};

/// A timeout counts as an outage, although a write may still succeed. Keep it below `FIRST_READ` in `driver/sync.rs`.
const LIMIT: Duration = Duration::from_secs(5);
/// A step of a rollout or a command needs several operations in a row.
const SLOW: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Deadline {
    /// Set from the first slow operation until the next one that is quick or fails. A failure has its own message.
    slow_since: Mutex<Option<Instant>>,
}

impl Deadline {
    pub(super) async fn run<T>(&self, operation: StoreFuture<'_, T>) -> Result<T, StoreError> {
        let began = Instant::now();
        let result = match timeout(LIMIT, operation).await {
            Ok(result) => result,
            Err(_) => Err(StoreError::new(format!(
                "the decision store did not answer within {LIMIT:?}"
            ))),
        };
        let mut slow_since = lock(&self.slow_since);
        if result.is_ok() && began.elapsed() > SLOW {
            slow_since.get_or_insert(began);
        } else {
            *slow_since = None;
        }
        result
    }

    /// A message for operators if the store is slow, and for how long it has been.
    pub(crate) fn slowness(&self) -> Option<(String, Duration)> {
        let since = (*lock(&self.slow_since))?;
        let text = format!(
            "the decision store takes more than {SLOW:?} to answer, which delays rollouts and commands"
        );
        Some((text, since.elapsed()))
    }
}
