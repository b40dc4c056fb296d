use std::fmt;
use std::mem;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use portolan_core::internal::{Origin, Origins, lock};
use portolan_core::{
    Announced, Generation, Node, Peer, Publication, Snapshot, Source, StreamError,
    SubscriptionChange, View,
};

/// A custom source with one publication for all nodes. It records the events that it receives.
#[derive(Clone, Debug, Default)]
pub(super) struct Own(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    publication: Option<Publication>,
    last: Generation,
    events: Vec<String>,
    refuses: bool,
    recognizes_snapshots: bool,
    views: usize,
    after_load: Hook,
    /// Number of outdated streams.
    unannounced: usize,
    budgets: Vec<usize>,
    announcers: Vec<Waker>,
}

/// Runs once after the next load.
#[derive(Default)]
struct Hook(Option<Box<dyn FnOnce() + Send>>);

impl Own {
    pub(super) fn publish(&self, snapshot: Snapshot) -> Generation {
        let mut state = lock(&self.0);
        let publication = match &state.publication {
            Some(previous) => previous.next(snapshot),
            None => Publication::first_after(state.last, snapshot),
        };
        state.last = publication.generation();
        state.publication = Some(publication);
        state.last
    }

    pub(super) fn relabel(&self, snapshot: Snapshot) {
        let mut state = lock(&self.0);
        let held = state.publication.take();
        state.publication = held.map(|held| held.relabelled(snapshot));
    }

    pub(super) fn set_origin(&self, origin: Origin) {
        let mut state = lock(&self.0);
        let held = state.publication.take();
        state.publication = held.map(|held| Origins::from_iter([origin]).attach_to(held));
    }

    pub(super) fn clear(&self) {
        lock(&self.0).publication = None;
    }

    pub(super) fn refuse(&self) {
        lock(&self.0).refuses = true;
    }

    pub(super) fn recognize_snapshots(&self) {
        lock(&self.0).recognizes_snapshots = true;
    }

    pub(super) fn views(&self) -> usize {
        lock(&self.0).views
    }

    pub(super) fn events(&self) -> Vec<String> {
        mem::take(&mut lock(&self.0).events)
    }

    pub(super) fn after_load(&self, hook: impl FnOnce() + Send + 'static) {
        lock(&self.0).after_load = Hook(Some(Box::new(hook)));
    }

    /// Adds outdated streams.
    pub(super) fn note(&self, streams: usize) {
        let mut state = lock(&self.0);
        state.unannounced += streams;
        let announcers = mem::take(&mut state.announcers);
        drop(state);
        announcers.into_iter().for_each(Waker::wake);
    }

    pub(super) fn unannounced(&self) -> usize {
        lock(&self.0).unannounced
    }

    /// The budgets since the last call.
    pub(super) fn budgets(&self) -> Vec<usize> {
        mem::take(&mut lock(&self.0).budgets)
    }

    pub(super) fn announcers(&self) -> usize {
        lock(&self.0).announcers.len()
    }
}

impl Source for Own {
    fn open(&self, _: &Arc<Node>, _: &Peer, _: Waker) -> Result<Box<dyn View>, StreamError> {
        let mut state = lock(&self.0);
        if state.refuses {
            return Err(StreamError::denied("not you"));
        }
        state.views += 1;
        Ok(Box::new(OwnView(self.clone())))
    }

    fn announce(&self, budget: usize) -> Announced {
        let mut state = lock(&self.0);
        state.budgets.push(budget);
        state.unannounced = state.unannounced.saturating_sub(budget);
        match state.unannounced {
            0 => Announced::All,
            _ => Announced::More,
        }
    }

    fn register_announcer(&self, waker: Waker) {
        lock(&self.0).announcers.push(waker);
    }
}

#[derive(Debug)]
struct OwnView(Own);

impl OwnView {
    fn record(&self, line: String) {
        lock(&self.0.0).events.push(line);
    }
}

impl View for OwnView {
    fn load(&self) -> Option<Publication> {
        let mut state = lock(&self.0.0);
        let (publication, hook) = (state.publication.clone(), state.after_load.0.take());
        drop(state);
        if let Some(hook) = hook {
            hook();
        }
        publication
    }

    fn recognizes_snapshots(&self) -> bool {
        lock(&self.0.0).recognizes_snapshots
    }

    fn take_handover(&mut self) -> bool {
        self.record("takes the handover".to_owned());
        self.recognizes_snapshots()
    }

    fn hand_over(&mut self, is_settled: bool) {
        self.record(format!("hands over {is_settled}"));
    }

    fn subscription_changed(&mut self, change: &SubscriptionChange<'_>) {
        self.record(format!("subscribes {:?}", change.added));
    }
}

impl Drop for OwnView {
    fn drop(&mut self) {
        lock(&self.0.0).views -= 1;
    }
}

impl fmt::Debug for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hook").field(&self.0.is_some()).finish()
    }
}
