//! A whole session, whose delta client unsubscribes from removed route configurations one by one.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::well_known::{CLUSTER, ROUTE};
use portolan_core::{Publication, TypeUrl, View};

use super::bed::{Words, snapshot};
use crate::config::Scope;
use crate::message::DeltaRequest;
use crate::session::Session;
use crate::{Event, SessionConfig, Variant};

#[derive(Debug)]
struct Fixed(Publication);

impl View for Fixed {
    fn load(&self) -> Option<Publication> {
        Some(self.0.clone())
    }
}

struct Draining {
    session: Session,
    view: Fixed,
}

impl Draining {
    /// The client keeps the removed route configurations `r0`, `r1` and so on.
    fn new(routes: usize) -> Self {
        let config = SessionConfig::default().with_references(Arc::new(Words));
        let names = Vec::from_iter((0..routes).map(|number| format!("r{number}"))).join(" ");
        let mut stream = Self {
            session: Session::new(Variant::Delta, Scope::Aggregated, Arc::new(config)),
            view: Fixed(Publication::first(snapshot(&format!("c1 {names}")))),
        };
        stream.request(&CLUSTER, "*", "");
        stream.request(&ROUTE, &names, "");
        stream.ended_at(0);
        stream.view = Fixed(Publication::first(snapshot("c1")));
        stream.session.handle_change();
        assert_eq!(stream.ended_at(0), "");
        stream
    }

    fn request(&mut self, url: &TypeUrl, subscribe: &str, unsubscribe: &str) {
        let names = |text: &str| {
            text.split_whitespace()
                .map(|name| name.to_string().into())
                .collect()
        };
        let request = DeltaRequest {
            type_url: url.to_string(),
            subscribe: names(subscribe),
            unsubscribe: names(unsubscribe),
            ..DeltaRequest::default()
        };
        self.session.handle_request(request.into()).unwrap();
    }

    /// ACKs all responses, and returns the names whose delay has ended.
    fn ended_at(&mut self, millis: u64) -> String {
        let now = Duration::from_millis(millis);
        while let Some(response) = self.session.poll_response(now, &self.view) {
            let ack = DeltaRequest {
                type_url: response.type_url.to_string(),
                nonce: response.nonce.to_string(),
                ..DeltaRequest::default()
            };
            self.session.handle_request(ack.into()).unwrap();
        }
        let mut ended = Vec::new();
        while let Some(event) = self.session.poll_event() {
            if let Event::RemovalDelayEnded { names, .. } = event {
                ended.extend(names);
            }
        }
        ended.join(" ")
    }
}

#[test]
fn unsubscribing_ends_one_of_few_delayed_removals_at_once() {
    let mut stream = Draining::new(32);
    stream.request(&ROUTE, "", "r0");
    assert_eq!(stream.ended_at(0), "r0");
}

#[test]
fn unsubscriptions_among_many_delayed_removals_share_a_plan_within_100_ms() {
    let mut stream = Draining::new(33);
    for (millis, name) in [(0, "r0"), (99, "r1")] {
        stream.request(&ROUTE, "", name);
        assert_eq!(stream.ended_at(millis), "");
    }
    let deadline = Duration::from_millis(100);
    assert_eq!(stream.session.poll_timeout(), Some(deadline));
    stream.session.handle_timeout(deadline);
    // A driver that cannot write would otherwise spin.
    assert!(stream.session.poll_timeout() > Some(deadline));
    assert_eq!(stream.ended_at(100), "r0 r1");
}

#[test]
fn a_subscription_or_a_publication_does_not_wait_for_a_postponed_turn() {
    let mut stream = Draining::new(40);
    stream.request(&ROUTE, "", "r0");
    stream.request(&ROUTE, "r99", "r1");
    assert_eq!(stream.ended_at(0), "r0 r1");
    stream.request(&ROUTE, "", "r2");
    stream.session.handle_change();
    assert_eq!(stream.ended_at(0), "r2");
}
