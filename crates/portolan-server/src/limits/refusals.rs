//! The record of connections and streams that the server could not take. Their clients have no stream, so no node shows the problem.

use std::fmt::Display;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use portolan_core::internal::{LogLimit, lock};
use tokio::time::Instant;

use crate::observe::Refusal;
#[cfg(feature = "metrics")]
use crate::observe::RefusalCounter;

/// A refused client tries again within this time: gRPC waits for up to 144 s, and Envoy for up to 30 s.
pub(crate) const MAX_BACKOFF: Duration = Duration::from_secs(150);

/// The refusals of a server, or of an [`Incoming`](crate::transport::Incoming) that belongs to none.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    last: Mutex<Option<(Instant, RefusedConnections)>>,
    #[cfg(feature = "metrics")]
    counter: RefusalCounter,
}

/// The connections and streams that the server has refused recently at a limit. Their clients may still be trying to connect.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RefusedConnections {
    /// The time of the first one.
    pub since: SystemTime,
    /// The cause of the last one.
    pub reason: String,
}

impl Refusals {
    pub(crate) fn record(&self, refusal: Refusal<'_>) {
        #[cfg(feature = "metrics")]
        self.counter.count(refusal);
        let reason = match refusal {
            Refusal::TooManyConnections { max } => {
                format!("the server closes new connections, because it has its maximum of {max}")
            }
            Refusal::AcceptFailed(error) => {
                format!("the server cannot accept connections: {error}")
            }
        };
        self.remember(reason);
    }

    /// Records a stream that exceeds a limit of the server or of its source. The metrics of streams count it.
    pub(crate) fn record_stream(&self, limit: &dyn Display) {
        self.remember(LogLimit::cut(format_args!("a stream was refused: {limit}")));
    }

    fn remember(&self, reason: String) {
        let since = match self.recent() {
            Some(earlier) => earlier.since,
            None => SystemTime::now(),
        };
        *lock(&self.last) = Some((Instant::now(), RefusedConnections { since, reason }));
    }

    pub(crate) fn recent(&self) -> Option<RefusedConnections> {
        let (at, refused) = lock(&self.last).clone()?;
        (at.elapsed() < MAX_BACKOFF).then_some(refused)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn refusals_are_reported_until_each_client_must_have_tried_again() {
        let refusals = Refusals::default();
        assert!(refusals.recent().is_none());
        refusals.record(Refusal::TooManyConnections { max: 7 });
        let first = refusals.recent().unwrap();
        assert!(first.reason.ends_with("its maximum of 7"));

        advance(MAX_BACKOFF / 2).await;
        refusals.record(Refusal::AcceptFailed(&std::io::Error::other("no files")));
        advance(MAX_BACKOFF / 2).await;
        let second = refusals.recent().unwrap();
        assert_eq!(second.since, first.since);
        assert!(second.reason.ends_with("no files"));

        advance(MAX_BACKOFF / 2).await;
        assert!(refusals.recent().is_none());
    }
}
