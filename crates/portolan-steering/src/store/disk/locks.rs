//! Asks the kernel whether another process has the file open. With a write-ahead log, each SQLite connection holds a shared lock on
//! the database until it closes, even if it never writes.

#[cfg(not(unix))]
pub(super) use self::other::FileLocks;
#[cfg(unix)]
pub(super) use self::unix::FileLocks;

#[cfg(unix)]
mod unix {
    use std::fs::{self, File, Metadata};
    use std::os::unix::fs::MetadataExt;
    use std::path::Path;
    use std::sync::{Arc, Mutex};

    use portolan_core::internal::lock;
    use rustix::process::{Flock, FlockType, fcntl_getlk};

    /// One descriptor for each store that this process has opened. Closing any descriptor of a file releases all locks that the process
    /// holds on it, also those of a second `DiskStore` or of a backup. A descriptor therefore stays open until its file is deleted.
    static DESCRIPTORS: Mutex<Vec<Arc<File>>> = Mutex::new(Vec::new());

    #[derive(Default)]
    pub(in crate::store::disk) struct FileLocks(Option<Arc<File>>);

    impl FileLocks {
        pub(in crate::store::disk) fn of(path: &Path) -> Self {
            Self(descriptor_of(path))
        }

        /// `false` only if the kernel confirms that no other process holds a lock.
        pub(in crate::store::disk) fn may_have_other_holder(&self) -> bool {
            let Some(file) = &self.0 else {
                return true;
            };
            // Any lock of another process conflicts with a write lock on the whole file. The call takes no lock.
            let conflict = fcntl_getlk(&**file, &Flock::from(FlockType::WriteLock));
            !matches!(conflict, Ok(None))
        }
    }

    fn descriptor_of(path: &Path) -> Option<Arc<File>> {
        let mut descriptors = lock(&DESCRIPTORS);
        descriptors.retain(|file| !file.metadata().is_ok_and(|found| found.nlink() == 0));
        let wanted = fs::metadata(path).ok()?;
        let is_wanted =
            |found: Metadata| found.dev() == wanted.dev() && found.ino() == wanted.ino();
        for file in &*descriptors {
            if file.metadata().is_ok_and(is_wanted) {
                return Some(Arc::clone(file));
            }
        }
        let file = Arc::new(File::open(path).ok()?);
        descriptors.push(Arc::clone(&file));
        Some(file)
    }
}

#[cfg(not(unix))]
mod other {
    use std::path::Path;

    #[derive(Default)]
    pub(in crate::store::disk) struct FileLocks(());

    impl FileLocks {
        pub(in crate::store::disk) fn of(_: &Path) -> Self {
            Self(())
        }

        /// There is no query for locks here, so each rollout gets a record.
        pub(in crate::store::disk) fn may_have_other_holder(&self) -> bool {
            true
        }
    }
}
