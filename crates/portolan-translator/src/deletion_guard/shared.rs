//! Lends the guard to a cache with replicas.
//!
//! A replica with an empty disk has no snapshot to compare its first one with. Its cache later learns what the other replicas serve,
//! and repeats the comparison. After a denial there, the loop translates the group again, and reports the denial like any other.

use portolan_core::internal::SharedGuard;
use portolan_core::{GroupKey, Snapshot};
use tokio::sync::mpsc::UnboundedSender;

use crate::{MassDeletionGuard, Proposal};

#[derive(Debug)]
pub(crate) struct LentGuard<G> {
    pub(crate) guard: MassDeletionGuard,
    /// Each snapshot that the loop has set adds at most one entry.
    pub(crate) denied_groups: UnboundedSender<G>,
}

impl<G: GroupKey> SharedGuard<G> for LentGuard<G> {
    fn denies(&self, group: &G, served: &Snapshot, next: &Snapshot) -> bool {
        let proposal = Proposal::new(group, Some(served), next);
        let is_denied = self.guard.denial(&proposal).is_some();
        if is_denied {
            // The denial also holds if the loop has ended.
            let _ = self.denied_groups.send(group.clone());
        }
        is_denied
    }
}
