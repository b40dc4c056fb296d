//! A client with two replicas of the control plane (gRFC A71).

use std::time::Duration;

use portolan::resources::build;
use portolan_files::{GrpcBootstrap, GrpcServer};
use portolan_tests::{Forwarder, Runner, TestControlPlane, TestError, ensure};

use crate::GROUP;
use crate::client::{Client, Program};
use crate::scenario::fill;
use crate::stage::Stage;

/// Longer than the pause before a client connects again, which is about 1 s.
const RECONNECT: Duration = Duration::from_secs(3);

pub(super) fn add(runner: &mut Runner, program: &Program) {
    let name = |title| format!("{}, failover: {title}", program.name);
    let [a, b, c] = std::array::from_fn(|_| program.clone());
    let title = "only a new client uses the fallback";
    runner.add(name(title), async move || fallback(&a).await);
    let title = "a replica without resources causes no fallback";
    runner.add(name(title), async move || empty_replica(&b).await);
    let title = "a running client follows a load balancer";
    runner.add(name(title), async move || load_balancer(&c).await);
}

async fn fallback(program: &Program) -> Result<(), TestError> {
    let (mut stage, second) = replicas().await?;
    let bootstrap = stage.bootstrap(program);
    let bootstrap = bootstrap.with_fallback(program.server(second.address()));
    let mut running = Client::start(program, &bootstrap)?;
    running.is_answered_by("one").await?;
    stage.plane.stop().await?;
    running.run_for(RECONNECT).await?;
    ensure(second.streams() == 0, "the running client fell back")?;
    let mut new = Client::start(program, &bootstrap)?;
    new.is_answered_by("two").await?;
    running.end_without_failures().await
}

/// The client waits 15 s for its listener.
async fn empty_replica(program: &Program) -> Result<(), TestError> {
    let (empty, stage) = (TestControlPlane::start(GROUP).await?, Stage::start().await?);
    let bootstrap = with_server(program, empty.address().to_string());
    let bootstrap = bootstrap.with_fallback(program.server(stage.plane.address()));
    let mut client = Client::start(program, &bootstrap)?;
    client.fails_with("does not exist").await?;
    ensure(stage.plane.streams() == 0, "the client fell back")
}

async fn load_balancer(program: &Program) -> Result<(), TestError> {
    let (stage, second) = replicas().await?;
    let mut balancer = Forwarder::to(stage.plane.address()).await?;
    let bootstrap = with_server(program, balancer.address().to_string());
    let mut client = Client::start(program, &bootstrap)?;
    client.is_answered_by("one").await?;
    balancer.redirect(second.address()).await?;
    client.is_answered_by("two").await?;
    client.end_without_failures().await
}

/// The second replica has the second backend, so an answer shows which replica a client follows.
async fn replicas() -> Result<(Stage, TestControlPlane), TestError> {
    let (stage, second) = (Stage::start().await?, TestControlPlane::start(GROUP).await?);
    second.publish(|out| fill(out, "a", &stage.two))?;
    Ok((stage, second))
}

fn with_server(program: &Program, uri: String) -> GrpcBootstrap {
    GrpcBootstrap::new(build::node(program.name, GROUP), GrpcServer::new(uri))
}
