//! `junction-core`, a client for HTTP that uses the delta variant. It selects an endpoint, and leaves the request to its caller.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

use portolan::core::well_known::LISTENER;
use portolan::prelude::*;
use portolan_files::GrpcBootstrap;
use portolan_tests::{Recorded, Runner, TestControlPlane, TestError, ensure, eventually};

use crate::client::{Client, Program, TIMEOUT};
use crate::scenario::AWAY;
use crate::{GROUP, TARGET};

#[derive(Clone, Copy, Debug)]
enum Step {
    Endpoints,
    Route,
    Restart,
    Removal,
}

const STEPS: [(&str, Step); 4] = [
    ("endpoints change", Step::Endpoints),
    ("route moves", Step::Route),
    ("a reconnect ends the updates of endpoints", Step::Restart),
    ("listener removed and added", Step::Removal),
];

pub(crate) fn add(runner: &mut Runner, program: &Program) {
    for (title, step) in STEPS {
        let (name, program) = (format!("{}, {title}", program.name), program.clone());
        runner.add(name, async move || run(&program, step).await);
    }
}

async fn run(program: &Program, step: Step) -> Result<(), TestError> {
    let [one, two] = [1, 2].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let mut plane = TestControlPlane::start(GROUP).await?;
    plane.publish(|out| fill(out, "a", one))?;
    let node = build::node(program.name, GROUP);
    let bootstrap = GrpcBootstrap::new(node, program.server(plane.address()));
    let mut client = Client::start(program, &bootstrap)?;
    client.is_answered_by(&one.to_string()).await?;
    match step {
        Step::Endpoints => plane.publish(|out| fill(out, "a", two))?,
        Step::Route => plane.publish(|out| fill(out, "b", two))?,
        Step::Restart => {
            // Junction lists the names that it has only in `initial_resource_versions`, so only its wildcards remain.
            let mark = plane.recorder().mark();
            plane.restart(AWAY, |out| fill(out, "a", two)).await?;
            remove_listener(&plane, &mut client).await?;
            let sent = plane.recorder().resources("EDS", mark);
            return ensure(
                sent == 0,
                "it got endpoints, so correct docs/guide/clients.md",
            );
        }
        Step::Removal => {
            remove_listener(&plane, &mut client).await?;
            plane.publish(|out| fill(out, "a", two))?;
        }
    }
    client.is_answered_by(&two.to_string()).await?;
    eventually("the last ACKs", TIMEOUT, || async { has_acked(&plane) }).await?;
    match step {
        Step::Removal => Ok(()),
        _ => client.end_without_failures().await,
    }
}

/// Nothing was NACKed, and each type has an ACK after its last response. Of the responses of a type that Junction reads
/// together, it ACKs only the last one.
fn has_acked(plane: &TestControlPlane) -> Result<(), TestError> {
    let mut unanswered = BTreeSet::new();
    for event in plane.recorder().since(0) {
        match event {
            Recorded::Response { kind, .. } => _ = unanswered.insert(kind),
            Recorded::Acked { kind, .. } => _ = unanswered.remove(&kind),
            Recorded::Nacked { message, .. } => return Err(message.into()),
            _ => {}
        }
    }
    ensure(unanswered.is_empty(), plane.recorder().trace())
}

async fn remove_listener(plane: &TestControlPlane, client: &mut Client) -> Result<(), TestError> {
    plane.edit(|out| {
        out.remove(&LISTENER, &host());
        Ok::<_, TestError>(())
    })?;
    client.fails_with("").await
}

/// Junction adds the port to the host of a URL.
fn host() -> String {
    format!("{TARGET}:80")
}

fn fill(out: &mut SnapshotBuilder, service: &str, endpoint: SocketAddr) -> Result<(), TestError> {
    // Junction reads the kind of a backend from its name, and NACKs a cluster that does not repeat the name for EDS.
    let name = format!("{service}.test.svc.cluster.local:80");
    let mut cluster = build::eds_cluster(&name);
    let eds = cluster.eds_cluster_config.get_or_insert_default();
    eds.service_name.clone_from(&name);
    let all = build::virtual_host("all", [host()], [build::prefix_route("/", &name)]);
    let manager = build::http_connection_manager("routes");
    out.add(&cluster)?
        .add(&build::assignment(name, [endpoint]))?
        .add(&build::route_configuration("routes", [all]))?
        .add(&build::api_listener(host(), &manager))?;
    Ok(())
}
