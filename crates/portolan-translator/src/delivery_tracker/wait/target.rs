//! The publication that a wait is for.

use portolan_core::{Generation, Snapshot};

/// The publication that a wait expects the nodes of one group to answer.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) generation: Generation,
    /// The content of the publication, if known. A stream that skips from publication 4 to 7 cannot tell which of 5, 6 and 7 made a
    /// change, so without the content all these changes count for 5.
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) removals: DelayedRemovals,
}

/// Whether a wait includes the removals that a transition delays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DelayedRemovals {
    Await,
    Ignore,
}
