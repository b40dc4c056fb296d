//! The trust bundles of nodes that a rollback or a rollout keeps on an older configuration.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use portolan_cache::SnapshotCache;
use portolan_core::node_hash::Constant;
use portolan_core::well_known::{LISTENER, SECRET};
use portolan_core::{Node, Peer, ReportedVersions, Snapshot, SnapshotWriter, Source, View};
use portolan_resources::build::all_setters::*;
use portolan_resources::{AddTyped, build};
use portolan_steering::{
    ConfigId, DecisionStore, MemoryStore, Steering, SteeringBuilder, SteeringError, Until,
};
use tempfile::tempdir;

use crate::bed::{GROUP, Replica};
use crate::disk::on_disk;
use crate::rollout::in_steps;

const AUTHORITIES: [&str; 3] = ["staff", "former", "partner"];

/// The routes behind a listener with mutual TLS.
#[derive(Clone, Copy)]
enum Routes {
    Open,
    Moved,
    Restricted,
}

fn model(routes: Routes, authorities: &[&str]) -> Snapshot {
    let routes = match routes {
        Routes::Open => build::prefix_route("/", "web"),
        Routes::Moved => build::prefix_route("/", "new"),
        Routes::Restricted => build::prefix_route("/public", "web"),
    };
    let host = build::virtual_host("all", ["*"], [routes]);
    let tls = build::downstream_tls("site").with_client_ca("clients");
    let chain = build::http_filter_chain(&build::http_connection_manager("routes")).with_tls(&tls);
    let block = |name| format!("-----BEGIN CERTIFICATE-----\n{name}\n-----END CERTIFICATE-----\n");
    let bundle = String::from_iter(authorities.iter().map(block));
    let mut out = Snapshot::builder();
    out.add(&build::listener(
        "mutual",
        ([127, 0, 0, 1], 443).into(),
        [chain],
    ))
    .unwrap();
    out.add(&build::route_configuration("routes", [host]))
        .unwrap();
    out.add(&build::watched_tls_certificate("site", "/tls"))
        .unwrap();
    out.add(&build::trusted_ca("clients", bundle)).unwrap();
    out.build()
}

/// Unlike [`Replica::start`], this reads the references of Envoy's resources.
fn start(steering: SteeringBuilder) -> Replica {
    let (writer, reader) = SnapshotCache::new(Constant::new(GROUP.to_owned())).split();
    Replica(steering.start(writer, reader))
}

async fn settle() {
    tokio::time::sleep(Duration::from_secs(3)).await;
}

fn connect(replica: &Replica, node: Node) -> Box<dyn View> {
    let waker = Waker::noop().clone();
    let mut view = replica
        .0
        .open(&Arc::new(node), &Peer::default(), waker)
        .unwrap();
    view.request_received(LISTENER.as_str(), ReportedVersions::OfSet(""));
    view
}

/// The authorities that a new node trusts, if it is no canary.
async fn trusted(replica: &Replica) -> Vec<&'static str> {
    let view = connect(replica, Node::new("new"));
    settle().await;
    let publication = view.load().unwrap();
    let bundle = publication
        .snapshot()
        .lookup(&SECRET, "clients")
        .present()
        .unwrap()
        .body();
    let text = String::from_utf8_lossy(&bundle);
    let mut trusted = AUTHORITIES.to_vec();
    trusted.retain(|name| text.contains(name));
    trusted
}

async fn roll_back(replica: &Replica, to: ConfigId) -> Result<(), SteeringError> {
    replica
        .0
        .steering()
        .rollback(GROUP, to, Until::Released)
        .await
}

