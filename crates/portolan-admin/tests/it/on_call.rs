//! Random histories of commits, commands, restarts and absent nodes. No node gets a configuration that the operator was not shown, and
//! each statement agrees with the nodes. `PORTOLAN_SEEDS=0..500` runs other histories.

use std::collections::BTreeSet;
use std::convert::Infallible;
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
use portolan_steering::{DiskStore, RolloutPlan, Steering, Step};
use portolan_translator::internal::{GroupWatch, PublishLoop};
use portolan_translator::{BoxError, Feed, Follower, ModelSource};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::bed::{Bed, connect, json, random, seeds};

const NODES: usize = 3;

/// Each commit has a version, which names a cluster and labels the configuration.
#[derive(Debug, Default)]
struct World {
    source: u32,
    is_invalid: bool,
    nodes: [Option<u32>; NODES],
    some_had: BTreeSet<u32>,
    all_had: BTreeSet<u32>,
    /// The target of the rollback in effect.
    rolled_back_to: Option<u32>,
    strays: Vec<u32>,
    entries: usize,
    steps: Vec<&'static str>,
    /// The commands that took effect or were refused, to show that the histories reach them.
    outcomes: BTreeSet<String>,
}

#[derive(Clone, Default)]
struct Shared(Arc<Mutex<World>>);

impl Shared {
    fn with<T>(&self, change: impl FnOnce(&mut World) -> T) -> T {
        change(&mut self.0.lock().unwrap())
    }

    fn commit(&self, is_invalid: bool) {
        self.with(|world| (world.source, world.is_invalid) = (world.source + 1, is_invalid));
    }

    #[track_caller]
    fn check(&self, claim: &str, holds: impl FnOnce(&World) -> bool, seen: &Value) {
        self.with(|world| assert!(holds(world), "{claim}: {seen}\n{world:?}"));
    }
}

impl ModelSource for Shared {
    type Model = u32;

    async fn watch(&mut self, feed: &mut Feed<u32>) -> Result<Infallible, BoxError> {
        let mut last = None;
        loop {
            let content = self.with(|it| (!it.is_invalid).then_some(it.source).ok_or("typo"));
            match last.replace(content) == Some(content) {
                true => feed.confirm(),
                false => feed.update(move || content).await,
            }
            sleep(Duration::from_secs(2)).await;
        }
    }
}

fn translate(version: &u32, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    out.add(&build::static_cluster(version.to_string(), []))?;
    out.set_label(CLUSTER, version.to_string());
    Ok(())
}

/// One process of the control plane, with its nodes.
struct Process {
    bed: Bed,
    world: Shared,
    nodes: JoinSet<()>,
    _source: Follower,
}

impl Process {
    async fn start(store: &Path, world: &Shared) -> Self {
        let (watch, groups) = GroupWatch::channel();
        let cache =
            SnapshotCache::new(NodeCluster::default()).with_publications(3, SystemTime::now);
        let (snapshots, reader) = cache.with_observer(Arc::new(watch)).split();
        let canary = Step::nodes(|node| node.id() == "0").with_soak_time(Duration::from_secs(40));
        let steering = Steering::builder()
            .with_rollout(RolloutPlan::new([canary]))
            .with_history(64)
            .with_disk(DiskStore::open(store).unwrap())
            .keeping_histories();
        let steered = Arc::new(steering.start(snapshots.clone(), reader));
        let xds = XdsServer::builder(Arc::<_>::clone(&steered) as _).build();
        let (publisher, publish_loop) =
            PublishLoop::builder(translate, Arc::clone(&steered) as _, groups).build();
        publish_loop.spawn();
        let commands = Commands::for_hook(|_| Ok("ada".to_owned()));
        let admin = Admin::new(&xds)
            .with_groups(&snapshots)
            .with_steering(steered.steering())
            .with_publish_status(publisher.status())
            .with_commands(commands.with_publisher(&publisher, &snapshots));
        let routes = admin.routes();
        let mut process = Self {
            bed: Bed {
                snapshots,
                xds,
                routes,
            },
            world: world.clone(),
            nodes: JoinSet::new(),
            _source: publisher.follow("source", world.clone()),
        };
        sleep(Duration::from_secs(1)).await;
        process.connect().await;
        process
    }

