//! The steps before a stream is served: its first request, admission, and a view of the source.

use std::sync::{Arc, Mutex};
use std::task::Waker;

use bytes::Bytes;
use portolan_core::internal::unpoisoned;
use portolan_core::{Node, StreamErrorKind, View};

use super::state::{Call, OpenStream};
use crate::limits::admission::decide;
use crate::limits::start_queue::Start;
use crate::panics::name_node_in_panics;
use crate::peer::connection_of;
use crate::text::{MAX_LOGGED, cut};
use crate::wire::{Inbound, NodeWatch, Requests, parse_node};
use crate::{AdmissionRequest, CloseReason, Method, RequestInfo};

/// An accepted stream.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) call: Box<Call>,
    pub(super) view: Box<dyn View>,
    pub(super) node: Arc<Node>,
    pub(super) nodes: NodeWatch,
    /// The first request, which was not processed yet.
    pub(super) first: Inbound,
    /// `None` for a `Fetch` call.
    pub(super) start: Option<Start>,
}

/// Processes the first steps of a stream. No further request is read and no response is sent in the meantime.
///
/// The order protects the server: a denied client takes no place in the start queue, and a waiting one causes no translation.
/// Each wait for a client, a check or the queue also ends if the stream is interrupted.
pub(super) async fn open(
    stream: &mut OpenStream,
    mut call: Box<Call>,
    requests: &mut Requests,
) -> Result<Opened, CloseReason> {
    let first = tokio::select! {
        biased;
        reason = stream.interrupted() => return Err(reason),
        first = requests.next() => first?.ok_or(CloseReason::HalfClosed)?,
    };
    let first = first.decode(&stream.server.large_work).await?;
    let mut nodes = NodeWatch::default();
    let node = first_node(stream, &mut nodes, first.node.clone())?;
    // From here on, observers and the log know the node, even if the stream is denied.
    let known = Arc::new(node.clone().without_raw());
    tracing::Span::current().record("node", cut(known.id(), MAX_LOGGED));
    name_node_in_panics(&known);
    stream.info.set_node(Arc::clone(&known));
    stream
        .server
        .open_streams
        .update(&stream.info, &stream.signal);
    let scope = call.scope.clone();
    let revocations = stream.server.open_streams.revocations();
    admit(stream, &mut call, &node, RequestInfo::of(&scope, &first)).await?;
    let start = match call.method {
        Method::Fetch => None,
        _ => Some(wait_for_start(stream, &first).await?),
    };
    let node = Arc::new(node);
    let mut view = open_view(stream, &node)?;
    stream.info.set_group(view.group());
    if call.method != Method::Fetch {
        stream.info.set_idle_progress(view.wake_selectively());
    }
    stream
        .server
        .open_streams
        .update(&stream.info, &stream.signal);
    if stream.server.open_streams.revocations() != revocations {
        // The revocation may have missed this stream, which had no group yet.
        let request = RequestInfo::of(&scope, &first);
        Box::pin(admit(stream, &mut call, &node, request)).await?;
    }
    // From here on, a new connection cannot replace this one.
    if let Some(connection) = connection_of(&call.head.extensions) {
        stream.server.listeners.admitted(connection);
    }
    stream.note_admitted();
    stream.observe(|callbacks, stream| callbacks.stream_admitted(stream));
    let status = stream.server.telemetry.status();
    stream.record.extensions = status.index_extensions(&stream.info, node.raw());
    if stream.record.is_first_of_node() {
        stream.server.log.connected(known.id());
    }
    Ok(Opened {
        call,
        view,
        node: known,
        nodes,
        first,
        start,
    })
}

/// Lets the source choose the group of the stream.
fn open_view(stream: &OpenStream, node: &Arc<Node>) -> Result<Box<dyn View>, CloseReason> {
    let server = &stream.server;
    let node = stream.secret_access.node_for_source(node);
    let waker = Waker::from(Arc::clone(&stream.signal));
    let opened = server.source.open(&node, stream.info.peer(), waker);
    if let Err(error) = &opened
        && error.kind() == StreamErrorKind::Exhausted
    {
        server.refusals.record_stream(error);
    }
    opened.map_err(CloseReason::SourceDenied)
}

/// Waits while too many other streams start.
async fn wait_for_start(stream: &mut OpenStream, first: &Inbound) -> Result<Start, CloseReason> {
    let server = Arc::clone(&stream.server);
    let id = stream.info.id();
    let peer = stream.info.peer().address();
    tokio::select! {
        biased;
        reason = stream.interrupted() => Err(reason),
        start = server.starts.enter(id, peer, &first.request) => start.ok_or(CloseReason::Overloaded),
    }
}

/// The node of the stream, from its first request.
fn first_node(
    stream: &OpenStream,
    nodes: &mut NodeWatch,
    raw: Option<Bytes>,
) -> Result<Node, CloseReason> {
    let config = &stream.server.config;
    match raw {
        Some(raw) => {
            nodes.differs(&raw);
            Ok(parse_node(raw, config.max_node_size)?)
        }
        None if config.node_required => Err(CloseReason::NoNode),
        None => Ok(Node::default()),
    }
}

/// Runs the admission check for a request, if there is one.
pub(super) async fn admit(
    stream: &mut OpenStream,
    call: &mut Call,
    node: &Node,
    request: RequestInfo<'_>,
) -> Result<(), CloseReason> {
    let Some(admission) = stream.server.config.admission.clone() else {
        return Ok(());
    };
    let server = Arc::clone(&stream.server);
    let attached = Mutex::default();
    let request = AdmissionRequest {
        service: call.service,
        method: call.method,
        peer: &call.peer,
        headers: &call.head.headers,
        extensions: &call.head.extensions,
        node,
        request,
        attached: &attached,
        open_streams: &server.open_streams,
        stream_id: stream.info.id(),
    };
    // Boxed, because each open stream would otherwise keep the memory for this future.
    let decision = Box::pin(decide(&*admission, request, &server.log));
    tokio::select! {
        biased;
        reason = stream.interrupted() => return Err(reason),
        decision = decision => decision?,
    }
    if let Some(peer) = unpoisoned(attached.into_inner()) {
        stream.info.set_peer(peer.clone());
        call.peer = peer;
    }
    Ok(())
}
