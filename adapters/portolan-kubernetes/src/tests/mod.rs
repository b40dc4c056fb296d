//! The sources with a simulated API server.

mod api;
mod tables;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::runtime::watcher::Config;
use kube::{Api, ResourceExt};
use portolan_translator::{BoxError, Follower, SourceState};
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::api::{Collection, Fault, Server};
use crate::{KubernetesSource, Watches};

/// The sorted names of the objects of two kinds.
type Model = [Vec<String>; 2];

struct Bed {
    server: Server,
    follower: Follower,
    models: Arc<Mutex<Vec<Model>>>,
}

impl Bed {
    fn new(server: &Server, config: &Config) -> Self {
        let mut watches = Watches::default();
        let api = |namespace| Api::<ConfigMap>::namespaced(server.client(), namespace);
        let stores = ["0", "1"].map(|namespace| watches.add(api(namespace), config.clone()));
        let source = KubernetesSource::new(watches, move || {
            Ok::<_, BoxError>(stores.each_ref().map(|store| {
                let mut names = Vec::from_iter(store.state().iter().map(|one| one.name_any()));
                names.sort();
                names
            }))
        });
        let models = Arc::<Mutex<Vec<Model>>>::default();
        let shared = Arc::clone(&models);
        let sink = move |model| shared.lock().unwrap().push(model);
        Self {
            server: server.clone(),
            follower: Follower::spawn("kubernetes", source, sink),
            models,
        }
    }

    async fn loaded() -> Self {
        let bed = Self::new(&Server::default(), &Config::default());
        bed.follower.loaded().await;
        bed.after(Fault::None, 1).await;
        bed
    }

    /// Gives the first kind a fault, and returns the status some seconds later.
    async fn after(&self, fault: Fault, seconds: u64) -> String {
        self.server.collection(0).fault = fault;
        sleep(Duration::from_secs(seconds)).await;
        self.follower.status().to_string()
    }

    fn put(&self, kind: usize, name: &str) {
        self.server.collection(kind).put(name, json!({}));
    }

    fn names(&self, kind: usize) -> Vec<String> {
        let models = self.models.lock().unwrap();
        models
            .last()
            .map(|model| model[kind].clone())
            .unwrap_or_default()
    }

