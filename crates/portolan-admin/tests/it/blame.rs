//! The change that the routes blame for a NACK or for a cluster without endpoints, and the rollback that they suggest.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use portolan_admin::Admin;
use portolan_cache::SnapshotCache;
use portolan_core::node_hash::NodeCluster;
use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{ResourceBuilder, Snapshot, SnapshotWriter as _, TypeUrl};
use portolan_resources::{AddTyped as _, TypedResource as _, build};
use portolan_server::XdsServer;
use portolan_steering::{ConfigId, RolloutPlan, SteeredCache, Steering, SteeringBuilder, Step};
use portolan_types::envoy::config::cluster::v3::Cluster;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::bed::{Bed, connect};

const HISTORY: &str = "/api/v1/groups/edge/history";

/// The message with which a node NACKs each response of a type.
#[derive(Clone, Default)]
struct Errors(Arc<Mutex<HashMap<String, String>>>);

impl Errors {
    fn set(&self, url: &TypeUrl, message: &str) {
        let mut errors = self.0.lock().unwrap();
        errors.insert(url.to_string(), message.to_owned());
    }
}

struct Plane {
    bed: Bed,
    cache: Arc<SteeredCache<NodeCluster>>,
}

impl Plane {
    fn start(steering: SteeringBuilder) -> Self {
        let cache = SnapshotCache::new(NodeCluster::default());
        let (snapshots, reader) = cache.with_publications(8, SystemTime::now).split();
        let cache = Arc::new(steering.start(snapshots.clone(), reader));
        let xds = XdsServer::builder(Arc::<_>::clone(&cache) as _).build();
        let admin = Admin::new(&xds).with_groups(&snapshots);
        let routes = admin.with_steering(cache.steering()).routes();
        let bed = Bed {
            snapshots,
            xds,
            routes,
        };
        Self { bed, cache }
    }

    /// Returns the ID of the configuration.
    fn publish(&self, port: u16, prefix: &str) -> Value {
        let host = build::virtual_host("all", ["*"], [build::prefix_route(prefix, "web")]);
        let mut snapshot = Snapshot::builder();
        let listener = build::http_listener("l", ([127, 0, 0, 1], port).into(), "r");
        snapshot.add(&listener).unwrap();
        snapshot
            .add(&build::route_configuration("r", [host]))
            .unwrap();
        let snapshot = snapshot.build();
        let id = json!(ConfigId::of(&snapshot));
        let _ = self.cache.set(&"edge".to_owned(), snapshot);
        id
    }

    async fn join(&self, node: &str) -> Errors {
        let mut client = connect(&self.bed.xds, node, "edge").await;
        for (url, name) in [(LISTENER, "*"), (ROUTE, "r")] {
            client.subscribe(&url, &[name]);
            client.accept().await.unwrap();
        }
        let errors = Errors::default();
        let own = errors.clone();
        tokio::spawn(async move {
            while let Ok(response) = client.next().await {
                let error = own.0.lock().unwrap().get(&response.type_url).cloned();
                client.answer(&response, error.as_deref());
            }
        });
        errors
    }

    /// Waits until steering has recorded the ACKs of the newest configuration.
    async fn acked(&self) {
        let is_acked = |history: &Value| history["entries"][0]["reached"] == "all";
        self.bed.json_when(HISTORY, is_acked).await;
    }

    /// The history once steering has recorded an ACK and a NACK of the newest configuration.
    async fn answered_both_ways(&self) -> Value {
        let has_both = |history: &Value| {
            let newest = &history["entries"][0];
            newest["reached"] == "some" && newest["was_nacked"] == true
        };
        self.bed.json_when(HISTORY, has_both).await;
        // A response reads its NACKs before its entries, so only the next one is sure to have them.
        self.bed.json(HISTORY).await
    }

    /// The history once its newest NACK has this message.
    async fn nacked(&self, message: &str) -> Value {
        let has_message = |history: &Value| {
            let reason = history["nacks"][0]["reasons"][0]["reason"].as_str();
            reason.is_some_and(|reason| reason.ends_with(message))
                && history["entries"][0]["was_nacked"] == true
        };
        self.bed.json_when(HISTORY, has_message).await
    }
}

