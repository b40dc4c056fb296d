use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::{Generation, Node, RejectedResource, TypeUrl, Version};
use portolan_engine::internal::{Request, Scope};
use portolan_engine::{ErrorDetail, Event, Nonce, Reason};
use tokio::time::Instant;

use crate::limited_line::Limited;
use crate::panics::Panics;
use crate::wire::Inbound;
use crate::{CloseReason, StreamInfo, TurnInfo};

/// Notifies your program of streams, requests, responses, ACKs and NACKs, for example for an alert or an audit log.
///
/// Implement the methods that you need, and pass your value to [`with_callbacks`](crate::XdsServerBuilder::with_callbacks):
///
/// ```
/// use portolan_server::{Callbacks, Event, StreamInfo};
///
/// #[derive(Debug)]
/// struct ReportRejections;
///
/// impl Callbacks for ReportRejections {
///     fn event(&self, stream: &StreamInfo, event: &Event) {
///         if let Event::Nacked { type_url, message, .. } = event {
///             let node = stream.node().map_or("?", |node| node.id());
///             eprintln!("{node} rejected {type_url}: {message}");
///         }
///     }
/// }
/// ```
///
/// Callbacks only observe. To deny streams, use [`Admission`](crate::Admission).
///
/// The methods run in the task of the stream, in the order of the events. They must not block, because other streams
/// share the thread. The server logs a warning after a call that took 100 ms or longer. Panics are logged and
/// have no other effect.
///
/// A `Fetch` call counts as a stream with one request and one response. If the server is not ready or has too many streams, it
/// denies a call before a stream exists, and no callback runs.
pub trait Callbacks: Debug + Send + Sync {
    /// A stream was opened. Its node is not known yet.
    fn stream_opened(&self, _stream: &StreamInfo) {}

    /// The server accepted the stream for its node.
    fn stream_admitted(&self, _stream: &StreamInfo) {}

    /// A stream ended. Called exactly once for each open stream.
    fn stream_closed(&self, _stream: &StreamInfo, _reason: &CloseReason) {}

    /// The server received a request on an accepted stream.
    fn request(&self, _stream: &StreamInfo, _request: &RequestInfo<'_>) {}

    /// The stream checked its source for changes. If there are any, their responses follow.
    fn turn(&self, _stream: &StreamInfo, _turn: &TurnInfo) {}

    /// The server passed a response to the transport.
    ///
    /// After a NACK, a delta Envoy can get parts of that response again, so that it records the versions that it has applied. These
    /// repetitions change nothing, so callbacks get neither them nor their answers.
    fn response(&self, _stream: &StreamInfo, _response: &ResponseInfo<'_>) {}

    /// A protocol event, for example an ACK, a NACK or a change of a subscription.
    fn event(&self, _stream: &StreamInfo, _event: &Event) {}

    /// The published resources that the client rejects have changed. `resources` has all of them, ordered by type and name, and is empty
    /// when the last one was corrected or removed.
    ///
    /// Alert on this call rather than on [`Event::Nacked`]: a NACK can arrive when its content was already replaced, and no call follows
    /// then. If the client does not name the invalid resource, the list has all of the response that can be the cause.
    fn rejected(&self, _stream: &StreamInfo, _resources: &[RejectedResource]) {}

    /// A later request contained a different node. Envoy sends one if its dynamic parameters change. The stream
    /// continues with its original node.
    fn node_changed(&self, _stream: &StreamInfo, _node: &Node) {}
}

impl<C: Callbacks + ?Sized> Callbacks for Arc<C> {
    fn stream_opened(&self, stream: &StreamInfo) {
        (**self).stream_opened(stream);
    }

    fn stream_admitted(&self, stream: &StreamInfo) {
        (**self).stream_admitted(stream);
    }

    fn stream_closed(&self, stream: &StreamInfo, reason: &CloseReason) {
        (**self).stream_closed(stream, reason);
    }

    fn request(&self, stream: &StreamInfo, request: &RequestInfo<'_>) {
        (**self).request(stream, request);
    }

    fn turn(&self, stream: &StreamInfo, turn: &TurnInfo) {
        (**self).turn(stream, turn);
    }

    fn response(&self, stream: &StreamInfo, response: &ResponseInfo<'_>) {
        (**self).response(stream, response);
    }

    fn event(&self, stream: &StreamInfo, event: &Event) {
        (**self).event(stream, event);
    }

    fn rejected(&self, stream: &StreamInfo, resources: &[RejectedResource]) {
        (**self).rejected(stream, resources);
    }

    fn node_changed(&self, stream: &StreamInfo, node: &Node) {
        (**self).node_changed(stream, node);
    }
}

/// A request without its names.
#[derive(Clone, Copy, Debug)]
pub struct RequestInfo<'a> {
    pub(crate) type_url: &'a str,
    pub(crate) request: &'a Request,
    pub(crate) len: usize,
    pub(crate) subscribing_claims: usize,
}

impl<'a> RequestInfo<'a> {
    pub(crate) fn of(scope: &'a Scope, inbound: &'a Inbound) -> Self {
        Self {
            type_url: type_url(scope, &inbound.request),
            request: &inbound.request,
            len: inbound.len,
            subscribing_claims: inbound.subscribing_claims,
        }
    }

