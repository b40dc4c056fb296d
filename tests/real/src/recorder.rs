use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use portolan::core::{Node, ResourceTypes};
use portolan::engine::Nonce;
use portolan::server::{Callbacks, CloseReason, Event, Reason, ResponseInfo, StreamInfo, Variant};

/// An event of a stream, with the short name of its type.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Recorded {
    /// A response was sent.
    #[non_exhaustive]
    Response {
        /// The stream.
        stream: u64,
        /// The type.
        kind: String,
        /// Its nonce.
        nonce: Nonce,
        /// Number of resources in it.
        resources: usize,
        /// Number of heartbeats in it.
        heartbeats: usize,
        /// Number of names that it reports removed.
        removed: usize,
        /// Why it was sent.
        reason: Reason,
    },
    /// A response was ACKed.
    #[non_exhaustive]
    Acked {
        /// The stream.
        stream: u64,
        /// The type.
        kind: String,
        /// The nonce of the response.
        nonce: Nonce,
        /// The protocol variant of the stream.
        variant: Variant,
    },
    /// A response was NACKed.
    #[non_exhaustive]
    Nacked {
        /// The stream.
        stream: u64,
        /// The type.
        kind: String,
        /// The client's error message.
        message: String,
    },
    /// A step of a transition, such as the start or end of a delay.
    #[non_exhaustive]
    Transition {
        /// The stream.
        stream: u64,
        /// The event of the server.
        event: String,
    },
    /// A stream was admitted.
    #[non_exhaustive]
    Opened {
        /// The stream.
        stream: u64,
        /// Id of its node.
        node: String,
    },
    /// A stream ended.
    #[non_exhaustive]
    Closed {
        /// The stream.
        stream: u64,
    },
}

/// Records the events of all streams of a server.
#[derive(Debug)]
pub struct Recorder {
    types: ResourceTypes,
    started: Instant,
    log: Mutex<Vec<(Duration, Recorded)>>,
}

impl Default for Recorder {
    fn default() -> Self {
        Self {
            types: ResourceTypes::default(),
            started: Instant::now(),
            log: Mutex::default(),
        }
    }
}

impl Recorder {
    /// The events since a mark.
    #[must_use]
    pub fn since(&self, mark: usize) -> Vec<Recorded> {
        let log = self.log();
        let events = log.get(mark..).unwrap_or_default().iter();
        events.map(|(_, event)| event.clone()).collect()
    }

    /// All events, one per line, with the milliseconds since the start.
    #[must_use]
    pub fn trace(&self) -> String {
        let log = self.log();
        let lines = log.iter();
        let lines = lines.map(|(at, event)| format!("{:>7} {event:?}\n", at.as_millis()));
        lines.collect()
    }

    /// The number of events so far.
    #[must_use]
    pub fn mark(&self) -> usize {
        self.log().len()
    }

    /// Number of responses of a type since a mark.
    #[must_use]
    pub fn responses(&self, of: &str, mark: usize) -> usize {
        let is_response =
            |e: &&Recorded| matches!(e, Recorded::Response { kind, .. } if kind == of);
        self.since(mark).iter().filter(is_response).count()
    }

    /// Number of resources sent of a type since a mark.
    #[must_use]
    pub fn resources(&self, of: &str, mark: usize) -> usize {
        let count = |e: &Recorded| match e {
            Recorded::Response {
                kind, resources, ..
            } if kind == of => *resources,
            _ => 0,
        };
        self.since(mark).iter().map(count).sum()
    }

    /// Number of responses of a type since a mark that only refresh TTLs.
    #[must_use]
    pub fn refreshes(&self, of: &str, mark: usize) -> usize {
        let is_refresh = |e: &&Recorded| matches!(e, Recorded::Response { kind, reason: Reason::Refresh, .. } if kind == of);
        self.since(mark).iter().filter(is_refresh).count()
    }

