//! An on-demand cache whose resolver finds no resources.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use portolan_cache::internal::Step;
use portolan_cache::{
    OnDemandCache, OnDemandCacheReader, OnDemandCacheWriter, Resolution, Resolutions, SnapshotCache,
};
use portolan_core::{
    Announced, Node, NodeId, Peer, Publication, ResourceTypes, Snapshot, Source, StreamError,
    SubscriptionChange, TurnEnd, View,
};
use portolan_testkit::conformance::{NODE, SourceUnderTest};

/// An on-demand cache that resolves names of every type.
pub(crate) struct OnDemand {
    writer: OnDemandCacheWriter<String>,
    source: Resolved,
}

impl OnDemand {
    pub(crate) fn new() -> Self {
        let types = ResourceTypes::well_known();
        let urls = types.iter().map(|known| known.url().clone());
        let cache = OnDemandCache::new(SnapshotCache::new(NodeId::default()), urls);
        let (writer, reader, resolutions) = cache.split();
        let resolutions = Arc::new(resolutions);
        Self {
            writer,
            source: Resolved {
                reader,
                resolutions,
            },
        }
    }
}

impl SourceUnderTest for OnDemand {
    type Source = Resolved;

    fn source(&self) -> Resolved {
        self.source.clone()
    }

    fn publish(&self, snapshot: Snapshot) {
        let _ = self.writer.set(&NODE.to_owned(), snapshot);
        resolve(&self.source.resolutions);
    }

    fn unpublish(&self) {
        self.writer.clear(&NODE.to_owned());
    }
}

/// The reader of the cache, which resolves each name at once.
#[derive(Clone, Debug)]
pub(crate) struct Resolved {
    reader: OnDemandCacheReader<NodeId>,
    resolutions: Arc<Resolutions<String>>,
}

fn resolve(resolutions: &Resolutions<String>) {
    while let Some(step) = resolutions.next(Duration::ZERO) {
        if let Step::Resolve(ticket, _) = step {
            resolutions.answer(ticket, Resolution::absent(), Duration::ZERO);
        }
    }
}

impl Source for Resolved {
    fn open(
        &self,
        node: &Arc<Node>,
        peer: &Peer,
        waker: Waker,
    ) -> Result<Box<dyn View>, StreamError> {
        let view = self.reader.open(node, peer, waker)?;
        let resolutions = Arc::clone(&self.resolutions);
        Ok(Box::new(ResolvedView { view, resolutions }))
    }

    fn announce(&self, budget: usize) -> Announced {
        self.reader.announce(budget)
    }

    fn register_announcer(&self, waker: Waker) {
        self.reader.register_announcer(waker);
    }
}

#[derive(Debug)]
struct ResolvedView {
    view: Box<dyn View>,
    resolutions: Arc<Resolutions<String>>,
}

impl View for ResolvedView {
    fn load(&self) -> Option<Publication> {
        self.view.load()
    }

    fn subscription_changed(&mut self, change: &SubscriptionChange<'_>) {
        self.view.subscription_changed(change);
        resolve(&self.resolutions);
    }

    fn turn_ended(&self, turn: &TurnEnd<'_>) {
        self.view.turn_ended(turn);
    }
}
