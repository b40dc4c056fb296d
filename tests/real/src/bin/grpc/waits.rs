//! The server stops expecting clusters when gRPC has answered a later response with clusters. That is true only if the client
//! subscribes to all clusters of its routes before that answer.

use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};

use portolan::consistency::Checks;
use portolan::prelude::*;
use portolan::resources::EnvoyReferences;
use portolan::translator::NodeOutcome;
use portolan::types::envoy::config::cluster::v3::cluster::LbPolicy;
use portolan_files::GrpcBootstrap;
use portolan_tests::{Backend, Runner, TestError, ensure};

use crate::client::{Client, Program, TIMEOUT};
use crate::{GROUP, TARGET};

const NEW_CLUSTERS: usize = 60;

struct Model {
    backend: SocketAddr,
    /// The clusters besides the first one. The last of them is invalid.
    new_clusters: usize,
}

pub(crate) fn add(runner: &mut Runner, program: &Program) {
    let program = program.clone();
    let name = format!(
        "{}, a wait includes the last of many new clusters",
        program.name
    );
    runner.add(name, async move || last_cluster_is_nacked(&program).await);
}

async fn last_cluster_is_nacked(program: &Program) -> Result<(), TestError> {
    let backend = Backend::start("one").await?;
    let model = |new_clusters| Model {
        backend: backend.address(),
        new_clusters,
    };
    // The client must receive a cluster that it rejects.
    let only_warn = Checks::new(EnvoyReferences::default());
    let plane = ControlPlane::builder(NodeCluster::default(), translate)
        .with_checks(only_warn)
        .start();
    plane.publish(model(0)).await?;
    let incoming = Incoming::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    let server = program.server(incoming.local_addr()?);
    let serving = tokio::spawn(plane.serve(incoming).until(pending::<()>()));
    let bootstrap = GrpcBootstrap::new(build::node(program.name, GROUP), server);
    let mut client = Client::start(program, &bootstrap)?;
    client.is_answered_by("one").await?;

    plane.publish(model(NEW_CLUSTERS)).await?;
    let wait = async { Ok(plane.publisher().wait(WaitScope::all(), TIMEOUT).await?) };
    let report = client.run_during(wait).await?;
    serving.abort();
    let mut outcomes = report.nodes().map(|(_, _, outcome)| outcome);
    let is_nacked = matches!(outcomes.next(), Some(NodeOutcome::Nacked { .. }));
    ensure(is_nacked, report.to_string())
}

fn translate(model: &Model, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let mut routes = Vec::new();
    for number in 0..=model.new_clusters {
        let name = format!("c{number:02}");
        let mut cluster = build::eds_cluster(&name);
        if number > 0 && number == model.new_clusters {
            // No implementation of gRPC supports this policy.
            cluster.lb_policy = LbPolicy::ClusterProvided.into();
        }
        out.add(&cluster)?
            .add(&build::assignment(&name, [model.backend]))?;
        let prefix = if number == 0 {
            "/".to_owned()
        } else {
            format!("/{name}/")
        };
        routes.push(build::prefix_route(prefix, name));
    }
    routes.rotate_left(1);
    let all = build::virtual_host("all", ["*"], routes);
    let manager = build::http_connection_manager("routes");
    out.add(&build::route_configuration("routes", [all]))?
        .add(&build::api_listener(TARGET, &manager))?;
    Ok(())
}