    /// Number of heartbeats of a type since a mark.
    #[must_use]
    pub fn heartbeats(&self, of: &str, mark: usize) -> usize {
        let count = |e: &Recorded| match e {
            Recorded::Response {
                kind, heartbeats, ..
            } if kind == of => *heartbeats,
            _ => 0,
        };
        self.since(mark).iter().map(count).sum()
    }

    /// Checks that no response was NACKed, and that every response on an open stream was ACKed.
    ///
    /// In SotW, an ACK also answers the earlier responses of its type. gRPC's C++ core keeps one nonce for each type, so it sends one
    /// ACK for two responses that arrive while it is still writing a request.
    ///
    /// # Errors
    /// The first NACK, or the responses without an ACK.
    pub fn all_accepted(&self) -> Result<(), String> {
        // The type of each response, by stream and nonce.
        let mut unanswered = BTreeMap::<(u64, Nonce), String>::new();
        for event in self.since(0) {
            match event {
                Recorded::Response {
                    stream,
                    kind,
                    nonce,
                    ..
                } => _ = unanswered.insert((stream, nonce), kind),
                Recorded::Acked {
                    stream,
                    kind,
                    nonce,
                    variant,
                } => {
                    unanswered.remove(&(stream, nonce));
                    if variant == Variant::Sotw {
                        unanswered.retain(|(sent_stream, sent_nonce), sent_kind| {
                            let is_earlier = *sent_stream == stream && *sent_nonce < nonce;
                            !(is_earlier && *sent_kind == kind)
                        });
                    }
                }
                Recorded::Closed { stream } => unanswered.retain(|(open, _), _| *open != stream),
                Recorded::Nacked { kind, message, .. } => {
                    return Err(format!("{kind} was rejected: {message}"));
                }
                Recorded::Opened { .. } | Recorded::Transition { .. } => {}
            }
        }
        if unanswered.is_empty() {
            return Ok(());
        }
        Err(format!("unanswered, by stream and nonce: {unanswered:?}"))
    }

    fn log(&self) -> MutexGuard<'_, Vec<(Duration, Recorded)>> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, event: Recorded) {
        let at = self.started.elapsed();
        self.log().push((at, event));
    }

    fn kind(&self, type_url: impl AsRef<str>) -> String {
        self.types.get(type_url).short_name().to_owned()
    }
}

impl Callbacks for Recorder {
    fn stream_admitted(&self, stream: &StreamInfo) {
        let node = stream
            .node()
            .map_or_else(String::new, |n: &std::sync::Arc<Node>| n.id().to_owned());
        self.push(Recorded::Opened {
            stream: stream.id(),
            node,
        });
    }

    fn stream_closed(&self, stream: &StreamInfo, _: &CloseReason) {
        self.push(Recorded::Closed {
            stream: stream.id(),
        });
    }

    fn response(&self, stream: &StreamInfo, response: &ResponseInfo<'_>) {
        self.push(Recorded::Response {
            stream: stream.id(),
            kind: self.kind(response.type_url()),
            nonce: response.nonce(),
            resources: response.resources(),
            heartbeats: response.heartbeats(),
            removed: response.removed(),
            reason: response.reason(),
        });
    }

    fn event(&self, stream: &StreamInfo, event: &Event) {
        let variant = stream.variant();
        let stream = stream.id();
        let recorded = match event {
            Event::Acked {
                type_url, nonce, ..
            } => Recorded::Acked {
                stream,
                kind: self.kind(type_url),
                nonce: *nonce,
                variant,
            },
            Event::Nacked {
                type_url, message, ..
            } => Recorded::Nacked {
                stream,
                kind: self.kind(type_url),
                message: message.clone(),
            },
            Event::UpdateDelayed { .. }
            | Event::UpdateDelayEnded { .. }
            | Event::SteppedAside { .. }
            | Event::RemovalDelayed { .. }
            | Event::RemovalDelayEnded { .. }
            | Event::EmptyClusters { .. } => Recorded::Transition {
                stream,
                event: format!("{event:?}"),
            },
            _ => return,
        };
        self.push(recorded);
    }
}
