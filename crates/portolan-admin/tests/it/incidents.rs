//! Commands and the history after a quarantine, in a shared rollout, and after an absence of all nodes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use axum::body::Body;
use http::Request;
use portolan_admin::{Admin, Commands};
use portolan_cache::SnapshotCache;
use portolan_core::node_hash::NodeCluster;
use portolan_core::well_known::CLUSTER;
use portolan_core::{ResourceError, SnapshotBuilder};
use portolan_resources::{AddTyped as _, build};
use portolan_server::XdsServer;
use portolan_steering::{DiskStore, RolloutPlan, Steering, SteeringBuilder, Step};
use portolan_translator::Publisher;
use portolan_translator::internal::{GroupWatch, PublishLoop};
use portolan_types::envoy::config::cluster::v3::Cluster;
use prost::Message as _;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::bed::{Bed, connect, json};

/// The versions of the clusters `a` and `b`, and then the address of an endpoint, if there is one. Nodes NACK the version `!`.
type Model = &'static str;

#[expect(clippy::ptr_arg, reason = "the key of the groups is a String")]
fn translate(
    model: &Model,
    group: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    for (name, version) in ["a", "b"].into_iter().zip(model.chars()) {
        out.add(&cluster(name, version, group))?;
    }
    out.add(&build::assignment(
        "c",
        model.get(2..).and_then(|it| it.parse().ok()),
    ))?;
    Ok(())
}

pub(crate) fn cluster(name: &str, version: char, group: &str) -> Cluster {
    Cluster {
        alt_stat_name: format!("{version}{group}"),
        ..build::static_cluster(name, [])
    }
}

pub(crate) fn in_steps() -> SteeringBuilder {
    let canary = Step::nodes(|node| node.id().ends_with("canary"));
    let plan = RolloutPlan::new([canary.with_soak_time(Duration::from_secs(10))]);
    Steering::builder().with_rollout(plan).keeping_histories()
}

#[derive(Default)]
pub(crate) struct Nodes {
    tasks: JoinSet<()>,
    /// The version of each cluster of each node.
    versions: Arc<Mutex<BTreeMap<(String, String), char>>>,
}

impl Nodes {
    pub(crate) async fn connect(&mut self, bed: &Bed, group: &str, role: &str) {
        let (id, versions) = (format!("{group}-{role}"), Arc::clone(&self.versions));
        let mut client = connect(&bed.xds, &id, group).await;
        client.subscribe(&CLUSTER, &["*"]);
        self.tasks.spawn(async move {
            while let Ok(Some(response)) = client.responses.message().await {
                let clusters = response.resources.iter().map(|it| {
                    let cluster = Cluster::decode(&*it.resource.as_ref().unwrap().value).unwrap();
                    let version = cluster.alt_stat_name.chars().next().unwrap();
                    ((id.clone(), cluster.name), version)
                });
                let clusters: Vec<_> = clusters.collect();
                if clusters.iter().any(|(_, version)| *version == '!') {
                    client.nack(&response, "cluster a is invalid");
                } else {
                    versions.lock().unwrap().extend(clusters);
                    client.ack(&response);
                }
            }
        });
        sleep(Duration::from_secs(1)).await;
    }

    pub(crate) fn versions(&self) -> String {
        self.versions.lock().unwrap().values().collect()
    }
}

struct Plane {
    bed: Bed,
    publisher: Publisher<Model, String>,
    nodes: Nodes,
}

impl Plane {
    /// Each group has a canary and another node.
    async fn start(steering: SteeringBuilder, model: Model, groups: &[&str]) -> Self {
        let (watch, watched) = GroupWatch::channel();
        let cache =
            SnapshotCache::new(NodeCluster::default()).with_publications(3, SystemTime::now);
        let (snapshots, reader) = cache.with_observer(Arc::new(watch)).split();
        let steered = Arc::new(steering.start(snapshots.clone(), reader));
        let xds = XdsServer::builder(Arc::<_>::clone(&steered) as _).build();
        let (publisher, publish_loop) =
            PublishLoop::builder(translate, Arc::clone(&steered) as _, watched).build();
        publish_loop.spawn();
        let routes = Admin::new(&xds)
            .with_groups(&snapshots)
            .with_steering(steered.steering())
            .with_commands(Commands::for_hook(|_| Ok("ada".to_owned())))
            .routes();
        let mut plane = Self {
            bed: Bed {
                snapshots,
                xds,
                routes,
            },
            publisher,
            nodes: Nodes::default(),
        };
        plane.commit(model, 1).await;
        for group in groups {
            plane.connect(group, "canary").await;
            plane.connect(group, "other").await;
        }
        plane
    }

