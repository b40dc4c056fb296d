use portolan_core::{Snapshot, Source};

use crate::TestSource;

/// A source that cases run against, and how to publish through it.
pub trait SourceUnderTest {
    /// The type of the source. All clones must return the same publications.
    type Source: Source + Clone + 'static;

    /// The source that sessions read from.
    fn source(&self) -> Self::Source;

    /// Publishes a snapshot for the node [`NODE`](super::NODE).
    fn publish(&self, snapshot: Snapshot);

    /// Withdraws the publication of the node.
    fn unpublish(&self);
}

impl SourceUnderTest for TestSource {
    type Source = Self;

    fn source(&self) -> Self {
        self.clone()
    }

    fn publish(&self, snapshot: Snapshot) {
        // The inherent method, of the same name.
        Self::publish(self, snapshot);
    }

    fn unpublish(&self) {
        self.clear();
    }
}
