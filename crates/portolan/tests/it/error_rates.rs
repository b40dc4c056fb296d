//! The only canary is on one replica, and the other nodes are on a second one.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::sync::atomic::Ordering;
use std::time::Duration;

use portolan::ErrorRateCheck;
use portolan::core::node_hash::Constant;
use portolan::prelude::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::server::LoadReports;
use portolan::steering::{RolloutPlan, Sharing, Steering, Step};
use portolan::types::envoy::config::endpoint::v3::{ClusterStats, UpstreamLocalityStats};
use portolan::types::envoy::service::load_stats::v3::LoadStatsRequest;
use portolan::types::envoy::service::load_stats::v3::load_reporting_service_client::LoadReportingServiceClient;
use portolan_harness::Delta;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

use crate::failing_store::FailingStore;

const INTERVAL: Duration = Duration::from_secs(2);

/// The successful and the failed requests in each report.
type Requests = [u64; 2];
const USUAL: Requests = [800, 200];

#[tokio::test(start_paused = true)]
async fn a_lone_canary_is_compared_with_the_nodes_of_another_replica() {
    for sharing in [Sharing::Never, Sharing::AllGroups] {
        for is_lagging in [false, true] {
            for (canary, expected) in [
                (USUAL, "completed"),
                ([500, 500], "and 400 of 2000 of the other nodes"),
                ([10, 0], "the other nodes predicts"),
            ] {
                let store = FailingStore::default();
                let first = start(&store, sharing, &[("canary", canary)]).await;
                let second = start(&store, sharing, &[("a", USUAL), ("b", USUAL)]).await;
                first.publish(2).await.unwrap();
                if !is_lagging {
                    second.publish(2).await.unwrap();
                }
                sleep(Duration::from_mins(1)).await;
                let events = second.steering().unwrap().status("edge").unwrap().events;
                assert!(
                    events[0].text.contains(expected),
                    "{sharing:?} {is_lagging}: {events:?}"
                );
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_canary_is_rolled_back_while_the_store_is_down() {
    let store = FailingStore::default();
    let plane = start(&store, Sharing::Never, &[("canary", [0, 1000])]).await;
    let _second = start(&store, Sharing::Never, &[("a", USUAL)]).await;
    store.fails.store(true, Ordering::Relaxed);
    sleep(Duration::from_mins(1)).await;

    plane.publish(2).await.unwrap();
    sleep(Duration::from_mins(1)).await;
    let status = plane.steering().unwrap().status("edge").unwrap();
    assert!(status.rollback.is_some(), "{status:?}");
}

async fn start(
    store: &FailingStore,
    sharing: Sharing,
    nodes: &[(&'static str, Requests)],
) -> ControlPlane<u16, String> {
    let translate = |port: &u16, _: &String, out: &mut SnapshotBuilder| {
        out.add(&build::strict_dns_cluster("web", "localhost", *port))
            .map(drop)
    };
    let errors = ErrorRateCheck::new();
    let step = Step::nodes(|node| node.id() == "canary").with_soak_time(INTERVAL);
    let plan = RolloutPlan::new([step]).with_health_check(errors.health_check());
    let steering = Steering::builder()
        .with_decisions(store.clone())
        .with_sharing(sharing)
        .with_rollout(plan);
    let plane = ControlPlane::builder(Constant::new("edge".to_owned()), translate)
        .with_steering(steering)
        .start();
    plane.publish(1).await.unwrap();
    let loads = plane.xds().load_reports(INTERVAL);
    errors.follow(&loads);
    for (id, requests) in nodes {
        let mut client = Delta::open(plane.xds().ads(), id, &[CLUSTER])
            .await
            .unwrap();
        client.accept().await.unwrap();
        tokio::spawn(async move {
            // The client panics if it waits long for one response.
            loop {
                if let Ok(Err(_)) = timeout(INTERVAL, client.accept()).await {
                    return;
                }
            }
        });
        tokio::spawn(keep_reporting(loads.clone(), id, *requests));
    }
    sleep(INTERVAL / 3).await;
    plane
}

async fn keep_reporting(loads: LoadReports, id: &str, [succeeded, failed]: Requests) {
    let requests = UpstreamLocalityStats {
        total_successful_requests: succeeded,
        total_error_requests: failed,
        ..UpstreamLocalityStats::default()
    };
    let cluster = ClusterStats {
        cluster_name: "web".to_owned(),
        upstream_locality_stats: vec![requests],
        load_report_interval: INTERVAL.try_into().ok(),
        ..ClusterStats::default()
    };
    let report = LoadStatsRequest {
        node: Some(build::node(id, "edge")),
        cluster_stats: vec![cluster],
    };
    let (reports, outbound) = mpsc::channel(1);
    tokio::spawn(async move {
        while reports.send(report.clone()).await.is_ok() {
            sleep(INTERVAL).await;
        }
    });
    let mut client = LoadReportingServiceClient::new(loads.service());
    let opened = client
        .stream_load_stats(ReceiverStream::new(outbound))
        .await;
    let mut instructions = opened.unwrap().into_inner();
    while let Ok(Some(_)) = instructions.message().await {}
}