#[tokio::test(start_paused = true)]
async fn a_rollback_of_a_restriction_withholds_the_new_authority_until_the_release() {
    let replica = start(Steering::builder());
    let open = replica.publish(&model(Routes::Open, &["staff", "former"]));
    replica.publish(&model(Routes::Restricted, &["staff", "former"]));
    replica.publish(&model(Routes::Restricted, &["staff", "partner"]));
    roll_back(&replica, open).await.unwrap();
    assert_eq!(trusted(&replica).await, ["staff"]);
    let reason = replica.status().holds.remove(0).reason;
    assert!(
        reason.contains(r#"the new authorities of "clients" wait"#),
        "{reason}"
    );
    assert_eq!(replica.0.withheld_trust().len(), 1);

    replica.0.steering().release(GROUP).await.unwrap();
    assert_eq!(trusted(&replica).await, ["staff", "partner"]);
    assert!(replica.0.withheld_trust().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_rollout_withholds_the_new_authority_even_if_no_other_remains() {
    let replica = start(in_steps());
    replica.publish(&model(Routes::Open, &["staff"]));
    let canary = connect(
        &replica,
        Node::new("canary").with_metadata("canary", "true"),
    );
    settle().await;
    assert!(canary.load().is_some());
    let newest = model(Routes::Restricted, &["partner"]);
    replica.publish(&newest);
    assert!(trusted(&replica).await.is_empty());
    assert!(canary.load().unwrap().snapshot().same_content(&newest));
    let (_, reason, _) = replica.0.withheld_trust().remove(0);
    assert!(reason.contains("trusts no authority"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_rotation_passes_the_rollback_of_a_move_and_outlasts_a_later_restriction() {
    let replica = start(Steering::builder());
    let open = replica.publish(&model(Routes::Open, &["former"]));
    replica.publish(&model(Routes::Moved, &["former"]));
    roll_back(&replica, open).await.unwrap();
    for bundle in [&["staff", "former"][..], &["staff"]] {
        replica.publish(&model(Routes::Moved, bundle));
        assert_eq!(trusted(&replica).await, bundle);
        assert!(replica.0.withheld_trust().is_empty());
    }
    replica.publish(&model(Routes::Restricted, &["staff", "partner"]));
    assert_eq!(trusted(&replica).await, ["staff"]);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_is_refused_if_no_authority_would_remain() {
    let replica = start(Steering::builder());
    let open = replica.publish(&model(Routes::Open, &["former"]));
    replica.publish(&model(Routes::Restricted, &["staff"]));
    let error = roll_back(&replica, open).await.unwrap_err().to_string();
    assert!(
        error.contains(r#"all authorities of the secret "clients""#),
        "{error}"
    );
    assert_eq!(trusted(&replica).await, ["staff"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_authority_still_waits_after_restarts_without_stored_secrets() {
    let directory = tempdir().unwrap();
    let newest = model(Routes::Restricted, &["staff", "partner"]);
    let mut replica = start(on_disk(&directory));
    let open = replica.publish(&model(Routes::Open, &["former"]));
    replica.publish(&model(Routes::Open, &["staff"]));
    replica.publish(&newest);
    roll_back(&replica, open).await.unwrap();
    for _ in 0..2 {
        settle().await;
        replica = start(on_disk(&directory));
        let stored = replica.0.get(&GROUP.to_owned()).unwrap();
        assert!(
            stored
                .sets()
                .all(|(url, _)| !url.as_str().ends_with("Secret"))
        );
        replica.publish(&newest);
        assert_eq!(trusted(&replica).await, ["staff"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_never_had_the_old_bundle_withholds_the_new_authority() {
    let store = MemoryStore::default();
    let shared = || start(Steering::builder().with_decisions(store.clone()));
    let newest = model(Routes::Restricted, &["staff", "partner"]);
    let first = shared();
    let open = first.publish(&model(Routes::Open, &["staff", "former"]));
    settle().await;
    first.publish(&newest);
    roll_back(&first, open).await.unwrap();
    let second = shared();
    second.publish(&newest);
    assert_eq!(trusted(&second).await, ["staff"]);
}

/// A replica with rollouts, and the view of its canary.
fn start_with_canary(store: &MemoryStore) -> (Replica, Box<dyn View>) {
    let replica = start(in_steps().with_decisions(store.clone()));
    let canary = Node::new("canary").with_metadata("canary", "true");
    let view = connect(&replica, canary);
    (replica, view)
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_knows_a_rotation_that_changed_nothing_else() {
    let store = MemoryStore::default();
    let (first, canary) = start_with_canary(&store);
    for authorities in [&["former"][..], &["former", "staff"], &["staff"]] {
        first.publish(&model(Routes::Open, authorities));
        settle().await;
    }
    drop((first, canary));

    let (second, _canary) = start_with_canary(&store);
    second.publish(&model(Routes::Restricted, &["staff", "partner"]));
    settle().await;
    assert_eq!(trusted(&second).await, ["staff"]);
}

#[tokio::test(start_paused = true)]
async fn replicas_with_different_bundles_stop_writing() {
    let store = MemoryStore::default();
    let _replicas = ["former", "staff"].map(|authority| {
        let (replica, canary) = start_with_canary(&store);
        replica.publish(&model(Routes::Open, &[authority]));
        (replica, canary)
    });
    settle().await;
    let (_, records) = store.list("decisions/").await.unwrap();
    assert_eq!(records.len(), 1);
    settle().await;
    assert_eq!(store.list("decisions/").await.unwrap().1, records);
}