#[tokio::test]
async fn a_nack_is_blamed_on_the_edit_that_first_caused_its_message() {
    let plane = Plane::start(Steering::builder());
    let good = plane.publish(80, "/");
    let errors = plane.join("n").await;
    plane.acked().await;
    let mut edits = Vec::new();
    for (message, culprit) in [
        ("routes[0]: file a is missing", 0),
        ("routes[1]: file a is missing", 0),
        ("file b is missing", 2),
        // The second fault had only hidden the first one.
        ("routes[2]: file a is missing", 0),
        ("match { prefix: \"/4\" }: invalid", 4),
        ("match { prefix: \"/5\" }: invalid", 4),
    ] {
        errors.set(&ROUTE, message);
        edits.push(plane.publish(80, &format!("/{}", edits.len())));
        let nack = &plane.nacked(message).await["nacks"][0];
        assert_eq!(nack["changed_in"]["id"], edits[culprit], "{message}");
        let first = if culprit > 0 { &edits[0] } else { &Value::Null };
        assert_eq!(&nack["first_changed_in"]["id"], first, "{message}");
        assert_eq!(nack["other_changes"], edits.len() - 1, "{message}");
        assert_eq!(nack["accepted"], good, "{message}");
    }
}

#[tokio::test]
async fn the_rollback_for_a_nack_skips_a_configuration_with_a_nack_of_another_type() {
    let plane = Plane::start(Steering::builder());
    let good = plane.publish(80, "/");
    let errors = plane.join("n").await;
    plane.acked().await;
    errors.set(&LISTENER, "port in use");
    let listener_edit = plane.publish(81, "/");
    plane.nacked("port in use").await;
    errors.set(&ROUTE, "bad route");
    let route_edit = plane.publish(81, "/bad");
    let history = plane.nacked("bad route").await;
    for (position, edit) in [route_edit, listener_edit].iter().enumerate() {
        assert_eq!(&history["nacks"][position]["changed_in"]["id"], edit);
        assert_eq!(history["nacks"][position]["accepted"], good);
    }
}

#[tokio::test]
async fn no_rollback_is_suggested_that_would_undo_later_edits_which_other_nodes_run() {
    let plane = Plane::start(Steering::builder());
    let good = plane.publish(80, "/");
    plane.join("healthy").await;
    let errors = plane.join("faulty").await;
    plane.acked().await;
    errors.set(&ROUTE, "missing file");
    plane.publish(80, "/page");
    let first = &plane.answered_both_ways().await["nacks"][0];
    assert_eq!(first["accepted"], good);
    plane.publish(80, "/blocked");
    let later = &plane.answered_both_ways().await["nacks"][0];
    assert_eq!(later["changed_in"], first["changed_in"]);
    assert_eq!(later["accepted"], Value::Null);
}

