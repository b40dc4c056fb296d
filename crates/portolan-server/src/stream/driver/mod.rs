//! The main loop of a stream.
//!
//! The session holds the subscriptions and the responses in flight. The driver holds the protocol state that depends on other
//! streams or on the source: what the node's previous stream left unanswered, whether its versions need a re-send, and a first
//! request that waits for a publication. Each iteration has these steps:
//!
//! 1. Wait for a request, a signal (the source changed, the transport requests a response or has closed the stream), a
//!    [deadline](Driver::deadline), or a shutdown.
//! 2. Pass the request, the change and the time to the session.
//! 3. Pass the session's events to the log, the source and the observers.
//! 4. If the transport requests a response, build one from the newest publication. Pass the end of each turn to the source.
//! 5. If the stream has to end and no reply is pending, end it.
//!
//! Each iteration processes all inputs, regardless of which one ended the wait. A client that sends many requests
//! therefore still receives responses, and cannot delay a shutdown.
//!
//! The task never sleeps while it has work. Each input is a state, not a message: it stays set until an iteration takes it, and
//! setting it leaves a notification that ends the next wait. New code must keep this, or a stream can miss a publication.

mod reports;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, LISTENER, VIRTUAL_HOST};
use portolan_core::{Node, View as _};
use portolan_engine::internal::{Response, Scope, Session};
use portolan_engine::{ClientFeatures, Reason};
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

use super::commands::obey;
use super::long_waits::LongWaits;
use super::nack_secrets::NackSecrets;
use super::opening::{Opened, admit};
use super::postponed_request::PostponedRequest;
use super::resync::Resync;
use super::state::{Call, LINGER, OpenStream, reached};
use super::unacked_at_disconnect::Registration;
use super::watched_view::WatchedView;
use crate::limits::large_work::{LargeWork, Size, Stage, is_medium};
use crate::limits::start_queue::Start;
use crate::observe::RecordSummary;
use crate::signal::Flag;
use crate::text::{MAX_LOGGED, cut};
use crate::wire::{Inbound, NodeWatch, Requests, frame, parse_node};
use crate::{CloseReason, RequestInfo, ResponseInfo};

/// How often a stream checks for a CDS stream of its node, while its status waits for a request for clusters.
const SLOW_CLUSTER_STREAM_POLL: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Driver<'a> {
    stream: &'a mut OpenStream,
    requests: &'a mut Requests,
    session: Session,
    view: WatchedView,
    scope: Scope,
    /// The data for checking further requests, if the server does this.
    call: Option<Box<Call>>,
    node: Arc<Node>,
    nodes: NodeWatch,
    features: ClientFeatures,
    /// The request for the next iteration. The driver reads no other one before, so flow control slows down a client that
    /// sends faster than the session can process.
    inbound: Option<Inbound>,
    postponed: PostponedRequest,
    long_waits: LongWaits,
    /// The start of the session's clock.
    epoch: Instant,
    /// The place in the start queue, which keeps other streams waiting. `None` after the transport has taken the first response.
    start: Option<Start>,
    ending: Option<Ending>,
    /// Passes the unACKed resources on to the node's next stream. `None` for a node without an id.
    registration: Option<Registration>,
    /// `None` for other clients than Envoy.
    resync: Option<Box<Resync>>,
    /// Whether the client was sent a response. Otherwise a shutdown ends the stream with `UNAVAILABLE` instead of `OK`.
    answered: bool,
    /// Whether the session has events that the last iteration did not report.
    events_left: bool,
    /// The number of the session's next events that `end_turn` has passed to the status early. `report_events` must not count them again.
    recorded_events: usize,
    summary: RecordSummary,
    /// The largest request since the client had ACKed everything. Its names can cause work until then.
    largest_request: Size,
}

/// Why a stream is about to end, and its deadline, which applies even if the transport does not request the remaining
/// responses.
#[derive(Debug)]
struct Ending {
    reason: CloseReason,
    latest: Instant,
}

