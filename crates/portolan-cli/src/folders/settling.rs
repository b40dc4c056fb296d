//! Decides when files may be read. A file that is being written has only a part of its resources, and the files of one
//! checkout may not fit together until all are there.

use std::collections::BTreeMap;
use std::path::Path;

use super::listing::{Entries, Entry, Listing, Scope};

/// The number of listings for which changes wait until the whole directory is quiet. Then each quiet scope goes ahead, so
/// that a busy folder cannot delay the others for good.
const PATIENCE: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct Settling {
    previous: Listing,
    /// The number of listings in a row with a change.
    changes: usize,
    /// The same for each scope that changed in the last listing.
    changing: BTreeMap<Scope, usize>,
    /// The last listing that was read.
    taken: Listing,
}

impl Settling {
    /// Takes the next listing. Returns the one to read, in which a changing scope has its last state, or `None` to wait.
    pub(crate) fn observe(&mut self, directory: &Path, listing: Listing) -> Option<Listing> {
        let scopes = listing.keys().chain(self.previous.keys());
        let changed = scopes.filter(|scope| listing.get(scope) != self.previous.get(scope));
        let count = |scope: &Scope| (scope.clone(), self.changing.get(scope).unwrap_or(&0) + 1);
        self.changing = changed.map(count).collect();
        if self.changing.is_empty() {
            self.changes = 0;
            return Some(listing);
        }
        self.previous.clone_from(&listing);
        self.changes += 1;
        if self.changes <= PATIENCE {
            return None;
        }
        let mut settled = listing;
        for scope in self.changing.keys() {
            let entries = match (self.taken.get(scope), scope) {
                (Some(entries), _) => entries.clone(),
                (None, None) => return None,
                // Its nodes must not count as nodes without a folder.
                (None, Some(name)) => {
                    let entry = Entry::Unreadable("its files are still changing".to_owned());
                    Entries::from([(directory.join(name), entry)])
                }
            };
            settled.insert(scope.clone(), entries);
        }
        Some(settled)
    }

    /// Records that `settled` was read. Fails if the listing `after` shows that files changed meanwhile.
    pub(crate) fn take(&mut self, settled: &Listing, after: &Listing) -> bool {
        let mut scopes = settled.keys().chain(after.keys());
        let is_stable = scopes.all(|scope| {
            self.changing.contains_key(scope) || settled.get(scope) == after.get(scope)
        });
        if is_stable {
            self.taken.clone_from(settled);
        }
        is_stable
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.changing.is_empty()
    }

    /// The scopes whose changes are not read, because they never pause.
    pub(crate) fn busy(&self) -> impl Iterator<Item = &Scope> {
        let busy = self.changing.iter().filter(|(_, count)| **count > PATIENCE);
        busy.map(|(scope, _)| scope)
    }
}
