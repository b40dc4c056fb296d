//! Sources of snapshots: a `TestSource` or a snapshot cache.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;

use portolan_cache::{SnapshotCache, SnapshotCacheWriter};
use portolan_core::{Announced, Node, NodeId, Peer, Snapshot, SnapshotBuilder, Source, View};
use portolan_testkit::TestSource;

use crate::model::content::{Contents, KINDS, name, put};

const NODE: &str = "node";

/// The source of a server, and its publications.
pub(crate) struct Store {
    source: Arc<dyn Source>,
    writer: Writer,
    log: BTreeMap<u64, Arc<Contents>>,
    now: Option<u64>,
}

enum Writer {
    Test(TestSource),
    Cache(SnapshotCacheWriter<String>),
}

impl Store {
    pub(crate) fn new(cached: bool) -> Self {
        let (source, writer): (Arc<dyn Source>, _) = if cached {
            let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
            (Arc::new(reader), Writer::Cache(writer))
        } else {
            let source = TestSource::new();
            (Arc::new(source.clone()), Writer::Test(source))
        };
        Self {
            source,
            writer,
            log: BTreeMap::new(),
            now: None,
        }
    }

    pub(crate) fn open(&self, waker: Waker) -> Box<dyn View> {
        let node = Arc::new(Node::new(NODE));
        let opened = self.source.open(&node, &Peer::unknown(), waker);
        opened.expect("every node is served")
    }

    pub(crate) fn announce(&self) {
        while self.source.announce(1) == Announced::More {}
    }

    /// Publishes `after`. `rebuild`: as a snapshot that shares no data with `before`.
    pub(crate) fn publish(&mut self, before: &Contents, after: &Contents, rebuild: bool) {
        let previous = match &self.writer {
            Writer::Test(source) => source.snapshot(),
            Writer::Cache(writer) => writer.get(&NODE.to_owned()),
        };
        let snapshot = match previous.filter(|_| !rebuild) {
            Some(previous) => edited(&previous, before, after),
            None => edited(&Snapshot::empty(), &Contents::new(), after),
        };
        let generation = match &self.writer {
            Writer::Test(source) => source.publish(snapshot),
            Writer::Cache(writer) => writer.set(&NODE.to_owned(), snapshot).generation(),
        };
        self.log.insert(generation.get(), Arc::new(after.clone()));
        self.now = Some(generation.get());
    }

    pub(crate) fn clear(&mut self) {
        match &self.writer {
            Writer::Test(source) => source.clear(),
            Writer::Cache(writer) => writer.clear(&NODE.to_owned()),
        }
        self.now = None;
    }

    /// The contents of a publication.
    pub(crate) fn publication(&self, generation: u64) -> Option<Arc<Contents>> {
        self.log.get(&generation).cloned()
    }

    /// The newest publication.
    pub(crate) fn newest(&self) -> Option<(u64, Arc<Contents>)> {
        let generation = self.now?;
        Some((generation, self.publication(generation)?))
    }
}

fn edited(previous: &Snapshot, before: &Contents, after: &Contents) -> Snapshot {
    let mut builder: SnapshotBuilder = previous.edit();
    for (at, number) in before.keys().filter(|key| !after.contains_key(*key)) {
        builder.remove(&KINDS[*at].url, &name(*number));
    }
    for ((at, number), content) in after {
        if before.get(&(*at, *number)) != Some(content) {
            put(&mut builder, *at, *number, *content);
        }
    }
    builder.build()
}