impl<'a> Driver<'a> {
    pub(super) fn new(
        stream: &'a mut OpenStream,
        requests: &'a mut Requests,
        opened: Opened,
    ) -> Self {
        let server = &stream.server;
        let method = opened.call.method;
        let scope = opened.call.scope.clone();
        let config = &server.config;
        let node = &opened.node;
        // Envoy's own gRPC client sends no such header, and has no receive limit. `google_grpc` and gRPC relays have both.
        let is_envoy_grpc = node.user_agent_name() == "envoy"
            && !opened.call.head.headers.contains_key("user-agent");
        let session = if is_envoy_grpc {
            &server.unlimited_session
        } else {
            &server.session
        };
        let session = config.transitions.session(session, node, &opened.call.peer);
        let mut session = Session::new(method.variant(), scope.clone(), session);
        // The user's function may read what the admission check, the node hash and the callbacks have stored.
        let features = config.features.node(node);
        session.set_features(features);
        session.adapt_to(&*opened.view);
        let mut first = opened.first;
        first.count_claims(features);
        // A reconnecting client may have applied responses that it never ACKed, so its versions prove nothing for these
        // resources. The session must know them before it reads the first request.
        let (registration, unacked) = server.unacked.open(node.id(), &scope);
        session.restore_unacked(unacked);
        let mut view = WatchedView::new(opened.view, server.announcer.notices())
            .checking_reports(stream, &scope);
        let again = server.config.admission_per_request;
        let epoch = server.epoch;
        let variant = method.variant();
        let id = stream.info.id();
        let resync = server
            .recent_streams
            .open(node, &scope, variant, id, &mut view);
        Self {
            stream,
            requests,
            session,
            view,
            scope,
            call: again.then_some(opened.call),
            node: opened.node,
            nodes: opened.nodes,
            features,
            inbound: Some(first),
            postponed: PostponedRequest::new(),
            long_waits: LongWaits::new(),
            epoch,
            start: opened.start,
            ending: None,
            registration,
            resync,
            answered: false,
            events_left: false,
            recorded_events: 0,
            summary: RecordSummary::default(),
            largest_request: Size::default(),
        }
    }

    /// Serves the stream until it ends, and returns the reason.
    pub(super) async fn run(mut self: Box<Self>) -> CloseReason {
        // All cores share this reference count, so the iterations do not change it.
        let server = Arc::clone(&self.stream.server);
        let peer = self.stream.info.peer().address();
        let reason = self.serve(&server.large_work, peer).await;
        let size = self.size();
        if self.view.is_unneeded() {
            self.stream.record.note_unneeded();
        }
        let final_nacks = self.session.final_nacks();
        if !final_nacks.is_empty() {
            self.view.nacked_before_close(&final_nacks);
        }
        let end = || {
            let registration = self.registration.as_ref();
            let mut has_acked_all = false;
            let is_remembered = registration.is_some_and(|stream| {
                let unacked = self.session.unacked();
                has_acked_all = unacked.is_empty();
                stream.remember(unacked)
            });
            if let Some(resync) = &self.resync {
                // Without the memory, the next stream must count as one whose previous stream is unknown. That costs only a re-send.
                let is_known = is_remembered && server.recent_streams.close(resync, &self.session);
                resync.hand_over(&mut self.view, is_known && has_acked_all);
            }
            // The session and the view free each name.
            drop(self);
        };
        // Many streams can end at once, as they can start at once. Neither may delay the streams that stay open.
        server
            .large_work
            .run(peer, Stage::Starting, size, end)
            .await;
        reason
    }