    fn lists(&self, kind: usize) -> Vec<String> {
        self.server.collection(kind).lists.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_model_waits_for_the_lists_of_all_kinds() {
    let (server, start) = (Server::default(), Instant::now());
    server.collection(0).fault = Fault::Slow(20);
    let bed = Bed::new(&server, &Config::default());
    bed.put(0, "slow");
    bed.put(1, "fast");
    bed.follower.loaded().await;
    assert_eq!(start.elapsed().as_secs(), 20);
    assert_eq!(*bed.models.lock().unwrap(), [[["slow"], ["fast"]]]);
}

#[tokio::test(start_paused = true)]
async fn a_list_that_hangs_makes_the_source_unavailable() {
    let bed = Bed::new(&Server::default(), &Config::default());
    assert_eq!(
        bed.after(Fault::Slow(1000), 120).await,
        "unavailable, lag 120 s: /api/v1/namespaces/0/configmaps: a list made no progress for 60s"
    );
}

#[tokio::test(start_paused = true)]
async fn an_idle_source_has_a_small_lag_without_lists_or_models() {
    let bed = Bed::loaded().await;
    for _ in 0..100 {
        assert!(bed.after(Fault::None, 1).await.starts_with("current"));
        assert!(bed.follower.status().lag().as_secs() <= 6);
    }
    assert_eq!(
        (bed.lists(0).len(), bed.models.lock().unwrap().len()),
        (1, 1)
    );
}

#[tokio::test(start_paused = true)]
async fn a_fault_of_the_watches_is_reported_and_causes_no_lists_until_its_end() {
    for (fault, reason) in [
        (Fault::Refuse(403), "status 403"),
        // The client of `kube` hides the status 429 in this way.
        (Fault::Slow(1000), "no watch within 20s"),
        (Fault::Down, "connection refused"),
    ] {
        let bed = Bed::loaded().await;
        let status = bed.after(fault, 600).await;
        assert!(
            status.starts_with("unavailable") && status.contains(reason),
            "{status}"
        );
        bed.put(0, "late");
        assert!(bed.after(Fault::None, 23).await.starts_with("current"));
        assert_eq!(bed.names(0), ["late"]);
        assert_eq!((bed.lists(0).len(), bed.lists(1).len()), (2, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn watches_that_fail_after_their_start_cause_few_lists() {
    for fault in [Fault::Cut, Fault::Expired, Fault::Silent] {
        let bed = Bed::loaded().await;
        bed.put(0, "listed");
        bed.after(fault, 300).await;
        assert_eq!(bed.names(0), ["listed"]);
        assert!(bed.lists(0).len() < 25, "{fault:?}: {}", bed.lists(0).len());
    }
}

#[tokio::test(start_paused = true)]
async fn an_unavailable_kind_does_not_stop_the_changes_of_another() {
    let bed = Bed::loaded().await;
    bed.after(Fault::Refuse(403), 10).await;
    bed.put(1, "moved");
    let status = bed.after(Fault::Refuse(403), 1).await;
    assert!(status.starts_with("unavailable"), "{status}");
    assert_eq!(bed.names(1), ["moved"]);
}

#[tokio::test(start_paused = true)]
async fn a_server_without_its_storage_makes_the_source_unavailable() {
    let bed = Bed::loaded().await;
    bed.after(Fault::NoStorage, 0).await;
    bed.put(0, "late");
    for seconds in [15, 100] {
        let status = bed.after(Fault::NoStorage, seconds).await;
        assert!(
            status.starts_with("unavailable") && status.contains("no consistent read"),
            "{status}"
        );
    }
    assert!(bed.after(Fault::None, 20).await.starts_with("current"));
    assert_eq!(
        (bed.names(0), bed.lists(0).len()),
        (vec!["late".to_owned()], 1)
    );
}

#[tokio::test(start_paused = true)]
async fn the_check_of_the_storage_has_a_selector_only_if_the_role_requires_one() {
    let bed = Bed::new(
        &Server::default(),
        &Config::default().fields("a").labels("b"),
    );
    for (required, is_current, selected) in [
        (None, true, false),
        (Some("nothing is permitted"), false, false),
        (None, true, false),
        (Some("fieldSelector=a"), true, true),
    ] {
        bed.server.collection(0).required = required;
        let status = bed.after(Fault::None, 60).await;
        assert_eq!(status.starts_with("current"), is_current, "{status}");
        bed.server.collection(0).reads.clear();
        bed.after(Fault::None, 20).await;
        let reads = bed.server.collection(0).reads.clone();
        assert_eq!(reads.is_empty(), !is_current, "{required:?}");
        for read in reads {
            assert_eq!(read.contains("Selector"), selected, "{required:?}: {read}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_server_gets_longer_watches_and_no_lists() {
    let bed = Bed::loaded().await;
    let mut prompt = 0;
    for second in 0..360 {
        bed.put(0, &second.to_string());
        assert!(bed.after(Fault::Slow(6), 1).await.starts_with("current"));
        prompt += usize::from(bed.names(0).len() == second + 1);
    }
    assert!(prompt > 280, "{prompt}");
    assert_eq!(bed.lists(0).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_restored_backup_replaces_the_objects() {
    let bed = Bed::loaded().await;
    bed.put(0, "lost");
    bed.put(0, "lost too");
    bed.after(Fault::None, 1).await;
    bed.after(Fault::Down, 5).await;
    *bed.server.collection(0) = Collection::default();
    bed.put(0, "restored");
    bed.after(Fault::None, 5).await;
    assert_eq!(bed.names(0), ["restored"]);
}

#[tokio::test(start_paused = true)]
async fn lists_follow_the_configuration() {
    let config = || Config::default().labels("a").fields("b");
    let unpaged = Config {
        page_size: None,
        ..config()
    };
    for (config, first) in [
        (config().page_size(2), "limit=2"),
        (unpaged.any_semantic(), "resourceVersion=0"),
        (config().streaming_lists(), "sendInitialEvents=true"),
    ] {
        let bed = Bed::new(&Server::default(), &config);
        ["a", "b", "c"]
            .into_iter()
            .for_each(|name| bed.put(0, name));
        bed.follower.loaded().await;
        assert_eq!(bed.names(0), ["a", "b", "c"]);
        bed.after(Fault::Expired, 1).await;
        let lists = bed.lists(0);
        for part in [first, "labelSelector=a", "fieldSelector=b"] {
            assert!(lists[0].contains(part), "{lists:?}");
        }
        assert!(!lists[1].contains("resourceVersion=0"), "{lists:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_current_source_has_each_change_up_to_its_lag() {
    use Fault::{Cut, Down, Expired, NoStorage, Refuse, Silent, Slow};
    for seed in 0..30 {
        let (bed, mut random) = (Bed::loaded().await, fastrand::Rng::with_seed(seed));
        // Each write replaces the only object of a kind by one with the next number.
        let mut writes = [Vec::new(), Vec::new()];
        for _ in 0..600 {
            let kind = random.usize(..2);
            if random.u8(..5) == 0 {
                writes[kind].push(Instant::now());
                let number = writes[kind].len();
                bed.put(kind, &number.to_string());
                bed.server
                    .collection(kind)
                    .delete(&(number - 1).to_string());
            } else if random.u8(..20) == 0 {
                let fault = random.choice([
                    Cut,
                    Down,
                    Expired,
                    NoStorage,
                    Refuse(429),
                    Silent,
                    Slow(6),
                    Slow(99),
                ]);
                bed.server.collection(kind).fault =
                    fault.filter(|_| random.bool()).unwrap_or_default();
            }
            sleep(Duration::from_millis(random.u64(1..500))).await;
            let status = bed.follower.status();
            for (kind, writes) in writes.iter().enumerate() {
                let due = writes
                    .iter()
                    .filter(|at| at.elapsed() > status.lag())
                    .count();
                let found = bed
                    .names(kind)
                    .iter()
                    .map(|name| name.parse().unwrap())
                    .max();
                let is_current = *status.state() == SourceState::Current;
                assert!(
                    !is_current || found.unwrap_or(0) >= due,
                    "seed {seed}: {status}"
                );
            }
        }
        bed.server.collection(1).fault = Fault::None;
        assert!(
            bed.after(Fault::None, 100).await.starts_with("current"),
            "seed {seed}"
        );
        for (kind, writes) in writes.iter().enumerate() {
            assert_eq!(bed.names(kind), [writes.len().to_string()], "seed {seed}");
        }
    }
}
