//! A workload is deleted from the model while its proxy is connected.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::assert_matches;
use std::path::Path;
use std::time::Duration;

use portolan::ControlPlaneBuilder;
use portolan::consistency::Checks;
use portolan::prelude::well_known::{CLUSTER, ROUTE, SECRET};
use portolan::prelude::*;
use portolan::steering::{ConfigId, DiskStore, Steering, Until};
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::translator::{Cause, NoSuchGroup, Outcome};
use portolan_harness::Delta;
use tokio::time::{sleep, timeout};

/// The port of the workload's only cluster.
const WORKLOADS: Table<u16> = Table::new("workloads");
/// The versions of `leaf`, `roots` and `inline`.
const VERSIONS: Table<u8> = Table::new("versions");
/// Present if an unknown workload is an ordinary error.
const FAILS: Table<()> = Table::new("fails");

const LEAF: Part = Part::new("leaf", |_, model, out| {
    let version = model.get(VERSIONS, "leaf").ok_or("no version")?;
    out.add(&build::tls_certificate(
        "leaf",
        "chain",
        format!("key {version}"),
    ))?;
    Ok(())
});

const ROOTS: Part = Part::new("roots", |_, model, out| {
    let version = model.get(VERSIONS, "roots").ok_or("no version")?;
    out.add(&build::trusted_ca("roots", format!("root {version}")))?;
    Ok(())
});

const INLINE: Part = Part::new("inline", |_, model, out| {
    let version = model.get(VERSIONS, "inline").ok_or("no version")?;
    let mut cluster = build::strict_dns_cluster("inline", "localhost", 443);
    cluster.alt_stat_name = format!("-----BEGIN PRIVATE KEY-----{version}");
    out.add(&cluster)?;
    Ok(())
});

#[expect(clippy::ptr_arg, reason = "the key of a group is a `String`")]
fn sidecar(id: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    if model.contains(FAILS, "") && !model.contains(WORKLOADS, id) {
        return Err("there is no such workload".into());
    }
    let port = model.get(WORKLOADS, id).ok_or(NoSuchGroup)?;
    out.add(&build::strict_dns_cluster("app", "localhost", *port))?;
    for part in [LEAF, ROOTS, INLINE] {
        model.include(part, "");
    }
    Ok(())
}

type Plane = ControlPlane<Tables, String>;
type Builder = ControlPlaneBuilder<Tables, NodeId>;

/// The secrets are no real PEM, so the checks must not validate fields.
fn tracked() -> Builder {
    ControlPlane::builder(NodeId::default(), Tracked::new(sidecar)).with_checks(Checks::strict())
}

/// Runs the same functions as a plain translator.
fn plain() -> Builder {
    let inner = Tracked::new(sidecar);
    let translate = move |model: &Tables, id: &String, out: &mut SnapshotBuilder| {
        inner.translate(model, id, out)
    };
    ControlPlane::builder(NodeId::default(), translate).with_checks(Checks::strict())
}

fn steered() -> Builder {
    tracked().with_steering(Steering::builder())
}

fn stored(directory: &Path) -> Builder {
    let disk = DiskStore::open(directory.join("state.db")).unwrap();
    tracked().with_steering(Steering::builder().with_disk(disk).with_stored_secrets())
}

async fn start(builder: Builder) -> Plane {
    let plane = builder.start();
    let edit = plane.edit(|model| {
        model.replace(WORKLOADS, [("a", 80), ("b", 80)]);
        model.replace(VERSIONS, [("leaf", 1), ("roots", 1), ("inline", 1)]);
    });
    edit.await.unwrap();
    plane
}

async fn connect(plane: &Plane, id: &str) -> Delta {
    let client = Delta::open(plane.xds().ads(), id, &[CLUSTER]).await;
    let mut client = client.unwrap();
    client.subscribe(&SECRET, &["leaf", "roots"]);
    client
}

/// The sorted names in the responses until the stream is quiet. A removal starts with `-`.
async fn received(client: &mut Delta) -> Vec<String> {
    let mut names = Vec::new();
    while let Ok(response) = timeout(Duration::from_secs(10), client.accept()).await {
        let response = response.unwrap();
        names.extend(response.resources.into_iter().map(|resource| resource.name));
        names.extend(
            response
                .removed_resources
                .iter()
                .map(|name| format!("-{name}")),
        );
    }
    names.sort();
    names
}

