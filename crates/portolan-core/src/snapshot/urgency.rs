//! Urgent publications.
//!
//! Each urgent snapshot gets a number that is higher than all earlier ones in the process. A stream ends its delays when
//! the number of its publication rises. The mark therefore acts once, also if the stream skips the marked publication, or
//! if the same snapshot is published again for a rollback.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{Referrers, Snapshot, SnapshotInner};
use crate::resource_set::ValueId;

impl Snapshot {
    /// Returns the snapshot with a mark that makes its publication urgent. The server sends an urgent publication without
    /// the delays of safe transitions, and ends the delays of earlier publications. Requests can fail as they do with
    /// ordered transitions.
    ///
    /// A cache publishes the result even if its content is unchanged. A snapshot that is built from it is not urgent.
    ///
    /// ```
    /// use portolan_core::Snapshot;
    ///
    /// let blocked = Snapshot::empty().urgent();
    /// assert!(blocked.is_urgent() && !blocked.edit().build().is_urgent());
    /// ```
    #[must_use]
    pub fn urgent(&self) -> Self {
        static LAST: AtomicU64 = AtomicU64::new(0);
        self.with_urgency(LAST.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// Whether the snapshot was marked as [`urgent`](Self::urgent).
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        self.0.urgency > 0
    }

    /// The number of the mark, or 0.
    #[doc(hidden)]
    #[must_use]
    pub fn urgency(&self) -> u64 {
        self.0.urgency
    }

    /// Passes the mark of `origin` on to a snapshot that was derived from it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_urgency_of(self, origin: &Self) -> Self {
        match origin.0.urgency > self.0.urgency {
            true => self.with_urgency(origin.0.urgency),
            false => self,
        }
    }

    fn with_urgency(&self, urgency: u64) -> Self {
        Self(Arc::new(SnapshotInner {
            id: ValueId::next(),
            types: self.0.types.clone(),
            coverage: self.0.coverage.clone(),
            empty: self.0.empty.clone(),
            referrers: Referrers::after(Some(self)),
            urgency,
        }))
    }
}
