//! Catches and logs the panics of the user's hooks.

use std::sync::{LazyLock, Mutex};
use std::time::Instant;

use portolan_core::internal::{LogLimit, catch_panic, lock};

static START: LazyLock<Instant> = LazyLock::new(Instant::now);
static LIMIT: LazyLock<Mutex<LogLimit>> = LazyLock::new(Mutex::default);

/// Calls a hook, and returns `None` if it panics. Each request can cause a panic, so the lines are limited.
pub(crate) fn contain<T>(hook: &'static str, call: impl FnOnce() -> T) -> Option<T> {
    let panic = match catch_panic(call) {
        Ok(value) => return Some(value),
        Err(panic) => LogLimit::cut(panic),
    };
    let line = lock(&LIMIT).next_line_for((hook, &panic), START.elapsed());
    if let Some(suppressed) = line {
        tracing::error!(panic, suppressed, "{hook} panicked");
    }
    None
}