const ALL: [&str; 4] = ["app", "inline", "leaf", "roots"];
const NOTHING: [&str; 0] = [];

async fn renew(plane: &Plane) {
    let versions = [("leaf", 2), ("roots", 2), ("inline", 2)];
    let edit = plane.edit(|model| model.replace(VERSIONS, versions));
    edit.await.unwrap();
}

async fn delete(plane: &Plane) {
    let edit = plane.edit(|model| model.remove(WORKLOADS, "a"));
    edit.await.unwrap();
}

fn causes(plane: &Plane) -> Vec<Cause> {
    let problems = plane.publisher().status().problems();
    problems.iter().map(|problem| problem.cause).collect()
}

#[tokio::test(start_paused = true)]
async fn an_ended_group_sends_nothing_until_the_model_has_it_again() {
    for builder in [plain, tracked, steered] {
        let plane = start(builder()).await;
        let mut old = connect(&plane, "a").await;
        let mut neighbour = connect(&plane, "b").await;
        assert_eq!(received(&mut old).await, ALL);
        assert_eq!(received(&mut neighbour).await, ALL);

        delete(&plane).await;
        let report = plane.publisher().last_report(&"a".to_owned()).unwrap();
        assert_matches!(report.outcome, Outcome::NoSuchGroup);
        assert!(plane.snapshots().get(&"a".to_owned()).is_none());
        renew(&plane).await;
        let mut new = connect(&plane, "a").await;
        assert_eq!(received(&mut neighbour).await, ["inline", "leaf", "roots"]);
        assert_eq!(received(&mut old).await, NOTHING);
        assert_eq!(received(&mut new).await, NOTHING);
        assert_eq!(causes(&plane), [Cause::NoSuchGroup]);
        assert!(
            plane
                .steering()
                .is_none_or(|steering| steering.holds().is_empty())
        );

        let edit = plane.edit(|model| model.insert(WORKLOADS, "a", 80));
        edit.await.unwrap();
        assert_eq!(received(&mut old).await, ["inline", "leaf", "roots"]);
        assert_eq!(received(&mut new).await, ALL);
        assert_eq!(causes(&plane), []);
    }
}

