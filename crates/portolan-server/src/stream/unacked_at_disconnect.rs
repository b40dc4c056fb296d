use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan_core::TypeUrl;
use portolan_core::internal::lock;
use portolan_core::well_known::CLUSTER;
use portolan_engine::internal::{Scope, UnackedResources};
use tokio::time::Instant;

/// The limits on what is remembered. The versions of a forgotten node are trusted.
const MAX_NODES: usize = 10_000;
const MAX_BYTES: usize = 16 << 20;
const MAX_AGE: Duration = Duration::from_hours(1);

/// The resources that disconnected nodes neither ACKed nor NACKed. Locked only when a stream opens or closes.
///
/// Only the newest stream of a node leaves a memory. The server can notice a dead connection minutes after the client has
/// reconnected, and that stream knows nothing of the client's present.
#[derive(Debug, Default)]
pub(crate) struct UnackedAtDisconnect {
    memory: Arc<Mutex<DisconnectedNodes>>,
    hasher: RandomState,
}

/// An open stream of a node with an id.
#[derive(Debug)]
pub(super) struct Registration {
    memory: Arc<Mutex<DisconnectedNodes>>,
    key: NodeKey,
    number: u64,
}

/// Identifies a node without its id, which can be long. Its aggregated streams and those for each single type have different keys.
type NodeKey = u64;

#[derive(Debug, Default)]
struct DisconnectedNodes {
    /// The number of each node's newest stream, while that stream is open.
    newest: HashMap<NodeKey, u64>,
    /// The node's next session distrusts the reported versions of these resources. `note` and `forget` keep `order` and `bytes` in step.
    nodes: HashMap<NodeKey, Left>,
    /// The nodes by the time of their last stream, oldest first.
    order: BTreeMap<u64, NodeKey>,
    last: u64,
    bytes: usize,
}

#[derive(Debug)]
struct Left {
    place: u64,
    when: Instant,
    unacked: Vec<UnackedResources>,
}

impl UnackedAtDisconnect {
    /// Registers the newest stream of a node, and takes out the memory of the previous one. A node without an id has neither.
    pub(super) fn open(
        &self,
        node: &str,
        scope: &Scope,
    ) -> (Option<Registration>, Vec<UnackedResources>) {
        if node.is_empty() {
            return (None, Vec::new());
        }
        let key = match scope {
            Scope::Single(only) => self.key(node, Some(only.url())),
            _ => self.key(node, None),
        };
        let mut memory = lock(&self.memory);
        memory.expire();
        memory.last += 1;
        let number = memory.last;
        memory.newest.insert(key, number);
        let registration = Registration {
            memory: Arc::clone(&self.memory),
            key,
            number,
        };
        (Some(registration), memory.forget(key))
    }

    /// Whether the node has an open stream for clusters alone. The transitions of its other streams then stop waiting for a CDS request.
    pub(super) fn has_cluster_stream(&self, node: &str) -> bool {
        let key = self.key(node, Some(&CLUSTER));
        lock(&self.memory).newest.contains_key(&key)
    }

    fn key(&self, node: &str, only: Option<&TypeUrl>) -> NodeKey {
        self.hasher.hash_one((node, only.map(TypeUrl::as_str)))
    }
}

impl Registration {
    /// Remembers the resources at the end of the stream. Returns `false` instead if the node has opened another stream since.
    pub(super) fn remember(&self, unacked: Vec<UnackedResources>) -> bool {
        let mut memory = lock(&self.memory);
        let is_newest = memory.newest.get(&self.key) == Some(&self.number);
        if is_newest {
            memory.forget(self.key);
            memory.note(self.key, unacked);
        }
        is_newest
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut memory = lock(&self.memory);
        if memory.newest.get(&self.key) == Some(&self.number) {
            memory.newest.remove(&self.key);
        }
    }
}

impl DisconnectedNodes {
    fn note(&mut self, key: NodeKey, unacked: Vec<UnackedResources>) {
        if unacked.is_empty() {
            return;
        }
        self.last += 1;
        let place = self.last;
        let when = Instant::now();
        self.bytes += bytes(&unacked);
        self.order.insert(place, key);
        let left = Left {
            place,
            when,
            unacked,
        };
        self.nodes.insert(key, left);
        self.expire();
    }

    fn forget(&mut self, key: NodeKey) -> Vec<UnackedResources> {
        let Some(left) = self.nodes.remove(&key) else {
            return Vec::new();
        };
        self.order.remove(&left.place);
        self.bytes -= bytes(&left.unacked);
        left.unacked
    }

    /// Forgets the oldest nodes until all limits hold.
    fn expire(&mut self) {
        while let Some(oldest) = self.order.values().next().copied() {
            let is_old = |left: &Left| left.when.elapsed() >= MAX_AGE;
            let is_full = self.order.len() > MAX_NODES || self.bytes > MAX_BYTES;
            if !is_full && !self.nodes.get(&oldest).is_some_and(is_old) {
                return;
            }
            self.forget(oldest);
        }
    }
}

