//! Reads a file that is replaced more often than the directory is listed, as by a busy service discovery.
//!
//! A file counts as complete if it does not change between two listings. The path of such a file never meets that rule, but each of its
//! versions does. One listing therefore opens the file, and the next one reads the open file, which has lost its path by then.
//! A file that is written in place still changes while it is open, and is not read.

use std::fs::{File, Metadata};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use portolan::internal::Stamp;
use portolan_files::Reader;

use super::listing::{Entries, Entry};

/// The number of listings in a row in which a file must change. A slow copy of a folder changes another file each time.
/// Above `PATIENCE + 1` of `settling.rs`, the status would report the scope as stuck before the file is first read.
const MIN_CHANGES: usize = 4;

#[derive(Debug)]
pub(super) struct ChurningFile {
    path: PathBuf,
    changes: usize,
    /// The version in the last listing, with its metadata of that time.
    open: Option<(File, Metadata)>,
}

impl ChurningFile {
    /// The file that changes in a scope, if it is the only one.
    pub(super) fn find(before: &Entries, now: &Entries) -> Option<Self> {
        let (path, _) = now
            .iter()
            .find(|(path, entry)| before.get(*path) != Some(*entry))?;
        are_others_equal(before, now, path).then(|| Self {
            path: path.clone(),
            changes: 0,
            open: None,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn has_changed(&self, before: &Entries, now: &Entries) -> bool {
        before.get(&self.path) != now.get(&self.path)
    }

    /// Takes the next listing. Returns the file's content in the one before, if that listing has proved to be complete.
    pub(super) fn advance(&mut self, before: &Entries, now: &Entries) -> Option<Vec<u8>> {
        self.changes += 1;
        let previous = std::mem::replace(&mut self.open, open_listed(&self.path, now));
        if self.changes < MIN_CHANGES || !are_others_equal(before, now, &self.path) {
            return None;
        }
        let (file, listed) = previous?;
        // The rename has changed the rest of the stamp.
        let is_unchanged = || {
            file.metadata().is_ok_and(|metadata| {
                metadata.len() == listed.len() && metadata.modified().ok() == listed.modified().ok()
            })
        };
        if listed.len() > Reader::MAX_BYTES as u64 || !is_unchanged() {
            return None;
        }
        let mut content = Vec::new();
        (&file).take(listed.len()).read_to_end(&mut content).ok()?;
        (content.len() as u64 == listed.len() && is_unchanged()).then_some(content)
    }
}

/// Whether two listings of a scope differ only in the state of this file.
pub(super) fn are_others_equal(one: &Entries, other: &Entries, file: &Path) -> bool {
    let mut pairs = one.iter().zip(other);
    one.len() == other.len() && pairs.all(|(a, b)| a.0 == b.0 && (a.1 == b.1 || a.0 == file))
}

/// `None` if the path has another version than the listed one.
fn open_listed(path: &Path, entries: &Entries) -> Option<(File, Metadata)> {
    let Some(Entry::File(stamp)) = entries.get(path) else {
        return None;
    };
    let file = File::open(path).ok()?;
    let metadata = file.metadata().ok()?;
    (Stamp::of(&metadata) == *stamp).then_some((file, metadata))
}
