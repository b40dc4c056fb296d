//! Commands and the status after replicas were replaced by ones with empty stores.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use http::Request;
use portolan_admin::{Admin, Commands, Replica, Token};
use portolan_cache::SnapshotCache;
use portolan_core::node_hash::NodeCluster;
use portolan_core::{Snapshot, SnapshotWriter as _};
use portolan_resources::{AddTyped as _, build};
use portolan_server::XdsServer;
use portolan_steering::{
    ConfigId, GroupStatus, MemoryStore, Revision, RolloutPlan, Sharing, SteeredCache, Steering,
    Step,
};
use portolan_types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::time::sleep;

use crate::bed::{Bed, json};

const TOKEN: &str = "the-token-of-the-operators";

fn model(cluster: &str) -> Snapshot {
    let endpoints = ClusterLoadAssignment {
        cluster_name: cluster.to_owned(),
        ..ClusterLoadAssignment::default()
    };
    let mut snapshot = Snapshot::builder();
    snapshot
        .add(&build::eds_cluster(cluster))
        .unwrap()
        .add(&endpoints)
        .unwrap();
    snapshot.build()
}

fn id(cluster: &str) -> ConfigId {
    ConfigId::of(&model(cluster))
}

struct Deployment {
    store: MemoryStore,
    pages: Arc<Mutex<Vec<Replica>>>,
    groups: Vec<String>,
    sharing: Sharing,
}

struct Pod {
    bed: Bed,
    cache: Arc<SteeredCache<NodeCluster>>,
}

impl Deployment {
    fn new(groups: usize, sharing: Sharing) -> Self {
        Self {
            store: MemoryStore::default(),
            pages: Arc::default(),
            groups: (0..groups)
                .map(|number| format!("edge /{number}"))
                .collect(),
            sharing,
        }
    }

    /// A replica without a listed page.
    async fn start_unlisted(&self, name: &str, cluster: &str) -> Pod {
        let (snapshots, reader) = SnapshotCache::new(NodeCluster::default()).split();
        let steering = Steering::builder()
            .with_decisions(self.store.clone())
            .with_sharing(self.sharing)
            .with_rollout(RolloutPlan::new([Step::percent(50)]));
        let cache = Arc::new(steering.start(snapshots.clone(), reader));
        let xds = XdsServer::builder(Arc::<_>::clone(&cache) as _).build();
        let pages = Arc::clone(&self.pages);
        let routes = Admin::new(&xds)
            .with_replica(name)
            .with_replicas(move || pages.lock().unwrap().clone())
            .with_steering(cache.steering())
            .with_commands(Commands::for_token(Token::new(TOKEN).unwrap()))
            .routes();
        let bed = Bed {
            snapshots,
            xds,
            routes,
        };
        let pod = Pod { bed, cache };
        self.publish(&pod, cluster).await;
        pod
    }

    async fn start(&self, name: &str, cluster: &str) -> Pod {
        let pod = self.start_unlisted(name, cluster).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.list(name, listener.local_addr().unwrap());
        crate::bed::serve(listener, pod.bed.routes.clone());
        pod
    }

    fn list(&self, name: &str, address: std::net::SocketAddr) {
        let page = Replica::new(name, format!("http://{address}")).unwrap();
        self.pages.lock().unwrap().push(page);
    }

    async fn publish(&self, pod: &Pod, cluster: &str) {
        let snapshot = model(cluster);
        for group in &self.groups {
            let _ = pod.cache.set(group, snapshot.clone());
        }
        self.sync(pod).await;
    }

    /// A command without an effect still exchanges the decisions with the store.
    async fn sync(&self, pod: &Pod) {
        for group in &self.groups {
            pod.cache
                .steering()
                .release_quarantine(group)
                .await
                .unwrap();
        }
    }

    /// A replica that has stopped since has gone from `good` to `bad`, and has got these commands for all groups.
    async fn after(self, commands: &[&str]) -> Self {
        let pod = self.start_unlisted("old", "good").await;
        let steering = pod.cache.steering();
        let served = self
            .groups
            .iter()
            .filter_map(|group| steering.placement(group)?.since);
        let good_time = Revision::Time(served.max().unwrap() + Duration::from_millis(2));
        sleep(Duration::from_millis(5)).await;
        self.publish(&pod, "bad").await;
        for command in commands {
            if *command == "rollback" {
                pod.cache
                    .steering()
                    .rollback_fleet(good_time.clone())
                    .await
                    .unwrap();
            } else {
                let report = pod.command(command, json!({ "all": true })).await;
                assert_eq!(report["done"], true, "{report}");
            }
        }
        self.sync(&pod).await;
        self
    }
}

impl Pod {
    async fn command(&self, name: &str, mut arguments: Value) -> Value {
        arguments["author"] = "ana".into();
        arguments["reason"] = "the incident".into();
        let request = Request::post(format!("/api/v1/commands/{name}"))
            .header("authorization", format!("Bearer {TOKEN}"))
            .header("content-type", "application/json")
            .body(Body::from(arguments.to_string()));
        json(self.bed.send(request.unwrap()).await).await
    }

