//! Log lines about the user's hooks and handles, for code that has no access to a publish loop. Their limits apply per process.

use std::sync::{LazyLock, Mutex};
use std::time::Instant;

use portolan_core::internal::{LogLimit, lock};

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

pub(crate) fn panicked(hook: &'static str, panic: &str) {
    static LIMIT: LazyLock<Mutex<LogLimit>> = LazyLock::new(Mutex::default);
    let line = lock(&LIMIT).next_line_for((hook, panic), START.elapsed());
    if let Some(suppressed) = line {
        tracing::error!(panic = LogLimit::cut(panic), suppressed, "{hook} panicked");
    }
}

/// This is no warning, because a clean shutdown drops followers too.
pub(crate) fn follower_dropped(source: &str) {
    static LIMIT: LazyLock<Mutex<LogLimit>> = LazyLock::new(Mutex::default);
    let line = lock(&LIMIT).next_line(START.elapsed());
    if let Some(suppressed) = line {
        tracing::info!(
            source,
            suppressed,
            "source is no longer followed, because its Follower was dropped"
        );
    }
}
