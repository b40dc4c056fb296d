use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use portolan_cache::{SnapshotCache, SnapshotCacheReader, SnapshotCacheWriter};
use portolan_core::well_known::{CLUSTER, ENDPOINT, LOCALITY_ENDPOINT, ROUTE};
use portolan_core::{
    Facts, Node, NodeId, Peer, ReadyWhen, Reference, References, Resource, ResourceBuilder,
    Snapshot, Source, TypeUrl, View,
};

/// Length of a body in bytes, similar to a simple cluster.
const BODY: usize = 200;

const GROUP: &str = "group";

/// The directory of all endpoints.
const DIRECTORY: &str = "xdstp://bench/envoy.config.endpoint.v3.LbEndpoint/cluster/locality/";

/// A cache with the given number of clusters, of assignments with the same names, and of endpoints in one directory.
#[derive(Debug)]
pub struct Collection {
    writer: SnapshotCacheWriter<String>,
    reader: SnapshotCacheReader<NodeId>,
    names: Vec<Bytes>,
    revision: u32,
}

impl Collection {
    /// Creates the cache with its first publication.
    ///
    /// # Panics
    /// Never, because the resources have names and types.
    #[must_use]
    pub fn new(size: usize) -> Self {
        let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
        let mut snapshot = Snapshot::builder();
        for index in 0..size {
            for url in [CLUSTER, ENDPOINT, LOCALITY_ENDPOINT] {
                let added = snapshot.insert(resource(&url, index, 0));
                added.expect("each name occurs once");
            }
        }
        let collection = Self {
            writer,
            reader,
            names: (0..size).map(|index| Bytes::from(name(index))).collect(),
            revision: 0,
        };
        collection.publish(snapshot.build());
        collection
    }

    /// Number of resources of each type.
    #[must_use]
    pub fn size(&self) -> usize {
        self.names.len()
    }

    /// The names of all clusters and assignments.
    #[must_use]
    pub fn names(&self) -> &[Bytes] {
        &self.names
    }

    /// The name of a resource of this type.
    #[must_use]
    pub fn name(&self, url: &TypeUrl, index: usize) -> Bytes {
        Bytes::from(name_of(url, index))
    }

    /// Publishes a snapshot in which these resources have a new body.
    ///
    /// # Panics
    /// Never, because the resources have names and types.
    pub fn change(&mut self, url: &TypeUrl, indexes: impl IntoIterator<Item = usize>) {
        self.revision += 1;
        let mut edit = self.snapshot().edit();
        for index in indexes {
            let put = edit.upsert(resource(url, index, self.revision));
            put.expect("it has a name and a type");
        }
        self.publish(edit.build());
    }

    /// The newest snapshot.
    ///
    /// # Panics
    /// Never, because the cache always has a snapshot.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        let snapshot = self.writer.get(&GROUP.to_owned());
        snapshot.expect("it was published when the collection was made")
    }

    /// Number of clusters that refer to these endpoints.
    ///
    /// # Panics
    /// See [`snapshot`](Self::snapshot).
    #[must_use]
    pub fn referrers(&self, index: usize) -> usize {
        let (snapshot, name) = (self.snapshot(), name(index));
        snapshot.referrers(&SameName, &ENDPOINT, &name).count()
    }

    /// Opens the view of a stream, as the server does.
    ///
    /// # Panics
    /// Never, because the node has an id.
    #[must_use]
    pub fn open(&self, waker: Waker) -> Box<dyn View> {
        let node = Arc::new(Node::new(GROUP));
        let view = self.reader.open(&node, &Peer::unknown(), waker);
        let mut view = view.expect("the node has an id");
        view.wake_selectively();
        view
    }

    pub(crate) fn publish(&self, snapshot: Snapshot) {
        let _ = self.writer.set(&GROUP.to_owned(), snapshot);
        let _ = self.reader.announce(usize::MAX);
    }
}

pub(crate) fn name(index: usize) -> String {
    format!("outbound|8080||service-{index:06}.default.svc.cluster.local")
}

/// Endpoints have URL names, and [`glob`] includes all of them.
fn name_of(url: &TypeUrl, index: usize) -> String {
    match *url == LOCALITY_ENDPOINT {
        true => format!("{DIRECTORY}{index:06}"),
        false => name(index),
    }
}

/// The glob collection with all endpoints.
pub(crate) fn glob() -> Bytes {
    Bytes::from(format!("{DIRECTORY}*"))
}

pub(crate) fn resource(url: &TypeUrl, index: usize, revision: u32) -> ResourceBuilder {
    let mut body = format!("revision {revision} of {index}").into_bytes();
    body.resize(BODY, b' ');
    Resource::builder(url.clone(), name_of(url, index), body)
}

/// Each cluster refers to the endpoints with its name, and each route configuration to the cluster with its name.
#[derive(Debug)]
pub(crate) struct SameName;

impl References for SameName {
    fn facts(&self, url: &TypeUrl, body: &Bytes) -> Facts {
        let index = std::str::from_utf8(body).ok().and_then(|text| {
            let index = text.trim_end().rsplit(' ').next()?;
            index.parse().ok()
        });
        match index {
            Some(index) if *url == CLUSTER => Facts::new(
                [Reference::new(ENDPOINT, name(index), "service_name")],
                ReadyWhen::ChildAcked,
            ),
            Some(index) if *url == ROUTE => Facts::new(
                [Reference::new(CLUSTER, name(index), "cluster")],
                ReadyWhen::Acked,
            ),
            _ => Facts::default(),
        }
    }
}