#[tokio::test(start_paused = true)]
async fn an_ended_group_is_a_problem_only_while_it_has_nodes() {
    for leaves_first in [false, true] {
        let plane = start(tracked()).await;
        let mut client = Some(connect(&plane, "a").await);
        assert_eq!(received(client.as_mut().unwrap()).await, ALL);
        if leaves_first {
            client = None;
            sleep(Duration::from_secs(1)).await;
        }
        delete(&plane).await;
        assert_eq!(causes(&plane).is_empty(), leaves_first);
        drop(client);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(causes(&plane), []);
        assert!(plane.snapshots().groups().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_of_a_part_does_not_count_an_ended_group() {
    let plane = start(tracked()).await;
    let mut clients = [connect(&plane, "a").await, connect(&plane, "b").await];
    for client in &mut clients {
        received(client).await;
    }
    delete(&plane).await;
    renew(&plane).await;
    received(&mut clients[1]).await;
    let status = plane.part_status(LEAF, "").to_string();
    assert_eq!(status, "ACKed by 1 of 1 nodes");
}

#[tokio::test(start_paused = true)]
async fn a_validation_fails_for_a_group_that_does_not_exist() {
    let plane = start(tracked()).await;
    let error = plane.validate(Tables::new(), ["a".to_owned()]).await;
    let error = error.unwrap_err().to_string();
    assert!(error.ends_with("the model has no such group"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_group_that_was_deleted_by_mistake_keeps_its_history() {
    let plane = start(steered()).await;
    let mut client = connect(&plane, "a").await;
    received(&mut client).await;
    let good = ConfigId::of(&plane.snapshots().get(&"a".to_owned()).unwrap());
    delete(&plane).await;
    renew(&plane).await;
    let edit = plane.edit(|model| model.insert(WORKLOADS, "a", 81));
    edit.await.unwrap();
    received(&mut client).await;

    let rollback = plane
        .steering()
        .unwrap()
        .rollback("a", good, Until::Released);
    rollback.await.unwrap();
    assert_eq!(received(&mut client).await, ["app", "inline"]);
}

#[tokio::test]
async fn a_restart_without_the_source_does_not_restore_an_ended_group() {
    let directory = tempfile::tempdir().unwrap();
    let plane = start(stored(directory.path())).await;
    for id in ["a", "b"] {
        plane.publisher().serve_group(&id.to_owned());
    }
    plane.publisher().flush().await.unwrap();
    delete(&plane).await;
    // A write that takes long no longer delays the publisher.
    let is_restored = |id: &str| {
        let restarted = stored(directory.path()).start();
        restarted.steering().unwrap().status(id).is_some()
    };
    let only_b_remains = || async {
        portolan_harness::ensure(
            !is_restored("a") && is_restored("b"),
            "the disk has other groups",
        )
    };
    let wait = portolan_harness::eventually("the write", Duration::from_mins(1), only_b_remains);
    wait.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_function_fails_gets_new_roots_but_no_private_key() {
    for builder in [tracked, steered] {
        let plane = start(builder()).await;
        let mut client = connect(&plane, "a").await;
        assert_eq!(received(&mut client).await, ALL);
        plane
            .edit(|model| model.insert(FAILS, "", ()))
            .await
            .unwrap();
        delete(&plane).await;
        renew(&plane).await;
        assert_eq!(received(&mut client).await, ["roots"]);
        let problem = plane.publisher().status().problems().remove(0);
        assert!(problem.reason.contains("no new private key"), "{problem:?}");
        assert_eq!(problem.withheld.unwrap().to_string(), "1 (leaf)");

        let edit = plane.edit(|model| model.insert(WORKLOADS, "a", 80));
        edit.await.unwrap();
        assert_eq!(received(&mut client).await, ["inline", "leaf"]);
    }
}

/// An edit of a route configuration alone needs no search for holds in a healthy group.
#[tokio::test(start_paused = true)]
async fn a_group_whose_function_fails_gets_no_private_key_in_its_routes() {
    const ROUTES: Part = Part::new("routes", |_, model, out| {
        let version = model.get(VERSIONS, "routes").unwrap_or(&1);
        let route =
            build::direct_response("/", 200, format!("-----BEGIN PRIVATE KEY-----{version}"));
        let host = build::virtual_host("any", ["*"], [route]);
        out.add(&build::route_configuration("routes", [host]))?;
        Ok(())
    });
    let with_routes = |id: &String, model: &Reader, out: &mut SnapshotBuilder| {
        model.include(ROUTES, "");
        sidecar(id, model, out)
    };
    let plane = start(ControlPlane::builder(
        NodeId::default(),
        Tracked::new(with_routes),
    ))
    .await;
    let mut client = connect(&plane, "a").await;
    client.subscribe(&ROUTE, &["routes"]);
    assert!(received(&mut client).await.contains(&"routes".to_owned()));
    let edit = plane.edit(|model| model.insert(FAILS, "", ()));
    edit.await.unwrap();
    delete(&plane).await;

    let edit = plane.edit(|model| model.insert(VERSIONS, "routes", 2));
    edit.await.unwrap();
    assert_eq!(received(&mut client).await, NOTHING);

    let edit = plane.edit(|model| model.insert(WORKLOADS, "a", 80));
    edit.await.unwrap();
    assert_eq!(received(&mut client).await, ["routes"]);
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_function_fails_ends_after_the_linger_time() {
    for builder in [plain, tracked, steered] {
        let plane = start(builder()).await;
        let mut client = connect(&plane, "a").await;
        assert_eq!(received(&mut client).await, ALL);
        plane
            .edit(|model| model.insert(FAILS, "", ()))
            .await
            .unwrap();
        // The error of a plain translator fails the edit.
        let _ = plane.edit(|model| model.remove(WORKLOADS, "a")).await;
        drop(client);
        sleep(Duration::from_secs(30)).await;
        assert_eq!(received(&mut connect(&plane, "a").await).await, ALL);
        sleep(Duration::from_secs(61)).await;
        assert_eq!(received(&mut connect(&plane, "a").await).await, NOTHING);
    }
}
