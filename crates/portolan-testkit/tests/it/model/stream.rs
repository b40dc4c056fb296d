//! A stream between the client and a server, and its checker.

use std::collections::VecDeque;
use std::iter;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};
use std::time::Duration;

use portolan_core::View;
use portolan_engine::internal::{Scope, Session};
use portolan_engine::{Event, Reason, SessionConfig};

use crate::model::checker::{Checker, RequestEvent, Rules, Unacked, Versions};
use crate::model::content::TYPES;
use crate::model::message::{ModelRequest, ModelResponse};
use crate::model::store::Store;

pub(crate) struct Stream {
    session: Session,
    view: Box<dyn View>,
    woken: Arc<Flag>,
    checker: Checker,
    pub(crate) store: usize,
    pub(crate) up: VecDeque<ModelRequest>,
    pub(crate) down: VecDeque<ModelResponse>,
}

#[derive(Default)]
struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Stream {
    pub(crate) fn open(
        scope: Scope,
        config: &Arc<SessionConfig>,
        store: (usize, &Store),
        rules: Rules,
        before: Option<Self>,
    ) -> Self {
        let woken = Arc::new(Flag::default());
        let mut session = Session::new(rules.variant, scope, Arc::clone(config));
        let mut unacked: [Unacked; TYPES] = Default::default();
        // Another server does not know the client.
        if let Some(before) = before.filter(|before| before.store == store.0) {
            session.restore_unacked(before.session.unacked());
            unacked = before.checker.unacked();
        }
        let mut checker = Checker::new(rules, unacked);
        if let Some((generation, contents)) = store.1.newest() {
            checker.published(None, generation, &contents);
        }
        Self {
            view: store.1.open(Waker::from(Arc::clone(&woken))),
            session,
            woken,
            checker,
            store: store.0,
            up: VecDeque::new(),
            down: VecDeque::new(),
        }
    }

    pub(crate) fn checker(&mut self) -> &mut Checker {
        &mut self.checker
    }

    /// The session handles the next request.
    pub(crate) fn handle(&mut self, versions: &Versions) -> Result<Option<ModelRequest>, String> {
        let Some(request) = self.up.pop_front() else {
            return Ok(None);
        };
        let handled = self
            .session
            .handle_request(request.encode(self.checker.variant()));
        handled.map_err(|error| error.to_string())?;
        let events = self.events()?;
        let stale_nack = events.iter().find_map(|event| match event {
            RequestEvent::Nacked { stale, .. } => Some(*stale),
            _ => None,
        });
        let expected = self.checker.request(&request, versions, stale_nack);
        if events != expected {
            return Err(format!("{request:?}: reports {events:?}, not {expected:?}"));
        }
        if self.session.subscribed_names() != self.checker.names() {
            return Err("the session counts other subscriptions".to_owned());
        }
        Ok(Some(request))
    }

    /// The session makes the next response.
    pub(crate) fn serve(
        &mut self,
        now: Duration,
        store: &Store,
    ) -> Result<Option<ModelResponse>, String> {
        store.announce();
        loop {
            if self.woken.0.swap(false, Ordering::Relaxed) {
                self.session.handle_change();
            }
            let response = self.session.poll_response(now, &*self.view);
            let Some(response) = response else {
                if self.expire(now) {
                    self.events()?;
                    continue;
                }
                self.events()?;
                if let Some((generation, contents)) = store.newest() {
                    self.checker.check_idle(now, generation, &contents)?;
                }
                return Ok(None);
            };
            let generation = response.generation.get();
            let contents = store.publication(generation);
            let contents = contents.ok_or("an unknown publication")?;
            let is_optional = response.reason == Reason::Refresh;
            let response = ModelResponse::read(&response, &contents, now)?;
            // The session settles before it makes the response. All other events are about the response.
            let events: Vec<_> = iter::from_fn(|| self.session.poll_event()).collect();
            let settles = |event: &Event| matches!(event, Event::Settled { .. });
            let (before, after): (Vec<_>, Vec<_>) = events.iter().partition(|e| settles(e));
            before.into_iter().try_for_each(|e| self.checker.event(e))?;
            let checked = self.checker.response(&response, generation, &contents);
            checked.map_err(|why| format!("{why}: {response:?}"))?;
            if is_optional {
                self.checker.mark_optional(&response)?;
            }
            self.checker.forget_optional(response.at);
            after.into_iter().try_for_each(|e| self.checker.event(e))?;
            self.checker.check_bounds()?;
            self.down.push_back(response.clone());
            return Ok(Some(response));
        }
    }

    /// Fires an expired timer, if there is one.
    pub(crate) fn expire(&mut self, now: Duration) -> bool {
        let due = self.session.poll_timeout().is_some_and(|at| at <= now);
        if due {
            self.session.handle_timeout(now);
        }
        due
    }

    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.session.poll_timeout()
    }

    /// Whether no message is in transit and the session waits for nothing.
    pub(crate) fn is_idle(&self) -> bool {
        let delivered = self.up.is_empty() && self.down.is_empty();
        delivered && !self.session.is_paced() && self.timeout().is_none()
    }

    fn events(&mut self) -> Result<Vec<RequestEvent>, String> {
        let mut events = Vec::new();
        while let Some(event) = self.session.poll_event() {
            events.extend(RequestEvent::from_event(&event));
            self.checker.event(&event)?;
        }
        Ok(events)
    }
}
