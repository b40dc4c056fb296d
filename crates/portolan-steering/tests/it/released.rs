//! The data that released versions stored opens whole. A change that makes one of these tests fail needs a migration.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use portolan_cache::{SnapshotCache, SnapshotCacheWriter};
use portolan_core::{Node, NodeId, Peer, Snapshot, SnapshotWriter, Source};
use portolan_steering::{
    ConfigId, DecisionStore, EventKind, GroupStatus, MemoryStore, RolloutPlan, SteeredCache,
    Steering, SteeringBuilder, Step, Until,
};
use serde_json::{Map, Value, json};
use tempfile::tempdir;

use crate::disk::open;

/// The groups of the disk store with their histories. The first id is that of the model.
const HISTORIES: [(&str, &[&str]); 4] = [
    ("omitted", &["a34c86b8b625a402", "db793c6910b700e2"]),
    ("plain", &["2058116351b6fd3b", GOOD, "55fc1e5102d6dded"]),
    ("quarantined", &["65ca8a1399b3caf1", "de9ff9a0a026891f"]),
    (
        "rolled-back",
        &["e4247a4a24df1f2f", GOOD, "55fc1e5102d6dded"],
    ),
];
const GOOD: &str = "b0092a4c4fa21526";

pub(crate) fn data(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/format-1")
        .join(name)
}

fn model(group: &str) -> Snapshot {
    let file = data(&format!("models/{group}.json"));
    let content = portolan_files::Reader::new().read_file(file).unwrap();
    portolan_files::merge(&[content]).snapshot().clone()
}

struct Release {
    steered: SteeredCache<NodeId>,
    served: SnapshotCacheWriter<String>,
}

impl Release {
    async fn start(steering: SteeringBuilder) -> Self {
        let (served, reader) = SnapshotCache::new(NodeId::default()).split();
        let steered = steering.with_quarantine().start(served.clone(), reader);
        settle().await;
        Self { steered, served }
    }

    async fn publish(&self, group: &str, model: Snapshot) {
        let _ = self.steered.set(&group.to_owned(), model);
        settle().await;
    }

    fn status(&self, group: &str) -> GroupStatus {
        let status = self.steered.steering().status(group).unwrap();
        assert_eq!(status.errors, [""; 0], "{group}");
        status
    }

    fn assert_histories(&self, is_restored: bool) {
        for (group, expected) in HISTORIES {
            let status = self.status(group);
            let ids: Vec<_> = status
                .history
                .iter()
                .map(|past| past.id.to_string())
                .collect();
            assert_eq!(ids, expected, "{group}");
            assert_eq!(status.model.to_string(), expected[0], "{group}");
            assert_eq!(status.is_restored, is_restored, "{group}");
            let omitted = usize::from(group == "omitted" && is_restored);
            assert_eq!(status.history[0].omitted, omitted, "{group}");
        }
    }

    fn assert_decisions(&self) {
        let status = self.status("rolled-back");
        assert_eq!(status.served.to_string(), GOOD);
        assert_eq!(status.rollback.unwrap().until, Until::Released);
        assert!(status.history[0].is_denied);
        assert_eq!(status.events.last().unwrap().kind, EventKind::RolledBack);

        let status = self.status("quarantined");
        let [host] = &status.quarantine[..] else {
            panic!("{:?}", status.quarantine);
        };
        assert_eq!(
            (&*host.name, host.virtual_host.as_deref()),
            ("routes", Some("cart"))
        );
        assert_eq!((&*host.error, host.is_left_out), ("invalid", false));
        assert_eq!(host.nacked_by, ["node-0", "node-1", "node-2"]);
        assert_eq!(status.events.last().unwrap().kind, EventKind::Quarantined);
    }

    /// Compares the versions of all sets and resources, which are hashes of their content.
    fn assert_served(&self, group: &str) {
        let snapshot = SnapshotWriter::get(&self.served, &group.to_owned()).unwrap();
        let sets = snapshot.sets().filter(|(_, set)| !set.is_empty());
        let sets = sets.map(|(type_url, set)| {
            let resources = set.iter().map(|resource| {
                (
                    resource.name().to_string(),
                    resource.version().as_str().into(),
                )
            });
            let resources: Map<_, _> = resources.collect();
            (
                type_url.to_string(),
                json!({ "version": set.version().as_str(), "resources": resources }),
            )
        });
        let expected: Value =
            serde_json::from_slice(&fs::read(data("served.json")).unwrap()).unwrap();
        assert_eq!(Value::Object(sets.collect()), expected[group], "{group}");
    }
}

async fn settle() {
    tokio::time::sleep(Duration::from_secs(1)).await;
}

async fn decision_store() -> MemoryStore {
    let store = MemoryStore::default();
    load_decisions(&store, "decisions.txt").await;
    store
}

