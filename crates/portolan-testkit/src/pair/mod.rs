//! A client and a session, connected in one thread.

mod invariants;
mod link;
mod setup;

use std::fmt::{Debug, Display};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};
use std::time::Duration;

use portolan_core::{Announced, Peer, Source, SubscriptionChange, TypeUrl, View};
use portolan_engine::internal::{Claims, Request, Response, Scope, Session, UnackedResources};
use portolan_engine::{Event, ProtocolError};

use self::invariants::Invariants;
use self::link::Link;
pub use self::setup::Setup;
use crate::{Client, Transcript};

/// How many messages and timers may follow each other at one point in time. More are a livelock.
const MAX_STEPS: usize = 10_000;

/// How many streams are woken at once.
const ANNOUNCE: usize = 256;

/// A client, a session that serves it from a [`Source`], and a virtual clock.
///
/// The test controls all progress: [`drive`](Self::drive) delivers messages until both sides are idle, and
/// [`advance`](Self::advance) lets time pass. The [`Transcript`] has the messages, and
/// [`take_events`](Self::take_events) returns the session's events. Every response is checked against invariants of the
/// protocol, for example that each name occurs once.
///
/// ```
/// use portolan_core::well_known::CLUSTER;
/// use portolan_testkit::{Pair, PlainClient, TestSource, fixture};
///
/// let source = TestSource::new();
/// source.put([fixture::cluster("a"), fixture::cluster("b")]);
///
/// let mut pair = Pair::new(PlainClient::sotw(), &source);
/// pair.client.subscribe(&CLUSTER, ["a"]);
/// pair.drive();
/// pair.expect(["> CDS [a] v= n=", "< CDS v1 n1 [a]", "> ACK CDS n1"]);
///
/// // A change of an unsubscribed resource is not sent.
/// source.put([fixture::cluster("b").revision(2)]);
/// pair.drive();
/// pair.expect([""; 0]);
///
/// source.put([fixture::cluster("a").revision(2)]);
/// pair.drive();
/// pair.expect(["< CDS v2 n2 [a@2]", "> ACK CDS n2"]);
/// ```
///
/// # Panics
/// The methods that deliver messages panic with the transcript, on a livelock and if a response violates an invariant.
#[derive(Debug)]
pub struct Pair<C> {
    /// The client. The next [`drive`](Self::drive) sends its queued requests.
    pub client: C,
    source: Arc<dyn Source>,
    setup: Setup,
    now: Duration,
    stream: Option<Stream>,
    streams: u64,
    /// The NACKs and unanswered responses that the server remembers of earlier streams.
    unsettled: Vec<UnackedResources>,
    up: Link<Request>,
    down: Link<Response>,
    window: usize,
    reads: bool,
    sends: bool,
    events: Vec<Event>,
    error: Option<ProtocolError>,
    transcript: Transcript,
}

/// The server's side of a connection.
#[derive(Debug)]
struct Stream {
    session: Session,
    view: Box<dyn View>,
    woken: Arc<Flag>,
    invariants: Invariants,
}

