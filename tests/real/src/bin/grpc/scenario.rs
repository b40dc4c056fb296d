//! The changes while a client calls.

use std::time::Duration;

use portolan::core::SnapshotBuilder;
use portolan::resources::{AddTyped, build};
use portolan_files::{GrpcBootstrap, GrpcServer};
use portolan_tests::{Backend, TestControlPlane, TestError};

use crate::client::{Client, Program};
use crate::relay::Relay;
use crate::{GROUP, TARGET};

/// How long a client calls before and after a change. Errors show within some round trips, and the control plane
/// removes the old cluster within this time.
const STEADY: Duration = Duration::from_millis(1_500);

/// How long the control plane is down during a restart.
pub(crate) const AWAY: Duration = Duration::from_millis(100);

/// In `grpcio`, calls use the old route some microseconds after the balancer has the new clusters
/// (`OnResolverResultChangedLocked`). A control plane that restarted does not know the old cluster, so the response with the
/// new one deletes it. If the client has the endpoints of the new cluster when a call fails so, no control plane can prevent
/// this error. It is a fault of the control plane if the client does not have them yet.
const RACE_IN_GRPCIO: &str = "CDS resource a: does not exist";

/// In each change the route moves to a new cluster, and the same publication removes the old one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The control plane keeps running.
    Move,
    /// The control plane restarts with the new state, and does not know the old one.
    Restart,
}

impl Change {
    pub(crate) const ALL: [Self; 2] = [Self::Move, Self::Restart];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Move => "a route moves",
            Self::Restart => "a route moves while the control plane restarts",
        }
    }
}

/// Returns the number of calls. It is an error if one failed.
pub(crate) async fn run(
    program: &Program,
    latency: Duration,
    change: Change,
) -> Result<usize, TestError> {
    let (one, two) = (Backend::start("one").await?, Backend::start("two").await?);
    let mut plane = TestControlPlane::start(GROUP).await?;
    let relay = Relay::start(plane.address(), latency).await?;
    plane.publish(|out| fill(out, "a", &one))?;
    let client = start(program, &relay).await?;
    match change {
        Change::Move => plane.publish(|out| fill(out, "b", &two))?,
        Change::Restart => plane.restart(AWAY, |out| fill(out, "b", &two)).await?,
    }
    let calls = finish(client, &relay, change).await;
    calls.map_err(|error| format!("{error}\n{}", plane.recorder().trace()).into())
}

/// Starts a client, and lets it call the first backend.
pub(crate) async fn start(program: &Program, relay: &Relay) -> Result<Client, TestError> {
    let server = GrpcServer::new(relay.address.to_string());
    let bootstrap = GrpcBootstrap::new(build::node(program.name, GROUP), server);
    let mut client = Client::start(program, &bootstrap)?;
    client.is_answered_by("one").await?;
    client.run_for(STEADY).await?;
    Ok(client)
}

/// Lets the client call the second backend, and returns the number of its calls.
pub(crate) async fn finish(
    mut client: Client,
    relay: &Relay,
    change: Change,
) -> Result<usize, TestError> {
    client.is_answered_by("two").await?;
    client.run_for(STEADY).await?;
    let (calls, mut failures) = client.end().await?;
    if change == Change::Restart {
        let has_new = relay.sent_endpoints("b").ok_or("no endpoints of b")?;
        failures.retain(|failure| failure.at < has_new || !failure.error.contains(RACE_IN_GRPCIO));
    }
    match failures.is_empty() {
        true => Ok(calls),
        false => Err(format!(
            "of {calls} calls some failed: {failures:?}\nendpoints of b after {:?}",
            relay.sent_endpoints("b")
        )
        .into()),
    }
}

pub(crate) fn fill(
    out: &mut SnapshotBuilder,
    cluster: &str,
    backend: &Backend,
) -> Result<(), TestError> {
    let all = build::virtual_host("all", ["*"], [build::prefix_route("", cluster)]);
    out.add(&build::eds_cluster(cluster))?
        .add(&build::assignment(cluster, [backend.address()]))?
        .add(&build::route_configuration("routes", [all]))?
        .add(&build::api_listener(
            TARGET,
            &build::http_connection_manager("routes"),
        ))?;
    Ok(())
}