    /// Checks that the preview names this version, and that all groups then head for it.
    async fn release(&self, mut arguments: Value, cluster: &str) {
        let sent = id(cluster);
        arguments["dry_run"] = true.into();
        let preview = self.command("release", arguments.clone()).await;
        assert_eq!(preview["expect"], sent.to_string(), "{preview}");
        for group in preview["groups"].as_array().unwrap() {
            let effect = group["effect"].as_str().unwrap();
            assert!(
                effect.starts_with(&format!("gets the model {sent}")),
                "{effect}"
            );
        }
        arguments["dry_run"] = false.into();
        arguments["expect"] = preview["expect"].clone();
        let report = self.command("release", arguments).await;
        assert_eq!(report["done"], true, "{report}");
        for status in self.cache.steering().statuses() {
            assert!(status.rollback.is_none(), "{status:?}");
            let target = status
                .rollout
                .as_ref()
                .map_or(status.served, |rollout| rollout.to);
            assert_eq!(target, sent, "{status:?}");
        }
    }
}

fn rollouts_of_bad(status: &GroupStatus) -> usize {
    let start = format!("rollout of {} started", id("bad"));
    status
        .events
        .iter()
        .filter(|event| event.text.contains(&start))
        .count()
}

#[tokio::test]
async fn the_release_of_a_reverted_group_keeps_the_release_of_the_fleet_from_repeating_the_change()
{
    for sharing in [Sharing::Never, Sharing::AllGroups] {
        let deployment = Deployment::new(1, sharing)
            .after(&["complete-rollout", "rollback"])
            .await;
        let pod = deployment.start("a", "good").await;
        let preview = pod
            .command("release", json!({ "all": true, "dry_run": true }))
            .await;
        assert_eq!(preview["expect"], id("bad").to_string(), "{preview}");
        let warnings = preview["warnings"].to_string();
        assert!(warnings.contains("for that group first"), "{warnings}");

        pod.release(json!({ "group": "edge /0" }), "good").await;
        let report = pod.command("release", json!({ "all": true })).await;
        assert_eq!(report["done"], true, "{report}");
        for status in pod.cache.steering().statuses() {
            assert_eq!(rollouts_of_bad(&status), 1, "{status:?}");
        }
    }
}

#[tokio::test]
async fn a_release_of_the_fleet_on_a_stale_replica_previews_and_sends_the_recorded_model() {
    for (stale, newest) in [("good", "bad"), ("bad", "corrected"), ("bad", "good")] {
        let deployment = Deployment::new(1, Sharing::Never)
            .after(&["complete-rollout", "rollback"])
            .await;
        let current = deployment.start("a", "bad").await;
        deployment.publish(&current, newest).await;
        let stale = deployment.start("b", stale).await;
        stale.release(json!({ "all": true }), newest).await;
    }
}

#[tokio::test]
async fn a_release_of_the_fleet_sends_the_model_of_a_stopped_replica() {
    for (stale, newest) in [("good", "bad"), ("good", "corrected"), ("bad", "corrected")] {
        let deployment = Deployment::new(1, Sharing::Never)
            .after(&["complete-rollout", "rollback"])
            .await;
        let stopped = deployment.start_unlisted("a", "bad").await;
        deployment.publish(&stopped, newest).await;
        drop(stopped);
        let stale = deployment.start("b", stale).await;
        stale.release(json!({ "all": true }), newest).await;
    }
}

#[tokio::test]
async fn the_status_only_says_that_replicas_differ_if_they_do() {
    for (other, title) in [
        ("good", "All running replicas have an earlier model"),
        ("bad", "Replicas have different models"),
    ] {
        let deployment = Deployment::new(2, Sharing::Never)
            .after(&["complete-rollout"])
            .await;
        let pod = deployment.start("a", "good").await;
        deployment.start("b", other).await;
        let fleet = pod.bed.json("/api/v1/fleet").await;
        let problems = fleet["problems"].as_array().unwrap();
        assert_eq!(
            Vec::from_iter(problems.iter().map(|problem| &problem["title"])),
            [title]
        );
        let progress = pod.bed.json("/api/v1/progress").await;
        assert_eq!(progress["counted_replicas"], json!(["a", "b"]));
    }
}

#[tokio::test]
async fn the_preview_of_a_rollback_warns_of_endpoints_that_only_the_store_has() {
    let deployment = Deployment::new(1, Sharing::Never)
        .after(&["complete-rollout"])
        .await;
    for (cluster, is_warned) in [("bad", true), ("good", false)] {
        let pod = deployment.start(cluster, cluster).await;
        let arguments = json!({ "group": "edge /0", "to": id("good"), "dry_run": true });
        let preview = pod.command("rollback", arguments).await;
        assert_eq!(preview["to"], id("good").to_string(), "{preview}");
        assert_eq!(
            preview["warnings"]
                .to_string()
                .contains("may be retired: 1"),
            is_warned,
            "{preview}"
        );
    }
}
