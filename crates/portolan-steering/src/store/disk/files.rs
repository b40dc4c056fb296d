//! Notices that an open file has left its path. SQLite keeps writing to such a file, but no later start can read it.

use std::fs;
use std::path::{Path, PathBuf};

/// The database and then its write-ahead log, each with its device and inode at the start. A file that was missing then is left out.
#[derive(Clone)]
pub(super) struct Files(Vec<(PathBuf, (u64, u64))>);

impl Files {
    /// The connection must be open, so that the log exists, and no other file can get the same identity.
    pub(super) fn at(path: &Path) -> Self {
        // SQLite puts the log beside the target of a link, and the working directory may change.
        let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let paths = ["", "-wal"].map(|suffix| with_suffix(&path, suffix));
        let identify = |path: PathBuf| identity(&path).map(|identity| (path, identity));
        Self(paths.into_iter().filter_map(identify).collect())
    }

    /// The path of the database, which does not depend on the working directory. The open connection has created that file, so it is
    /// the first one unless it was deleted during the start.
    pub(super) fn database(&self) -> Option<&Path> {
        self.0.first().map(|(path, _)| path.as_path())
    }

    /// Returns the message for operators if a file is no longer at its path.
    pub(super) fn check(&self) -> Result<(), String> {
        let mut files = self.0.iter();
        match files.find(|(path, opened)| identity(path) != Some(*opened)) {
            Some((path, _)) => Err(format!(
                "{} was deleted or replaced; restart the control plane while its source works, and then repeat your rollbacks",
                path.display()
            )),
            None => Ok(()),
        }
    }
}

pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

#[cfg(unix)]
fn identity(path: &Path) -> Option<(u64, u64)> {
    use std::os::unix::fs::MetadataExt;
    fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}

/// Windows does not delete or rename a file that SQLite has open.
#[cfg(not(unix))]
fn identity(path: &Path) -> Option<(u64, u64)> {
    path.exists().then_some((0, 0))
}
