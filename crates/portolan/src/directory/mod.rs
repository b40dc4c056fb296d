//! Follows the files in a directory as the control plane's model.
//!
//! ```no_run
//! use std::net::SocketAddr;
//!
//! use portolan::directory::{DirectorySource, Files};
//! use portolan::{BoxError, Publisher};
//!
//! /// Each file contains one address.
//! fn read(files: &Files) -> Result<Vec<SocketAddr>, BoxError> {
//!     let address = |content: &Vec<u8>| Ok(str::from_utf8(content)?.trim().parse()?);
//!     files.values().map(address).collect()
//! }
//!
//! # async fn start(publisher: &Publisher<Vec<SocketAddr>, String>) {
//! let follower = publisher.follow("backends", DirectorySource::new("backends", ["txt"], read));
//! follower.loaded().await;
//! # }
//! ```

pub(crate) mod listing;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use portolan_translator::{BoxError, Feed, ModelSource};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::directory::listing::Directory;

/// The content of each file, by its path relative to the directory.
pub type Files = BTreeMap<PathBuf, Vec<u8>>;

type Build<M> = dyn Fn(&Files) -> Result<M, BoxError> + Send + Sync;

/// Builds a model from the files in a directory and its folders, and again after each change.
///
/// This model source lists the directory at an interval, which also works for network file systems and mounted `ConfigMap`s. It
/// follows symbolic links, and ignores names that start with a dot.
///
/// It reads the files when none has changed for one interval. A writer that pauses for longer must replace a
/// file, or a link to the directory, by renaming. A missing or unreadable directory is unavailable, not empty.
pub struct DirectorySource<M> {
    directory: Arc<Directory>,
    build: Arc<Build<M>>,
    interval: Duration,
}

impl<M> DirectorySource<M> {
    /// Follows the files whose names end with a dot and one of the `extensions`. `build` can block.
    pub fn new<E: Into<BoxError>>(
        path: impl Into<PathBuf>,
        extensions: impl IntoIterator<Item = &'static str>,
        build: impl Fn(&Files) -> Result<M, E> + Send + Sync + 'static,
    ) -> Self {
        Self {
            directory: Arc::new(Directory {
                path: path.into(),
                extensions: extensions.into_iter().collect(),
            }),
            build: Arc::new(move |files| build(files).map_err(Into::into)),
            interval: Duration::from_millis(500),
        }
    }

    /// Sets the time between two listings. A change takes one to two intervals. Default: 500 ms.
    #[must_use]
    pub fn with_interval(mut self, interval: Duration) -> Self {
        self.interval = interval;
        self
    }
}

impl<M: Send + 'static> ModelSource for DirectorySource<M> {
    type Model = M;

    async fn watch(&mut self, feed: &mut Feed<M>) -> Result<Infallible, BoxError> {
        // `previous` is a listing that must appear once more before its files are read. `last_read` is that of the model.
        let mut previous = None;
        let mut last_read = None;
        loop {
            let directory = Arc::clone(&self.directory);
            let listing = spawn_blocking(move || directory.list()).await??;
            if last_read.as_ref() == Some(&listing) {
                feed.confirm();
            } else if let Some(settled) = previous.take_if(|previous| *previous == listing) {
                let directory = Arc::clone(&self.directory);
                if let Some(files) = spawn_blocking(move || directory.read(&settled)).await?? {
                    let build = Arc::clone(&self.build);
                    feed.update(move || build(&files)).await;
                    last_read = Some(listing);
                }
            } else {
                previous = Some(listing);
            }
            sleep(self.interval).await;
        }
    }
}

impl<M> fmt::Debug for DirectorySource<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DirectorySource")
            .field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}
