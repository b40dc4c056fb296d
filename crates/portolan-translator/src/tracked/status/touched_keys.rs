//! Passes the keys of changed parts from the publish loop to a watch.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use portolan_core::internal::lock;

use crate::tracked::part::FunctionId;

/// An unread watch examines all parts afterwards, instead of collecting more keys.
pub(crate) const MAX_TOUCHED: usize = 100_000;

/// The parts that a status covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cover {
    /// The part alone.
    Part,
    /// The part and all that it uses, directly or not.
    Includes,
}

/// The parts of a watch that translations have touched since its last round.
pub(crate) struct TouchedKeys {
    function: FunctionId,
    state: Mutex<TouchedState>,
}

struct TouchedState {
    cover: Cover,
    keys: BTreeSet<Arc<str>>,
}

impl TouchedKeys {
    pub(crate) fn new(function: FunctionId) -> Self {
        Self {
            function,
            state: Mutex::new(TouchedState {
                cover: Cover::Part,
                keys: BTreeSet::new(),
            }),
        }
    }

    pub(crate) fn function(&self) -> FunctionId {
        self.function
    }

    pub(crate) fn cover(&self) -> Cover {
        lock(&self.state).cover
    }

    pub(crate) fn set_cover(&self, cover: Cover) {
        lock(&self.state).cover = cover;
    }

    /// Adds keys until there are [`MAX_TOUCHED`].
    pub(crate) fn add<'a>(&self, keys: impl IntoIterator<Item = &'a Arc<str>>) {
        let mut state = lock(&self.state);
        for key in keys {
            if state.keys.len() >= MAX_TOUCHED {
                return;
            }
            state.keys.insert(Arc::clone(key));
        }
    }

    pub(crate) fn take(&self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut lock(&self.state).keys)
    }
}
