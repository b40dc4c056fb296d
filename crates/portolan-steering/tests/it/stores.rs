use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use portolan_core::SnapshotWriter;
use portolan_steering::{
    DecisionStore, DiskStore, MemoryStore, Steering, SteeringError, StoreFuture, Until,
};
use tokio::time::{advance, sleep, timeout};

use crate::bed::{GROUP, Replica, fleet, model, routes, run};
use crate::rollback::roll_back;
use crate::rollout::in_steps;

/// A store behind a network with latency, which can be cut.
#[derive(Clone, Debug, Default)]
struct Remote {
    store: MemoryStore,
    is_cut: Arc<AtomicBool>,
}

impl Remote {
    fn call<'a, T>(
        &'a self,
        call: impl FnOnce() -> StoreFuture<'a, T> + Send + 'a,
    ) -> StoreFuture<'a, T> {
        Box::pin(async move {
            sleep(Duration::from_millis(10)).await;
            match self.is_cut.load(Ordering::Relaxed) {
                true => pending().await,
                false => call().await,
            }
        })
    }
}

impl DecisionStore for Remote {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<(u64, Vec<u8>)>> {
        self.call(|| self.store.get(key))
    }

    fn list<'a>(&'a self, prefix: &'a str) -> StoreFuture<'a, (u64, Vec<(String, u64)>)> {
        self.call(|| self.store.list(prefix))
    }

    fn swap<'a>(
        &'a self,
        key: &'a str,
        expected: u64,
        value: Option<Vec<u8>>,
    ) -> StoreFuture<'a, bool> {
        self.call(move || self.store.swap(key, expected, value))
    }

    fn changed(&self, after: u64) -> StoreFuture<'_, ()> {
        self.call(move || self.store.changed(after))
    }
}

#[tokio::test(start_paused = true)]
async fn both_stores_compare_swap_list_and_notify() {
    let directory = tempfile::tempdir().unwrap();
    let disk = DiskStore::open(directory.path().join("db")).unwrap();
    for store in [&disk as &dyn DecisionStore, &MemoryStore::default()] {
        for (key, is_new) in [("a/1", true), ("a/1", false), ("b/a/1", true)] {
            assert_eq!(store.swap(key, 0, Some(vec![7])).await.unwrap(), is_new);
        }
        assert_eq!(store.get("a/1").await.unwrap(), Some((1, vec![7])));
        assert_eq!(
            store.list("a/").await.unwrap(),
            (2, vec![("a/1".to_owned(), 1)])
        );
        assert!(
            timeout(Duration::from_secs(1), store.changed(2))
                .await
                .is_err()
        );
        assert!(store.swap("a/1", 1, None).await.unwrap());
        store.changed(2).await.unwrap();
        assert_eq!(store.get("a/1").await.unwrap(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn changes_and_rollbacks_work_during_an_outage_of_the_store_and_are_shared_afterwards() {
    let remote = Remote::default();
    let (cut, mut envoys) = fleet(Steering::builder().with_decisions(remote.clone()), 2).await;
    let (other, more) = fleet(Steering::builder().with_decisions(remote.store), 1).await;
    envoys.extend(more);
    let good = cut.status().model;
    remote.is_cut.store(true, Ordering::Relaxed);
    cut.publish(&model("b"));
    other.publish(&model("b"));
    run(&mut envoys, 1).await;
    assert_eq!(routes(&envoys), "bbb");
    let result = cut
        .0
        .steering()
        .rollback(GROUP, good, Until::ModelChanges)
        .await;
    assert!(matches!(result, Err(SteeringError::NotStored(_))));
    run(&mut envoys, 1).await;
    assert_eq!((&*routes(&envoys), cut.status().errors.len()), ("aab", 1));
    remote.is_cut.store(false, Ordering::Relaxed);
    run(&mut envoys, 8).await;
    assert_eq!((&*routes(&envoys), cut.status().errors.len()), ("aaa", 0));
}

#[tokio::test(start_paused = true)]
async fn a_rollout_pauses_during_an_outage_of_the_store() {
    let remote = Remote::default();
    let (replica, mut fleet) = fleet(in_steps().with_decisions(remote.clone()), 4).await;
    remote.is_cut.store(true, Ordering::Relaxed);
    replica.publish(&model("b"));
    run(&mut fleet, 60).await;
    assert_eq!(routes(&fleet), "bbba");
    remote.is_cut.store(false, Ordering::Relaxed);
    run(&mut fleet, 20).await;
    assert_eq!(routes(&fleet), "bbbb");
}

#[tokio::test(start_paused = true)]
async fn concurrent_writers_agree_and_do_not_fill_the_store() {
    let remote = Remote::default();
    let replicas = [(); 3].map(|()| Replica::start(in_steps().with_decisions(remote.clone())));
    let mut fleet: Vec<_> = (0..6)
        .flat_map(|at| replicas[at % 3].envoys(at..at + 1))
        .collect();
    for cluster in ["a", "b", "c", "d", "e"] {
        let ids = replicas
            .each_ref()
            .map(|replica| replica.publish(&model(cluster)));
        run(&mut fleet, 18).await;
        assert_eq!(
            replicas.each_ref().map(|replica| replica.status().served),
            ids
        );
        assert!(remote.list("content/").await.unwrap().1.len() <= replicas.len());
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_decisions_are_reported_until_a_release_discards_them() {
    for prefix in ["decisions/", "content/"] {
        let store = MemoryStore::default();
        let (mut replica, mut fleet) =
            fleet(Steering::builder().with_decisions(store.clone()), 3).await;
        roll_back(&replica, &mut fleet, Until::Released).await;
        let (key, revision) = store.list(prefix).await.unwrap().1.remove(0);
        store.swap(&key, revision, Some(vec![0])).await.unwrap();
        replica = Replica::start(Steering::builder().with_decisions(store));
        replica.publish(&model("b"));
        fleet
            .iter_mut()
            .for_each(|envoy| envoy.connect_to(&replica.0));
        run(&mut fleet, 2).await;
        assert_eq!(routes(&fleet), "aaa");
        assert!(replica.status().errors[0].contains("cannot read the stored decisions"));
        replica.0.steering().release(GROUP).await.unwrap();
        run(&mut fleet, 2).await;
        assert_eq!(routes(&fleet), "bbb");
    }
}

#[tokio::test(start_paused = true)]
async fn decisions_only_expire_after_their_group() {
    let store = MemoryStore::default();
    let (replica, mut fleet) = fleet(Steering::builder().with_decisions(store.clone()), 3).await;
    roll_back(&replica, &mut fleet, Until::Released).await;
    drop(fleet);
    for (days, keys) in [(40, 2), (29, 2), (2, 0)] {
        advance(Duration::from_secs(days * 86_400)).await;
        run(&mut [], 1).await;
        assert_eq!(store.list("").await.unwrap().1.len(), keys);
        replica.0.clear(&GROUP.to_owned());
    }
}
