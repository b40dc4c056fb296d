//! Starts an Envoy and the server that it connects to.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use crate::envoy_gate::EnvoyGate;
use portolan_resources::build::{self, BootstrapExt};
use portolan_server::XdsServer;
use portolan_server::transport::Incoming;
use portolan_types::envoy::config::bootstrap::v3::Bootstrap;
use portolan_types::envoy::config::core::v3::Node;
use portolan_types::prost::Message;
use tokio::task::JoinSet;

use super::admin::Admin;
use super::error::TestEnvoyError;
use super::poll::{TIMEOUT, pause};
use super::process::Process;

/// Serves `xds` on a loopback port until the returned task is dropped.
pub(super) fn serve(xds: &XdsServer) -> Result<(SocketAddr, JoinSet<()>), TestEnvoyError> {
    let failed = |error| TestEnvoyError::new(format!("cannot listen for xDS: {error}"));
    let incoming = Incoming::bind("127.0.0.1:0").map_err(failed)?;
    let address = incoming.local_addr().map_err(failed)?;
    let server = xds.serve(incoming);
    let mut task = JoinSet::new();
    task.spawn(async move {
        // A graceful shutdown would drain the whole plane, including other Envoys. A failure shows as a disconnect.
        let _ = server.until(std::future::pending::<()>()).await;
    });
    Ok((address, task))
}

pub(super) fn bootstrap(node: Node, server: SocketAddr) -> Bootstrap {
    build::bootstrap(node, build::static_cluster("xds", [server]))
        .with_back_off(Duration::from_millis(100), Duration::from_millis(500))
}

/// Starts Envoy, and waits until it has bound its admin port.
pub(super) async fn spawn(bootstrap: &[u8]) -> Result<(Process, Admin), TestEnvoyError> {
    let gate = EnvoyGate::find().map_err(TestEnvoyError::without_binary)?;
    let binary = gate.binary();
    // With one worker, load balancing is the same in every run.
    let flags = ["--concurrency", "1", "--file-flush-interval-msec", "50"];
    let spawned = Process::spawn(binary, "envoy.pb", bootstrap, |command| command.args(flags));
    let mut process = spawned.map_err(|error| {
        TestEnvoyError::without_binary(format!("cannot start {}: {error}", binary.display()))
    })?;

    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        ensure_running(&mut process)?;
        if let Some(address) = process.admin_address() {
            return Ok((process, Admin(address)));
        }
        pause(started).await;
    }
    let message = format!("timed out after {TIMEOUT:?} waiting for Envoy's admin interface");
    Err(TestEnvoyError::new(message).with_log(&process.log()))
}

/// Returns the node ID, and the encoded bootstrap with an admin interface on loopback.
pub(super) fn finish(bootstrap: Bootstrap) -> (String, Vec<u8>) {
    let bootstrap = bootstrap.with_admin((Ipv4Addr::LOCALHOST, 0).into());
    let encoded = bootstrap.encode_to_vec();
    (bootstrap.node.unwrap_or_default().id, encoded)
}

pub(super) fn ensure_running(process: &mut Process) -> Result<(), TestEnvoyError> {
    match process.exit_status() {
        Some(status) => {
            Err(TestEnvoyError::new(format!("Envoy exited ({status})")).with_log(&process.log()))
        }
        None => Ok(()),
    }
}