    async fn connect(&mut self) {
        for at in 0..NODES {
            let (mut client, world) = (
                connect(&self.bed.xds, &at.to_string(), "edge").await,
                self.world.clone(),
            );
            client.subscribe(&CLUSTER, &["*"]);
            self.nodes.spawn(async move {
                while let Ok(Some(response)) = client.responses.message().await {
                    client.ack(&response);
                    let Some(cluster) = response.resources.first() else {
                        continue;
                    };
                    let version = cluster.name.parse().unwrap();
                    world.with(|world| {
                        world.nodes[at] = Some(version);
                        world.some_had.insert(version);
                        world
                            .all_had
                            .extend((world.nodes == [Some(version); NODES]).then_some(version));
                        world.strays.extend(
                            world
                                .rolled_back_to
                                .filter(|to| *to != version)
                                .map(|_| version),
                        );
                    });
                }
            });
        }
    }

    async fn post(&self, command: &str, body: &Value) -> Value {
        let request = Request::post(format!("/api/v1/commands/{command}"));
        let request = request.header("content-type", "application/json");
        let request = request.body(Body::from(body.to_string())).unwrap();
        let answer = json(self.bed.send(request).await).await;
        let outcome = format!("{command} {}", answer["code"].as_str().unwrap_or("planned"));
        self.world.with(|world| world.outcomes.insert(outcome));
        answer
    }

    async fn entries(&self) -> Vec<Value> {
        let history = self.bed.json("/api/v1/groups/edge/history").await;
        history["entries"].as_array().unwrap().clone()
    }

    async fn version_of(&self, id: &Value) -> u32 {
        version(
            self.entries()
                .await
                .iter()
                .find(|it| it["id"] == *id)
                .unwrap(),
        )
    }

    async fn roll_back(&self) {
        let preview = self
            .post("rollback", &json!({ "group": "edge", "dry_run": true }))
            .await;
        if preview["error"].is_string() {
            return;
        }
        let to = self.version_of(&preview["to"]).await;
        self.world.check(
            "all nodes had the target",
            |it| it.all_had.contains(&to),
            &preview,
        );
        let body = json!({ "group": "edge", "to": preview["to"], "reason": "test" });
        assert_eq!(self.post("rollback", &body).await["done"], true);
        sleep(Duration::from_secs(5)).await;
        self.world.check(
            "the nodes are rolled back",
            |it| it.nodes == [Some(to); NODES],
            &preview,
        );
        self.world.with(|world| world.rolled_back_to = Some(to));
    }

    /// `meanwhile` is a commit between the preview and the command, which may be invalid.
    async fn send_source(&self, command: &str, meanwhile: Option<bool>) {
        let preview = json!({ "group": "edge", "read_source": true, "dry_run": true });
        let preview = self.post(command, &preview).await;
        if preview["error"].is_string() {
            return;
        }
        let shown = self.version_of(&preview["expect"]).await;
        self.world.check(
            "the preview has the source",
            |it| !it.is_invalid && it.source == shown,
            &preview,
        );
        let body = json!({ "group": "edge", "read_source": true, "expect": preview["expect"], "reason": "test" });
        match meanwhile {
            Some(is_invalid) => self.world.commit(is_invalid),
            None => self.world.with(|world| world.rolled_back_to = None),
        }
        let report = self.post(command, &body).await;
        // A rollout can also end by itself.
        if report["code"] != "nothing_to_do" {
            let is_done = report["done"] == true;
            self.world.check(
                "only a previewed change is sent",
                |_| is_done == meanwhile.is_none(),
                &report,
            );
        }
    }

    async fn leave_and_return(&mut self) {
        self.nodes.shutdown().await;
        sleep(Duration::from_secs(90)).await;
        let entries = self.entries().await;
        self.world.check(
            "the history stays",
            |it| it.entries == entries.len(),
            &entries.clone().into(),
        );
        let groups = self.bed.json("/api/v1/groups").await;
        assert_eq!(groups["groups"][0]["nodes"], 0, "{groups}");
        self.bed.json("/api/v1/groups/edge").await;
        self.connect().await;
    }

