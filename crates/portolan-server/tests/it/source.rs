//! A minimal source with one group. Each publication wakes all streams.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;

use portolan_core::{
    Announced, Generation, Node, Peer, Publication, Resource, Snapshot, Source, StreamError,
    SubscriptionChange, TurnEnd, TypeUrl, View, well_known,
};
use portolan_server::XdsServer;

#[derive(Clone, Debug, Default)]
pub(crate) struct TestSource(Arc<Mutex<State>>);

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) publication: Option<Publication>,
    pub(crate) error: Option<StreamError>,
    pub(crate) panics: bool,
    pub(crate) group: Option<Arc<str>>,
    pub(crate) looks_up: bool,
    pub(crate) recognizes_snapshots: bool,
    /// The last stream that was handed over as settled or not, until the next one takes it.
    pub(crate) handover: Option<bool>,
    /// The events that views received, in order.
    pub(crate) events: Vec<String>,
    pub(crate) ended_turns: usize,
    /// The generation of each settled turn, in order.
    pub(crate) settled: Vec<u64>,
    /// The server whose status the views read when they settle, as a publisher does at the end of its wait.
    pub(crate) server: Option<XdsServer>,
    /// The number of unsettled nodes in that status, for each settlement.
    pub(crate) unsettled_nodes: Vec<usize>,
    pub(crate) opened: u64,
    views: BTreeMap<u64, Waker>,
    to_wake: Vec<Waker>,
    announcer: Option<Waker>,
}

impl TestSource {
    pub(crate) fn with_clusters(clusters: &[(&str, &[u8])]) -> Self {
        let source = Self::default();
        source.publish(clusters);
        source
    }

    /// Publishes exactly these clusters.
    pub(crate) fn publish(&self, clusters: &[(&str, &[u8])]) {
        self.publish_of(&well_known::CLUSTER, clusters);
    }

    /// Publishes exactly these resources of one type.
    pub(crate) fn publish_of(&self, type_url: &TypeUrl, resources: &[(&str, &[u8])]) {
        let mut builder = Snapshot::builder();
        for (name, body) in resources {
            let resource = Resource::builder(type_url, *name, body.to_vec());
            builder.insert(resource).unwrap();
        }
        self.publish_snapshot(builder.build());
    }

    pub(crate) fn publish_snapshot(&self, snapshot: Snapshot) {
        let mut state = self.state();
        state.publication = Some(match state.publication.take() {
            Some(last) => last.next(snapshot),
            None => Publication::first(snapshot),
        });
        state.to_wake = state.views.values().cloned().collect();
        if let Some(announcer) = state.announcer.take() {
            announcer.wake();
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Number of open views.
    pub(crate) fn views(&self) -> usize {
        self.state().views.len()
    }
}

impl Source for TestSource {
    fn open(&self, node: &Arc<Node>, _: &Peer, waker: Waker) -> Result<Box<dyn View>, StreamError> {
        let mut state = self.state();
        if state.panics {
            drop(state);
            panic!("the source panics");
        }
        if let Some(error) = &state.error {
            return Err(error.clone());
        }
        let node = node.unrecorded();
        assert!(!node.raw().is_empty() || node.id().is_empty());
        state.opened += 1;
        let id = state.opened;
        state.views.insert(id, waker);
        let source = self.clone();
        Ok(Box::new(TestView {
            id,
            source,
            loaded: Cell::new(None),
        }))
    }

    fn announce(&self, budget: usize) -> Announced {
        let mut state = self.state();
        let slice = state.to_wake.len().min(budget);
        state.to_wake.drain(..slice).for_each(Waker::wake);
        if state.to_wake.is_empty() {
            Announced::All
        } else {
            Announced::More
        }
    }

    fn register_announcer(&self, waker: Waker) {
        self.state().announcer = Some(waker);
    }
}

#[derive(Debug)]
struct TestView {
    id: u64,
    source: TestSource,
    loaded: Cell<Option<Generation>>,
}

impl View for TestView {
    fn load(&self) -> Option<Publication> {
        let publication = self.source.state().publication.clone();
        self.loaded
            .set(publication.as_ref().map(Publication::generation));
        publication
    }

    fn group(&self) -> Option<Arc<str>> {
        self.source.state().group.clone()
    }

    fn recognizes_snapshots(&self) -> bool {
        self.source.state().recognizes_snapshots
    }

    fn take_handover(&mut self) -> bool {
        self.source.state().handover.take() == Some(true)
    }

    fn hand_over(&mut self, is_settled: bool) {
        self.source.state().handover = Some(is_settled);
    }

    fn looks_up(&self, _: &TypeUrl) -> bool {
        self.source.state().looks_up
    }

    fn awaits_first_publication(&self) -> bool {
        self.load().is_none()
    }

    fn subscription_changed(&mut self, change: &SubscriptionChange<'_>) {
        let added = change.added;
        let event = format!("subscription {added:?} wildcard={}", change.wildcard);
        self.source.state().events.push(event);
    }

    fn turn_ended(&self, turn: &TurnEnd<'_>) {
        self.source.state().ended_turns += 1;
        for (_, error) in turn.record.iter().flat_map(|record| &record.last_errors) {
            self.source.state().events.push(format!("nacked {error}"));
        }
        let Some(generation) = self.loaded.get().filter(|_| turn.progress.is_settled) else {
            return;
        };
        self.source.state().settled.push(generation.get());
        let server = self.source.state().server.clone();
        if let Some(server) = server {
            let unsettled = server.status().unsettled().count();
            self.source.state().unsettled_nodes.push(unsettled);
        }
    }
}

impl Drop for TestView {
    fn drop(&mut self) {
        self.source.state().views.remove(&self.id);
    }
}
