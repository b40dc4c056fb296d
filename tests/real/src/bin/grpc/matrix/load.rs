//! The reported load is the number of calls that the backend answered.

use portolan::prelude::*;
use portolan_tests::{TestError, eventually};
use tokio::time::{Instant, timeout_at};

use crate::client::{Program, TIMEOUT};
use crate::stage::Stage;

const MIN_CALLS: u64 = 100;

pub(super) async fn run(program: &Program) -> Result<(), TestError> {
    let stage = Stage::start().await?;
    let loads = stage.plane.loads().ok_or("the control plane has stopped")?;
    let mut reports = loads.subscribe();
    route(&stage, "a", "b")?;
    let mut client = stage.client(program).await?;
    eventually("enough calls", TIMEOUT, || async {
        let calls = stage.one.calls();
        (calls >= MIN_CALLS).then_some(()).ok_or(calls)
    })
    .await?;
    // After this, the number of the first backend is final.
    route(&stage, "b", "a")?;
    client.is_answered_by("two").await?;

    let (mut reported, deadline) = (0, Instant::now() + TIMEOUT);
    while reported < stage.one.calls()
        && let Ok(Some(report)) = timeout_at(deadline, reports.next()).await
    {
        for cluster in report.clusters().iter().filter(|c| c.cluster_name == "a") {
            let zones = cluster.upstream_locality_stats.iter();
            reported += zones
                .map(|zone| zone.total_successful_requests)
                .sum::<u64>();
        }
    }
    match stage.one.calls() {
        answered if answered == reported => Ok(()),
        answered => Err(format!("{answered} calls answered, {reported} reported").into()),
    }
}

/// The idle cluster keeps a route, so that the client continues to report its load.
fn route(stage: &Stage, used: &str, idle: &str) -> Result<(), TestError> {
    stage.plane.publish(|out| {
        for (cluster, backend) in [("a", &stage.one), ("b", &stage.two)] {
            out.add(&build::eds_cluster(cluster).with_load_reports())?
                .add(&build::assignment(cluster, [backend.address()]))?;
        }
        let routes = [
            build::prefix_route("/idle/", idle),
            build::prefix_route("", used),
        ];
        let host = build::virtual_host("all", ["*"], routes);
        let manager = build::http_connection_manager("routes");
        out.add(&build::route_configuration("routes", [host]))?
            .add(&build::api_listener(crate::TARGET, &manager))?;
        Ok(())
    })
}
