use std::hash::Hash;
use std::sync::Mutex;

use portolan_core::internal::{LogLimit, lock};
use tokio::time::Instant;

/// Writes one kind of line at most ten times per second, and once per minute for each cause. Clients can reconnect as
/// often as they want.
#[derive(Debug)]
pub(crate) struct Limited {
    start: Instant,
    limit: Mutex<LogLimit>,
}

impl Limited {
    pub(crate) fn write(&self, cause: impl Hash, line: impl FnOnce(u64)) {
        let now = self.start.elapsed();
        let mut limit = lock(&self.limit);
        let suppressed = limit.next_line_for(cause, now);
        drop(limit);
        if let Some(suppressed) = suppressed {
            line(suppressed);
        }
    }
}

impl Default for Limited {
    fn default() -> Self {
        Self {
            start: Instant::now(),
            limit: Mutex::default(),
        }
    }
}