    async fn connect(&mut self, group: &str, role: &str) {
        self.nodes.connect(&self.bed, group, role).await;
    }

    fn versions(&self) -> String {
        self.nodes.versions()
    }

    async fn commit(&self, model: Model, seconds: u64) {
        self.publisher.publish(model).await.unwrap();
        sleep(Duration::from_secs(seconds)).await;
    }

    async fn try_give(&self, command: &str, body: &Value) -> Value {
        let request = Request::post(format!("/api/v1/commands/{command}"));
        let request = request.header("content-type", "application/json");
        let request = request.body(Body::from(body.to_string())).unwrap();
        json(self.bed.send(request).await).await
    }

    async fn give(&self, command: &str, mut body: Value) -> Value {
        body["reason"] = "test".into();
        let answer = self.try_give(command, &body).await;
        assert!(answer["error"].is_null(), "{answer}");
        sleep(Duration::from_secs(5)).await;
        answer
    }

    /// Like the command line. Returns the preview.
    async fn roll_back(&self) -> Value {
        let preview = json!({ "group": "edge", "dry_run": true });
        let preview = self.give("rollback", preview).await;
        let body = json!({ "group": "edge", "to": preview["to"] });
        self.give("rollback", body).await;
        let progress = self.bed.json("/api/v1/progress?group=edge").await;
        assert_eq!(progress["configuration"], preview["to"]);
        preview
    }