fn bytes(unacked: &[UnackedResources]) -> usize {
    unacked.iter().map(UnackedResources::size).sum()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use portolan_core::well_known::ENDPOINT;
    use portolan_core::{Publication, Resource, ResourceTypes, Snapshot, View};
    use portolan_engine::internal::{Session, SotwRequest};
    use portolan_engine::{SessionConfig, Variant};

    use super::*;

    #[derive(Debug)]
    struct Fixed(Publication);

    impl View for Fixed {
        fn load(&self) -> Option<Publication> {
            Some(self.0.clone())
        }
    }

    /// The state of a client that received a cluster and did not answer.
    fn unacked() -> Vec<UnackedResources> {
        unsettled_cluster("a")
    }

    fn unsettled_cluster(name: &str) -> Vec<UnackedResources> {
        let mut snapshot = Snapshot::builder();
        snapshot
            .insert(Resource::builder(CLUSTER, name, &b"1"[..]))
            .unwrap();
        let view = Fixed(Publication::first(snapshot.build()));
        let config = Arc::new(SessionConfig::default());
        let mut session = Session::new(Variant::Sotw, Scope::Aggregated, config);
        let mut request = SotwRequest::default();
        request.type_url = CLUSTER.to_string();
        session.handle_request(request.into()).unwrap();
        assert!(session.poll_response(Duration::ZERO, &view).is_some());
        session.unacked()
    }

    impl UnackedAtDisconnect {
        /// Opens and ends an aggregated stream.
        fn remember(&self, node: &str, unacked: Vec<UnackedResources>) {
            if let (Some(stream), _) = self.open(node, &Scope::Aggregated) {
                assert!(stream.remember(unacked));
            }
        }

        fn take(&self, node: &str, scope: &Scope) -> Vec<UnackedResources> {
            self.open(node, scope).1
        }

        fn memory(&self) -> std::sync::MutexGuard<'_, DisconnectedNodes> {
            lock(&self.memory)
        }
    }

    #[test]
    fn a_stream_that_ends_after_its_successor_opened_leaves_no_memory() {
        for successor_ends_first in [false, true] {
            let nodes = UnackedAtDisconnect::default();
            let dead = nodes.open("n", &Scope::Aggregated).0.unwrap();
            let mut successor = nodes.open("n", &Scope::Aggregated).0;
            if successor_ends_first {
                assert!(successor.take().unwrap().remember(Vec::new()));
            }
            assert!(!dead.remember(unacked()));
            drop((dead, successor));
            assert!(nodes.take("n", &Scope::Aggregated).is_empty());
            assert!(nodes.memory().newest.is_empty());
        }
    }

    #[test]
    fn the_resources_of_a_node_are_returned_once() {
        let nodes = UnackedAtDisconnect::default();
        nodes.remember("n", unacked());
        nodes.remember("n", unacked());
        assert_eq!(nodes.take("n", &Scope::Aggregated).len(), 1);
        assert!(nodes.take("n", &Scope::Aggregated).is_empty());
        nodes.remember("", unacked());
        assert!(nodes.take("", &Scope::Aggregated).is_empty());
    }

    #[test]
    fn the_streams_of_a_node_for_different_types_have_separate_memories() {
        let nodes = UnackedAtDisconnect::default();
        let types = ResourceTypes::well_known();
        let [clusters, endpoints] = [CLUSTER, ENDPOINT].map(|url| Scope::Single(types.get(url)));
        let stream = nodes.open("n", &clusters).0.unwrap();
        assert!(nodes.take("n", &Scope::Aggregated).is_empty());
        assert!(stream.remember(unacked()));
        assert!(nodes.take("n", &Scope::Aggregated).is_empty());
        assert!(nodes.take("n", &endpoints).is_empty());
        assert!(nodes.has_cluster_stream("n") && !nodes.has_cluster_stream("other"));
        assert_eq!(nodes.take("n", &clusters).len(), 1);
        assert!(!nodes.has_cluster_stream("n"));
    }

    #[test]
    fn the_node_that_disconnected_first_is_removed_first() {
        let nodes = UnackedAtDisconnect::default();
        for n in 0..MAX_NODES {
            nodes.remember(&n.to_string(), unacked());
        }
        nodes.remember("0", unacked());
        nodes.remember("one more", unacked());
        assert!(nodes.take("1", &Scope::Aggregated).is_empty());
        assert_eq!(nodes.take("0", &Scope::Aggregated).len(), 1);
        let memory = nodes.memory();
        assert_eq!(memory.nodes.len(), memory.order.len());
    }

    #[test]
    fn the_bytes_of_all_nodes_together_have_a_limit() {
        let nodes = UnackedAtDisconnect::default();
        let long = unsettled_cluster(&"n".repeat(1 << 16));
        for n in 0..1000 {
            nodes.remember(&n.to_string(), long.clone());
            assert!(nodes.memory().bytes <= MAX_BYTES);
        }
        assert_eq!(nodes.take("999", &Scope::Aggregated), long);
        for n in 0..999 {
            nodes.take(&n.to_string(), &Scope::Aggregated);
        }
        assert_eq!(nodes.memory().bytes, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_is_forgotten_after_an_hour() {
        let nodes = UnackedAtDisconnect::default();
        nodes.remember("early", unacked());
        tokio::time::advance(MAX_AGE / 2).await;
        nodes.remember("late", unacked());
        tokio::time::advance(MAX_AGE / 2).await;
        assert_eq!(nodes.take("late", &Scope::Aggregated).len(), 1);
        assert!(nodes.memory().nodes.is_empty());
    }
}
