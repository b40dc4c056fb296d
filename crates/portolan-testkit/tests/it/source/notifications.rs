//! Notifications that a source gets about its streams.

use std::sync::{Arc, Mutex};
use std::task::Waker;

use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{
    Announced, Node, Peer, Publication, Source, StreamError, SubscriptionChange, View,
};
use portolan_testkit::{Pair, PlainClient, TestSource};

/// A source that records its notifications.
#[derive(Clone, Debug, Default)]
struct Recorder {
    inner: TestSource,
    notifications: Arc<Mutex<Vec<String>>>,
}

#[derive(Debug)]
struct RecorderView {
    view: Box<dyn View>,
    notifications: Arc<Mutex<Vec<String>>>,
}

impl Recorder {
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.notifications.lock().expect("no other thread panicked"))
    }
}

impl Source for Recorder {
    fn open(
        &self,
        node: &Arc<Node>,
        peer: &Peer,
        waker: Waker,
    ) -> Result<Box<dyn View>, StreamError> {
        Ok(Box::new(RecorderView {
            view: self.inner.open(node, peer, waker)?,
            notifications: Arc::clone(&self.notifications),
        }))
    }

    fn announce(&self, budget: usize) -> Announced {
        self.inner.announce(budget)
    }

    fn register_announcer(&self, waker: Waker) {
        self.inner.register_announcer(waker);
    }
}

impl View for RecorderView {
    fn load(&self) -> Option<Publication> {
        self.view.load()
    }

    fn subscription_changed(&mut self, change: &SubscriptionChange<'_>) {
        let (added, removed) = (change.added, change.removed);
        let line = format!("+{added:?} -{removed:?} wildcard={}", change.wildcard);
        self.notifications
            .lock()
            .expect("no other thread panicked")
            .push(line);
    }
}

#[test]
fn a_source_is_notified_once_of_each_subscription_change() {
    // C-236
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let source = Recorder::default();
        let mut pair = Pair::new(client, &source);
        pair.client.subscribe(&ENDPOINT, ["a", "b"]);
        pair.drive();
        assert_eq!(source.take(), [r#"+["a", "b"] -[] wildcard=false"#]);
        pair.client.subscribe(&ENDPOINT, ["a", "b"]);
        pair.drive();
        assert_eq!(source.take(), [""; 0]);
        pair.client.subscribe(&ENDPOINT, ["a", "b", "*"]);
        pair.drive();
        assert_eq!(source.take(), ["+[] -[] wildcard=true"]);
    }
    let source = Recorder::default();
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&ENDPOINT, ["a", "b"]);
    pair.client.subscribe(&ENDPOINT, ["b", "c"]);
    pair.drive();
    assert_eq!(source.take()[1], r#"+["c"] -["a"] wildcard=false"#);
}

#[test]
fn a_name_that_a_request_subscribes_to_and_unsubscribes_from_is_not_notified() {
    let source = Recorder::default();
    let mut pair = Pair::new(PlainClient::delta(), &source);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    source.take();
    let request = PlainClient::delta_request(&ENDPOINT, ["b"], ["b", "c"]);
    pair.client.send(request);
    pair.drive();
    assert_eq!(source.take(), [""; 0]);
}

#[test]
fn a_legacy_wildcard_is_notified_as_a_wildcard() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let source = Recorder::default();
        let mut pair = Pair::new(client, &source);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        assert_eq!(source.take(), ["+[] -[] wildcard=true"]);
    }
}
