//! The nodes that keep disconnecting at an oversized response.
//!
//! A gRPC client does not NACK a message above its size limit. It cancels the stream, reconnects, and is sent the same response. Each
//! of its streams looks like that of a healthy, short job, except that the oversized response is unanswered at its end.
//!
//! | event | record of the node |
//! |---|---|
//! | the client cancels a stream at an oversized response | counts a failure, and is reported from the third one |
//! | a new stream settles, because the resource has shrunk | not reported until the next failure |
//! | the client answers an oversized response | deleted, because the client accepts such responses |

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use portolan_core::TypeUrl;
use portolan_core::internal::lock;
use tokio::time::Instant;

use super::StatusRegistry;
use super::ended::MAX_TEXT;
use crate::StreamInfo;
use crate::text::cut;

/// A client that accepts large responses can stop during one, but hardly during three in a row.
const MIN_FAILURES: u32 = 3;

/// The longest time between two failures in a row. gRPC's backoff reaches 120 s, plus a jitter of 20 %.
const MAX_BACKOFF: Duration = Duration::from_secs(150);

/// The shortest time without a failure after which a node counts as stopped.
const MIN_SILENCE: Duration = Duration::from_secs(30);

/// Clients choose their node IDs, so further nodes get no record.
const MAX_NODES: usize = 1024;

/// A response that a client has not answered.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct OversizedResponse {
    /// The type.
    pub type_url: TypeUrl,
    /// The length of the message in bytes.
    pub len: usize,
    /// The number of its resources.
    pub resources: usize,
    /// The name of its largest resource.
    pub largest: String,
}

/// A node that keeps disconnecting at an oversized response.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct OversizedFailure {
    /// The node ID.
    pub node: String,
    /// The node group.
    pub group: Option<Arc<str>>,
    /// The response at which the last stream ended.
    pub response: OversizedResponse,
    /// The end of the first stream in the row.
    pub since: SystemTime,
}

/// The records by node ID.
#[derive(Debug, Default)]
pub(super) struct OversizedFailures(Mutex<HashMap<String, FailureHistory>>);

#[derive(Debug)]
struct FailureHistory {
    failure: OversizedFailure,
    failures: u32,
    last_stream: u64,
    last_failure: Instant,
    /// The time between the last two failures.
    pause: Duration,
    has_settled: bool,
}

impl StatusRegistry {
    /// The nodes that keep disconnecting at an oversized response, ordered by ID.
    #[doc(hidden)]
    #[must_use]
    pub fn oversized_failures(&self) -> Vec<OversizedFailure> {
        let mut failures = Vec::new();
        for record in lock(&self.ended.oversized.0).values() {
            if record.keeps_failing() {
                failures.push(record.failure.clone());
            }
        }
        failures.sort_unstable_by(|a, b| a.node.cmp(&b.node));
        failures
    }

    /// The client has cancelled a stream without answering an oversized response.
    pub(crate) fn note_oversized_failure(&self, stream: &StreamInfo, response: OversizedResponse) {
        let node = node_id(stream);
        let mut records = lock(&self.ended.oversized.0);
        let previous = records.remove(node).filter(FailureHistory::is_recent);
        if records.len() == MAX_NODES {
            records.retain(|_, record| record.is_recent());
        }
        if records.len() == MAX_NODES {
            return;
        }
        let mut record = FailureHistory {
            failure: OversizedFailure {
                node: node.to_owned(),
                group: stream.group().map(|group| cut(group, MAX_TEXT).into()),
                response,
                since: SystemTime::now(),
            },
            failures: 1,
            last_stream: stream.id(),
            last_failure: Instant::now(),
            pause: Duration::ZERO,
            has_settled: false,
        };
        if let Some(previous) = previous {
            record.failures = previous.failures.saturating_add(1);
            record.pause = previous.last_failure.elapsed();
            if !previous.has_settled {
                record.failure.since = previous.failure.since;
            }
        }
        records.insert(node.to_owned(), record);
    }

    /// The client has answered an oversized response.
    pub(crate) fn note_oversized_answer(&self, stream: &StreamInfo) {
        lock(&self.ended.oversized.0).remove(node_id(stream));
    }

    /// A stream has settled for the first time. The count remains, because a client may request the large resource only afterwards.
    pub(crate) fn note_first_settlement(&self, stream: &StreamInfo) {
        if let Some(record) = lock(&self.ended.oversized.0).get_mut(node_id(stream)) {
            record.has_settled = true;
        }
    }
}

impl OversizedFailures {
    /// The time of the first failure in a row, if this stream is the last one in that row.
    pub(super) fn failing_since(&self, node: &str, stream: u64) -> Option<SystemTime> {
        let records = lock(&self.0);
        let record = records.get(node)?;
        (record.last_stream == stream).then_some(record.failure.since)
    }
}

impl FailureHistory {
    fn is_recent(&self) -> bool {
        self.last_failure.elapsed() < MAX_BACKOFF
    }

    fn keeps_failing(&self) -> bool {
        // With its jitter, gRPC's backoff grows by a factor of at most 2.4.
        let longest_silence = (3 * self.pause).clamp(MIN_SILENCE, MAX_BACKOFF);
        let has_stopped = self.last_failure.elapsed() >= longest_silence;
        self.failures >= MIN_FAILURES && !self.has_settled && !has_stopped
    }
}

fn node_id(stream: &StreamInfo) -> &str {
    stream.node().map_or("", |node| cut(node.id(), MAX_TEXT))
}
