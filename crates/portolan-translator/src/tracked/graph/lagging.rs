//! The groups that have yet to publish an edit which affects them.
//!
//! A group that starts during a change of access rules has no published rules to compare with. It uses those of such a group.

use std::sync::Mutex;

use portolan_core::internal::lock;

use crate::tracked::Map;

/// The newest revision that affects each of these groups, by the number of its assembly.
#[derive(Default)]
pub(crate) struct LaggingGroups(Mutex<Map<u64, u64>>);

impl LaggingGroups {
    pub(crate) fn note_edit(&self, assemblies: impl IntoIterator<Item = u64>, revision: u64) {
        lock(&self.0).extend(assemblies.into_iter().map(|number| (number, revision)));
    }

    pub(crate) fn note_publication(&self, assembly: u64, revision: u64) {
        let mut groups = lock(&self.0);
        if groups.get(&assembly).is_some_and(|edit| *edit <= revision) {
            groups.remove(&assembly);
        }
    }

    pub(crate) fn forget(&self, assembly: u64) {
        lock(&self.0).remove(&assembly);
    }

    pub(crate) fn assemblies(&self) -> Vec<u64> {
        lock(&self.0).keys().copied().collect()
    }
}