    async fn check_statements(&self) {
        // A step can pass between two reads, so the nodes are compared in a calm moment.
        let (fleet, entries, nodes) = loop {
            let before = self.world.with(|world| world.nodes);
            sleep(Duration::from_secs(5)).await;
            let (fleet, entries) = (
                self.bed.json("/api/v1/fleet?fresh").await,
                self.entries().await,
            );
            sleep(Duration::from_millis(100)).await;
            if before == self.world.with(|world| world.nodes) {
                break (fleet, entries, before);
            }
        };
        for (node, has) in fleet["nodes"].as_array().unwrap().iter().zip(nodes) {
            let assigned = &node["assigned"]["configuration"];
            let stated = entries
                .iter()
                .find(|it| it["id"] == *assigned)
                .unwrap_or(&entries[0]);
            self.world.check(
                "a node has what the list states",
                |_| node["state"] == "latest" && has == Some(version(stated)),
                &fleet,
            );
        }
        let has_problem = fleet["problems"]
            .as_array()
            .unwrap()
            .iter()
            .any(|it| it["warning"] == false);
        let is_ok = !has_problem && fleet["summary"]["earlier"] == 0;
        let has_source = |it: &World| !it.is_invalid && it.nodes == [Some(it.source); NODES];
        self.world.check(
            "OK means that all nodes have the source",
            |it| !is_ok || has_source(it),
            &fleet,
        );
        for entry in &entries {
            let (version, reached) = (version(entry), entry["reached"].as_str().unwrap());
            let is_true = |it: &World| {
                it.some_had.contains(&version) == (reached != "none")
                    && (reached != "all" || it.all_had.contains(&version))
            };
            self.world.check(
                "the history states which nodes had an entry",
                is_true,
                entry,
            );
        }
        let is_kept = |it: &World| it.entries <= entries.len() && it.strays.is_empty();
        self.world.check(
            "the history and the rollback last",
            is_kept,
            &entries.len().into(),
        );
        self.world.with(|world| world.entries = entries.len());
    }
}

fn version(entry: &Value) -> u32 {
    entry["label"].as_str().unwrap().parse().unwrap()
}

async fn live(store: &Path, world: &Shared, random: &mut impl FnMut(u64) -> u64) {
    let mut process = Process::start(store, world).await;
    process.check_statements().await;
    for _ in 0..10 {
        let steps = [
            "commit",
            "commit",
            "typo",
            "wait",
            "rollback",
            "release",
            "release",
            "complete-rollout",
            "absence",
        ];
        let step = steps[random(steps.len() as u64) as usize];
        world.with(|world| world.steps.push(step));
        match step {
            "commit" | "typo" => world.commit(step == "typo"),
            "wait" => sleep(Duration::from_secs(45)).await,
            "rollback" => process.roll_back().await,
            "absence" => process.leave_and_return().await,
            command => {
                if random(2) == 0 {
                    world.commit(false);
                }
                let meanwhile = (random(2) == 0).then(|| random(2) == 0);
                process.send_source(command, meanwhile).await;
            }
        }
        process.check_statements().await;
    }
}

#[test]
fn commands_send_only_what_they_showed_and_statements_agree_with_the_nodes() {
    let mut outcomes = BTreeSet::new();
    for seed in seeds(portolan_cases::count(6)) {
        println!("seed {seed}");
        let (directory, world) = (tempfile::tempdir().unwrap(), Shared::default());
        let mut random = random(seed);
        for start in 0..3 {
            let is_invalid = start > 0 && random(2) == 0;
            world.with(|world| world.is_invalid = is_invalid);
            let step = if is_invalid { "invalid start" } else { "start" };
            world.with(|world| {
                (
                    world.steps.push(step),
                    world.outcomes.insert(step.to_owned()),
                )
            });
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().start_paused(true).build().unwrap();
            runtime.block_on(live(&directory.path().join("store"), &world, &mut random));
        }
        world.with(|world| outcomes.append(&mut world.outcomes));
    }
    // A single history need not have each outcome.
    if !portolan_cases::is_full_run() {
        return;
    }
    for outcome in [
        "invalid start",
        "rollback planned",
        "release planned",
        "release outdated",
        "release model_outdated",
        "complete-rollout planned",
    ] {
        assert!(
            outcomes.contains(outcome),
            "no history has {outcome:?}: {outcomes:?}"
        );
    }
}
