//! An Envoy that gets patched resources through ADS. The checks must have no finding for them.

use std::net::SocketAddr;
use std::path::Path;

use portolan::consistency::Checks;
use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_tests::{
    Bootstrap, Envoy, Reply, TestControlPlane, TestError, ensure, eventually, send,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::{TIMEOUT, gateway};

/// The name of a cluster that no snapshot has.
pub(super) const MISSING: &str = "missing";

pub(super) struct Proxy {
    pub(super) envoy: Envoy,
    pub(super) plane: TestControlPlane,
}

impl Proxy {
    /// Waits until Envoy serves all listeners.
    pub(super) async fn start(envoy: &Path, snapshot: &Snapshot) -> Result<Self, TestError> {
        let proxy = Self::spawn(envoy, snapshot).await?;
        eventually("the listeners", TIMEOUT, || async {
            proxy.plane.recorder().all_accepted()?;
            let started = proxy.envoy.stat("listener_manager.workers_started").await?;
            ensure(started == 1, proxy.envoy.log())
        })
        .await?;
        Ok(proxy)
    }

    pub(super) async fn spawn(envoy: &Path, snapshot: &Snapshot) -> Result<Self, TestError> {
        let checks = Checks::all(RegexLimit::RAISED).with_external(well_known::CLUSTER, [MISSING]);
        let report = checks.check(snapshot);
        ensure(report.is_clean(), format!("{:?}", report.findings()))?;

        let plane = TestControlPlane::start("edge").await?;
        plane.publish(|out| {
            *out = snapshot.edit();
            Ok::<_, TestError>(())
        })?;
        let bootstrap = Bootstrap {
            flags: &["--file-flush-interval-msec", "50"],
            ..Bootstrap::DELTA
        };
        let envoy = Envoy::start(envoy, bootstrap, "edge-1", "edge", plane.address()).await?;
        Ok(Self { envoy, plane })
    }

    pub(super) async fn get(
        &self,
        listener: &str,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Result<Reply, TestError> {
        send(
            self.envoy.listener(listener).await?,
            "GET",
            path,
            headers,
            "",
        )
        .await
    }

    pub(super) async fn post(
        &self,
        listener: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<Reply, TestError> {
        send(
            self.envoy.listener(listener).await?,
            "POST",
            "/",
            headers,
            body,
        )
        .await
    }

    /// Waits until a counter or a gauge has this value.
    pub(super) async fn has_stat(&self, name: &str, expected: u64) -> Result<(), TestError> {
        let is_reached = || async {
            let value = self.envoy.stat(name).await?;
            ensure(value == expected, format!("{value} instead of {expected}"))
        };
        Ok(eventually(name, TIMEOUT, is_reached).await?)
    }
}

/// A connection manager that forwards all requests to this cluster.
pub(super) fn manager_for(cluster: &str) -> HttpConnectionManager {
    gateway::manager([build::prefix_route("/", cluster)])
}

/// Adds a listener on a free port. Its statistics start with `http.` and its name.
pub(super) fn add_listener(
    out: &mut SnapshotBuilder,
    name: &str,
    mut manager: HttpConnectionManager,
) -> Result<(), TestError> {
    name.clone_into(&mut manager.stat_prefix);
    out.add(&gateway::listener(name, &manager))?;
    Ok(())
}

pub(super) fn has_status(reply: &Reply, status: u16) -> Result<(), TestError> {
    ensure(
        reply.status == status,
        format!("expected {status}: {reply:?}"),
    )
}

/// Connects and sends a text. Returns the connection, and the first bytes of the response, which are none if the server has closed it.
pub(super) async fn exchange(
    server: SocketAddr,
    text: &str,
) -> Result<(TcpStream, String), TestError> {
    let mut connection = TcpStream::connect(server).await?;
    connection.write_all(text.as_bytes()).await?;
    let mut response = Vec::with_capacity(1024);
    // A reset ends the connection too.
    let _ = timeout(TIMEOUT, connection.read_buf(&mut response)).await?;
    Ok((connection, String::from_utf8(response)?))
}
