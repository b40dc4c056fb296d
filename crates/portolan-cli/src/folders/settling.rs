//! Decides when files may be read. A file that is being written has only a part of its resources, and the files of one
//! checkout may not fit together until all are there.
//!
//! The poller calls `observe` every 500 ms, reads the returned listing, lists again, and uses the files only if `take` succeeds.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::churning::{ChurningFile, are_others_equal};
use super::listing::{Entries, Entry, Listing, Scope};

/// The number of listings for which changes wait until the whole directory is quiet. Then each quiet scope goes ahead, so
/// that a busy folder cannot delay the others for good.
const PATIENCE: usize = 4;

/// The listed contents of files whose paths have newer ones by now.
pub(crate) type Replaced = BTreeMap<PathBuf, Vec<u8>>;

#[derive(Debug, Default)]
pub(crate) struct Settling {
    previous: Listing,
    /// The number of listings in a row with a change in any scope. No scope is read while it is between 1 and `PATIENCE`.
    changes: usize,
    /// The same for each scope that changed in the last listing, since it was last read. Above `PATIENCE`, the status reports it as stuck.
    changing: BTreeMap<Scope, usize>,
    /// The last listing that was read. A changing scope gets its entries from here, so that its files count as unchanged.
    taken: Listing,
    churning: BTreeMap<Scope, ChurningFile>,
    replaced: Replaced,
}

impl Settling {
    /// Takes the next listing. Returns the one to read, in which a changing scope has its last state, or `None` to wait.
    pub(crate) fn observe(&mut self, directory: &Path, listing: Listing) -> Option<Listing> {
        let scopes = listing.keys().chain(self.previous.keys());
        let changed = scopes.filter(|scope| listing.get(scope) != self.previous.get(scope));
        let count = |scope: &Scope| (scope.clone(), self.changing.get(scope).unwrap_or(&0) + 1);
        self.changing = changed.map(count).collect();
        self.follow_churning_files(&listing);
        if self.changing.is_empty() {
            self.changes = 0;
            return Some(listing);
        }
        let mut before = std::mem::replace(&mut self.previous, listing.clone());
        self.changes += 1;
        if self.changes <= PATIENCE {
            return None;
        }
        let mut settled = listing;
        for (scope, changes) in &mut self.changing {
            let churning = self.churning.get(scope);
            if churning.is_some_and(|file| self.replaced.contains_key(file.path())) {
                *changes = 0;
                settled.extend(before.remove_entry(scope));
                continue;
            }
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

    /// The contents that belong to the last result of [`observe`](Self::observe).
    pub(crate) fn replaced(&self) -> &Replaced {
        &self.replaced
    }

    fn follow_churning_files(&mut self, listing: &Listing) {
        let mut earlier = std::mem::take(&mut self.churning);
        self.replaced.clear();
        for scope in self.changing.keys() {
            let (Some(before), Some(now)) = (self.previous.get(scope), listing.get(scope)) else {
                continue;
            };
            let known = earlier.remove(scope);
            let known = known.filter(|file| file.has_changed(before, now));
            let Some(mut file) = known.or_else(|| ChurningFile::find(before, now)) else {
                continue;
            };
            if let Some(content) = file.advance(before, now) {
                self.replaced.insert(file.path().to_owned(), content);
            }
            self.churning.insert(scope.clone(), file);
        }
    }

    /// Records that `settled` was read. Fails if the listing `after` shows that files changed meanwhile.
    pub(crate) fn take(&mut self, settled: &Listing, after: &Listing) -> bool {
        let mut scopes = settled.keys().chain(after.keys());
        let is_stable = scopes.all(|scope| match self.churning.get(scope) {
            Some(file) if self.replaced.contains_key(file.path()) => {
                let both = settled.get(scope).zip(after.get(scope));
                both.is_some_and(|(read, now)| are_others_equal(read, now, file.path()))
            }
            _ => self.changing.contains_key(scope) || settled.get(scope) == after.get(scope),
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

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::super::listing::Directory;
    use super::*;

    /// Changes the folder `edge` before each of 12 listings. Returns the numbers of those after which a newer state is read.
    fn reads(change: impl Fn(&Path, usize)) -> Vec<usize> {
        let root = TempDir::new().unwrap();
        let folder = root.path().join("edge");
        fs::create_dir(&folder).unwrap();
        for name in ["a.json", "b.json"] {
            fs::write(folder.join(name), "").unwrap();
        }
        let directory = Directory {
            path: root.path().to_owned(),
            exclude: Vec::new(),
        };
        let mut settling = Settling::default();
        let mut reads = Vec::new();
        for number in 0..14_usize {
            // The first two listings read the initial state.
            let round = number.saturating_sub(1);
            if round > 0 {
                change(&folder, round);
            }
            let Some(settled) = settling.observe(root.path(), directory.list().unwrap()) else {
                continue;
            };
            let is_new = settled != settling.taken;
            assert!(settling.take(&settled, &directory.list().unwrap()));
            if is_new && round > 0 {
                let content = &settling.replaced()[&folder.join("a.json")];
                assert_eq!(
                    content.len(),
                    round - 1,
                    "the content of the listing before"
                );
                assert_eq!(settling.busy().count(), 0);
                reads.push(round);
            }
        }
        reads
    }

    fn replace(folder: &Path, name: &str, len: usize) {
        fs::write(folder.join(".new"), " ".repeat(len)).unwrap();
        fs::rename(folder.join(".new"), folder.join(name)).unwrap();
    }

    #[test]
    fn a_file_that_is_always_replaced_is_read_while_the_others_pause() {
        let rounds = reads(|folder, round| {
            replace(folder, "a.json", round);
            if matches!(round, 8 | 9) {
                replace(folder, "b.json", round);
            }
        });
        assert_eq!(rounds, [5, 6, 7, 10, 11, 12]);
    }

    #[test]
    fn a_half_written_or_half_copied_folder_is_not_read() {
        let changes: [fn(&Path, usize); 4] = [
            |folder, round| fs::write(folder.join("a.json"), " ".repeat(round)).unwrap(),
            |folder, round| replace(folder, &format!("{round}.json"), round),
            |folder, round| replace(folder, ["a.json", "b.json"][round % 2], round),
            |folder, round| {
                replace(folder, "a.json", round);
                if round > 1 {
                    replace(folder, "b.json", round);
                }
            },
        ];
        for (number, change) in changes.into_iter().enumerate() {
            assert_eq!(reads(change), [0; 0], "change {number}");
        }
    }
}
