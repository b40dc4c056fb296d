use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_engine::{Scope, UnackedResources};
use tokio::time::Instant;

/// The limits on what is remembered. The versions of a forgotten node are trusted.
const MAX_NODES: usize = 10_000;
const MAX_BYTES: usize = 16 << 20;
const MAX_AGE: Duration = Duration::from_secs(60 * 60);

/// The resources that disconnected nodes neither ACKed nor NACKed. Locked only when a stream opens or closes.
#[derive(Debug, Default)]
pub(crate) struct UnackedAtDisconnect {
    memory: Mutex<Memory>,
    hasher: RandomState,
}

/// Identifies a node without its id, which can be long.
type NodeKey = u64;

#[derive(Debug, Default)]
struct Memory {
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
    /// Remembers the resources of a node whose stream has closed. A node without an id is not remembered.
    pub(crate) fn remember(&self, node: &str, unacked: Vec<UnackedResources>) {
        if node.is_empty() || unacked.is_empty() {
            return;
        }
        let key = self.key(node);
        let mut memory = self.memory();
        let mut all = memory.forget(key);
        // A node can have several streams. For each type, the last one that closed counts.
        all.retain(|old| unacked.iter().all(|new| new.type_url() != old.type_url()));
        all.extend(unacked);
        memory.note(key, all);
    }

    /// Takes out what is remembered of a node for a stream of this scope.
    pub(crate) fn take(&self, node: &str, scope: &Scope) -> Vec<UnackedResources> {
        let key = self.key(node);
        let mut memory = self.memory();
        memory.expire();
        let left = memory.forget(key);
        let Scope::Single(only) = scope else {
            return left;
        };
        let (taken, rest) = left.into_iter().partition(|u| u.type_url() == only.url());
        memory.note(key, rest);
        taken
    }

    fn key(&self, node: &str) -> NodeKey {
        self.hasher.hash_one(node)
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        lock(&self.memory)
    }
}

impl Memory {
    fn note(&mut self, key: NodeKey, unacked: Vec<UnackedResources>) {
        if unacked.is_empty() {
            return;
        }
        self.last += 1;
        let (place, when) = (self.last, Instant::now());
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

    use portolan_core::well_known::{CLUSTER, ENDPOINT};
    use portolan_core::{Publication, Resource, ResourceTypes, Snapshot, View};
    use portolan_engine::{Session, SessionConfig, SotwRequest, Variant};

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
    fn a_stream_for_one_type_only_gets_its_resources() {
        let nodes = UnackedAtDisconnect::default();
        nodes.remember("n", unacked());
        let types = ResourceTypes::well_known();
        let of = |url| nodes.take("n", &Scope::Single(types.get(url)));
        assert!(of(ENDPOINT).is_empty());
        assert_eq!(of(CLUSTER).len(), 1);
        assert!(of(CLUSTER).is_empty());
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
