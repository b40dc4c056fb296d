//! An Envoy that requests its resources as JSON follows a change, and keeps its resources after an invalid one, which
//! the server reports.

use portolan::core::SnapshotBuilder;
use portolan::resources::build::HttpConnectionManagerExt;
use portolan::resources::{AddTyped, build};
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan_tests::{Backend, Envoy, TestError, ensure, eventually, get};

use super::{SOON, Stage, soon};
use crate::listener;

pub(super) async fn check(stage: &Stage) -> Result<(), TestError> {
    stage.publish(|out| fill(stage, out, &stage.backend))?;
    let envoy = stage.envoy().await?;
    // The first request decodes the schema.
    eventually("the first answer", 10 * SOON, || answers(&envoy, "backend")).await?;

    let next = Backend::start("next").await?;
    stage.publish(|out| fill(stage, out, &next))?;
    eventually("an answer after the change", 10 * SOON, || {
        answers(&envoy, "next")
    })
    .await?;
    if stage.nacks(0) > 0 {
        return Err("a valid response was reported as NACKed".into());
    }

    stage.publish(|out| {
        fill(stage, out, &next)?;
        // `CLUSTER_PROVIDED`, which only custom cluster types may use.
        out.add(&Cluster {
            lb_policy: 6,
            ..build::static_cluster("invalid", [next.address()])
        })?;
        Ok(())
    })?;
    soon("the rejection", || async {
        match envoy.stat("cluster_manager.cds.update_rejected").await? {
            0 => Err("none".into()),
            _ => Ok(()),
        }
    })
    .await?;
    eventually("the report of the server", 10 * SOON, || async {
        (stage.nacks(0) > 0).then_some(()).ok_or("none")
    })
    .await?;
    answers(&envoy, "next").await
}

fn fill(stage: &Stage, out: &mut SnapshotBuilder, backend: &Backend) -> Result<(), TestError> {
    let source = stage.bootstrap.source();
    let mut cluster = build::eds_cluster("web");
    if let Some(eds) = &mut cluster.eds_cluster_config {
        eds.eds_config = Some(source.clone());
    }
    let host = build::virtual_host("all", ["*"], [build::prefix_route("/", "web")]);
    let manager = build::http_connection_manager("routes").with_route_source(source);
    out.add(&cluster)?
        .add(&build::assignment("web", [backend.address()]))?
        .add(&build::route_configuration("routes", [host]))?
        .add(&listener::http("ingress", manager))?;
    Ok(())
}

async fn answers(envoy: &Envoy, expected: &str) -> Result<(), TestError> {
    let reply = get(envoy.listener("ingress").await?, "/").await?;
    ensure(
        reply.body == expected,
        format!("{} {:?}", reply.status, reply.body),
    )
}
