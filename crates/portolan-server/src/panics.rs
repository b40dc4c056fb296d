//! Runs external code and catches its panics.

use std::sync::Arc;

use portolan_core::internal::catch_panic;

use crate::log::Limited;
use crate::text::cut;

/// Logs panics. A client may be able to cause one with each request. Clones share the limit for the lines.
#[derive(Clone, Debug, Default)]
pub(crate) struct Panics(Arc<Limited>);

impl Panics {
    /// Runs external code with [`catch_panic`]. Logs a panic and returns `None`.
    pub(crate) fn contain<T>(&self, what: &'static str, run: impl FnOnce() -> T) -> Option<T> {
        match catch_panic(run) {
            Ok(value) => Some(value),
            Err(panic) => {
                let panic = cut(&panic, 1024);
                self.0.write(panic, |suppressed| {
                    tracing::error!(panic, suppressed, "{what} panicked")
                });
                None
            }
        }
    }
}
