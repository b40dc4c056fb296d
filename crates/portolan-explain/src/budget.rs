//! The limits of time and memory. Time is counted in steps, so that a result does not depend on the machine.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The steps for one request. A step is about one transition of an automaton.
pub(crate) const STEPS_OF_A_REQUEST: u64 = 100_000_000;

/// The memory for the regular expressions of one configuration.
const MAX_COMPILED_BYTES: usize = 64 * 1024 * 1024;

/// The bytes of the compiled regular expressions, which live as long as their configuration.
pub(crate) type CompiledBytes = Arc<AtomicUsize>;

#[derive(Debug)]
pub(crate) struct Budget {
    left: Cell<u64>,
    compiled: CompiledBytes,
}

impl Budget {
    pub(crate) fn new(steps: u64, compiled: &CompiledBytes) -> Self {
        Self {
            left: Cell::new(steps),
            compiled: Arc::clone(compiled),
        }
    }

    /// Returns whether steps are left afterwards.
    pub(crate) fn spend(&self, steps: usize) -> bool {
        self.left.set(self.left.get().saturating_sub(steps as u64));
        !self.is_spent()
    }

    pub(crate) fn left(&self) -> u64 {
        self.left.get()
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.left.get() == 0
    }

    /// Whether a limit of time or memory has been reached.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.is_spent() || !self.has_memory()
    }

    fn has_memory(&self) -> bool {
        self.compiled.load(Ordering::Relaxed) < MAX_COMPILED_BYTES
    }

    pub(crate) fn allocate(&self, bytes: usize) {
        self.compiled.fetch_add(bytes, Ordering::Relaxed);
    }
}
