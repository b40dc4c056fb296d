//! Metrics, `part_status` and `wait` cannot read the gaps, because they work without these routes. In random histories of edits,
//! failures, NACKs and commands, they agree with the routes and with the nodes. `PORTOLAN_SEEDS=0..500` runs other histories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use portolan_admin::Admin;
use portolan_cache::SnapshotCache;
use portolan_core::SnapshotBuilder;
use portolan_core::node_hash::NodeCluster;
use portolan_resources::AddTyped as _;
use portolan_server::XdsServer;
use portolan_steering::{Steering, Until};
use portolan_translator::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan_translator::{
    BoxError, DeliveryTracker, GroupWatch, PublishLoop, Publisher, WaitScope,
};
use serde_json::Value;
use tokio::time::sleep;

use crate::bed::{Bed, random, seeds};
use crate::incidents::{Nodes, cluster, in_steps};

const VERSIONS: Table<char> = Table::new("versions");
const CLUSTER: Part = Part::new("cluster", part);
const NAMES: [&str; 2] = ["a", "b"];
/// The version with which a part fails. Nodes NACK the version `!`.
const FAILS: char = '?';

fn part(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let version = model.get(VERSIONS, name).filter(|it| **it != FAILS);
    out.add(&cluster(name, *version.ok_or("typo")?, "edge"))?;
    Ok(())
}

struct Plane {
    bed: Bed,
    steering: Steering,
    publisher: Publisher<Tables, String>,
    nodes: Nodes,
    source: [char; 2],
}

impl Plane {
    async fn start(has_steps: bool) -> Self {
        let (watch, watched) = GroupWatch::channel();
        let tracker = Arc::new(DeliveryTracker::new());
        let cache = SnapshotCache::new(NodeCluster::default())
            .with_publications(3, SystemTime::now)
            .with_delivery_sink(Arc::<DeliveryTracker<_>>::clone(&tracker));
        let (snapshots, reader) = cache.with_observer(Arc::new(watch)).split();
        let steering = match has_steps {
            true => in_steps(),
            false => Steering::builder(),
        };
        let steering = steering.with_quarantine().with_quorum(2);
        let steered = Arc::new(steering.start(snapshots.clone(), reader));
        let xds = XdsServer::builder(Arc::<_>::clone(&steered) as _).build();
        let group = |_: &String, model: &Reader, _: &mut SnapshotBuilder| {
            for name in NAMES {
                model.include(CLUSTER, name);
            }
            Ok::<_, BoxError>(())
        };
        let (publisher, publish_loop) =
            PublishLoop::builder(Tracked::new(group), Arc::clone(&steered) as _, watched)
                .with_tracker(tracker)
                .build();
        publish_loop.spawn();
        let routes = Admin::new(&xds)
            .with_groups(&snapshots)
            .with_steering(steered.steering())
            .with_publish_status(publisher.status())
            .routes();
        let mut plane = Self {
            bed: Bed {
                snapshots,
                xds,
                routes,
            },
            steering: steered.steering().clone(),
            publisher,
            nodes: Nodes::default(),
            source: ['0'; 2],
        };
        for at in 0..NAMES.len() {
            plane.edit(at, '0').await;
        }
        for role in ["canary", "other"] {
            plane.nodes.connect(&plane.bed, "edge", role).await;
        }
        plane
    }

    async fn edit(&mut self, at: usize, version: char) {
        self.source[at] = version;
        let edit = |model: &mut Tables| model.insert(VERSIONS, NAMES[at], version);
        self.publisher.edit(edit).await.unwrap();
    }