    async fn serve(&mut self, large_work: &LargeWork, peer: Option<SocketAddr>) -> CloseReason {
        loop {
            // On a stream with many names an iteration can take long, and small streams must not wait for all of those.
            let (stage, size) = self.next_work();
            let iteration = if is_medium(stage, size, self.largest_request) {
                large_work.run_in_turn(peer, || self.iterate()).await
            } else {
                large_work.run(peer, stage, size, || self.iterate()).await
            };
            match iteration {
                // Another response may follow, so the stream cannot end yet. The transport wakes the task when it has
                // taken this one.
                Ok(Iteration::Sent) => {}
                Ok(Iteration::Idle) => {
                    self.end_start();
                    if let Some(reason) = self.ended() {
                        return reason;
                    }
                }
                Err(reason) => return reason,
            }
            // A stream with continuous work must not block its thread.
            consume_budget().await;
            if let Err(reason) = self.wait().await {
                return reason;
            }
        }
    }

    /// Estimates the work of the next iteration.
    fn next_work(&mut self) -> (Stage, Size) {
        if let Some(inbound) = &self.inbound {
            self.largest_request = self.largest_request.max(inbound.size());
        }
        let stage = match self.start {
            Some(_) => Stage::Starting,
            None => Stage::Open,
        };
        (stage, self.size())
    }

    /// The subscribed names count even without a request, because one publication can change all of them.
    fn size(&self) -> Size {
        Size(self.session.subscribed_names()).max(self.largest_request)
    }

    /// Steps 2 to 4. The session gets all inputs before it builds a response, so the response is never older than one of them.
    fn iterate(&mut self) -> Result<Iteration, CloseReason> {
        let now = self.epoch.elapsed();
        if let Some(inbound) = self.inbound.take() {
            self.request(inbound)?;
        } else if let Some(request) = self.postponed.take_due(&self.view, self.ending.is_some()) {
            self.session.handle_request_with(request, &self.view)?;
        }
        if let Some(arrival) = self.session.take_arrival() {
            self.stream.record.share_arrival(&arrival);
        }
        // The flag is reset before the session loads. A publication in between sets it again and costs an empty turn. In the
        // opposite order, the stream would miss that publication.
        if let Some(moment) = self.stream.signal.take_changed() {
            self.view.notice(moment);
            self.stream.record.noticed();
            self.session.handle_change();
        }
        if let Some(commands) = self.stream.record.take_commands() {
            obey(
                commands,
                &mut self.session,
                &self.view,
                self.stream.info.id(),
            );
        }
        if self.session.poll_timeout().is_some_and(|due| due <= now) {
            self.session.handle_timeout(now);
        }
        if self.session.awaits_optional_cds_request()
            && self
                .stream
                .server
                .unacked
                .has_cluster_stream(self.node.id())
        {
            self.session.note_clusters_elsewhere();
        }
        if let Some(resync) = &mut self.resync {
            resync.resend(&self.stream.server, &mut self.session);
        }
        // The source learns of new subscriptions before the load, so that it wakes the stream for later changes of these names.
        self.report_events();
        let sent = self.respond(now)?;
        // A turn has events of its own, such as a settlement, and no further input may follow.
        self.report_events();
        self.long_waits
            .warn(self.stream, &mut self.session, &self.view, now);
        Ok(sent)
    }

    fn request(&mut self, inbound: Inbound) -> Result<(), CloseReason> {
        if let Some(raw) = inbound.node.clone().filter(|raw| self.nodes.differs(raw)) {
            let node = parse_node(raw, self.stream.server.config.max_node_size)?;
            let id = cut(node.id(), MAX_LOGGED);
            tracing::debug!(id, "ignored a different node on the stream");
            self.stream
                .observe(|callbacks, stream| callbacks.node_changed(stream, &node));
        }
        let info = RequestInfo::of(&self.scope, &inbound);
        tracing::trace!(
            type_url = cut(info.type_url, MAX_LOGGED),
            nonce = cut(info.nonce(), MAX_LOGGED),
            len = info.message_len(),
            "request received"
        );
        if self
            .session
            .answers_confirmation(info.type_url, info.nonce())
        {
            // To the user's callbacks, this answer would look like the ACK of a rejected change, or like a second rejection.
            self.stream
                .count(|records, stream| records.request(stream, &info));
        } else {
            self.stream
                .observe(|callbacks, stream| callbacks.request(stream, &info));
        }
        self.view
            .request_received(info.type_url, inbound.request.versions());
        self.long_waits.note_request(&inbound.request);
        if let Some(request) = self.postponed.keep_or_return(inbound.request, &self.view) {
            self.session.handle_request_with(request, &self.view)?;
        }
        Ok(())
    }