#[derive(Debug, Default)]
struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl<C: Client> Pair<C> {
    /// Connects a client to an aggregated stream with the default setup.
    pub fn new<S: Source + Clone + 'static>(client: C, source: &S) -> Self {
        Self::open(client, source, Setup::default())
    }

    /// Connects a client to a stream with another setup.
    pub fn open<S: Source + Clone + 'static>(client: C, source: &S, setup: Setup) -> Self {
        let mut pair = Self {
            client,
            source: Arc::new(source.clone()),
            now: Duration::ZERO,
            stream: None,
            streams: 0,
            unsettled: Vec::new(),
            up: Link::new(setup.latency),
            down: Link::new(setup.latency),
            window: setup.window,
            reads: true,
            sends: true,
            events: Vec::new(),
            error: None,
            transcript: Transcript::new(setup.config.types().clone()),
            setup,
        };
        pair.connect();
        pair
    }

    /// The time since the pair was made.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.now
    }

    /// The messages so far.
    #[must_use]
    pub fn transcript(&self) -> &Transcript {
        &self.transcript
    }

    /// The session; `None` while disconnected.
    #[must_use]
    pub fn session(&self) -> Option<&Session> {
        self.stream.as_ref().map(|stream| &stream.session)
    }

    /// Re-sends NACKed resources, as an operator can request it.
    pub fn resend_nacked(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.session.resend_nacked();
        }
    }

    /// Ends the delays of the current transition, as an operator can request it.
    pub fn end_delays(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.session.end_delays();
        }
    }

    /// Re-sends the resources that the client resumed, as a server does some seconds after a reconnect from a stream that it
    /// does not know. Returns whether some of them have to wait for another call.
    pub fn resend_resumed(&mut self, claims: Claims) -> bool {
        self.stream.as_mut().is_some_and(|stream| {
            stream.session.resend_resumed(claims);
            stream.session.has_resumed_types(claims)
        })
    }

    /// The session's events since the last call.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    /// The error with which the session ended the stream, if any.
    #[must_use]
    pub fn error(&self) -> Option<&ProtocolError> {
        self.error.as_ref()
    }

    /// Asserts that exactly these lines were added to the transcript since the last call.
    ///
    /// # Panics
    /// If the lines differ. The message shows both.
    #[track_caller]
    pub fn expect<L: AsRef<str>>(&mut self, lines: impl IntoIterator<Item = L>) {
        let expected: Vec<_> = lines.into_iter().map(|l| l.as_ref().to_owned()).collect();
        let actual = self.transcript.take();
        assert!(
            actual == expected,
            "the transcript differs\nexpected:\n  {}\nactual:\n  {}\n",
            expected.join("\n  "),
            actual.join("\n  "),
        );
    }

    /// Asserts that no message was sent since the last call of this or of [`expect`](Self::expect).
    ///
    /// # Panics
    /// If there was a message.
    #[track_caller]
    pub fn expect_quiet(&mut self) {
        self.expect([""; 0]);
    }

    /// Adds a comment to the transcript, after `-- `.
    pub fn note(&mut self, text: impl Display) {
        self.transcript.note(text);
    }

    /// Skips the lines so far in the next comparison with [`expect`](Self::expect).
    pub fn skip(&mut self) {
        self.transcript.take();
    }

    /// Ends the stream. Messages in flight are lost, and the source's view is dropped. The server remembers NACKs and
    /// unanswered responses.
    pub fn disconnect(&mut self) {
        if let Some(stream) = self.stream.take() {
            self.unsettled = stream.session.unacked();
        }
        self.up.clear();
        self.down.clear();
    }

    /// Opens a new stream for the same client, and ends the previous one.
    ///
    /// # Panics
    /// If the source denies the node.
    pub fn connect(&mut self) {
        self.disconnect();
        self.streams += 1;
        self.error = None;
        self.transcript.new_stream();
        if self.streams > 1 {
            self.transcript.note(format!("stream {}", self.streams));
        }
        let woken = Arc::new(Flag::default());
        let waker = Waker::from(Arc::clone(&woken));
        let opened = self.source.open(&self.setup.node, &Peer::unknown(), waker);
        let (scope, config) = (self.setup.scope.clone(), Arc::clone(&self.setup.config));
        let mut session = Session::new(self.client.variant(), scope, config);
        session.set_features((self.setup.features)(&self.setup.node));
        if !self.client.awaits_first_response() || self.setup.omits_first_response {
            session.omit_first_response();
        }
        session.restore_unacked(std::mem::take(&mut self.unsettled));
        let mut view = opened.expect("the source of a test serves its node");
        view.wake_selectively();
        session.adapt_to(&*view);
        self.stream = Some(Stream {
            session,
            view,
            woken,
            invariants: Invariants::default(),
        });
        self.client.handle_connected(self.now);
    }

    /// Reconnects to a server with another source: a replica, or a restarted server.
    pub fn connect_to<S: Source + Clone + 'static>(&mut self, source: &S) {
        self.connect_remembering(source, Vec::new());
    }

    /// Reconnects to a server that remembers `unacked` for the client's node id, from any earlier stream.
    pub fn connect_remembering<S: Source + Clone + 'static>(
        &mut self,
        source: &S,
        unacked: Vec<UnackedResources>,
    ) {
        self.disconnect();
        self.unsettled = unacked;
        self.source = Arc::new(source.clone());
        self.connect();
    }

    /// Whether the client reads responses. Otherwise they stay in the connection.
    pub fn set_reading(&mut self, on: bool) {
        self.reads = on;
    }

    /// Whether the client's requests are sent. Otherwise they are queued, including ACKs.
    pub fn set_sending(&mut self, on: bool) {
        self.sends = on;
    }

    /// How many responses fit into the connection before the client reads them. With 0 the session is not polled for
    /// responses.
    pub fn set_window(&mut self, responses: usize) {
        self.window = responses;
    }

    /// Delivers messages until both sides are idle. The clock advances only by the latency of messages.
    pub fn drive(&mut self) {
        self.drive_now();
        while let Some(arrival) = self.next_arrival() {
            self.set_time(arrival);
            self.drive_now();
        }
    }

    /// Lets time pass, with all messages and timers that become due.
    pub fn advance(&mut self, time: Duration) {
        let until = self.now + time;
        self.drive_now();
        let mut steps = 0;
        while let Some(next) = self.next_deadline().filter(|at| *at <= until) {
            steps += 1;
            self.check_livelock(steps);
            self.set_time(next.max(self.now));
            self.client.handle_timeout(self.now);
            if let Some(stream) = &mut self.stream {
                stream.session.handle_timeout(self.now);
                self.collect_events();
            }
            self.drive_now();
        }
        self.set_time(until);
        self.drive_now();
    }

    fn set_time(&mut self, now: Duration) {
        if now != self.now {
            self.now = now;
            self.transcript.set_time(now);
        }
    }

    fn next_arrival(&self) -> Option<Duration> {
        let up = self.up.due();
        let down = self.down.due().filter(|_| self.reads);
        [up, down].into_iter().flatten().min()
    }

    fn next_deadline(&self) -> Option<Duration> {
        let session = self.session().and_then(Session::poll_timeout);
        let client = self.client.poll_timeout();
        [self.next_arrival(), session, client]
            .into_iter()
            .flatten()
            .min()
    }

    fn drive_now(&mut self) {
        let mut steps = 0;
        while self.step() {
            steps += 1;
            self.check_livelock(steps);
        }
    }

    #[track_caller]
    fn check_livelock(&self, steps: usize) {
        assert!(
            steps < MAX_STEPS,
            "a livelock; the last lines:\n{}",
            self.tail(40)
        );
    }

    fn tail(&self, lines: usize) -> String {
        let all = self.transcript.lines();
        all[all.len().saturating_sub(lines)..].join("\n")
    }

    /// Delivers one message. The session sends all responses before it handles the next request, like a driver whose
    /// client reads fast enough.
    fn step(&mut self) -> bool {
        while self.source.announce(ANNOUNCE) == Announced::More {}
        self.serve() || self.deliver() || self.submit()
    }

    /// Polls the session for one response, or passes one request to it.
    fn serve(&mut self) -> bool {
        let Some(stream) = &mut self.stream else {
            return false;
        };
        if stream.woken.0.swap(false, Ordering::Relaxed) {
            stream.session.handle_change();
        }
        if self.error.is_none() && self.down.len() < self.window {
            let response = stream.session.poll_response(self.now, &*stream.view);
            self.collect_events();
            if let Some(response) = response {
                self.respond(response);
                return true;
            }
        }
        let Some(request) = self.up.receive(self.now) else {
            return false;
        };
        let Some(stream) = &mut self.stream else {
            return false;
        };
        self.transcript.request(&request);
        let type_url = type_of(&request, &self.setup.scope);
        stream
            .view
            .request_received(type_url.as_str(), request.versions());
        stream.invariants.requested(type_url);
        if let Err(error) = stream.session.handle_request(request) {
            self.transcript.note(&error);
            self.error.get_or_insert(error);
        }
        self.collect_events();
        true
    }

    fn respond(&mut self, response: Response) {
        self.transcript.response(&response);
        let variant = self.client.variant();
        let types = self.setup.config.types();
        if let Some(stream) = &mut self.stream
            && let Err(violated) = stream.invariants.check(variant, types, &response)
        {
            panic!(
                "a response violates an invariant: {violated}\n{}",
                self.tail(40)
            );
        }
        self.down.send(self.now, response);
    }

    fn deliver(&mut self) -> bool {
        let response = match self.reads {
            true => self.down.receive(self.now),
            false => None,
        };
        let delivered = response.is_some();
        if let Some(response) = response {
            self.client.handle_response(self.now, &response);
        }
        delivered
    }

    fn submit(&mut self) -> bool {
        if self.stream.is_none() || !self.sends {
            return false;
        }
        let request = self.client.poll_request();
        let submitted = request.is_some();
        if let Some(request) = request {
            self.up.send(self.now, request);
        }
        submitted
    }

    /// Collects the session's events, and passes the subscriptions to the source.
    fn collect_events(&mut self) {
        let Some(stream) = &mut self.stream else {
            return;
        };
        while let Some(event) = stream.session.poll_event() {
            if let Event::SubscriptionChanged {
                type_url,
                added,
                removed,
                wildcard,
            } = &event
            {
                let interest = SubscriptionChange::new(type_url, added, removed, *wildcard);
                stream.view.subscription_changed(&interest);
            }
            self.events.push(event);
        }
    }
}

/// The type of a request, which is optional on a single-type stream.
fn type_of(request: &Request, scope: &Scope) -> TypeUrl {
    let named = match request {
        Request::Sotw(request) => request.type_url.as_str(),
        Request::Delta(request) => request.type_url.as_str(),
        _ => "",
    };
    match scope {
        Scope::Single(only) if named.is_empty() => only.url().clone(),
        _ => TypeUrl::from(named),
    }
}
