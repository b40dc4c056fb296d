//! `junction-core`, a client for HTTP that uses the delta variant. It selects an endpoint, and leaves the request to its caller.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use portolan::TokioClock;
use portolan::cache::{OnDemandCache, RequestedName, Resolution, Resolver};
use portolan::core::well_known::LISTENER;
use portolan::prelude::*;
use portolan_files::GrpcBootstrap;
use portolan_tests::{Recorded, Runner, TestControlPlane, TestError, ensure, eventually};
use tokio::sync::watch;

use crate::client::{Client, Program, TIMEOUT};
use crate::scenario::AWAY;
use crate::{GROUP, TARGET};

#[derive(Clone, Copy, Debug)]
enum Step {
    Endpoints,
    Route,
    Restart,
    RestartWithClaims,
    Removal,
}

const STEPS: [(&str, Step); 5] = [
    ("endpoints change", Step::Endpoints),
    ("route moves", Step::Route),
    ("a reconnect ends the updates of endpoints", Step::Restart),
    (
        "updates continue if claims are subscriptions",
        Step::RestartWithClaims,
    ),
    ("listener removed and added", Step::Removal),
];

pub(crate) fn add(runner: &mut Runner, program: &Program) {
    for (title, step) in STEPS {
        let (name, program) = (format!("{}, {title}", program.name), program.clone());
        runner.add(name, async move || run(&program, step).await);
    }
    for (title, claims) in [
        ("a restart deletes a listener on demand", Claims::Ignored),
        (
            "a listener on demand survives a restart if claims are subscriptions",
            Claims::Subscribe,
        ),
    ] {
        let name = format!("{}, {title}", program.name);
        let program = program.clone();
        runner.add(name, async move || {
            restart_with_lookups(&program, claims).await
        });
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
                "it got endpoints, so correct docs/guide/own-data-plane.md",
            );
        }
        Step::RestartWithClaims => {
            plane.count_claims_as_subscriptions();
            plane.restart(AWAY, |out| fill(out, "a", two)).await?;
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claims {
    Ignored,
    Subscribe,
}

/// Restarts a control plane that has the listener only on request.
async fn restart_with_lookups(program: &Program, claims: Claims) -> Result<(), TestError> {
    let [one, two, three] = [1, 2, 3].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let cache = OnDemandCache::new(SnapshotCache::new(NodeCluster::default()), [LISTENER]);
    let (lookups, reader, resolutions) = cache.with_base(Snapshot::empty()).split();
    let (routes, current_routes) = watch::channel("a");
    tokio::spawn(resolutions.run(Listeners(current_routes), TokioClock::new()));
    let mut plane = TestControlPlane::start_beside(GROUP, LISTENER, Arc::new(reader)).await?;
    plane.publish(|out| add_service(out, "a", "a", one))?;
    let node = build::node(program.name, GROUP);
    let bootstrap = GrpcBootstrap::new(node, program.server(plane.address()));
    let mut client = Client::start(program, &bootstrap)?;
    client.is_answered_by(&one.to_string()).await?;

    // The cache releases the listener when the stream ends, so it is as empty as that of a new process.
    if claims == Claims::Subscribe {
        plane.count_claims_as_subscriptions();
    }
    plane
        .restart(AWAY, |out| add_service(out, "a", "a", two))
        .await?;
    if claims == Claims::Ignored {
        return client.fails_with("").await;
    }
    client.is_answered_by(&two.to_string()).await?;
    client.run_for(2 * LOOKUP).await?;

    plane.edit(|out| add_service(out, "b", "b", three))?;
    routes.send_replace("b");
    lookups.resolve_again();
    client.is_answered_by(&three.to_string()).await?;
    client.end_without_failures().await
}

/// The duration of a lookup. The client selects many endpoints in this time.
const LOOKUP: Duration = Duration::from_millis(200);

/// Has the name of the route configuration of each listener.
struct Listeners(watch::Receiver<&'static str>);

impl Resolver<String> for Listeners {
    async fn resolve(&self, requested: &RequestedName<String>) -> Resolution {
        tokio::time::sleep(LOOKUP).await;
        let manager = build::http_connection_manager(*self.0.borrow());
        let listener = build::api_listener(requested.name.as_str(), &manager);
        let resource = listener.to_resource().build();
        resource.map_or_else(|_| Resolution::absent(), Resolution::found)
    }
}

/// Nothing was NACKed, and each type has an ACK after its last response. Of the responses of a type that Junction reads
/// together, it ACKs only the last one.
fn has_acked(plane: &TestControlPlane) -> Result<(), TestError> {
    let mut unanswered = BTreeSet::new();
    for event in plane.recorder().since(0) {
        match event {
            // A restart can end the previous stream before an ACK has arrived.
            Recorded::Opened { .. } => unanswered.clear(),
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
    let manager = build::http_connection_manager("routes");
    out.add(&build::api_listener(host(), &manager))?;
    add_service(out, "routes", service, endpoint)
}

fn add_service(
    out: &mut SnapshotBuilder,
    routes: &str,
    service: &str,
    endpoint: SocketAddr,
) -> Result<(), TestError> {
    // Junction reads the kind of a backend from its name, and NACKs a cluster that does not repeat the name for EDS.
    let name = format!("{service}.test.svc.cluster.local:80");
    let mut cluster = build::eds_cluster(&name);
    let eds = cluster.eds_cluster_config.get_or_insert_default();
    eds.service_name.clone_from(&name);
    let all = build::virtual_host("all", [host()], [build::prefix_route("/", &name)]);
    out.add(&cluster)?
        .add(&build::assignment(name, [endpoint]))?
        .add(&build::route_configuration(routes, [all]))?;
    Ok(())
}
