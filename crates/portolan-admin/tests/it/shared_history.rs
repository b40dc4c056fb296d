//! The guard and the commands on a replica that has missed models of the other replicas.

use std::sync::Arc;
use std::time::Duration;

use portolan_admin::Admin;
use portolan_cache::SnapshotCache;
use portolan_core::SnapshotBuilder;
use portolan_core::node_hash::NodeCluster;
use portolan_resources::{AddTyped as _, build};
use portolan_server::XdsServer;
use portolan_steering::{ConfigId, GroupStatus, MemoryStore, RolloutPlan, Steering, Step, Until};
use portolan_translator::internal::{GroupWatch, PublishLoop};
use portolan_translator::{BoxError, Change, Publisher};
use tokio::time::sleep;

use crate::bed::{Bed, text};

const GROUP: &str = "edge";

struct Replica {
    bed: Bed,
    steering: Steering,
    publisher: Publisher<usize, String>,
}

impl Replica {
    /// Its model is the number of clusters.
    fn start(store: &MemoryStore) -> Self {
        let translate = |clusters: &usize, _: &String, out: &mut SnapshotBuilder| {
            for number in 0..*clusters {
                out.add(&build::eds_cluster(format!("c{number}")))?;
            }
            Ok::<_, BoxError>(())
        };
        let (watch, groups) = GroupWatch::channel();
        let (snapshots, reader) = SnapshotCache::new(NodeCluster::default())
            .with_observer(Arc::new(watch))
            .split();
        let steering = Steering::builder()
            .with_decisions(store.clone())
            .with_rollout(RolloutPlan::new([Step::percent(50)]));
        let cache = Arc::new(steering.start(snapshots.clone(), reader));
        let steering = cache.steering().clone();
        let xds = XdsServer::builder(Arc::<_>::clone(&cache) as _).build();
        let (publisher, publish_loop) = PublishLoop::builder(translate, cache as _, groups).build();
        publish_loop.spawn();
        publisher.serve_group(&GROUP.to_owned());
        let routes = Admin::new(&xds)
            .with_replica("xds-1")
            .with_steering(&steering)
            .routes();
        Self {
            bed: Bed {
                snapshots,
                xds,
                routes,
            },
            steering,
            publisher,
        }
    }

    async fn read(&self, clusters: usize) -> GroupStatus {
        self.publisher
            .update_with(Arc::new(clusters), Change::config())
            .unwrap();
        self.settled().await
    }

    async fn roll_out(&self, clusters: usize) -> ConfigId {
        self.read(clusters).await;
        self.steering.complete_rollout(GROUP).await.unwrap();
        self.settled().await.served
    }

    async fn settled(&self) -> GroupStatus {
        sleep(Duration::from_secs(5)).await;
        self.steering.status(GROUP).unwrap()
    }

    async fn previous(&self) -> ConfigId {
        let history = self.bed.json("/api/v1/groups/edge/history").await;
        history["previous"].as_str().unwrap().parse().unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_fresh_or_lagging_replica_denies_a_mass_deletion_until_it_is_confirmed() {
    for is_fresh in [true, false] {
        let store = MemoryStore::default();
        let [first, second] = [(); 2].map(|()| Replica::start(&store));
        first.read(2).await;
        if !is_fresh {
            second.read(2).await;
        }
        let served = first.roll_out(20).await;
        let events = first.read(3).await.events;
        for _ in 0..2 {
            let status = second.read(3).await;
            assert_eq!((status.model, &status.events), (served, &events));
        }
        second
            .publisher
            .confirm_deletion(&GROUP.to_owned())
            .await
            .unwrap();
        assert!(first.settled().await.rollout.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_model_with_a_small_or_an_allowed_deletion_starts_a_rollout() {
    for (clusters, change) in [
        (19, Change::config()),
        (3, Change::config().allow_mass_deletion()),
    ] {
        let store = MemoryStore::default();
        let [first, fresh] = [(); 2].map(|()| Replica::start(&store));
        first.read(20).await;
        fresh
            .publisher
            .update_with(Arc::new(clusters), change)
            .unwrap();
        assert!(first.settled().await.rollout.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn all_replicas_choose_the_same_target_or_refuse() {
    let store = MemoryStore::default();
    let [first, stuck, late, fresh] = [(); 4].map(|()| Replica::start(&store));
    first.read(1).await;
    stuck.read(1).await;
    let old = first.roll_out(2).await;
    let good = first.roll_out(3).await;
    late.read(3).await;
    first.roll_out(4).await;
    fresh.read(4).await;
    for replica in [&first, &stuck, &late, &fresh] {
        assert_eq!(replica.previous().await, good);
    }
    let fleet = stuck.bed.json("/api/v1/fleet").await;
    assert!(
        fleet["problems"][0]["reason"]
            .as_str()
            .unwrap()
            .ends_with("xds-1")
    );

    fresh
        .steering
        .rollback(GROUP, good, Until::Released)
        .await
        .unwrap();
    first.settled().await;
    for (replica, commands) in [(&first, 1), (&late, 0)] {
        let fleet = replica.bed.json("/api/v1/fleet").await;
        assert_eq!(
            fleet["problems"][0]["commands"]
                .as_array()
                .map_or(0, Vec::len),
            commands
        );
    }
    // A repeated rollback goes no further, even if its target is the model of this replica.
    assert_eq!(late.previous().await, good);

    first.read(3).await;
    assert_eq!(first.previous().await, old);
    for query in [String::new(), format!("from={old}")] {
        let path = format!("/api/v1/groups/edge/history/diff?{query}");
        let error = text(stuck.bed.get(&path).await).await;
        assert!(
            error.contains(&format!("{old}, but this replica lacks")),
            "{error}"
        );
    }
}