    async fn reached(&self) -> Vec<Value> {
        let history = self.bed.json("/api/v1/groups/edge/history").await;
        let entries = history["entries"].as_array().unwrap().iter();
        entries.map(|it| it["reached"].clone()).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_returns_to_what_the_nodes_had_during_a_quarantine() {
    for steering in [in_steps, Steering::builder] {
        for commits in [&["!2"][..], &["!2", "!3"]] {
            let steering = steering().with_quarantine().with_quorum(2);
            let plane = Plane::start(steering, "11", &["edge"]).await;
            for model in commits {
                plane.commit(model, 60).await;
            }
            let had = plane.versions();
            assert_eq!(had, commits.last().unwrap().replace('!', "1").repeat(2));
            plane.commit("44", 60).await;
            assert_eq!(plane.versions(), "4444");
            assert_eq!(plane.reached().await, vec!["all"; commits.len() + 2]);

            let preview = plane.roll_back().await;
            assert_eq!(plane.versions(), had);
            assert_eq!(preview["warnings"], json!([]));
            assert!(!preview["diff"].to_string().contains("!edge"), "{preview}");
            let status = plane.bed.json("/api/v1/steering/edge").await;
            assert_eq!(status["quarantine"], json!([]));

            plane.commit("55", 5).await;
            plane.give("release", json!({ "group": "edge" })).await;
            sleep(Duration::from_mins(1)).await;
            assert_eq!(plane.versions(), "5555");
            plane.roll_back().await;
            assert_eq!(plane.versions(), had);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_after_the_revert_of_a_quarantined_commit_changes_the_nodes() {
    let steering = in_steps().with_quarantine().with_quorum(2);
    let plane = Plane::start(steering, "11", &["edge"]).await;
    for model in ["!2", "12"] {
        plane.commit(model, 60).await;
    }
    assert_eq!(plane.reached().await, ["all"; 3]);
    plane.roll_back().await;
    assert_eq!(plane.versions(), "1111");
}

#[test]
fn what_the_nodes_had_during_a_quarantine_survives_a_restart() {
    async fn start(store: &Path, model: Model) -> Plane {
        let steering = in_steps().with_quarantine().with_quorum(2);
        let disk = DiskStore::open(store).unwrap();
        Plane::start(steering.with_disk(disk), model, &["edge"]).await
    }
    let directory = tempfile::tempdir().unwrap();
    let store = directory.path().join("store");
    runtime().block_on(async {
        let plane = start(&store, "11").await;
        for model in ["!2", "44"] {
            plane.commit(model, 60).await;
        }
    });
    runtime().block_on(async {
        let plane = start(&store, "44").await;
        sleep(Duration::from_mins(1)).await;
        plane.roll_back().await;
        assert_eq!(plane.versions(), "1212");
    });
}

#[tokio::test(start_paused = true)]
async fn new_nodes_get_a_change_from_before_their_start_and_can_be_rolled_back() {
    let mut plane = Plane::start(in_steps(), "11", &["edge"]).await;
    plane.nodes.tasks.shutdown().await;
    sleep(Duration::from_secs(90)).await;
    plane.commit("22", 2).await;
    plane.connect("edge", "other").await;
    plane.connect("edge", "canary").await;
    // A group without nodes runs no rollout, and these nodes have no earlier configuration to keep.
    assert_eq!(plane.versions(), "2222");
    plane.roll_back().await;
    assert_eq!(plane.versions(), "1111");
}

#[tokio::test(start_paused = true)]
async fn a_preview_counts_all_groups_of_a_shared_rollout() {
    let plane = Plane::start(in_steps(), "11", &["edge", "shop"]).await;
    plane.commit("22", 3).await;
    for (command, versions) in [
        ("cancel-rollout", "11111111"),
        ("release", "22112211"),
        ("complete-rollout", "22222222"),
    ] {
        let report = plane.give(command, json!({ "group": "shop" })).await;
        let names = [0, 1].map(|at| &report["groups"][at]["name"]);
        assert_eq!(names, ["edge", "shop"], "{report}");
        assert_eq!([&report["group_count"], &report["nodes"]], [2, 4]);
        assert_eq!(plane.versions(), versions, "{command}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_stays_in_the_status_without_nodes() {
    let mut plane = Plane::start(in_steps(), "11", &["edge"]).await;
    plane.commit("22", 60).await;
    plane.roll_back().await;
    plane.nodes.tasks.shutdown().await;
    sleep(Duration::from_secs(90)).await;
    assert!(plane.bed.snapshots.groups().is_empty());
    for path in ["/api/v1/fleet?fresh", "/api/v1/groups/edge"] {
        let answer = plane.bed.json(path).await;
        assert_eq!(answer["problems"][0]["cause"], "rollback", "{answer}");
    }
    plane.give("release", json!({ "group": "edge" })).await;
    let group = plane.bed.json("/api/v1/groups/edge").await;
    assert_eq!(group["problems"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn a_group_with_one_configuration_stays_in_the_status_without_nodes() {
    let mut plane = Plane::start(in_steps(), "11", &["edge"]).await;
    let before = plane.bed.json("/api/v1/groups").await;
    plane.nodes.tasks.shutdown().await;
    sleep(Duration::from_secs(90)).await;
    assert!(plane.bed.snapshots.groups().is_empty());
    let groups = plane.bed.json("/api/v1/groups").await;
    for field in ["name", "configuration", "configured_at"] {
        assert_eq!(groups["groups"][0][field], before["groups"][0][field]);
    }
    assert_eq!(plane.bed.json("/api/v1/groups/edge").await["name"], "edge");
    assert_eq!(plane.bed.get("/api/v1/groups/shop").await.status(), 404);
}

#[tokio::test(start_paused = true)]
async fn a_preview_lacks_the_changes_that_stay_quarantined() {
    let steering = in_steps().with_quarantine().with_quorum(2);
    let plane = Plane::start(steering, "11", &["edge"]).await;
    plane.commit("!2", 60).await;
    let groups = plane.bed.json("/api/v1/groups").await;
    let history = plane.bed.json("/api/v1/groups/edge/history").await;
    assert_eq!(
        groups["groups"][0]["configuration"],
        history["entries"][0]["id"]
    );
    let changed = |report: &Value| {
        let changes = report["changes"].as_array().unwrap().iter();
        Value::from_iter(changes.map(|it| it["name"].clone()))
    };
    assert_eq!(changed(&plane.roll_back().await["diff"]), json!(["b"]));

    let path = "/api/v1/groups/edge/history/diff?from=served";
    assert_eq!(changed(&plane.bed.json(path).await), json!(["a", "b"]));
    let banner = plane.bed.json(&format!("{path}&as_sent")).await;
    assert_eq!(changed(&banner), json!(["b"]));
    for (command, versions) in [("release", "1211"), ("complete-rollout", "1212")] {
        let report = plane.give(command, json!({ "group": "edge" })).await;
        assert_eq!(changed(&report["diff"]), json!(["b"]), "{command}");
        assert!(report["warnings"].to_string().contains("stay withheld"));
        assert_eq!(plane.versions(), versions);
    }
}

#[tokio::test(start_paused = true)]
async fn the_release_of_a_quarantine_shows_what_it_sends_during_a_rollback() {
    let steering = in_steps().with_quarantine().with_quorum(2);
    let plane = Plane::start(steering, "11", &["edge"]).await;
    let preview = async || {
        let body = json!({ "group": "edge", "dry_run": true });
        let report = plane.give("release-quarantine", body).await;
        let changes = report["diff"]["changes"].as_array().unwrap();
        assert_eq!(changes.len(), 1, "{report}");
        assert_eq!(changes[0]["fields"][0]["after"], "!edge", "{report}");
        report
    };
    let problem = async || {
        let group = plane.bed.json("/api/v1/groups/edge").await;
        let mut problems = group["problems"].as_array().unwrap().iter();
        problems
            .find(|it| it["cause"] == "quarantine")
            .unwrap()
            .clone()
    };
    plane.commit("!2", 60).await;
    let first = preview().await;
    assert_eq!(first["warnings"], json!([]));
    assert_eq!(
        problem().await["commands"][0]["command"],
        "release-quarantine"
    );

    plane.commit("!3", 5).await;
    let warnings = preview().await["warnings"].to_string();
    assert!(warnings.contains("the canaries of group"), "{warnings}");
    sleep(Duration::from_secs(55)).await;
    assert_eq!(preview().await["expect"], first["expect"]);
    plane.roll_back().await;
    assert!(!problem().await.to_string().contains("no longer"));
    plane.commit("13", 5).await;
    let warnings = preview().await["warnings"].to_string();
    assert!(
        warnings.contains("the source no longer has them"),
        "{warnings}"
    );
    let reverted = problem().await;
    assert!(
        reverted["reason"]
            .to_string()
            .contains("the source no longer has")
    );
    assert!(reverted["commands"][0].is_null(), "{reverted}");

    plane.give("release", json!({ "group": "edge" })).await;
    sleep(Duration::from_mins(1)).await;
    assert_eq!(plane.versions(), "1313");
    plane.commit("1!", 60).await;
    let body = json!({ "group": "edge", "reason": "test", "expect": first["expect"] });
    let answer = plane.try_give("release-quarantine", &body).await;
    assert_eq!(answer["code"], "outdated", "{answer}");
}

#[test]
fn changes_of_endpoints_survive_an_absence_of_all_nodes_and_a_restart() {
    async fn updates(plane: &Plane) -> Vec<Value> {
        let history = plane.bed.json("/api/v1/groups/edge/history").await;
        history["updates"].as_array().unwrap().clone()
    }
    let directory = tempfile::tempdir().unwrap();
    let start = async |model| {
        let disk = DiskStore::open(directory.path().join("store")).unwrap();
        Plane::start(in_steps().with_disk(disk), model, &["edge"]).await
    };
    let before = runtime().block_on(async {
        let mut plane = start("11").await;
        for model in ["11127.0.0.1:1", "11127.0.0.1:2"].repeat(6) {
            plane.commit(model, 2).await;
        }
        let groups = plane.bed.json("/api/v1/groups").await;
        let newest = updates(&plane).await.remove(0);
        assert_eq!(newest["publication"], groups["groups"][0]["publication"]);
        assert_eq!(newest["text"], "the endpoints of \"c\"");
        plane.nodes.tasks.shutdown().await;
        sleep(Duration::from_secs(90)).await;
        plane.commit("11127.0.0.1:3", 2).await;
        plane.connect("edge", "other").await;
        sleep(Duration::from_mins(1)).await;
        updates(&plane).await
    });
    assert_eq!(before.len(), 13, "{before:?}");
    let after = runtime().block_on(async { updates(&start("11127.0.0.1:3").await).await });
    let without_number = |mut update: Value| {
        update["publication"] = 0.into();
        update
    };
    assert_eq!(
        after,
        Vec::from_iter(before.into_iter().map(without_number))
    );
}

fn runtime() -> Runtime {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().start_paused(true).build().unwrap()
}