    /// Step 4. The session counts a response as sent when it returns it. So the driver asks only when the transport can take one,
    /// and each error afterwards must end the stream.
    fn respond(&mut self, now: Duration) -> Result<Iteration, CloseReason> {
        if !self.stream.sender.is_writable() || self.stream.signal.is_up(Flag::Muted) {
            return Ok(Iteration::Idle);
        }
        // A publication may have arrived just now. A turn without the request would report that the client needs nothing of it.
        if self.postponed.is_waiting() {
            return Ok(Iteration::Idle);
        }
        let Some(response) = self.next_response(now)? else {
            return Ok(Iteration::Idle);
        };
        self.stream.check_secret_access(&response)?;
        let framed = frame(&response, &self.stream.server.config.control_plane)?;
        let info = ResponseInfo {
            response: &response,
            len: framed.len,
        };
        tracing::debug!(
            type_url = info.type_url().as_str(),
            version = %info.version(),
            nonce = %info.nonce(),
            resources = info.resources(),
            removed = info.removed(),
            len = info.message_len(),
            reason = ?info.reason(),
            "response sent"
        );
        // This check follows the load, so a closed stream receives no later publication.
        self.stream.signal.check_open()?;
        if let Some(start) = &self.start {
            start.sends(framed.len);
        }
        self.stream.sender.send(framed);
        self.answered = true;
        if self.session.is_confirmation(&response) {
            // The user's callbacks do not get its answer, so they must not wait for one.
            self.stream
                .count(|records, stream| records.response(stream, &info));
            return Ok(Iteration::Sent);
        }
        let stream = &mut *self.stream;
        stream.oversized.sent(&stream.server, &response, info.len);
        if self.session.has_further_parts() && self.may_start_after(&response) {
            let log = &self.stream.server.log;
            log.split_start(&self.stream.info, &response.type_url);
        }
        self.stream
            .observe(|callbacks, stream| callbacks.response(stream, &info));
        Ok(Iteration::Sent)
    }

    /// Whether the client is a starting Envoy that waits only for the first response of this type (`init_target_.ready()` in
    /// `LdsApiImpl::onConfigUpdate`, and its equivalents). For the other types, Envoy waits for each name.
    fn may_start_after(&self, response: &Response) -> bool {
        let is_starting = response.reason == Reason::Reply && !self.long_waits.has_resources();
        is_starting
            && self.node.user_agent_name() == "envoy"
            && [CLUSTER, LISTENER, VIRTUAL_HOST].contains(&response.type_url)
    }

    /// Step 5: returns the reason if the transport has taken all responses, or the deadline has passed.
    fn ended(&mut self) -> Option<CloseReason> {
        let ending = self.ending.take_if(|ending| {
            self.stream.sender.is_writable() || ending.latest <= Instant::now()
        })?;
        Some(self.whether_answered(ending.reason))
    }

    fn whether_answered(&self, reason: CloseReason) -> CloseReason {
        let answered = self.answered;
        match reason {
            CloseReason::Drained { .. } => CloseReason::Drained { answered },
            CloseReason::Expired { .. } => CloseReason::Expired { answered },
            reason => reason,
        }
    }

