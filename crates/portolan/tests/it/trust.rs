//! A new authority that waits for a denial or a rollback, and how the control plane reports it.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::path::Path;
use std::time::Duration;

use portolan::core::well_known::{LISTENER, ROUTE, SECRET};
use portolan::prelude::*;
use portolan::steering::{DiskStore, Steering, Until};
use portolan::tracked::{Part, PartState, Reader, Table, Tables, Tracked};
use portolan::translator::WaitScope;
use portolan_harness::{Authority, Delta};
use tempfile::tempdir;

type Plane = ControlPlane<Tables, String>;

/// The keys are `bundle`, `prefix`, `cluster`, and `spare` for twelve clusters that the guard protects.
const SETTINGS: Table<String> = Table::new("settings");
const BUNDLE: Part = Part::new("bundle", bundle);
const DEADLINE: Duration = Duration::from_secs(10);

fn group(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let setting = |key| model.get(SETTINGS, key).ok_or("a setting is missing");
    let route = build::prefix_route(setting("prefix")?, setting("cluster")?);
    let tls = build::downstream_tls("site").with_client_ca("clients");
    let chain = build::http_filter_chain(&build::http_connection_manager("routes")).with_tls(&tls);
    out.add(&build::listener(
        "mutual",
        ([127, 0, 0, 1], 443).into(),
        [chain],
    ))?;
    out.add(&build::route_configuration(
        "routes",
        [build::virtual_host("all", ["*"], [route])],
    ))?;
    out.add(&build::static_cluster(setting("cluster")?, []))?;
    out.add(&build::watched_tls_certificate("site", "/tls"))?;
    for number in 0..setting("spare")?.parse()? {
        out.add(&build::static_cluster(format!("spare-{number}"), []))?;
    }
    model.include(BUNDLE, "clients");
    Ok(())
}

fn bundle(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let certificates = model.get(SETTINGS, "bundle").ok_or("there is no bundle")?;
    out.add(&build::trusted_ca(name, certificates.clone()))?;
    Ok(())
}

/// Runs one process on the store. Dropping its runtime finishes all writes.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn process(directory: &Path, run: impl AsyncFnOnce(Plane)) {
    let disk = DiskStore::open(directory.join("state.db")).unwrap();
    let steering = Steering::builder().with_disk(disk.with_write_wait(Duration::from_mins(1)));
    let builder = ControlPlane::builder(NodeId::default(), Tracked::new(group));
    let plane = builder.with_steering(steering).start();
    plane.publisher().serve_group(&"edge".to_owned());
    run(plane).await;
}

/// Returns whether the model is published.
async fn publish(plane: &Plane, bundle: &[&str], prefix: &str, cluster: &str, spare: u8) -> bool {
    let edit = |model: &mut Tables| {
        model.insert(SETTINGS, "bundle", bundle.concat());
        model.insert(SETTINGS, "prefix", prefix.to_owned());
        model.insert(SETTINGS, "cluster", cluster.to_owned());
        model.insert(SETTINGS, "spare", spare.to_string());
    };
    plane.edit(edit).await.is_ok()
}

/// Which of the authorities a new client receives.
async fn trusted<const N: usize>(plane: &Plane, authorities: [&str; N]) -> [bool; N] {
    let mut client = Delta::open(plane.xds().ads(), "edge", &[]).await.unwrap();
    client.subscribe(&SECRET, &["clients"]);
    let mut response = client.accept().await.unwrap();
    let bundle = response.resources.remove(0).resource.unwrap().value;
    let text = String::from_utf8_lossy(&bundle);
    authorities.map(|pem| text.contains(pem.trim()))
}

/// Checks that the wait of the new authority shows in the part, in `wait` and in the problems.
async fn assert_reported(plane: &Plane, cause: &str) {
    let mut client = Delta::open(plane.xds().ads(), "edge", &[LISTENER])
        .await
        .unwrap();
    client.subscribe(&ROUTE, &["routes"]);
    client.subscribe(&SECRET, &["clients", "site"]);
    let acks = tokio::spawn(async move { while client.accept().await.is_ok() {} });
    let publisher = plane.publisher();
    let status = publisher
        .wait_for_part(BUNDLE, "clients", DEADLINE)
        .await
        .unwrap();
    assert_eq!(status.state(), PartState::Withheld, "{status}");
    let report = publisher.wait(WaitScope::all(), DEADLINE).await.unwrap();
    assert!(!report.is_accepted(), "{report}");
    let problem = publisher.status().problems().remove(0);
    assert_eq!(problem.cause.name(), cause);
    assert!(
        problem.reason.contains(r#"new authorities of "clients""#),
        "{}",
        problem.reason
    );
    acks.abort();
}

fn authorities() -> [String; 3] {
    [(); 3].map(|()| Authority::default().pem())
}

#[test]
fn a_denied_restriction_withholds_a_new_authority_but_no_revocation_even_after_a_restart() {
    let directory = tempdir().unwrap();
    let [staff, former, partner] = &authorities();
    process(directory.path(), async |plane| {
        assert!(publish(&plane, &[staff, former], "/", "web", 12).await);
    });
    for _ in 0..2 {
        process(directory.path(), async |plane| {
            assert!(!publish(&plane, &[staff, partner], "/public", "web", 0).await);
            assert_eq!(
                trusted(&plane, [staff, former, partner]).await,
                [true, false, false]
            );
            assert_reported(&plane, "mass_deletion").await;
        });
    }
}

#[test]
fn a_denial_reports_a_bundle_that_admits_no_peer() {
    let [staff, partner, _] = &authorities();
    process(tempdir().unwrap().path(), async |plane| {
        let reports_lockout = || {
            let problem = plane.publisher().status().problems().remove(0);
            problem.reason.contains("refuse all peers")
        };
        assert!(publish(&plane, &[staff], "/", "web", 12).await);
        assert!(!publish(&plane, &[staff, partner], "/public", "web", 0).await);
        assert!(!reports_lockout());
        assert!(!publish(&plane, &[partner], "/public", "web", 0).await);
        assert!(reports_lockout());
    });
}

#[test]
fn a_new_authority_passes_a_denied_move() {
    let [staff, partner, _] = &authorities();
    process(tempdir().unwrap().path(), async |plane| {
        assert!(publish(&plane, &[staff], "/", "web", 12).await);
        assert!(!publish(&plane, &[staff, partner], "/", "new", 0).await);
        assert_eq!(trusted(&plane, [staff, partner]).await, [true, true]);
    });
}

#[test]
fn a_new_authority_that_waits_for_a_rollback_is_reported_until_the_release() {
    let [staff, partner, _] = &authorities();
    process(tempdir().unwrap().path(), async |plane| {
        let steering = plane.steering().unwrap();
        assert!(publish(&plane, &[staff], "/", "web", 0).await);
        let open = steering.status("edge").unwrap().model;
        assert!(publish(&plane, &[staff], "/public", "web", 0).await);
        steering
            .rollback("edge", open, Until::Released)
            .await
            .unwrap();
        assert!(publish(&plane, &[staff, partner], "/public", "web", 0).await);
        assert_eq!(trusted(&plane, [staff, partner]).await, [true, false]);
        assert_reported(&plane, "trust_withheld").await;

        steering.release("edge").await.unwrap();
        assert_eq!(trusted(&plane, [staff, partner]).await, [true, true]);
        assert!(plane.publisher().status().problems().is_empty());
    });
}
