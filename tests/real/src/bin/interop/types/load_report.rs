//! The reported load is the number of requests that the Envoy served.

use std::time::Duration;

use portolan::resources::{AddTyped, build};
use portolan::types::envoy::config::endpoint::v3::ClusterStats;
use portolan_tests::{TestError, get};

use super::{Stage, soon};
use crate::listener;

const REQUESTS: u64 = 20;
/// Envoy sends reports without an end, so a missing request needs a deadline for all of them.
const DEADLINE: Duration = Duration::from_mins(1);
const STOPPED: &str = "the control plane has stopped";

pub(super) async fn check(stage: &Stage) -> Result<(), TestError> {
    let backend = stage.backend.address();
    stage.publish(|out| {
        let host = build::virtual_host("all", ["*"], [build::prefix_route("/", "web")]);
        out.add(&build::static_cluster("web", [backend]))?
            .add(&build::route_configuration("routes", [host]))?
            .add(&listener::http(
                "ingress",
                build::http_connection_manager("routes"),
            ))?;
        Ok(())
    })?;
    let loads = stage.plane.loads().ok_or(STOPPED)?;
    let envoy = stage.envoy().await?;
    soon("an answer", || async {
        let address = envoy.listener("ingress").await?;
        match get(address, "/").await?.status {
            200 => Ok(()),
            status => Err(format!("status {status}").into()),
        }
    })
    .await?;

    let address = envoy.listener("ingress").await?;
    let count = async {
        // Envoy discards the requests from before the first period in which it reports a cluster.
        let mut reports = loads.subscribe();
        loop {
            get(address, "/").await?;
            let report = reports.next().await.ok_or(STOPPED)?;
            if issued(report.clusters()) > 0 {
                break;
            }
        }
        // The second report of a new subscription was written after all these requests.
        let mut reports = loads.subscribe();
        for _ in 0..2 {
            reports.next().await.ok_or(STOPPED)?;
        }
        for _ in 0..REQUESTS {
            get(address, "/").await?;
        }
        let mut reported = 0;
        while reported < REQUESTS {
            reported += issued(reports.next().await.ok_or(STOPPED)?.clusters());
        }
        Ok::<_, TestError>(reported)
    };
    let reported = tokio::time::timeout(DEADLINE, count).await;
    let reported = reported.map_err(|_| "not all requests were reported")??;
    match reported {
        REQUESTS => Ok(()),
        _ => Err(format!("{reported} requests reported, not {REQUESTS}").into()),
    }
}

/// A request counts as issued in the period in which it starts, whereas its success can fall into a later one.
fn issued(clusters: &[ClusterStats]) -> u64 {
    let web = clusters.iter().filter(|stats| stats.cluster_name == "web");
    let localities = web.flat_map(|cluster| &cluster.upstream_locality_stats);
    localities.map(|load| load.total_issued_requests).sum()
}
