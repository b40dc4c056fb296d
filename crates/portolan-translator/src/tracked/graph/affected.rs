//! The parts of one group that a new model can give another value.
//!
//! For example, `routes` has read the values of 10,000 hosts, and an edit changes a key that `host shop` has read. Only `host shop` and
//! `routes` are affected. When `routes` is verified and runs again, the other hosts' values come from its previous run, and their own
//! runs are not visited.

use std::sync::Arc;

use super::InstanceId;
use super::run::Run;
use crate::tracked::Map;

/// The outdated parts of a group and all that read their values, directly or not. Each has the run that the group has now.
///
/// The default is empty, and proves no value to be unchanged.
#[derive(Default)]
pub(crate) struct AffectedParts(Map<InstanceId, Arc<Run>>);

impl AffectedParts {
    /// Adds the group's run of a part. Returns whether the part is new.
    pub(crate) fn insert(&mut self, run: &Arc<Run>) -> bool {
        self.0.insert(run.part.id(), Arc::clone(run)).is_none()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the group has this run. The run of another group can have read older values, and parts that this group lacks.
    pub(crate) fn has_run(&self, run: &Run) -> bool {
        let own = self.0.get(&run.part.id());
        own.is_some_and(|own| std::ptr::eq(&**own, run))
    }

    /// A run that the group [has](Self::has_run) has read the present value of each part for which this is false.
    pub(crate) fn contains(&self, part: InstanceId) -> bool {
        self.0.contains_key(&part)
    }
}
