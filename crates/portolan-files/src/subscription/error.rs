use std::io;
use std::path::PathBuf;

/// The reason why a snapshot was not written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionError {
    /// Files cannot express the snapshot, which is the fault of its data. No file has changed.
    #[error("{0}")]
    Unsupported(String),
    /// The snapshot deletes the last listener or cluster, or more than half of at least ten. Usually its model is incomplete.
    /// No file has changed.
    #[error("{0}")]
    MassDeletion(String),
    /// The directory cannot be used. The files that exist fit together, and another call continues the change.
    #[error("{}: {source}", path.display())]
    #[non_exhaustive]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}
