//! Runs the code of `docs/guide/lifecycle.md` against clients. `guide.rs` compares the snippets with the page.

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use portolan::prelude::*;
use portolan_harness::{Delta, connect};

const TOO_LONG: Duration = Duration::from_secs(30);

/// The model is the number of clusters.
#[allow(clippy::ptr_arg, reason = "the group key is a `String`")]
fn translate(clusters: &usize, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    for number in 0..*clusters {
        out.add(&build::static_cluster(format!("web-{number}"), []))?;
    }
    Ok(())
}

fn spawn_server(xds: &XdsServer, incoming: Incoming) -> SocketAddr {
    let address = incoming.local_addr().unwrap();
    tokio::spawn(xds.serve(incoming).until(pending::<()>()));
    address
}

async fn open(server: SocketAddr) -> Result<Delta, tonic::Status> {
    let channel = connect(server).await.unwrap();
    Delta::open(channel, "edge", &[well_known::CLUSTER]).await
}

mod start {
    use portolan::steering::{DiskStore, Steering};
    use portolan::translator::Polled;
    use portolan_harness::{ensure, eventually, free_address};
    use tokio::net::TcpStream;
    use tokio::sync::watch;
    use tokio::time::timeout;

    use super::{TOO_LONG, open, spawn_server, translate};

    include!("snippets/start.rs");
    include!("snippets/first_model.rs");

    #[tokio::test]
    async fn the_port_stays_closed_until_a_first_model_has_the_minimum_size() {
        let plane = ControlPlane::builder(NodeCluster::default(), translate)
            .with_gate(MinimumClusters(3))
            .start();
        let (model, current) = watch::channel(2);
        let source = Polled::every(Duration::from_millis(20), move || {
            std::future::ready(Ok::<_, BoxError>(*current.borrow()))
        });
        let address = free_address().await.unwrap();
        let mut starting = Box::pin(start(&plane, source, address));
        let early = timeout(Duration::from_millis(500), &mut starting).await;
        assert!(early.is_err() && TcpStream::connect(address).await.is_err());

        model.send_replace(3);
        let (_follower, incoming) = timeout(TOO_LONG, starting).await.unwrap().unwrap();
        let mut proxy = open(spawn_server(plane.xds(), incoming)).await.unwrap();
        assert_eq!(proxy.accept_names().await, ["web-0", "web-1", "web-2"]);

        // The minimum does not apply to later models.
        model.send_replace(2);
        assert_eq!(proxy.accept().await.unwrap().removed_resources, ["web-2"]);
    }

    #[test]
    fn the_steering_status_reports_a_stored_snapshot_without_a_model() {
        let directory = tempfile::tempdir().unwrap();
        let start = || {
            let store = DiskStore::open(directory.path().join("state.db")).unwrap();
            let plane = ControlPlane::builder(NodeCluster::default(), translate)
                .with_steering(Steering::builder().with_disk(store))
                .start();
            plane.publisher().serve_group(&"edge".to_owned());
            plane
        };
        let has_snapshot = |plane: &ControlPlane<usize, String>| {
            plane.steering().unwrap().status("edge").is_some()
        };
        // Each process has its own runtime, whose end releases the store.
        let process = || tokio::runtime::Runtime::new().unwrap();

        process().block_on(async {
            let plane = start();
            assert!(!has_snapshot(&plane));
            plane.publish(1).await.unwrap();
        });
        process().block_on(async {
            let plane = start();
            let restored = || async { ensure(has_snapshot(&plane), "no status") };
            eventually("the snapshot", TOO_LONG, restored)
                .await
                .unwrap();
            let server = spawn_server(plane.xds(), Incoming::bind("127.0.0.1:0").unwrap());
            assert_eq!(open(server).await.unwrap().accept_names().await, ["web-0"]);
        });
    }
}

mod standby {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use portolan_harness::eventually;

    use super::{TOO_LONG, open, spawn_server, translate};

    include!("snippets/standby.rs");

    #[tokio::test]
    async fn a_replica_serves_only_while_it_is_the_leader() {
        let plane = ControlPlane::builder(NodeCluster::default(), translate)
            .with_server(|server| server.with_ready(false))
            .start();
        plane.publish(1).await.unwrap();
        let server = spawn_server(plane.xds(), Incoming::bind("127.0.0.1:0").unwrap());
        let leads = Arc::new(AtomicBool::new(false));
        let (xds, lease) = (plane.xds().clone(), Arc::clone(&leads));
        tokio::spawn(async move { follow_election(&xds, || lease.load(Ordering::SeqCst)).await });

        for _term in 0..2 {
            let refusal = open(server).await.unwrap_err();
            assert_eq!(refusal.message(), "the server is not ready");
            leads.store(true, Ordering::SeqCst);
            let opened = eventually("a stream", TOO_LONG, || open(server)).await;
            let mut proxy = opened.unwrap();
            assert_eq!(proxy.accept_names().await, ["web-0"]);
            leads.store(false, Ordering::SeqCst);
            assert_eq!(proxy.next().await.unwrap_err().message(), "not the leader");
        }
    }
}

mod stop {
    use portolan_harness::{ensure, eventually};
    use tokio::sync::oneshot;

    use super::{TOO_LONG, open, translate};

    include!("snippets/stop.rs");

    #[tokio::test]
    async fn the_stop_waits_for_a_slow_proxy_to_receive_the_last_update() {
        let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
        plane.publish(1).await.unwrap();
        let incoming = Incoming::bind("127.0.0.1:0").unwrap();
        let server = incoming.local_addr().unwrap();
        let (signal, signalled) = oneshot::channel::<()>();
        let proxy = async {
            let mut proxy = open(server).await.unwrap();
            proxy.accept().await.unwrap();
            drop(signal);
            let unready = || async { ensure(!plane.xds().is_ready(), "ready") };
            eventually("the signal", TOO_LONG, unready).await.unwrap();
            open(server).await.unwrap_err();

            // The server paces the last update behind this response, which is ACKed only after the pause.
            plane.publish(2).await.unwrap();
            let slow = proxy.next().await.unwrap();
            plane.publisher().update(3).unwrap();
            sleep(Duration::from_millis(2500)).await;
            assert_eq!(plane.xds().streams(), 1);
            proxy.ack(&slow);
            assert_eq!(proxy.accept_names().await, ["web-2"]);
            assert_eq!(proxy.next().await.unwrap_err().code(), tonic::Code::Ok);
        };
        let (served, ()) = tokio::join!(serve(&plane, incoming, signalled), proxy);
        served.unwrap();
    }
}
