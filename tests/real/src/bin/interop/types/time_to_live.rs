//! Resources with a TTL, which Envoy deletes on its own when they are no longer refreshed: a runtime layer, and a
//! cluster beside one without a TTL.

use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::SnapshotBuilder;
use portolan::resources::{AddTyped, TypedResource, build};
use portolan_tests::{Envoy, TestError, ensure, eventually};

use super::{Stage, remains_refreshed, runtime, soon};

const TTL: Duration = Duration::from_secs(2);

const LASTING: &str = "lasting";
const FLEETING: &str = "fleeting";

pub(super) async fn check(stage: &mut Stage) -> Result<(), TestError> {
    let backend = stage.backend.address();
    let fill = |out: &mut SnapshotBuilder, value: Option<&str>| fill(out, backend, value);
    stage.publish(|out| fill(out, Some("one")))?;
    let envoy = stage.envoy().await?;
    soon("the first value", || holds(&envoy, Some("one"))).await?;
    remains(stage, &envoy, "one").await?;
    stage.publish(|out| fill(out, Some("two")))?;
    soon("the second value", || holds(&envoy, Some("two"))).await?;
    remains(stage, &envoy, "two").await?;

    let mark = stage.plane.recorder().mark();
    stage.publish(|out| fill(out, None))?;
    ends(&envoy).await?;
    // SotW has no removal of a layer, so it gets an empty one.
    let responded = stage.plane.recorder().responses("RTDS", mark) > 0;
    ensure(responded, "no response removed the layer")?;
    stage.publish(|out| fill(out, Some("three")))?;
    soon("the third value", || holds(&envoy, Some("three"))).await?;

    stage.plane.stop().await?;
    ends(&envoy).await?;
    // The versions are those that the Envoy has seen, but it must be sent everything again.
    stage.plane.resume(|out| fill(out, Some("three"))).await?;
    soon("what there was", || holds(&envoy, Some("three"))).await?;
    remains(stage, &envoy, "three").await?;
    for stat in [
        "runtime.update_rejected",
        "cluster_manager.cds.update_rejected",
    ] {
        match envoy.stat(stat).await? {
            0 => {}
            other => return Err(format!("{stat}: {other}").into()),
        }
    }
    stage.accepted().await
}

fn fill(
    out: &mut SnapshotBuilder,
    backend: SocketAddr,
    value: Option<&str>,
) -> Result<(), TestError> {
    out.add(&build::static_cluster(LASTING, [backend]))?;
    if let Some(value) = value {
        let cluster = build::static_cluster(FLEETING, [backend]);
        out.insert(cluster.to_resource().ttl(TTL))?
            .insert(runtime::layer(Some(value)).to_resource().ttl(TTL))?;
    }
    Ok(())
}

/// Verifies that both exist for longer than their TTL.
async fn remains(stage: &Stage, envoy: &Envoy, value: &str) -> Result<(), TestError> {
    let mark = stage.plane.recorder().mark();
    remains_refreshed(stage, &["RTDS", "CDS"], TTL, || holds(envoy, Some(value))).await?;
    let bodies = stage.plane.recorder().resources("RTDS", mark) > 0;
    match bodies == stage.bootstrap.delta {
        true => Err(format!("refreshed with the whole layer: {bodies}").into()),
        false => Ok(()),
    }
}

/// Waits until both have expired.
async fn ends(envoy: &Envoy) -> Result<(), TestError> {
    eventually("the end", TTL * 3, || holds(envoy, None)).await?;
    Ok(())
}

/// Checks the value of the layer, and the clusters.
async fn holds(envoy: &Envoy, value: Option<&str>) -> Result<(), TestError> {
    runtime::is(envoy, value.unwrap_or_default()).await?;
    let active = envoy.resources().await?.active;
    ensure(
        active.contains(LASTING) && active.contains(FLEETING) == value.is_some(),
        format!("{active:?}"),
    )
}