#[tokio::test]
async fn a_nacked_configuration_is_not_suggested_for_a_node_that_has_connected_since() {
    let plane = Plane::start(Steering::builder());
    plane.publish(80, "/");
    plane.join("healthy").await;
    plane.acked().await;
    for prefix in ["/page", "/later"] {
        plane.publish(80, prefix);
        sleep(Duration::from_millis(2)).await;
        // The node restarts after each edit, and its stream ends with the iteration.
        let mut client = connect(&plane.bed.xds, &format!("faulty{prefix}"), "edge").await;
        client.subscribe(&ROUTE, &["r"]);
        let response = client.next().await.unwrap();
        client.nack(&response, prefix);
        plane.answered_both_ways().await;
        let is_only_nack = |history: &Value| {
            let nack = &history["nacks"][0];
            nack["node_count"] == 1
                && nack["reasons"][0]["nodes"][0] == format!("faulty{prefix}")
                && nack["resources"] == json!(["r"])
        };
        let history = plane.bed.json_when(HISTORY, is_only_nack).await;
        let before = &history["entries"][1];
        let expected = if prefix == "/page" {
            &before["id"]
        } else {
            &Value::Null
        };
        assert_eq!(&history["nacks"][0]["accepted"], expected, "{history}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollout_that_completes_below_the_quorum_of_nacks_leaves_a_warning() {
    let plan = RolloutPlan::new([Step::percent(100).with_soak_time(Duration::from_secs(1))]);
    let plane = Plane::start(Steering::builder().with_rollout(plan));
    plane.publish(80, "/");
    plane.join("a").await;
    let errors = [plane.join("b").await, plane.join("c").await];
    let warnings = async || {
        sleep(Duration::from_secs(15)).await;
        let mut warnings = Vec::new();
        for path in ["/api/v1/fleet", "/api/v1/groups/edge"] {
            let answer = plane.bed.json(path).await;
            let problems = answer["problems"].as_array().unwrap().iter();
            warnings.extend(
                problems
                    .filter(|it| it["cause"] == "nacked_rollout")
                    .cloned(),
            );
        }
        warnings
    };
    plane.publish(80, "/good");
    assert!(warnings().await.is_empty());
    for node in &errors {
        node.set(&ROUTE, "bad route");
    }
    let bad = plane.publish(80, "/bad");
    let [of_fleet, of_group] = &warnings().await[..] else {
        panic!("{}", plane.bed.json("/api/v1/steering/edge").await);
    };
    assert_eq!(of_fleet, of_group);
    assert!(
        of_fleet["reason"]
            .as_str()
            .unwrap()
            .contains(bad.as_str().unwrap())
    );
    // A rollback without a target can return to another NACKed configuration.
    assert_eq!(of_fleet["commands"], json!([]));
    for node in &errors {
        node.0.lock().unwrap().clear();
    }
    plane.publish(80, "/repaired");
    assert!(warnings().await.is_empty());
}

/// EDS clusters, each with the port of its endpoint or with 0 for none, and routes to some of them.
fn services(clusters: &[(&str, u16)], used: &[&str]) -> Vec<ResourceBuilder> {
    let routes = used
        .iter()
        .map(|name| build::prefix_route(format!("/{name}"), *name));
    let host = build::virtual_host("all", ["*"], routes);
    let mut resources = vec![build::route_configuration("r", [host]).to_resource()];
    for &(name, port) in clusters {
        let endpoint = (port > 0).then(|| SocketAddr::from(([127, 0, 0, 1], port)));
        resources.push(build::eds_cluster(name).to_resource());
        resources.push(build::assignment(name, endpoint).to_resource());
    }
    resources
}

#[tokio::test]
async fn only_used_clusters_without_endpoints_are_a_warning_of_the_fleet_and_their_group() {
    let bed = Bed::new();
    let used = ["eds", "static", "full", "drop"];
    let mut resources = services(&[("eds", 0), ("unused", 0), ("full", 80)], &used);
    resources.push(build::static_cluster("static", []).to_resource());
    let drop = Cluster {
        name: "drop".to_owned(),
        ..Cluster::default()
    };
    resources.push(drop.to_resource());
    bed.publish("edge", resources);
    bed.publish("healthy", services(&[("eds", 80), ("unused", 0)], &["eds"]));
    let problems = bed.json("/api/v1/fleet").await["problems"].clone();
    let reason = r#"the clusters "eds", "static" are in use, but have no endpoints"#;
    assert_eq!(problems[0]["reason"], reason);
    assert_eq!(problems[0]["groups"], json!(["edge"]));
    assert_eq!(problems[0]["warning"], true);
    assert_eq!(bed.json("/api/v1/groups/edge").await["problems"], problems);
    let groups = &bed.json("/api/v1/groups").await["groups"];
    assert_eq!(groups[0]["problem"], "A cluster has no endpoints");
    assert_eq!(groups[1]["problem"], Value::Null);
}

#[tokio::test]
async fn a_cluster_without_endpoints_is_blamed_on_the_publication_that_emptied_or_first_used_it() {
    let bed = Bed::new();
    let publish = async |ports: [u16; 3], used: &[&str]| {
        let clusters = Vec::from_iter(["a", "b", "c"].into_iter().zip(ports));
        bed.publish("edge", services(&clusters, used));
        bed.json("/api/v1/groups/edge").await["problems"][0].clone()
    };
    assert_eq!(publish([1, 0, 1], &["a"]).await, Value::Null);
    let first = publish([0, 0, 1], &["a"]).await;
    assert_eq!(first["publication"], 2);
    // The bed stores only three publications.
    for port in 2..6 {
        assert_eq!(publish([0, 0, port], &["c", "a"]).await, first);
    }
    let second = publish([0, 0, 1], &["a", "b"]).await;
    assert_eq!(second["publication"], 7);
    assert!(second["reason"].as_str().unwrap().contains(r#""b", "a""#));
    assert_eq!(publish([1, 1, 1], &["a", "b"]).await, Value::Null);
}

#[tokio::test]
async fn a_cluster_that_was_emptied_before_the_stored_publications_keeps_its_age() {
    let plane = Plane::start(Steering::builder());
    let publish = async |api: u16, web: u16| {
        let mut snapshot = Snapshot::builder();
        let listener = build::http_listener("l", ([127, 0, 0, 1], 80).into(), "r");
        snapshot.add(&listener).unwrap();
        for resource in services(&[("api", api), ("web", web)], &["api", "web"]) {
            snapshot.insert(resource).unwrap();
        }
        let _ = plane.cache.set(&"edge".to_owned(), snapshot.build());
        sleep(Duration::from_millis(10)).await;
    };
    publish(1, 1).await;
    plane.join("n").await;
    let before = SystemTime::now();
    sleep(Duration::from_millis(10)).await;
    publish(0, 1).await;
    let after = SystemTime::now();
    for port in 2..14 {
        publish(0, port).await;
    }
    let problem = &plane.bed.json("/api/v1/groups/edge").await["problems"][0];
    assert_eq!(problem["publication"], Value::Null);
    let since = humantime::parse_rfc3339(problem["since"].as_str().unwrap()).unwrap();
    assert!((before..after).contains(&since), "{problem}");
}
