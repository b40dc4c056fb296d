use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use portolan_core::{Generation, GroupKey};
use tokio::sync::Notify;

use super::{DeliveryTracker, NodeOutcome};

/// The number of groups that a wait is not complete for.
#[derive(Debug, Default)]
pub(super) struct PendingGroups {
    groups: AtomicUsize,
    all_complete: Notify,
}

impl PendingGroups {
    pub(super) fn add_group(&self) {
        self.groups.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn complete_group(&self) {
        if self.groups.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.all_complete.notify_one();
        }
    }
}

/// A wait for the nodes of some groups. Ends when it is dropped.
pub(crate) struct Wait<'a, G: GroupKey> {
    tracker: &'a DeliveryTracker<G>,
    number: u64,
    groups: Vec<G>,
    pending: Arc<PendingGroups>,
}

impl<'a, G: GroupKey> Wait<'a, G> {
    pub(super) fn new(
        tracker: &'a DeliveryTracker<G>,
        number: u64,
        groups: Vec<G>,
        pending: Arc<PendingGroups>,
    ) -> Self {
        Self {
            tracker,
            number,
            groups,
            pending,
        }
    }

    /// The groups that have nodes in the scope of the wait.
    pub(crate) fn groups(&self) -> &[G] {
        &self.groups
    }

    /// Sets the publication that the nodes of a group must settle on.
    pub(crate) fn set_target(&self, group: &G, generation: Generation) {
        self.tracker
            .edit(group, |tracked| tracked.set_target(self.number, generation));
    }

    /// Ends the wait for the nodes of a group.
    pub(crate) fn skip(&self, group: &G) {
        self.end_of(group);
    }

    /// Waits until every node of the remaining groups has settled.
    pub(crate) async fn settled(&self) {
        while self.pending.groups.load(Ordering::Acquire) > 0 {
            self.pending.all_complete.notified().await;
        }
    }

    /// Ends the wait, and returns the outcome for each node by group.
    pub(crate) fn end(mut self) -> BTreeMap<G, BTreeMap<Arc<str>, NodeOutcome>> {
        let groups = std::mem::take(&mut self.groups).into_iter();
        let outcomes = groups.map(|group| {
            let nodes = self.end_of(&group);
            (group, nodes)
        });
        outcomes.collect()
    }

    fn end_of(&self, group: &G) -> BTreeMap<Arc<str>, NodeOutcome> {
        self.tracker
            .edit(group, |tracked| tracked.end_wait(self.number))
    }
}

impl<G: GroupKey> Drop for Wait<'_, G> {
    fn drop(&mut self) {
        for group in &self.groups {
            self.end_of(group);
        }
    }
}

impl<G: GroupKey> fmt::Debug for Wait<'_, G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wait")
            .field("groups", &self.groups)
            .finish_non_exhaustive()
    }
}
