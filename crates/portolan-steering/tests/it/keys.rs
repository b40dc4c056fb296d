//! Group keys with equal names.

use std::fmt;
use std::hash::{Hash, Hasher};

use portolan_cache::{SnapshotCache, SnapshotCacheWriter};
use portolan_core::{Node, NodeHash, Peer, SnapshotWriter, StreamError};
use portolan_steering::{
    ConfigId, HoldCause, MemoryStore, SteeredCache, Steering, SteeringBuilder, Until,
};
use tempfile::tempdir;

use crate::bed::{model, run};
use crate::disk::on_disk;

/// Its text hides both fields, and its hash the second one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Tenant(&'static str, u8);

const A: Tenant = Tenant("a", 0);
const B: Tenant = Tenant("b", 0);

impl fmt::Debug for Tenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tenant")
    }
}

impl Hash for Tenant {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.hash(hasher);
    }
}

#[derive(Debug)]
struct ByTenant;

impl NodeHash for ByTenant {
    type Key = Tenant;

    fn key(&self, _: &Node, _: &Peer) -> Result<Tenant, StreamError> {
        Ok(A)
    }
}

struct Replica(SteeredCache<ByTenant>, SnapshotCacheWriter<Tenant>);

impl Replica {
    fn start(steering: SteeringBuilder) -> Self {
        let (writer, reader) = SnapshotCache::new(ByTenant).split();
        Self(steering.start(writer.clone(), reader), writer)
    }

    fn publish(&self, tenant: &Tenant, cluster: &str) {
        let _ = self.0.set(tenant, model(cluster));
    }

    fn serves(&self, tenant: &Tenant) -> ConfigId {
        ConfigId::of(&self.1.get(tenant).unwrap())
    }
}

fn id(cluster: &str) -> ConfigId {
    ConfigId::of(&model(cluster))
}

#[tokio::test(start_paused = true)]
async fn keys_with_equal_names_and_hashes_get_their_own_resources_and_decisions() {
    let (replica, twin) = (Replica::start(Steering::builder()), Tenant("a", 1));
    for (tenant, cluster) in [(&A, "a"), (&B, "b"), (&twin, "t")] {
        replica.publish(tenant, cluster);
    }
    replica
        .0
        .steering()
        .rollback("Tenant", id("a"), Until::Released)
        .await
        .unwrap();
    run(&mut [], 1).await;
    assert_eq!(
        [&A, &B, &twin].map(|tenant| replica.serves(tenant)),
        ["a", "b", "t"].map(id)
    );
    let holds = replica.0.steering().holds();
    assert_eq!(
        holds
            .iter()
            .filter(|hold| hold.cause == HoldCause::NameClash)
            .count(),
        2
    );
    replica.0.clear(&A);
    assert_eq!(ConfigId::of(&replica.0.get(&twin).unwrap()), id("t"));
}

#[tokio::test(start_paused = true)]
async fn a_key_does_not_get_the_stored_group_of_another_key() {
    let directory = tempdir().unwrap();
    Replica::start(on_disk(&directory)).publish(&A, "a");
    let replica = Replica::start(on_disk(&directory));
    assert!(replica.0.get(&B).is_none());
    replica.publish(&B, "b");
    let replica = Replica::start(on_disk(&directory));
    assert_eq!(
        [&B, &A].map(|tenant| ConfigId::of(&replica.0.get(tenant).unwrap())),
        ["b", "a"].map(id)
    );
}

#[tokio::test(start_paused = true)]
async fn replicas_that_meet_the_keys_in_another_order_agree_on_their_decisions() {
    let store = MemoryStore::default();
    let replicas = [[A, B], [B, A]].map(|order| {
        let replica = Replica::start(Steering::builder().with_decisions(store.clone()));
        for version in ["1", "2"] {
            order
                .iter()
                .for_each(|tenant| replica.publish(tenant, &format!("{}{version}", tenant.0)));
        }
        replica
    });
    for (replica, to, expected) in [
        (&replicas[0], "a1", ["a1", "b2"]),
        (&replicas[1], "b1", ["a1", "b1"]),
    ] {
        replica
            .0
            .steering()
            .rollback("Tenant", id(to), Until::Released)
            .await
            .unwrap();
        run(&mut [], 1).await;
        for replica in &replicas {
            assert_eq!(
                [&A, &B].map(|tenant| replica.serves(tenant)),
                expected.map(id)
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn commands_use_the_names_that_the_cache_gives_to_the_keys() {
    let (writer, reader) = SnapshotCache::new(ByTenant)
        .with_group_names(|tenant| tenant.0.to_owned())
        .split();
    let replica = Replica(Steering::builder().start(writer.clone(), reader), writer);
    replica.publish(&A, "a");
    replica.publish(&B, "b");
    assert_eq!(replica.0.steering().status("b").unwrap().model, id("b"));
    assert_eq!(replica.0.steering().holds(), []);
}