    /// The type. On a service for one type, this is the service's type.
    #[must_use]
    pub fn type_url(&self) -> &'a str {
        self.type_url
    }

    /// Nonce of the response that the request ACKs or NACKs, otherwise empty.
    #[must_use]
    pub fn nonce(&self) -> &'a str {
        match self.request {
            Request::Sotw(request) => &request.nonce,
            Request::Delta(request) => &request.nonce,
            _ => "",
        }
    }

    /// The error of a NACK, without secrets. If the nonce is stale or from another stream, the server does not know the rejected
    /// resources, and replaces only the keys that it recognizes by their content.
    #[must_use]
    pub fn error(&self) -> Option<&'a ErrorDetail> {
        match self.request {
            Request::Sotw(request) => request.error.as_ref(),
            Request::Delta(request) => request.error.as_ref(),
            _ => None,
        }
    }

    /// Number of names in a SotW request, or of new names in a delta request. It includes the claimed names if these
    /// [count as subscriptions](crate::ClientFeatures::with_claims_as_subscriptions).
    ///
    /// The admission check of a stream's first request runs before the client's features are known. There the number includes no
    /// claims, so limit [`claims`](Self::claims) too.
    #[must_use]
    pub fn names(&self) -> usize {
        match self.request {
            Request::Sotw(request) => request.repeated_names.unwrap_or(request.names.len()),
            Request::Delta(request) => request.subscribe.len() + self.subscribing_claims,
            _ => 0,
        }
    }

    /// Number of names in `initial_resource_versions` of a delta request, whether or not they count as subscriptions.
    #[must_use]
    pub fn claims(&self) -> usize {
        match self.request {
            Request::Delta(request) => request.initial_versions.len(),
            _ => 0,
        }
    }

    /// Number of names that a delta request unsubscribes from.
    #[must_use]
    pub fn unsubscribed(&self) -> usize {
        match self.request {
            Request::Delta(request) => request.unsubscribe.len(),
            _ => 0,
        }
    }

    /// Length of the message in bytes.
    #[must_use]
    pub fn message_len(&self) -> usize {
        self.len
    }
}

/// The type of a request. On a service for one type, requests can omit it.
fn type_url<'a>(scope: &'a Scope, request: &'a Request) -> &'a str {
    let named = match request {
        Request::Sotw(request) => &*request.type_url,
        Request::Delta(request) => &*request.type_url,
        _ => "",
    };
    match scope {
        Scope::Single(resource_type) if named.is_empty() => resource_type.url().as_str(),
        _ => named,
    }
}

/// A response without its resources.
#[derive(Clone, Copy, Debug)]
pub struct ResponseInfo<'a> {
    pub(crate) response: &'a portolan_engine::internal::Response,
    pub(crate) len: usize,
}

impl<'a> ResponseInfo<'a> {
    /// The type.
    #[must_use]
    pub fn type_url(&self) -> &'a TypeUrl {
        &self.response.type_url
    }

    /// The version of the response.
    #[must_use]
    pub fn version(&self) -> &'a Version {
        &self.response.version
    }

    /// Its nonce.
    #[must_use]
    pub fn nonce(&self) -> Nonce {
        self.response.nonce
    }

    /// Number of resources, including those without a body.
    #[must_use]
    pub fn resources(&self) -> usize {
        self.response.resources.len() + self.response.missing.len()
    }

    /// Number of resource errors.
    #[must_use]
    pub fn errors(&self) -> usize {
        self.response.errors.len()
    }

    /// Number of heartbeats, which extend the TTL of a resource.
    #[must_use]
    pub fn heartbeats(&self) -> usize {
        self.response.heartbeats.len()
    }

    /// Number of removed resources.
    #[must_use]
    pub fn removed(&self) -> usize {
        self.response.removed.len()
    }

    /// The publication that the response was built from.
    #[must_use]
    pub fn generation(&self) -> Generation {
        self.response.generation
    }

    /// The reason for the response.
    #[must_use]
    pub fn reason(&self) -> Reason {
        self.response.reason
    }

    /// Length of the message in bytes.
    #[must_use]
    pub fn message_len(&self) -> usize {
        self.len
    }
}

/// A callback that takes this long counts as blocking.
const BLOCKING: Duration = Duration::from_millis(100);

/// All observers of a server.
#[derive(Debug, Default)]
pub(crate) struct Observers {
    /// Each with the name of its type.
    all: Vec<(&'static str, Box<dyn Callbacks>)>,
    panics: Panics,
    blocked: Limited,
}

impl Observers {
    pub(crate) fn add<C: Callbacks + 'static>(&mut self, callbacks: C) {
        self.all
            .push((std::any::type_name::<C>(), Box::new(callbacks)));
    }

    pub(crate) fn notify(&self, call: impl Fn(&dyn Callbacks)) {
        for (name, callbacks) in &self.all {
            let start = Instant::now();
            self.panics.contain("a callback", || call(&**callbacks));
            let time = start.elapsed();
            if time >= BLOCKING {
                self.blocked.write(name, |suppressed| {
                    tracing::warn!(name, ?time, suppressed, "a callback blocked its thread");
                });
            }
        }
    }
}
