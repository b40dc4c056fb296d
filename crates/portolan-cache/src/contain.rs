//! Catches and logs the panics of external code.

use std::sync::atomic::{AtomicU64, Ordering};

use portolan_core::internal::{LogLimit, catch_panic};

pub(crate) static CLASH_OBSERVER: Hook = Hook::new("a clash observer");
pub(crate) static DELIVERY_SINK: Hook = Hook::new("a delivery sink");
pub(crate) static GROUP_OBSERVER: Hook = Hook::new("a group observer");
pub(crate) static MUX_PART: Hook = Hook::new("a part of a MuxCache");
pub(crate) static RESOLVER: Hook = Hook::new("a resolver");
pub(crate) static WAKER: Hook = Hook::new("a waker");

/// A kind of external code.
#[derive(Debug)]
pub(crate) struct Hook {
    name: &'static str,
    panics: AtomicU64,
}

impl Hook {
    const fn new(name: &'static str) -> Self {
        Self {
            name,
            panics: AtomicU64::new(0),
        }
    }

    /// Runs the code, and logs its panic. The caller must be able to continue as if the call had returned.
    pub(crate) fn contain(&self, call: impl FnOnce()) {
        if let Err(panic) = catch_panic(call) {
            self.log(&panic);
        }
    }

    /// A cache has no clock, so it limits the lines by count: it logs panic number 1, 2, 4, 8 and so on.
    pub(crate) fn log(&self, panic: &str) {
        let count = self.panics.fetch_add(1, Ordering::Relaxed) + 1;
        if count.is_power_of_two() {
            let suppressed = (count - 1) / 2;
            tracing::error!(
                panic = LogLimit::cut(panic),
                suppressed,
                "{} panicked",
                self.name
            );
        }
    }
}
