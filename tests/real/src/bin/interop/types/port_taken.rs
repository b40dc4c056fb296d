//! Envoy rejects a listener because its port is in use. After the port was released, the control plane re-sends the
//! unchanged listener, if retries of NACKed resources are switched on.

use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::SnapshotBuilder;
use portolan::resources::{AddTyped, build};
use portolan::server::SessionConfig;
use portolan_tests::{TestControlPlane, TestError, get};
use tokio::net::TcpListener;

use super::{GROUP, LOOPBACK, Stage, loopback, soon};

pub(super) async fn check(stage: &mut Stage) -> Result<(), TestError> {
    let waits = Duration::from_millis(200)..=Duration::from_millis(800);
    let session = SessionConfig::default().with_nack_retry(waits);
    stage.plane = TestControlPlane::start_with(GROUP, session).await?;
    let backend = stage.backend.address();
    let fill = |out: &mut SnapshotBuilder, late: Option<SocketAddr>| {
        out.add(&build::static_cluster("backend", [backend]))?
            .add(&build::tcp_listener("first", LOOPBACK, "backend"))?;
        if let Some(address) = late {
            out.add(&build::tcp_listener("late", address, "backend"))?;
        }
        Ok(())
    };
    stage.publish(|out| fill(out, None))?;
    let envoy = stage.envoy().await?;
    soon("the first listener", || async {
        get(envoy.listener("first").await?, "/").await.map(drop)
    })
    .await?;

    // No other Envoy uses this address, so none takes the port after its release.
    let taken = TcpListener::bind(loopback(3)).await?;
    let address = taken.local_addr()?;
    let mark = stage.plane.recorder().mark();
    stage.publish(|out| fill(out, Some(address)))?;
    soon("a rejection", || async {
        match stage.nacks(mark) {
            0 => Err("none".into()),
            _ => Ok(()),
        }
    })
    .await?;
    drop(taken);
    soon("the listener whose port was taken", || async {
        let reply = get(address, "/").await?;
        match reply.status {
            200 => Ok(()),
            status => Err(format!("{status}").into()),
        }
    })
    .await
}
