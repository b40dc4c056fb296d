use std::hint::black_box;
use std::sync::{Arc, LazyLock};
use std::task::Waker;
use std::time::Duration;

use portolan_core::{SubscriptionChange, View};
use portolan_engine::internal::{Request, Response, Scope, Session};
use portolan_engine::{Event, SessionConfig, Transitions, Variant};

use crate::Collection;
use crate::collection::SameName;

/// The server's part of a stream, without its task and transport.
#[derive(Debug)]
pub struct Stream {
    session: Session,
    view: Box<dyn View>,
    now: Duration,
}

impl Stream {
    /// Creates a stream without requests.
    #[must_use]
    pub fn open(collection: &Collection, variant: Variant) -> Self {
        Self::open_with(collection, variant, Waker::noop().clone())
    }

    pub(crate) fn open_with(collection: &Collection, variant: Variant, waker: Waker) -> Self {
        static CONFIG: LazyLock<Arc<SessionConfig>> = LazyLock::new(|| Arc::new(config()));
        Self::with(collection.open(waker), variant, &CONFIG)
    }

    /// Creates a stream that sends types in order, without safe transitions.
    #[must_use]
    pub fn open_ordered(collection: &Collection, variant: Variant) -> Self {
        static CONFIG: LazyLock<Arc<SessionConfig>> =
            LazyLock::new(|| Arc::new(config().with_transitions(Transitions::Ordered)));
        Self::with(collection.open(Waker::noop().clone()), variant, &CONFIG)
    }

    pub(crate) fn with(view: Box<dyn View>, variant: Variant, config: &Arc<SessionConfig>) -> Self {
        Self {
            session: Session::new(variant, Scope::Aggregated, Arc::clone(config)),
            view,
            now: Duration::ZERO,
        }
    }

    /// Builds the response after a publication, including its encoded parts, and checks for a second one.
    ///
    /// # Panics
    /// Panics if there is not exactly one response.
    pub fn push(&mut self) -> Response {
        self.wake();
        self.answer()
    }

    /// Processes a request and builds its response.
    ///
    /// # Panics
    /// Panics if the request is denied, or if there is not exactly one response.
    pub fn ask(&mut self, request: Request) -> Response {
        self.hear(request);
        self.answer()
    }

    /// Processes a request without a response.
    ///
    /// # Panics
    /// Panics if the request is denied or answered.
    pub fn tell(&mut self, request: Request) {
        self.hear(request);
        let response = self.respond();
        assert!(response.is_none(), "there is nothing to say");
    }

    pub(crate) fn now(&self) -> Duration {
        self.now
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.session.poll_timeout()
    }

    pub(crate) fn advance_to(&mut self, now: Duration) {
        self.now = now;
        self.session.handle_timeout(now);
        self.tell_events();
    }

    pub(crate) fn wake(&mut self) {
        self.session.handle_change();
        self.tell_events();
    }

    pub(crate) fn hear(&mut self, request: Request) {
        let heard = self.session.handle_request(request);
        heard.expect("the client keeps to the protocol");
        self.tell_events();
    }

    pub(crate) fn respond(&mut self) -> Option<Response> {
        let response = self.session.poll_response(self.now, &*self.view);
        self.tell_events();
        response
    }

    fn answer(&mut self) -> Response {
        let response = self.respond();
        let response = response.expect("there is something to say");
        drop(black_box(response.parts()));
        // The transport requests another response after it has sent one.
        assert!(self.respond().is_none(), "one response says it all");
        response
    }

    fn tell_events(&mut self) {
        while let Some(event) = self.session.poll_event() {
            if let Event::SubscriptionChanged {
                type_url,
                added,
                removed,
                wildcard,
            } = &event
            {
                let change = SubscriptionChange::new(type_url, added, removed, *wildcard);
                self.view.subscription_changed(&change);
            }
            drop(black_box(event));
        }
    }
}

fn config() -> SessionConfig {
    let config = SessionConfig::default().with_references(Arc::new(SameName));
    // Responses are not split, because the first ones are not measured.
    config.with_max_response(usize::MAX)
}
