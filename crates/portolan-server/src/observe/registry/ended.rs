use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;

use portolan_core::internal::lock;
use tonic::Code;

use super::oversized::OversizedFailures;
use crate::text::cut;
use crate::{CloseReason, StreamInfo};

/// The number of remembered streams. Clients can reconnect as often as they want.
const MAX_ENDED: usize = 1024;

/// The longest remembered text of a client, in bytes.
pub(super) const MAX_TEXT: usize = 512;

/// A stream that has ended.
#[derive(Clone, Debug)]
pub struct EndedStream {
    id: u64,
    node: Box<str>,
    group: Option<Arc<str>>,
    opened: SystemTime,
    ended: SystemTime,
    /// See [`OversizedFailures::failing_since`].
    failing_since: Option<SystemTime>,
    /// The fleet page reads this and the next two fields to list the nodes that may still run with an outdated configuration.
    pub(super) was_outdated: bool,
    pub(super) last_complete: Option<SystemTime>,
    was_unresponsive: bool,
    code: Code,
    reason: Box<str>,
}

impl EndedStream {
    pub(super) fn now(
        node: &str,
        stream: &StreamInfo,
        opened: SystemTime,
        reason: &CloseReason,
    ) -> Self {
        Self {
            id: stream.id(),
            node: cut(node, MAX_TEXT).into(),
            group: stream.group().map(|group| cut(group, MAX_TEXT).into()),
            opened,
            ended: SystemTime::now(),
            failing_since: None,
            was_outdated: false,
            last_complete: None,
            was_unresponsive: *reason == CloseReason::Stalled,
            code: reason.status().code(),
            reason: cut(&reason.to_string(), MAX_TEXT).into(),
        }
    }

    /// Corrects [`CloseReason::Disconnected`], which also covers a connection that the server has closed at a keepalive timeout.
    pub(super) fn note_timeout(&mut self) {
        self.was_unresponsive = true;
        self.reason = "the client stopped answering, so the server closed the connection".into();
    }

    /// The number of the stream, see [`StreamInfo::id`].
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The id of the node, at most 512 bytes.
    #[must_use]
    pub fn node(&self) -> &str {
        &self.node
    }

    /// The node group, see [`StreamInfo::group`]. At most 512 bytes.
    #[must_use]
    pub fn group(&self) -> Option<&str> {
        self.group.as_deref()
    }

    /// When the client opened the stream.
    #[must_use]
    pub fn opened(&self) -> SystemTime {
        self.opened
    }

    /// When the stream ended.
    #[must_use]
    pub fn ended(&self) -> SystemTime {
        self.ended
    }

    /// Since when the node counts as disconnected. A stream that ends at an oversized response does not count as its return.
    #[doc(hidden)]
    #[must_use]
    pub fn disconnected_since(&self) -> SystemTime {
        self.failing_since.unwrap_or(self.ended)
    }

    /// Whether the client lacked a publication at the end of the stream, because it had not answered or had NACKed it.
    #[doc(hidden)]
    #[must_use]
    pub fn was_outdated(&self) -> bool {
        self.was_outdated
    }

    /// A time at which the client had all that was published for it, and after which it ACKed nothing. `None` if it ended with
    /// a NACK or with a part of a change.
    #[doc(hidden)]
    #[must_use]
    pub fn last_complete(&self) -> Option<SystemTime> {
        self.last_complete
    }

    /// Whether the server gave up on the client, which may still run.
    #[doc(hidden)]
    #[must_use]
    pub fn was_unresponsive(&self) -> bool {
        self.was_unresponsive
    }

    /// The status that the client received, unless it had disconnected.
    #[must_use]
    pub fn code(&self) -> Code {
        self.code
    }

    /// Why the stream ended, see [`CloseReason`].
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.reason
    }
}

#[derive(Debug, Default)]
pub(super) struct EndedStreams {
    /// The last streams that ended, oldest first.
    last: Mutex<VecDeque<EndedStream>>,
    /// Kept by node, because `last` has only a second's streams of a fleet that keeps reconnecting.
    pub(super) oversized: OversizedFailures,
}

impl EndedStreams {
    pub(super) fn add(&self, mut stream: EndedStream) {
        stream.failing_since = self.oversized.failing_since(&stream.node, stream.id);
        let mut streams = self.lock();
        if streams.len() == MAX_ENDED {
            streams.pop_front();
        }
        streams.push_back(stream);
    }

    pub(super) fn all(&self) -> Vec<EndedStream> {
        self.lock().iter().cloned().collect()
    }

    pub(super) fn of_node(&self, id: &str) -> Vec<EndedStream> {
        let id = cut(id, MAX_TEXT);
        let streams = self.lock();
        streams
            .iter()
            .filter(|stream| *stream.node == *id)
            .cloned()
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<EndedStream>> {
        lock(&self.last)
    }
}

#[cfg(test)]
mod tests {
    use portolan_core::Peer;

    use super::*;
    use crate::Method;

    #[test]
    fn only_the_last_streams_are_remembered() {
        let streams = EndedStreams::default();
        let info = StreamInfo::new("a.Service", Method::Delta, Peer::unknown(), Arc::default());
        let now = SystemTime::now();
        for node in 0..=MAX_ENDED {
            let stream = EndedStream::now(&node.to_string(), &info, now, &CloseReason::Stalled);
            streams.add(stream);
        }
        assert_eq!(streams.all().len(), MAX_ENDED);
        assert!(streams.of_node("0").is_empty());
        let [last] = &streams.of_node("1")[..] else {
            panic!("{streams:?}");
        };
        assert_eq!(last.reason(), "the client does not read");
    }
}
