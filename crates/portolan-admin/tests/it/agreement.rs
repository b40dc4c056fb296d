//! Metrics, `part_status` and `wait` cannot read the diagnoses, because they work without these routes. In random histories of edits,
//! failures, NACKs and commands, they agree with the routes and with the nodes. `PORTOLAN_SEEDS=0..500` runs other histories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use portolan_admin::Admin;
use portolan_cache::SnapshotCache;
use portolan_core::node_hash::NodeCluster;
use portolan_core::{SnapshotBuilder, well_known};
use portolan_harness::Delta;
use portolan_resources::{AddTyped as _, build};
use portolan_server::XdsServer;
use portolan_steering::{Steering, Until};
use portolan_translator::internal::{DeliveryTracker, GroupWatch, PublishLoop};
use portolan_translator::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan_translator::{BoxError, Publisher, WaitScope};
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::bed::{Bed, connect, random, seeds};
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
        sleep(Duration::from_mins(2)).await;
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
        let is_diagnosis = ["portolan_stuck_groups", "portolan_steering_holds"].contains(&name);
        (is_diagnosis && count != "0").then(|| (cause.to_owned(), count.to_owned()))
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
    for seed in seeds(6) {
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

/// Three resources of each type. A key is the type's word and a letter.
const KINDS: [&str; 5] = ["cluster", "endpoints", "listener", "routes", "secret"];
const RESOURCE: Part = Part::new("resource", resource_part);

fn keys() -> Vec<String> {
    let of_kind = |kind| ["a", "b", "c"].map(|letter| format!("{kind}-{letter}"));
    KINDS.into_iter().flat_map(of_kind).collect()
}

/// Each resource has its version between `<<` and `>>`. Each version of a listener is a TCP proxy to a cluster of its own, so the
/// removal of the previous cluster is delayed for the drain time.
fn resource_part(key: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let version = *model.get(VERSIONS, key).ok_or("typo")?;
    let mark = format!("<<{version}>>");
    match key.split_once('-').ok_or("typo")? {
        ("cluster", _) => {
            let mut cluster = build::static_cluster(key, []);
            cluster.alt_stat_name = mark;
            out.add(&cluster)?;
        }
        ("endpoints", _) => {
            let mut assignment = build::assignment(key, []);
            assignment.named_endpoints.insert(mark, Default::default());
            out.add(&assignment)?;
        }
        ("listener", letter) => {
            let backend = format!("behind-{letter}-{version}");
            let port = u16::from(letter.as_bytes()[0]);
            let mut listener = build::tcp_listener(key, ([127, 0, 0, 1], port).into(), &backend);
            listener.stat_prefix = mark;
            out.add(&listener)?;
            out.add(&build::static_cluster(backend, []))?;
        }
        ("routes", _) => {
            let host = build::virtual_host(mark, ["*"], []);
            out.add(&build::route_configuration(key, [host]))?;
        }
        _ => {
            out.add(&build::tls_certificate(key, mark, "key"))?;
        }
    }
    Ok(())
}

/// The version of each resource that a proxy has applied.
type Applied = Arc<Mutex<BTreeMap<String, char>>>;

/// Answers as Envoy does: it lists the invalid clusters and listeners and applies the others, and stops at any other invalid resource.
async fn run_proxy(mut client: Delta, applied: Applied) {
    while let Ok(Some(response)) = client.responses.message().await {
        let list = match response.type_url.rsplit('.').next() {
            Some("Cluster") => Some(("cluster", ", ")),
            Some("Listener") => Some(("listener", "\n")),
            _ => None,
        };
        let mut errors = Vec::new();
        for resource in &response.resources {
            let Some(body) = &resource.resource else {
                continue;
            };
            let mut windows = body.value.windows(5);
            let mark = windows.find(|bytes| bytes.starts_with(b"<<") && bytes.ends_with(b">>"));
            match mark.map(|bytes| char::from(bytes[2])) {
                Some('!') => errors.push(format!("{}: invalid", resource.name)),
                Some(version) => {
                    _ = applied
                        .lock()
                        .unwrap()
                        .insert(resource.name.clone(), version)
                }
                None => {}
            }
            if list.is_none() && !errors.is_empty() {
                break;
            }
        }
        match list {
            _ if errors.is_empty() => client.ack(&response),
            Some((noun, separator)) => {
                let message = format!("Error adding/updating {noun}(s) {}", errors.join(separator));
                client.nack(&response, &message);
            }
            None => client.nack(&response, "invalid"),
        }
    }
}

/// One proxy with resources of all types.
struct Gateway {
    bed: Bed,
    publisher: Publisher<Tables, String>,
    source: BTreeMap<String, char>,
    applied: Applied,
    proxy: JoinSet<()>,
}

impl Gateway {
    async fn start() -> Self {
        let (watch, watched) = GroupWatch::channel();
        let tracker = Arc::new(DeliveryTracker::new());
        let cache = SnapshotCache::new(NodeCluster::default())
            .with_publications(3, SystemTime::now)
            .with_delivery_sink(Arc::<DeliveryTracker<_>>::clone(&tracker));
        let (snapshots, reader) = cache.with_observer(Arc::new(watch)).split();
        let xds = XdsServer::builder(Arc::new(reader)).build();
        let group = |_: &String, model: &Reader, _: &mut SnapshotBuilder| {
            for key in keys() {
                model.include(RESOURCE, &key);
            }
            Ok::<_, BoxError>(())
        };
        let (publisher, publish_loop) =
            PublishLoop::builder(Tracked::new(group), Arc::new(snapshots.clone()), watched)
                .with_tracker(tracker)
                .build();
        publish_loop.spawn();
        publisher.serve_group(&"edge".to_owned());
        let routes = Admin::new(&xds).with_groups(&snapshots).routes();
        let mut gateway = Self {
            bed: Bed {
                snapshots,
                xds,
                routes,
            },
            publisher,
            source: BTreeMap::new(),
            applied: Applied::default(),
            proxy: JoinSet::new(),
        };
        gateway
            .commit(keys().into_iter().map(|key| (key, '0')))
            .await;

        let mut client = connect(&gateway.bed.xds, "n", "edge").await;
        client.subscribe(&well_known::CLUSTER, &["*"]);
        client.subscribe(
            &well_known::ENDPOINT,
            &["endpoints-a", "endpoints-b", "endpoints-c"],
        );
        client.subscribe(&well_known::LISTENER, &["*"]);
        client.subscribe(&well_known::ROUTE, &["routes-a", "routes-b", "routes-c"]);
        client.subscribe(&well_known::SECRET, &["secret-a", "secret-b", "secret-c"]);
        let applied = Arc::clone(&gateway.applied);
        gateway.proxy.spawn(run_proxy(client, applied));
        gateway
    }

    async fn commit(&mut self, changes: impl IntoIterator<Item = (String, char)>) {
        self.source.extend(changes);
        let edit = |model: &mut Tables| {
            for (key, version) in &self.source {
                model.insert(VERSIONS, key.as_str(), *version);
            }
        };
        self.publisher.edit(edit).await.unwrap();
    }

    /// Returns the kinds of which the proxy rejects several resources, and whether it counts as ACKed during a delayed removal.
    async fn check(&self) -> (Vec<&'static str>, bool) {
        sleep(Duration::from_secs(30)).await;
        let applied = self.applied.lock().unwrap().clone();
        let fleet = self.bed.json("/api/v1/fleet?fresh").await;
        let progress = self.bed.json("/api/v1/progress").await;
        let seen = format!("{:?} {applied:?} {fleet} {progress}", self.source);
        for (key, version) in &self.source {
            let status = self.publisher.part_status(RESOURCE, key);
            let expected = [applied[key] == *version, *version == '!'].map(usize::from);
            assert_eq!(
                [status.acked, status.nacked],
                expected,
                "{key}: {status}; {seen}"
            );
            assert_eq!(status.acked + status.nacked, 1, "{key}: {status}; {seen}");
        }
        let is_nacking = self.source.values().any(|version| *version == '!');
        assert_eq!(fleet["summary"]["nacking"], u8::from(is_nacking), "{seen}");
        assert_eq!(fleet["summary"]["latest"], u8::from(!is_nacking), "{seen}");
        assert_eq!(progress["nacked"]["count"], u8::from(is_nacking), "{seen}");
        assert_eq!(progress["acked"], u8::from(!is_nacking), "{seen}");

        let is_rejected_twice = |kind: &&str| {
            let of_kind = self.source.iter().filter(|(key, _)| key.starts_with(*kind));
            of_kind.filter(|(_, version)| **version == '!').count() > 1
        };
        let mut notes = progress["notes"].as_array().unwrap().iter();
        let awaits_removal = !is_nacking && notes.any(|note| note["kind"] == "removal");
        (
            KINDS.into_iter().filter(is_rejected_twice).collect(),
            awaits_removal,
        )
    }
}

#[tokio::test(start_paused = true)]
async fn part_status_and_progress_agree_with_a_node_that_rejects_several_resources() {
    let mut rejected_twice = BTreeSet::new();
    let mut has_awaited_removal = false;
    for seed in seeds(6) {
        let mut gateway = Gateway::start().await;
        let mut random = random(seed);
        gateway.check().await;
        for version in 'a'..='t' {
            let mut changes = Vec::new();
            let kind = KINDS[random(5) as usize];
            let repairs_all = random(4) == 0;
            for (key, old) in &gateway.source {
                if key.starts_with(kind) && random(4) > 0 {
                    let is_invalid = !repairs_all && random(2) == 0;
                    changes.push((key.clone(), if is_invalid { '!' } else { version }));
                } else if repairs_all && *old == '!' {
                    changes.push((key.clone(), version));
                }
            }
            println!("seed {seed}: {changes:?}");
            gateway.commit(changes).await;
            let (kinds, awaits_removal) = gateway.check().await;
            rejected_twice.extend(kinds);
            has_awaited_removal |= awaits_removal;
        }
    }
    assert_eq!(Vec::from_iter(rejected_twice), KINDS);
    assert!(has_awaited_removal);
}

#[tokio::test(start_paused = true)]
async fn a_part_counts_a_node_that_disconnected_without_it_for_ten_minutes() {
    let mut gateway = Gateway::start().await;
    gateway.check().await;
    gateway.proxy.shutdown().await;
    sleep(Duration::from_secs(1)).await;
    gateway.commit([("secret-a".to_owned(), '1')]).await;
    let status = |key| gateway.publisher.part_status(RESOURCE, key).to_string();
    assert_eq!(
        status("secret-a"),
        "ACKed by 0 of 0 nodes; 1 more disconnected without it"
    );
    assert_eq!(status("secret-b"), "ACKed by 0 of 0 nodes");

    let start = Instant::now();
    let mut watch = gateway.publisher.watch_parts(RESOURCE);
    loop {
        let next = timeout(Duration::from_secs(700), watch.next());
        let (key, status) = next.await.unwrap().unwrap();
        if &*key == "secret-a" && status.disconnected == 0 {
            break;
        }
    }
    assert!(start.elapsed() > Duration::from_secs(590));
}
