//! Follows the calls of a function through its previous run. A function usually repeats them in the same order, and a repeated call
//! then needs no lookup of its part.

use std::cell::Cell;
use std::sync::Arc;

use super::run::{Run, Use};
use super::{Instance, Role};
use crate::tracked::part::FunctionId;

/// How many successive calls a function can leave out before it is no longer followed. Each new call compares this many pointers.
const MAX_SKIPPED: usize = 64;

pub(crate) struct PreviousUses {
    run: Option<Arc<Run>>,
    /// The position of the use that the next call is expected to repeat.
    next: Cell<usize>,
}

impl PreviousUses {
    pub(crate) fn new(run: Option<&Arc<Run>>) -> Self {
        Self {
            run: run.cloned(),
            next: Cell::new(0),
        }
    }

    /// The next use, if it is one of this part. The position then moves past it.
    pub(crate) fn take_next(&self, function: FunctionId, role: Role, key: &str) -> Option<&Use> {
        let used = self.remaining().first()?;
        if !used.part.function.is(function, role) || *used.part.key != *key {
            return None;
        }
        self.next.update(|next| next + 1);
        Some(used)
    }

    /// Moves the position past an unexpected part, if one of the following uses has it. The calls in between have been left out.
    pub(crate) fn skip_past(&self, part: &Arc<Instance>) {
        let mut following = self.remaining().iter().take(MAX_SKIPPED + 1);
        if let Some(skipped) = following.position(|used| Arc::ptr_eq(&used.part, part)) {
            self.next.update(|next| next + skipped + 1);
        }
    }

    fn remaining(&self) -> &[Use] {
        match &self.run {
            Some(run) => &run.uses[self.next.get()..],
            None => &[],
        }
    }
}
