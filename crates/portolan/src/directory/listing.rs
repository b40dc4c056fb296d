//! Detects changes of files without reading them.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io;
#[cfg(unix)]
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::directory::Files;

/// The limit for nested folders, since symbolic links can form a cycle.
const MAX_DEPTH: usize = 16;

#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    pub(crate) extensions: Vec<&'static str>,
}

pub(crate) type Listing = BTreeMap<PathBuf, Stamp>;

/// Changes with the content of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamp {
    len: u64,
    modified: Option<SystemTime>,
    /// The inode and the time of its last change. `cp -p` and reproducible builds preserve the time of modification.
    #[cfg(unix)]
    inode: (u64, i64, i64),
}

impl Directory {
    pub(crate) fn list(&self) -> io::Result<Listing> {
        let mut listing = Listing::new();
        self.list_folder(Path::new(""), &mut listing)?;
        Ok(listing)
    }

    /// Reads the files. Returns `None` if they have changed since the listing, because they may not fit together.
    pub(crate) fn read(&self, listing: &Listing) -> io::Result<Option<Files>> {
        let read = |file: &PathBuf| {
            let path = self.path.join(file);
            Ok((file.clone(), fs::read(&path).map_err(at(&path))?))
        };
        let files: io::Result<Files> = listing.keys().map(read).collect();
        (self.list()? == *listing).then_some(files).transpose()
    }

    fn list_folder(&self, folder: &Path, listing: &mut Listing) -> io::Result<()> {
        let path = self.path.join(folder);
        if folder.iter().count() > MAX_DEPTH {
            return Err(at(&path)(io::Error::other("too many nested folders")));
        }
        for entry in fs::read_dir(&path).map_err(at(&path))? {
            let name = entry.map_err(at(&path))?.file_name();
            if name.as_encoded_bytes().starts_with(b".") {
                continue;
            }
            let path = path.join(&name);
            let relative = folder.join(&name);
            // A broken link is an error whatever its name, because its target may be a folder.
            let metadata = fs::metadata(&path).map_err(at(&path))?;
            let extension = path.extension().unwrap_or_default();
            if metadata.is_dir() {
                self.list_folder(&relative, listing)?;
            } else if metadata.is_file() && self.extensions.iter().any(|own| extension == *own) {
                listing.insert(relative, Stamp::of(&metadata));
            }
        }
        Ok(())
    }
}

impl Stamp {
    /// The stamp of a file.
    #[must_use]
    pub fn of(metadata: &Metadata) -> Self {
        Self {
            len: metadata.len(),
            modified: metadata.modified().ok(),
            #[cfg(unix)]
            inode: (metadata.ino(), metadata.ctime(), metadata.ctime_nsec()),
        }
    }
}

fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
