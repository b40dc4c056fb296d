//! Envoy applies a part of a response with listeners, and NACKs it. Then the control plane restarts with the earlier listeners.

use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::SnapshotBuilder;
use portolan::resources::{AddTyped, build};
use portolan_tests::{Envoy, TestError, ensure};
use tokio::net::TcpListener;

use super::{LOOPBACK, Stage, back, loopback, soon};

pub(super) async fn check(stage: &mut Stage) -> Result<(), TestError> {
    let backend = stage.backend.address();
    let fill = |out: &mut SnapshotBuilder, listeners: &[(&str, SocketAddr)]| {
        out.add(&build::static_cluster("backend", [backend]))?;
        for &(name, address) in listeners {
            out.add(&build::tcp_listener(name, address, "backend"))?;
        }
        Ok(())
    };
    let before = [("deleted", LOOPBACK)];
    stage.publish(|out| fill(out, &before))?;
    let envoy = stage.envoy().await?;
    expect_only(&envoy, "active_state", "deleted").await?;

    let taken = TcpListener::bind(LOOPBACK).await?;
    let changed = [("added", loopback(2)), ("invalid", taken.local_addr()?)];
    let mark = stage.plane.recorder().mark();
    stage.publish(|out| fill(out, &changed))?;
    soon(
        "the second rejection, which ends the confirmations",
        || async {
            let found = envoy
                .json("/stats?format=json&filter=lds.update_rejected")
                .await?;
            ensure(found["stats"][0]["value"] == 2, found.to_string())
        },
    )
    .await?;
    expect_only(&envoy, "active_state", "added").await?;
    expect_only(&envoy, "error_state", "invalid").await?;
    ensure(
        stage.nacks(mark) == 1,
        "callbacks did not get exactly one NACK",
    )?;

    let mark = stage.plane.recorder().mark();
    let pause = Duration::from_millis(100);
    stage.plane.restart(pause, |out| fill(out, &before)).await?;
    back(stage, mark).await?;
    expect_only(&envoy, "active_state", "deleted").await
}

/// Waits until only this listener has a state in the config dump.
async fn expect_only(envoy: &Envoy, state: &str, name: &str) -> Result<(), TestError> {
    soon(&format!("only {name} has an {state}"), || async {
        let dump = envoy
            .json("/config_dump?resource=dynamic_listeners")
            .await?;
        let mut names = Vec::new();
        for listener in dump["configs"].as_array().into_iter().flatten() {
            if listener.get(state).is_some() {
                names.extend(listener["name"].as_str());
            }
        }
        ensure(names == [name], format!("{names:?}"))
    })
    .await
}