    /// Returns the causes of the problems. Rollouts and searches have ended.
    async fn check(&self, metrics: &PrometheusHandle) -> Vec<String> {
        sleep(Duration::from_secs(120)).await;
        let fleet = self.bed.json("/api/v1/fleet?fresh").await;
        let problems = fleet["problems"].as_array().unwrap().iter();
        let line = |it: &Value| {
            let cause = it["cause"].as_str().unwrap().to_owned();
            (cause, it["group_count"].to_string())
        };
        let problems: BTreeMap<_, _> = problems.map(line).collect();
        assert_eq!(counted_causes(&metrics.render()), problems, "{fleet}");

        let nacking = fleet["summary"]["nacking"].as_u64().unwrap();
        let is_held = ["rollback", "quarantine", "part_failed"].map(|it| problems.contains_key(it));
        let is_ok = is_held == [false; 3] && fleet["summary"]["latest"] == 2;
        let versions: Vec<_> = self.nodes.versions().chars().collect();
        let mut all_have_source = true;
        for (at, name) in NAMES.into_iter().enumerate() {
            let (status, source) = (self.publisher.part_status(CLUSTER, name), self.source[at]);
            let have = versions.chunks(2).filter(|it| it[at] == source).count();
            let seen = format!("{name}={source} {versions:?} {status:?} {fleet}");
            assert_eq!(status.error.is_some(), source == FAILS, "{seen}");
            assert!(status.error.is_none() || is_held[2], "{seen}");
            assert!(status.error.is_some() || status.acked <= have, "{seen}");
            assert!(status.nacked == 0 || nacking > 0 || is_held[1], "{seen}");
            assert!(status.withheld.is_none() || !is_ok, "{seen}");
            assert!(!is_ok || status.acked == 2, "{seen}");
            // A wait does not include failed and quarantined parts.
            all_have_source &= have == 2 || source == FAILS || (source == '!' && is_held[1]);
        }
        let wait = self
            .publisher
            .wait(WaitScope::all(), Duration::from_secs(1));
        let is_accepted = wait.await.unwrap().is_accepted();
        let seen = format!("{:?} {versions:?} {fleet}", self.source);
        assert!(!is_ok || is_accepted, "{seen}");
        assert!(!is_accepted || (all_have_source && nacking == 0), "{seen}");
        problems.into_keys().collect()
    }
}

/// The number of groups with each cause, unless it is 0.
fn counted_causes(metrics: &str) -> BTreeMap<String, String> {
    let count = |line: &str| {
        let (name, rest) = line.split_once("{cause=\"")?;
        let (cause, count) = rest.split_once("\"} ")?;
        let is_gap = ["portolan_stuck_groups", "portolan_steering_holds"].contains(&name);
        (is_gap && count != "0").then(|| (cause.to_owned(), count.to_owned()))
    };
    metrics.lines().filter_map(count).collect()
}

async fn live(seed: u64, metrics: &PrometheusHandle) -> Vec<String> {
    let (mut plane, mut random) = (Plane::start(seed.is_multiple_of(2)).await, random(seed));
    let mut causes = plane.check(metrics).await;
    for version in ('1'..='9').chain('a'..='c') {
        let (at, step) = (random(2) as usize, random(8));
        println!("seed {seed}: step {step} with {}", NAMES[at]);
        match step {
            0 => plane.edit(at, FAILS).await,
            1 => plane.edit(at, '!').await,
            2 => {
                let history = plane.steering.status("edge").unwrap().history;
                let to = history.last().unwrap().id;
                let rollback = plane.steering.rollback("edge", to, Until::Released);
                rollback.await.unwrap();
            }
            3 => plane.steering.release("edge").await.unwrap(),
            _ => plane.edit(at, version).await,
        }
        causes.extend(plane.check(metrics).await);
    }
    causes
}

#[test]
fn metrics_part_status_and_wait_agree_with_the_problems_and_the_nodes() {
    let mut causes = BTreeSet::new();
    for seed in seeds() {
        let recorder = PrometheusBuilder::new().build_recorder();
        let _recording = metrics::set_default_local_recorder(&recorder);
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().unwrap();
        causes.extend(runtime.block_on(live(seed, &recorder.handle())));
    }
    for cause in ["rollback", "quarantine", "part_failed"] {
        assert!(causes.contains(cause), "no history has {cause}: {causes:?}");
    }
}
