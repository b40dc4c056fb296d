//! Runs external code and catches its panics.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::log::Limited;
use crate::text::cut;

/// Logs panics. A client may be able to cause one with each request. Clones share the limit for the lines.
#[derive(Clone, Debug, Default)]
pub(crate) struct Panics(Arc<Limited>);

impl Panics {
    /// Runs external code. Logs a panic and returns `None`.
    ///
    /// `run` must not leave borrowed data in an invalid state. Callers therefore only pass shared references, or drop the
    /// data afterwards.
    pub(crate) fn contain<T>(&self, what: &'static str, run: impl FnOnce() -> T) -> Option<T> {
        match catch_unwind(AssertUnwindSafe(run)) {
            Ok(value) => Some(value),
            Err(panic) => {
                let panic = cut(text_of(&*panic), 1024);
                self.0.write(panic, |suppressed| {
                    tracing::error!(panic, suppressed, "{what} panicked")
                });
                None
            }
        }
    }
}

fn text_of(panic: &(dyn Any + Send)) -> &str {
    let owned = || panic.downcast_ref::<String>().map(String::as_str);
    let text = panic.downcast_ref::<&str>().copied().or_else(owned);
    text.unwrap_or("no text")
}
