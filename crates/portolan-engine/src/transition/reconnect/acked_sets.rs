//! Shows where the routes of a reconnected SotW client lead.
//!
//! Suppose the client reports the version of a set in which `main` refers to `v1`, and `main` has changed since. The server must not send
//! that old `main`, because the client may have unsubscribed from it in between. So the permitted set has `main` as an unknown
//! version. But the client most likely still routes to `v1`, which decides whether the new `main` may wait.

use alloc::vec::Vec;

use portolan_core::{Name, Resource, ResourceSet, Snapshot, TypeUrl};

use crate::transition::changes::TypeChange;

/// The set of each type that a reconnected SotW client ACKed last.
#[derive(Debug, Default)]
pub(in crate::transition) struct AckedSets(Vec<(TypeUrl, ResourceSet)>);

impl AckedSets {
    pub(in crate::transition) fn insert(&mut self, url: &TypeUrl, set: ResourceSet) {
        self.0.retain(|(other, _)| other != url);
        self.0.push((url.clone(), set));
    }

    /// The version of a changed resource that the client most likely uses.
    pub(in crate::transition) fn old_version<'a>(
        &'a self,
        change: &'a TypeChange<'_>,
        name: &Name,
    ) -> Option<&'a Resource> {
        if !change.from.is_pending(name) {
            return change.from.get(name);
        }
        let (_, acked) = self.0.iter().find(|(url, _)| url == change.url())?;
        acked.get(name)
    }

    /// Replaces the unknown versions in a snapshot by the ACKed ones.
    pub(in crate::transition) fn fill_in(&self, mut snapshot: Snapshot) -> Snapshot {
        for (url, acked) in &self.0 {
            let Some(set) = snapshot.set(url) else {
                continue;
            };
            let mut edit = set.edit();
            for name in set.pending() {
                if let Some(resource) = acked.get(name) {
                    edit.upsert(resource.clone());
                }
            }
            let mut filled = edit.finish();
            if filled.same_content(acked) {
                // Streams that compare the same sets share the result.
                filled = acked.clone();
            }
            snapshot = snapshot.with_sets([(url.clone(), filled)]);
        }
        snapshot
    }
}
