use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use portolan_core::internal::IdleProgress;
use portolan_core::{Node, Peer};
use portolan_engine::Variant;

use crate::Method;
use crate::meter::Meter;

/// Identifies a stream and its client. Each method of [`Callbacks`](crate::Callbacks) receives one.
///
/// ```
/// use portolan_server::{Callbacks, StreamInfo};
///
/// #[derive(Debug)]
/// struct PrintClients;
///
/// impl Callbacks for PrintClients {
///     fn stream_admitted(&self, stream: &StreamInfo) {
///         let node = stream.node().map_or("?", |node| node.id());
///         println!("{node} connected from {:?}", stream.peer().address());
///     }
/// }
/// ```
#[derive(Clone, Debug)]
pub struct StreamInfo {
    id: u64,
    service: &'static str,
    method: Method,
    peer: Peer,
    node: Option<Arc<Node>>,
    group: Option<Arc<str>>,
    idle_progress: Option<Arc<dyn IdleProgress>>,
    meter: Arc<Meter>,
}

impl StreamInfo {
    pub(crate) fn new(
        service: &'static str,
        method: Method,
        peer: Peer,
        meter: Arc<Meter>,
    ) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self {
            id: NEXT.fetch_add(1, Ordering::Relaxed),
            service,
            method,
            peer,
            node: None,
            group: None,
            idle_progress: None,
            meter,
        }
    }

    pub(crate) fn meter(&self) -> &Meter {
        &self.meter
    }

    pub(crate) fn set_node(&mut self, node: Arc<Node>) {
        self.node = Some(node);
    }

    pub(crate) fn set_group(&mut self, group: Option<Arc<str>>) {
        self.group = group;
    }

    pub(crate) fn set_peer(&mut self, peer: Peer) {
        self.peer = peer;
    }

    pub(crate) fn set_idle_progress(&mut self, idle_progress: Option<Arc<dyn IdleProgress>>) {
        self.idle_progress = idle_progress;
    }

    /// The progress of the stream as its source sees it, including the publications for which it was not woken.
    pub(crate) fn idle_progress(&self) -> Option<&dyn IdleProgress> {
        self.idle_progress.as_deref()
    }

    /// The number of the stream, which is unique in the process.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Full name of the gRPC service.
    #[must_use]
    pub fn service(&self) -> &'static str {
        self.service
    }

    /// The called method. A [`Method::Fetch`] call is a stream with one request and one response.
    #[must_use]
    pub fn method(&self) -> Method {
        self.method
    }

    /// The protocol variant of the method.
    #[must_use]
    pub fn variant(&self) -> Variant {
        self.method.variant()
    }

    /// The client's address and TLS identity, and the values that admission [attached](crate::AdmissionRequest::attach).
    #[must_use]
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// The node from the first request, without its encoded form. `None` before that. It never changes.
    #[must_use]
    pub fn node(&self) -> Option<&Arc<Node>> {
        self.node.as_ref()
    }

    /// The name of the node group, from [`View::group`](portolan_core::View::group). `None` before the stream is accepted,
    /// or if the source has no groups.
    #[must_use]
    pub fn group(&self) -> Option<&str> {
        self.group.as_deref()
    }

    /// Number of response bytes that the transport has not written yet. If it does not decrease, the client has stopped
    /// reading.
    #[must_use]
    pub fn bytes_in_flight(&self) -> u64 {
        self.meter.in_flight()
    }
}
