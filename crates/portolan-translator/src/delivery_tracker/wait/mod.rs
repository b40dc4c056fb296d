//! A wait across groups. Its state is in the groups, see `group_waits.rs`.

pub(super) mod backlog;
mod delays;
pub(super) mod group_waits;
pub(super) mod latest_nacks;
mod nacked_resources;
pub(super) mod outcome;
pub(super) mod scope;
pub(super) mod target;
mod type_backlog;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use portolan_core::{Generation, GroupKey, Snapshot};

use self::group_waits::PendingGroups;
use self::outcome::NodeOutcome;
use self::scope::WaitScope;
use self::target::{DelayedRemovals, Target};
use super::group::GroupMap;

/// A wait for the nodes of some groups. Ends when it is dropped.
pub(crate) struct Wait<'a, G: GroupKey> {
    all_groups: &'a GroupMap<G>,
    /// Identifies the wait in each of its groups.
    number: u64,
    groups: Vec<G>,
    removals: DelayedRemovals,
    pending: Arc<PendingGroups>,
}

impl<'a, G: GroupKey> Wait<'a, G> {
    /// Starts a wait for the connected nodes of a scope.
    pub(in crate::delivery_tracker) fn begin(
        all_groups: &'a GroupMap<G>,
        number: u64,
        scope: &WaitScope<G>,
    ) -> Self {
        let pending = Arc::new(PendingGroups::default());
        let mut groups = Vec::new();
        all_groups.for_each_of(scope.group_names(), |name, group| {
            let has_nodes_in_scope = group.begin_wait(number, scope.node_ids(), &pending);
            if has_nodes_in_scope {
                groups.push(name.clone());
            }
        });
        Self {
            all_groups,
            number,
            groups,
            removals: scope.removals(),
            pending,
        }
    }

    /// The groups that have nodes in the scope of the wait.
    pub(crate) fn groups(&self) -> &[G] {
        &self.groups
    }

    /// Sets the publication that the nodes of a group must answer, and its content if that is known.
    pub(crate) fn set_target(&self, name: &G, generation: Generation, snapshot: Option<Snapshot>) {
        let target = Target {
            generation,
            snapshot,
            removals: self.removals,
        };
        self.all_groups
            .edit(name, |group| group.set_target(self.number, target));
    }

    /// Ends the wait for the nodes of a group.
    pub(crate) fn skip(&self, name: &G) {
        self.end_of(name);
    }

    /// Waits until every node of the remaining groups has an outcome.
    pub(crate) async fn settled(&self) {
        self.pending.all_complete().await;
    }

    /// Ends the wait, and returns the outcome for each node by group.
    pub(crate) fn end(mut self) -> BTreeMap<G, BTreeMap<Arc<str>, NodeOutcome>> {
        let mut outcomes = BTreeMap::new();
        for name in std::mem::take(&mut self.groups) {
            let nodes = self.end_of(&name);
            outcomes.insert(name, nodes);
        }
        outcomes
    }

    fn end_of(&self, name: &G) -> BTreeMap<Arc<str>, NodeOutcome> {
        self.all_groups
            .edit(name, |group| group.end_wait(self.number))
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
