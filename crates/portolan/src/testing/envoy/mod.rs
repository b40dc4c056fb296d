//! A real Envoy for the tests of a translator.
//!
//! A wait has two stages: `publication.rs` follows the model up to Envoy's ACK, and `activation.rs` from there to
//! Envoy's workers. Neither has a time limit. `supervise` runs beside them, and ends a wait that cannot succeed.

mod activation;
mod admin;
mod endpoints;
mod error;
mod launch;
mod missing;
mod poll;
mod port;
mod process;
mod publication;
mod streams;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use portolan_core::GroupKey;
use portolan_translator::Change;
use portolan_types::envoy::config::bootstrap::v3::Bootstrap;
use portolan_types::envoy::config::core::v3::Node;
use tokio::task::JoinSet;

use self::activation::Activation;
use self::admin::Admin;
pub use self::error::TestEnvoyError;
use self::poll::{TIMEOUT, pause};
pub use self::port::free_address;
use self::process::Process;
use self::publication::WithoutModel;
use self::streams::Streams;
use crate::ControlPlane;

/// How long Envoy may take to list its warming resources after a timeout.
const DIAGNOSIS_TIME: Duration = Duration::from_secs(5);

/// A real Envoy that is connected to your control plane. Requires the `testing` and `envoy-gate` features.
///
/// Apply a model, then send requests with any client. The first request sees the change, so a test needs no sleeps
/// or retries:
///
/// ```no_run
/// use std::net::SocketAddr;
///
/// use portolan::prelude::*;
/// use portolan::testing::{self, TestEnvoy};
///
/// fn translate(address: &SocketAddr, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
///     let host = build::virtual_host("all", ["*"], [build::direct_response("/", 200, "hello")]);
///     out.add(&build::http_listener("ingress", *address, "routes"))?
///         .add(&build::route_configuration("routes", [host]))?;
///     Ok(())
/// }
///
/// # async fn test() -> Result<(), BoxError> {
/// let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
/// let address = testing::free_address()?;
/// let mut envoy = TestEnvoy::start(&plane, build::node("test", "edge")).await?;
/// envoy.apply(address).await?;
/// // Envoy now answers requests on `address`.
/// # Ok(())
/// # }
/// ```
///
/// Dropping it kills Envoy and removes its files. If the test is panicking, it first prints Envoy's [log](Self::log).
///
/// The xDS server and the admin interface listen on loopback ports, without TLS. Listeners bind the addresses that
/// your translator gives them; take these from [`free_address`]. Any Tokio runtime works, unless its clock is paused.
///
/// `M` and `K` are those of the [`ControlPlane`].
#[must_use = "dropping it kills Envoy"]
pub struct TestEnvoy<M, K: GroupKey = String> {
    process: Process,
    admin: Admin,
    streams: Streams,
    activation: Activation,
    plane: ControlPlane<M, K>,
    _server: JoinSet<()>,
}

impl<M, K: GroupKey> TestEnvoy<M, K> {
    /// Starts an Envoy that identifies itself as `node`, and waits until it has connected to `plane` over delta ADS.
    /// If the plane already has a model, this also waits until that model is [applied](Self::applied).
    ///
    /// It runs the binary in the `ENVOY_BIN` environment variable, or else the `envoy` on the `PATH`, with one worker
    /// thread. Envoys that share a plane need different node IDs and different listener addresses.
    ///
    /// # Errors
    /// Envoy is not installed, the node ID is in use, or any error of [`applied`](Self::applied).
    pub async fn start(plane: &ControlPlane<M, K>, node: Node) -> Result<Self, TestEnvoyError> {
        Self::start_with(plane, node, |bootstrap| bootstrap).await
    }

    /// Like [`start`](Self::start), but edits the bootstrap first, for example to add static clusters or runtime keys.
    ///
    /// `edit` receives a [`build::bootstrap`](crate::build::bootstrap) whose static cluster `xds` leads to the plane.
    /// It cannot change the admin address, and must not disable the statistics of clusters, listeners or their
    /// managers, because the waits read them.
    ///
    /// ```no_run
    /// # use portolan::{prelude::*, testing::TestEnvoy};
    /// # async fn test(plane: ControlPlane<(), String>) -> Result<(), BoxError> {
    /// let node = build::node("test", "edge");
    /// let envoy = TestEnvoy::start_with(&plane, node, |bootstrap| bootstrap.with_sotw()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Like [`start`](Self::start). If Envoy rejects the bootstrap, the error quotes its log.
    pub async fn start_with(
        plane: &ControlPlane<M, K>,
        node: Node,
        edit: impl FnOnce(Bootstrap) -> Bootstrap,
    ) -> Result<Self, TestEnvoyError> {
        let (address, server) = launch::serve(plane.xds())?;
        let (node_id, bootstrap) = launch::finish(edit(launch::bootstrap(node, address)));
        let streams = Streams {
            xds: plane.xds().clone(),
            node_id,
        };
        streams.ensure_unused().await?;
        let (process, admin) = launch::spawn(&bootstrap).await?;
        let mut envoy = Self {
            process,
            admin,
            streams,
            activation: Activation::default(),
            plane: plane.clone(),
            _server: server,
        };
        envoy.wait(WithoutModel::Return).await?;
        Ok(envoy)
    }

