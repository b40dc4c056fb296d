//! Lets a program read its sources now, and wait for the result.
//!
//! Say a poll begins, the program then writes to its database and calls `read_sources`. The running poll may lack that write. So the call
//! takes the next number, 1. Each poll notes the newest number before it reads: the running one has noted 0, and the next one notes 1. The
//! status has the number of its poll, and the call waits for a status with at least 1.

use std::sync::Arc;

use portolan_core::GroupKey;

use super::{ShownFollower, SourceState};
use crate::{Closed, Publisher, Reports};

/// The error of [`Publisher::read_sources`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The loop has ended.
    #[error(transparent)]
    Closed(#[from] Closed),
    /// A source is unavailable, invalid, or has no model yet. The groups keep its last valid model.
    #[error("the source {name:?} is not current: {reason}")]
    #[non_exhaustive]
    NotCurrent {
        /// The name of the source.
        name: Arc<str>,
        /// The error of the source.
        reason: Arc<str>,
    },
}

impl<M, G: GroupKey> Publisher<M, G> {
    /// Reads each [followed](Self::follow) source now, and then [flushes](Self::flush). Afterwards, the snapshots and the status of
    /// parts include each write to a source from before this call. Returns the last report of each group.
    ///
    /// A [`Polled`](crate::Polled) source calls its function at once, or after the running call. Concurrent callers share that call. For
    /// any other source, the call waits for its next two updates or confirmations, because the first one may have begun too early.
    /// There is no time limit besides those of the sources.
    ///
    /// ```no_run
    /// # use portolan_translator::tracked::{Part, Tables};
    /// # use portolan_translator::{BoxError, Publisher};
    /// # async fn write_to_database() {}
    /// # async fn save(publisher: &Publisher<Tables, String>, service: Part) -> Result<(), BoxError> {
    /// write_to_database().await;
    /// publisher.read_sources().await?;
    /// println!("{}", publisher.part_status(service, "cart"));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`ReadError::NotCurrent`] for the first source that is unavailable or invalid, after the flush. Returns
    /// [`ReadError::Closed`] if the loop has ended. A group that failed is no error; see [`Reports::failed`].
    pub async fn read_sources(&self) -> Result<Reports<G>, ReadError> {
        let sources = self.status().0.sources();
        // All requests precede the first wait, so that the sources read in parallel.
        let reads = Vec::from_iter(sources.iter().map(ShownFollower::read_again));
        let mut first_error = None;
        for read in reads {
            let Some((name, state)) = read.await else {
                continue;
            };
            let reason = match state {
                SourceState::Current => continue,
                SourceState::Loading => "it has not provided a model yet".into(),
                SourceState::Invalid(reason) | SourceState::Unavailable(reason) => reason,
            };
            first_error.get_or_insert(ReadError::NotCurrent { name, reason });
        }
        let reports = self.flush().await?;
        match first_error {
            Some(error) => Err(error),
            None => Ok(reports),
        }
    }
}
