//! Without ADS, no report counts the ACKs of a node that has yet to reconnect a type of stream.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan::prelude::*;
use portolan::steering::{RolloutPlan, Steering, Step};
use portolan::tracked::{Part, PartState, Reader, Table, Tables, Tracked};
use portolan_harness::Sotw;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

const CDS: &str = "/envoy.service.cluster.v3.ClusterDiscoveryService/StreamClusters";
const LDS: &str = "/envoy.service.listener.v3.ListenerDiscoveryService/StreamListeners";
const RDS: &str = "/envoy.service.route.v3.RouteDiscoveryService/StreamRoutes";

/// The answer of the only route. Without a row, there are neither listeners nor routes.
const PAGE: Table<&str> = Table::new("page");
const SITE: Part = Part::new("site", site);

type Plane = ControlPlane<Tables, String>;

fn site(_: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let address = SocketAddr::from(([127, 0, 0, 1], 1));
    out.add(&build::static_cluster("backend", [address]))?;
    if let Some(text) = model.get(PAGE, "") {
        let host = build::virtual_host("all", ["*"], [build::direct_response("/", 200, *text)]);
        out.add(&build::http_listener("http", address, "routes"))?
            .add(&build::route_configuration("routes", [host]))?;
    }
    Ok(())
}

async fn start(steering: portolan::steering::SteeringBuilder) -> Plane {
    let group = |_: &String, model: &Reader, _: &mut SnapshotBuilder| {
        model.include(SITE, "");
        Ok(())
    };
    let builder = ControlPlane::builder(NodeCluster::default(), Tracked::new(group));
    let builder = builder.with_publish_loop(|publish| publish.with_mass_deletion_guard(None));
    let plane = builder.with_steering(steering).start();
    put(&plane, "v1").await;
    plane
}

async fn put(plane: &Plane, text: &'static str) {
    let edit = plane.edit(|model| model.insert(PAGE, "", text));
    edit.await.unwrap();
}

/// Opens the stream of one type, and ACKs each response until the task is aborted.
async fn open(plane: &Plane, url: TypeUrl) -> JoinHandle<()> {
    let (path, names): (_, &[&str]) = if url == CLUSTER {
        (CDS, &[])
    } else if url == LISTENER {
        (LDS, &[])
    } else {
        (RDS, &["routes"])
    };
    let node = build::node("proxy", "edge");
    let client = Sotw::open_at(plane.xds().routes(), path, node, &[]).await;
    let mut client = client.unwrap();
    client.subscribe(&url, names);
    let task = tokio::spawn(async move {
        while let Ok(Some(response)) = client.responses.message().await {
            client.ack(&response);
        }
    });
    sleep(SECOND).await;
    task
}

async fn close(stream: JoinHandle<()>) {
    stream.abort();
    sleep(SECOND).await;
}

/// Whether a wait, the status and the part count the node as done.
async fn reports(plane: &Plane) -> [bool; 3] {
    let report = plane.publisher().wait(WaitScope::all(), SECOND).await;
    let status = plane.xds().status();
    let is_settled = status.node("proxy").unwrap().is_settled();
    assert_eq!(status.unsettled().count(), usize::from(!is_settled));
    let part = plane.publisher().part_status(SITE, "");
    [
        report.unwrap().is_accepted(),
        is_settled,
        part.state() == PartState::Live,
    ]
}

#[tokio::test(start_paused = true)]
async fn a_node_is_done_only_after_its_lost_stream_has_reconnected() {
    let plane = start(Steering::builder()).await;
    let _others = (open(&plane, CLUSTER).await, open(&plane, LISTENER).await);
    close(open(&plane, ROUTE).await).await;
    put(&plane, "v2").await;
    assert_eq!(reports(&plane).await, [false; 3]);

    open(&plane, ROUTE).await;
    assert_eq!(reports(&plane).await, [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_lost_all_streams_is_done_only_after_the_last_has_reconnected() {
    let plane = start(Steering::builder()).await;
    for stream in [open(&plane, CLUSTER).await, open(&plane, LISTENER).await] {
        close(stream).await;
    }
    open(&plane, CLUSTER).await;
    assert_eq!(reports(&plane).await, [false; 3]);
    open(&plane, LISTENER).await;
    assert_eq!(reports(&plane).await, [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_whose_resources_were_deleted_is_not_lost() {
    let plane = start(Steering::builder()).await;
    let _others = (open(&plane, CLUSTER).await, open(&plane, LISTENER).await);
    let routes = open(&plane, ROUTE).await;
    plane.edit(|model| model.remove(PAGE, "")).await.unwrap();
    sleep(SECOND).await;
    close(routes).await;
    assert_eq!(reports(&plane).await, [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_running_wait_ends_after_a_minute_if_the_stream_never_reconnects() {
    let plane = start(Steering::builder()).await;
    open(&plane, CLUSTER).await;
    close(open(&plane, LISTENER).await).await;
    let began = Instant::now();
    let report = plane.publisher().wait(WaitScope::all(), 600 * SECOND).await;
    assert!(report.unwrap().is_accepted());
    assert!((59..=65).contains(&began.elapsed().as_secs()));
}

#[tokio::test(start_paused = true)]
async fn a_rollout_waits_for_the_lost_stream_of_a_canary() {
    let step = Step::nodes(|_| true).with_soak_time(Duration::ZERO);
    let plane = start(Steering::builder().with_rollout(RolloutPlan::new([step]))).await;
    let status = || plane.steering().unwrap().status("edge").unwrap();
    let _others = (open(&plane, CLUSTER).await, open(&plane, LISTENER).await);
    close(open(&plane, ROUTE).await).await;
    put(&plane, "v2").await;
    sleep(20 * SECOND).await;
    assert!(status().rollout.is_some());

    open(&plane, ROUTE).await;
    sleep(20 * SECOND).await;
    assert!(status().rollout.is_none());
    assert_eq!(status().served, status().model);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_nacks_and_disconnects_immediately_is_not_done() {
    let plane = start(Steering::builder()).await;
    let node = build::node("proxy", "edge");
    let client = Sotw::open_as(plane.xds().routes(), node, &[CLUSTER]).await;
    let mut client = client.unwrap();
    client.accept().await.unwrap();
    sleep(SECOND).await;

    // The stream has settled on the publication, so only the NACK shows that the node lacks these routes.
    client.subscribe(&ROUTE, &["routes"]);
    let routes = client.next().await.unwrap();
    client.nack(&routes, "invalid regex");
    drop(client);
    sleep(SECOND).await;

    let part = plane.publisher().part_status(SITE, "");
    assert_eq!((part.acked, part.disconnected), (0, 1), "{part}");
}
