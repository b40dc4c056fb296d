use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;

use portolan_core::internal::lock;
use portolan_core::{
    Announced, Generation, Node, Peer, Publication, ResourceBuilder, ResourceSet, Snapshot,
    SnapshotBuilder, Source, StreamError, TypeUrl, View,
};

/// How many earlier publications are kept.
const HISTORY: usize = 32;

/// A [`Source`] that serves one snapshot to all nodes.
///
/// Clones share the snapshot. Publishing wakes the open views at once, so there is nothing to announce.
///
/// ```
/// use portolan_core::well_known::CLUSTER;
/// use portolan_testkit::{TestSource, fixture};
///
/// let source = TestSource::new();
/// assert!(source.snapshot().is_none(), "no publication differs from an empty one");
/// source.put([fixture::cluster("a")]);
/// source.put([fixture::cluster("b")]);
/// source.remove(&CLUSTER, ["a"]);
/// assert_eq!(source.snapshot().unwrap().len(), 1);
/// ```
#[derive(Clone, Debug, Default)]
pub struct TestSource(Arc<Mutex<SourceState>>);

#[derive(Debug, Default)]
struct SourceState {
    publication: Option<Publication>,
    /// Earlier snapshots, newest first.
    history: Vec<Snapshot>,
    last: Generation,
    wakers: BTreeMap<u64, Waker>,
    opened: u64,
}

impl TestSource {
    /// A source without a publication.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Publishes a snapshot.
    pub fn publish(&self, snapshot: Snapshot) -> Generation {
        let (generation, wakers) = {
            let mut state = self.lock();
            let publication = match &state.publication {
                Some(previous) => previous.next(snapshot),
                None => Publication::first_after(state.last, snapshot),
            };
            state.last = publication.generation();
            let former = state.publication.replace(publication);
            if let Some(former) = former {
                state.history.insert(0, former.snapshot().clone());
                state.history.truncate(HISTORY);
            }
            (
                state.last,
                state.wakers.values().cloned().collect::<Vec<_>>(),
            )
        };
        wakers.into_iter().for_each(Waker::wake);
        generation
    }

    /// Publishes a changed copy of the newest snapshot. The first one starts empty.
    pub fn edit(&self, edit: impl FnOnce(&mut SnapshotBuilder)) -> Generation {
        let mut builder = self.snapshot().unwrap_or_else(Snapshot::empty).edit();
        edit(&mut builder);
        self.publish(builder.build())
    }

    /// Publishes a copy of the newest snapshot with these resources added or replaced.
    ///
    /// # Panics
    /// If a resource is invalid.
    pub fn put<R: Into<ResourceBuilder>>(
        &self,
        resources: impl IntoIterator<Item = R>,
    ) -> Generation {
        self.edit(|snapshot| {
            for resource in resources {
                let put = snapshot.upsert(resource.into());
                put.expect("resources of a test have names and types");
            }
        })
    }

    /// Publishes a copy of the newest snapshot without these resources.
    pub fn remove<'a>(
        &self,
        type_url: &TypeUrl,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Generation {
        self.edit(|snapshot| {
            for name in names {
                snapshot.remove(type_url, name);
            }
        })
    }

    /// Withdraws the publication. Views stay open and are not notified.
    pub fn clear(&self) {
        let mut state = self.lock();
        state.publication = None;
        state.history.clear();
    }

    /// The newest snapshot.
    #[must_use]
    pub fn snapshot(&self) -> Option<Snapshot> {
        let state = self.lock();
        state.publication.as_ref().map(|p| p.snapshot().clone())
    }

    /// Number of open views.
    #[must_use]
    pub fn views(&self) -> usize {
        self.lock().wakers.len()
    }

    fn lock(&self) -> MutexGuard<'_, SourceState> {
        lock(&self.0)
    }
}

impl Source for TestSource {
    fn open(&self, _: &Arc<Node>, _: &Peer, waker: Waker) -> Result<Box<dyn View>, StreamError> {
        let mut state = self.lock();
        state.opened += 1;
        let number = state.opened;
        state.wakers.insert(number, waker);
        Ok(Box::new(TestView {
            source: self.clone(),
            number,
        }))
    }

    fn announce(&self, _: usize) -> Announced {
        Announced::All
    }

    fn register_announcer(&self, _: Waker) {}
}

#[derive(Debug)]
struct TestView {
    source: TestSource,
    number: u64,
}

impl View for TestView {
    fn load(&self) -> Option<Publication> {
        self.source.lock().publication.clone()
    }

    fn history(&self, type_url: &TypeUrl) -> Vec<ResourceSet> {
        let state = self.source.lock();
        let sets = state.history.iter().filter_map(|s| s.set(type_url));
        sets.cloned().collect()
    }
}

impl Drop for TestView {
    fn drop(&mut self) {
        self.source.lock().wakers.remove(&self.number);
    }
}