    /// Publishes `model`, and waits until new connections to this Envoy see it.
    ///
    /// The change is [urgent](Change::urgent): it passes the gates, but skips the debounce, safe transitions and the
    /// steps of a rollout. To wait for other Envoys on the same plane, call their [`applied`](Self::applied).
    ///
    /// # Errors
    /// Like [`applied`](Self::applied).
    pub async fn apply(&mut self, model: impl Into<Arc<M>>) -> Result<(), TestEnvoyError> {
        let publisher = self.plane.publisher();
        publisher
            .update_with(model, Change::config().urgent())
            .map_err(TestEnvoyError::new)?;
        self.applied().await
    }

    /// Waits until new connections to this Envoy see the newest model. Call it after your own `publish`, `update` or
    /// `edit`. Connections that are already open may keep using a replaced listener.
    ///
    /// It returns when Envoy has ACKed the model, warmed its listeners and clusters, and health-checked new endpoints
    /// once. It ends the delays of safe transitions for this Envoy, so requests that run meanwhile can fail.
    ///
    /// Envoy can batch changes to the health, weight or metadata of endpoints. If an assignment may have caused one, the
    /// wait includes the cluster's `update_merge_window`, which is one second by default.
    ///
    /// # Errors
    /// Only this Envoy's group counts. Unless Envoy has exited, you can continue the test after an error.
    ///
    /// - The translator failed or returned `NoSuchGroup`, or a gate denied the snapshot.
    /// - A part of a tracked translator failed. Envoy has applied the rest.
    /// - Envoy NACKed a resource, or exited, or the server denied its stream.
    /// - The translator omits endpoints, routes or a secret that another resource refers to, or Envoy gave up on a
    ///   resource after its initial fetch timeout.
    /// - 30 seconds have passed. The error names what is still warming or withheld.
    pub async fn applied(&mut self) -> Result<(), TestEnvoyError> {
        self.wait(WithoutModel::Wait).await
    }

    /// The address of Envoy's admin interface, which serves `/stats`, `/config_dump` and more over HTTP.
    #[must_use]
    pub fn admin_address(&self) -> SocketAddr {
        self.admin.0
    }

    /// Envoy's output so far: its warnings and errors, and access logs on stdout or stderr. Envoy flushes access logs
    /// every 50 ms. Secrets are not redacted.
    #[must_use]
    pub fn log(&self) -> String {
        self.process.log()
    }

    async fn wait(&mut self, without_model: WithoutModel) -> Result<(), TestEnvoyError> {
        let mut step = String::new();
        let stages = Box::pin(async {
            let acked = publication::acked(
                self.plane.publisher(),
                &self.streams,
                without_model,
                &mut step,
            );
            let Some((group, report)) = acked.await? else {
                return Ok(());
            };
            let activated = self
                .activation
                .wait(self.admin, &self.streams, &mut step)
                .await;
            let activated = activated.and_then(|()| missing::ensure_none(&self.plane, &group));
            match (publication::ensure_complete(&report), activated) {
                (Err(first), Err(second)) => Err(TestEnvoyError::new(format!("{first}\n{second}"))),
                (complete, activated) => complete.and(activated),
            }
        });
        tokio::select! {
            biased;
            result = supervise(&mut self.process, &self.streams) => result?,
            result = stages => return result,
        }
        Err(Box::pin(self.explain_timeout(&step)).await)
    }

    async fn explain_timeout(&self, step: &str) -> TestEnvoyError {
        let mut lines = vec![format!("timed out after {TIMEOUT:?} waiting for {step}")];
        match tokio::time::timeout(DIAGNOSIS_TIME, self.admin.warming()).await {
            Ok(warming) => lines.extend(warming),
            Err(_) => lines.push("Envoy's admin interface does not answer".to_owned()),
        }
        lines.extend(self.streams.problems());
        #[cfg(feature = "steering")]
        if let Some(steering) = self.plane.steering() {
            for hold in steering.holds() {
                lines.push(format!(
                    "withheld from {:?}: {:?} {}",
                    hold.group, hold.cause, hold.reason
                ));
            }
        }
        TestEnvoyError::new(lines.join("\n- ")).with_log(&self.log())
    }
}

impl<M, K: GroupKey> Drop for TestEnvoy<M, K> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "Envoy's log (node {:?}):\n{}",
                self.streams.node_id,
                self.log()
            );
        }
    }
}

impl<M, K: GroupKey> fmt::Debug for TestEnvoy<M, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestEnvoy")
            .field("node_id", &self.streams.node_id)
            .field("admin_address", &self.admin.0)
            .finish_non_exhaustive()
    }
}

/// Keeps transitions moving until the timeout. Fails earlier if Envoy exits or its stream is denied.
async fn supervise(process: &mut Process, streams: &Streams) -> Result<(), TestEnvoyError> {
    let started = Instant::now();
    // An earlier denial may have been lifted. If not, Envoy's next attempt is denied too.
    let ended_before = streams.last_ended();
    while started.elapsed() < TIMEOUT {
        launch::ensure_running(process)?;
        streams.ensure_admitted(ended_before.as_ref())?;
        streams.end_delays();
        pause(started).await;
    }
    Ok(())
}
