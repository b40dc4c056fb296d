//! Lists the files of a directory by group, without reading them.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use glob::{MatchOptions, Pattern};
use portolan::internal::Stamp;

/// The limit for the search in nested folders, since symbolic links can form a cycle.
const MAX_DEPTH: usize = 16;

/// The name of a folder. `None`: the directory itself.
pub(crate) type Scope = Option<String>;

/// The files of a scope. Their paths start with the directory.
pub(super) type Entries = BTreeMap<PathBuf, Entry>;

/// The directory itself, and each folder with entries.
pub(crate) type Listing = BTreeMap<Scope, Entries>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    File(Stamp),
    /// A file that looks like one with resources, and the reason why it is not read.
    Skipped(&'static str),
    /// A folder with files in the folder of a group.
    NestedFolder,
    Unreadable(String),
}

#[derive(Clone, Debug)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    pub(super) exclude: Vec<Pattern>,
}

impl Directory {
    /// Fails only if the directory itself cannot be listed. Another error is an entry, and so concerns one scope.
    pub(super) fn list(&self) -> io::Result<Listing> {
        let mut listing = Listing::new();
        let mut folders = Vec::new();
        self.list_folder(
            Path::new(""),
            listing.entry(None).or_default(),
            &mut folders,
        )?;
        for folder in folders {
            // Two such names can have the same text form, and no node can name either.
            let Some(name) = folder.to_str() else {
                if self.has_entries(&folder) {
                    let skipped = Entry::Skipped("its name is not UTF-8, so no node can name it");
                    let shared = listing.entry(None).or_default();
                    shared.insert(self.path.join(&folder), skipped);
                }
                continue;
            };
            let mut entries = Entries::new();
            let mut nested = Vec::new();
            if let Err(error) = self.list_folder(&folder, &mut entries, &mut nested) {
                let error = Entry::Unreadable(error.to_string());
                entries.insert(self.path.join(&folder), error);
            }
            for nested in nested.iter().filter(|nested| self.has_entries(nested)) {
                let path = self.path.join(nested);
                let entry = match fs::metadata(&path) {
                    Ok(_) => Entry::NestedFolder,
                    Err(error) => Entry::Unreadable(error.to_string()),
                };
                entries.insert(path, entry);
            }
            if !entries.is_empty() {
                listing.insert(Some(name.to_owned()), entries);
            }
        }
        Ok(listing)
    }

    /// Whether ignoring a nested folder could lose resources.
    fn has_entries(&self, folder: &Path) -> bool {
        let mut entries = Entries::new();
        let mut nested = Vec::new();
        folder.iter().count() > MAX_DEPTH
            || self.list_folder(folder, &mut entries, &mut nested).is_err()
            || !entries.is_empty()
            || nested.iter().any(|nested| self.has_entries(nested))
    }

    fn list_folder(
        &self,
        folder: &Path,
        entries: &mut Entries,
        folders: &mut Vec<PathBuf>,
    ) -> io::Result<()> {
        for entry in fs::read_dir(self.path.join(folder))? {
            let listed = entry?;
            let relative = folder.join(listed.file_name());
            if is_ignored(&self.exclude, &relative) {
                continue;
            }
            let path = self.path.join(&relative);
            let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
            let entry = match (metadata(&listed), extension.to_str()) {
                (Err(error), Some("json" | "yaml" | "yml")) => Entry::Unreadable(error.to_string()),
                // The target of a broken link may be a folder, whose nodes must not count as nodes without one.
                (Err(_), _) => {
                    folders.push(relative);
                    continue;
                }
                (Ok(metadata), _) if metadata.is_dir() => {
                    folders.push(relative);
                    continue;
                }
                (Ok(metadata), Some("json" | "yaml" | "yml")) if metadata.is_file() => {
                    Entry::File(Stamp::of(&metadata))
                }
                (_, Some("json" | "yaml" | "yml")) => Entry::Skipped("it is not a regular file"),
                (_, Some("pb" | "pb_text" | "pb_length_delimited")) => {
                    Entry::Skipped("only JSON and YAML files are read")
                }
                (_, Some("jsonl" | "ndjson")) => {
                    // Logs have these names too, and an invalid file would stop all changes.
                    Entry::Skipped("it may be a log; rename it to .json to serve it")
                }
                _ => continue,
            };
            entries.insert(path, entry);
        }
        Ok(())
    }
}

/// Follows a symbolic link. Any other entry is read relative to its open folder, which spares the lookup of the whole path.
fn metadata(entry: &fs::DirEntry) -> io::Result<fs::Metadata> {
    if entry.file_type()?.is_symlink() {
        fs::metadata(entry.path())
    } else {
        entry.metadata()
    }
}

/// Whether a path in the directory is hidden or excluded, or is the folder that each ext4 volume has.
pub(crate) fn is_ignored(patterns: &[Pattern], path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default();
    name.as_encoded_bytes().starts_with(b".") || name == "lost+found" || is_excluded(patterns, path)
}

/// Whether a pattern matches the whole path, or its last name.
pub(crate) fn is_excluded(patterns: &[Pattern], path: &Path) -> bool {
    let options = MatchOptions {
        require_literal_separator: true,
        ..MatchOptions::new()
    };
    let name = Path::new(path.file_name().unwrap_or_default());
    let mut patterns = patterns.iter();
    patterns.any(|pattern| {
        pattern.matches_path_with(path, options) || pattern.matches_path_with(name, options)
    })
}