pub(crate) async fn load_decisions(store: &impl DecisionStore, file: &str) {
    for line in fs::read_to_string(data(file)).unwrap().lines() {
        let (key, value) = line.split_once(' ').unwrap();
        let byte = |at: usize| u8::from_str_radix(&value[at..at + 2], 16).unwrap();
        let value = match value.starts_with('{') {
            true => value.into(),
            false => (0..value.len()).step_by(2).map(byte).collect(),
        };
        assert!(store.swap(key, 0, Some(value)).await.unwrap());
    }
}

#[test]
fn the_ids_of_configurations_are_those_of_the_release() {
    for (group, history) in HISTORIES {
        assert_eq!(ConfigId::of(&model(group)).to_string(), history[0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_store_of_format_1_opens_whole_before_and_after_its_conversion() {
    let directory = tempdir().unwrap();
    let file = directory.path().join("state.db");
    fs::write(&file, fs::read(data("state.db")).unwrap()).unwrap();
    assert_opens_whole(&file).await;
    assert_eq!(format_of(&file), 2);
    assert_opens_whole(&file).await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_store_of_format_2_opens_whole() {
    let directory = tempdir().unwrap();
    let file = directory.path().join("state.db");
    fs::write(&file, fs::read(data("../format-2/state.db")).unwrap()).unwrap();
    assert_eq!(format_of(&file), 2);
    assert_opens_whole(&file).await;
}

/// The child converts the file to format 2, group by group.
#[tokio::test(start_paused = true)]
async fn kill_9_during_a_conversion_loses_nothing() {
    const FILE: &str = "PORTOLAN_CONVERTED_STORE";
    if let Ok(file) = std::env::var(FILE) {
        let release = Release::start(Steering::builder().with_disk(open(&file))).await;
        for (group, _) in HISTORIES {
            let model = model(group);
            eprintln!("writing {group}");
            release.publish(group, model).await;
        }
        return;
    }
    let mut random = fastrand::Rng::with_seed(1);
    for kill in 0..portolan_cases::count(40) {
        let directory = tempdir().unwrap();
        let file = directory.path().join("state.db");
        fs::write(&file, fs::read(data("state.db")).unwrap()).unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args([
                "released::kill_9_during_a_conversion_loses_nothing",
                "--exact",
                "--nocapture",
            ])
            .env(FILE, &file)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let line = lines.nth(kill as usize % HISTORIES.len()).unwrap().unwrap();
        std::thread::sleep(Duration::from_micros(random.u64(..5_000)));
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(line.starts_with("writing"), "{line}");
        assert_opens_whole(&file).await;
    }
}

fn format_of(file: &Path) -> i64 {
    let connection = rusqlite::Connection::open(file).unwrap();
    connection
        .query_row("PRAGMA user_version", [], |row| row.get(0))
        .unwrap()
}

/// Compares a store with `state.db` of format 1, and publishes the model of each group.
async fn assert_opens_whole(file: &Path) {
    let release = Release::start(Steering::builder().with_disk(open(file))).await;
    release.assert_histories(true);
    release.assert_decisions();
    // The group `omitted` lacks its secrets until it has a model.
    for group in ["plain", "quarantined", "rolled-back"] {
        let node = Arc::new(Node::new(group));
        let _stream = release
            .steered
            .open(&node, &Peer::default(), Waker::noop().clone())
            .unwrap();
        settle().await;
        release.assert_served(group);
    }

    for (group, _) in HISTORIES {
        release.publish(group, model(group)).await;
        release.assert_served(group);
    }
    release.assert_histories(false);
    release.assert_decisions();
    drop(release);
    settle().await;
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_obeys_a_rollback_and_a_quarantine_of_format_1() {
    let release = Release::start(Steering::builder().with_decisions(decision_store().await)).await;
    for group in ["quarantined", "rolled-back"] {
        release.publish(group, model(group)).await;
        release.assert_served(group);
    }
    release.assert_decisions();
}

fn in_steps(store: MemoryStore) -> SteeringBuilder {
    let step = Step::percent(50).with_soak_time(Duration::from_mins(10));
    Steering::builder()
        .with_decisions(store)
        .with_rollout(RolloutPlan::new([step]))
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_continues_a_rollout_of_format_1() {
    let release = Release::start(in_steps(decision_store().await)).await;
    release.publish("rolling", model("rolled-back")).await;
    let status = release.status("rolling");
    assert_eq!(status.served, ConfigId::of(&model("plain")));
    let rollout = status.rollout.unwrap();
    assert_eq!((rollout.to, rollout.step), (status.model, 1));
    assert_eq!(
        status.events.last().unwrap().kind,
        EventKind::RolloutStarted
    );
}