    /// Step 1.
    async fn wait(&mut self) -> Result<(), CloseReason> {
        // No notification follows for these events.
        if self.events_left {
            return Ok(());
        }
        let reads_requests = self.ending.is_none() && !self.postponed.is_waiting();
        let deadline = self.deadline();
        // The branches that lose are dropped. That loses nothing: `next` keeps a partial request, and the flags stay set.
        let request = tokio::select! {
            biased;
            request = self.requests.next(), if reads_requests => Some(request?),
            () = self.stream.signal.raised() => None,
            () = reached(deadline) => None,
        };
        // These checks follow each wait. A client with continuous requests always wins the selection above.
        self.stream.signal.check_open()?;
        if self.stream.is_stalled() {
            return Err(CloseReason::Stalled);
        }
        match request {
            Some(Some(request)) => {
                let mut inbound = request.decode(&self.stream.server.large_work).await?;
                self.redact_nack(&mut inbound).await;
                inbound.count_claims(self.features);
                self.admit(&inbound).await?;
                self.inbound = Some(inbound);
            }
            Some(None) => self.end(CloseReason::HalfClosed),
            None => {}
        }
        if self.stream.drain.is_due() {
            self.end(CloseReason::Drained { answered: false });
        }
        if self.stream.has_expired() {
            self.end(CloseReason::Expired { answered: false });
        }
        Ok(())
    }

    /// Lets another stream start if the transport has taken the first response, or if there is none yet.
    fn end_start(&mut self) {
        let can_send = self.stream.sender.is_writable();
        self.start
            .take_if(|start| can_send || start.until <= Instant::now());
    }

    /// The next time at which the task must run without an input. An iteration has to clear each deadline that has passed, or the
    /// loop would spin. So the maximum age and the shutdown no longer count when the stream is ending.
    fn deadline(&self) -> Option<Instant> {
        let session = self
            .session
            .poll_timeout()
            .and_then(|due| self.epoch.checked_add(due));
        let end = match &self.ending {
            Some(ending) => Some(ending.latest),
            None => self
                .stream
                .expires
                .into_iter()
                .chain(self.stream.drain.ends_at())
                .min(),
        };
        let start = self.start.as_ref().map(|start| start.until);
        let resend = self
            .resync
            .as_ref()
            .and_then(|resync| resync.deadline(&self.session));
        let mut poll = None;
        if self.session.awaits_optional_cds_request() {
            poll = Some(Instant::now() + SLOW_CLUSTER_STREAM_POLL);
        }
        let postponed = self.postponed.deadline();
        let stall = self.stream.stalls_at();
        let warning = self.long_waits.deadline(&self.session, self.epoch);
        let deadlines = [session, end, start, resend, poll, postponed, stall, warning];
        deadlines.into_iter().flatten().min()
    }

    /// Replaces the secrets of the NACKed resources. The session ignores the text of a NACK whose response is not in flight.
    #[expect(
        clippy::needless_pass_by_ref_mut,
        reason = "the driver is not `Sync`, so only a unique borrow keeps the future `Send`"
    )]
    async fn redact_nack(&mut self, inbound: &mut Inbound) {
        let request = RequestInfo::of(&self.scope, inbound);
        if request.error().is_none() {
            return;
        }
        let sent = self
            .session
            .resources_in_flight(request.type_url, request.nonce());
        let (Some(sent), Some(error)) = (sent, inbound.error_mut()) else {
            return;
        };
        let server = &self.stream.server;
        let peer = self.stream.info.peer().address();
        let max_text = server.session.limits().nack_text();
        let redact = || server.nack_secrets.redact(error, &sent, max_text);
        let size = NackSecrets::work(&sent);
        server.large_work.run(peer, Stage::Open, size, redact).await;
    }

    /// Checks a further request, if the server checks each one. No response is sent in the meantime.
    async fn admit(&mut self, inbound: &Inbound) -> Result<(), CloseReason> {
        let Some(call) = &mut self.call else {
            return Ok(());
        };
        let request = RequestInfo::of(&self.scope, inbound);
        let admitted = admit(self.stream, call, &self.node, request).await;
        admitted.map_err(|reason| self.whether_answered(reason))
    }

    /// Stops reading requests. Pending replies are still sent.
    fn end(&mut self, reason: CloseReason) {
        let latest = Instant::now() + LINGER;
        self.ending.get_or_insert(Ending { reason, latest });
    }
}

/// The result of an iteration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Iteration {
    /// A response was passed to the transport.
    Sent,
    /// There was no response, or the transport did not request one.
    Idle,
}
