//! The control plane for the program `sidecars`, which describes its commands. It has a tracked translator, and a flag for each
//! feature of a production server.

use std::io::stdin;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use clap::Parser;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan::server::transport::TlsFiles;
use portolan::steering::{DiskStore, RolloutPlan, Steering, SteeringBuilder, Step};
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan_load::mesh::{self, COMMON, EDITED};
use portolan_load::{Error, assignment, resource_name};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

#[derive(Debug, Parser)]
struct Args {
    address: SocketAddr,
    /// Requires mutual TLS with the files in this directory.
    #[arg(long)]
    tls: Option<PathBuf>,
    #[arg(long)]
    checks: bool,
    #[arg(long)]
    store: Option<PathBuf>,
    #[arg(long)]
    rollouts: bool,
    #[arg(long)]
    quarantine: bool,
    #[arg(long)]
    metrics: bool,
    #[arg(long)]
    page: bool,
}

/// The number and the revision of each service.
const SERVICES: Table<(usize, usize)> = Table::new("services");
/// The revision of all routes, under the key [`mesh::ROUTES`].
const SETTINGS: Table<usize> = Table::new("settings");

const SERVICE: Part = Part::new("service", |name, model, out| {
    let &(index, revision) = model.get(SERVICES, name).ok_or("unknown service")?;
    out.add(&mesh::service(index))?
        .add(&assignment(index, revision))?;
    Ok(())
});

#[expect(clippy::ptr_arg, reason = "the key of a group is a `String`")]
fn sidecar(group: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let number = group.trim_start_matches('g').parse()?;
    for name in mesh::services_of(number).map(resource_name) {
        model.include(SERVICE, &name);
    }
    let revision = model.get(SETTINGS, mesh::ROUTES).ok_or("no settings")?;
    let address = ([127, 0, 0, 1], 0).into();
    out.add(&build::http_listener("outbound", address, mesh::ROUTES))?
        .add(&mesh::routes(number, *revision))?;
    Ok(())
}

fn main() -> Result<(), Error> {
    let (args, runtime) = (Args::parse(), Runtime::new()?);
    let _context = runtime.enter();
    let incoming = Incoming::bind(args.address)?;
    println!("{}", incoming.local_addr()?);
    let mut routes = Router::new();
    if args.metrics {
        let recorder = record_metrics()?;
        routes = routes.route("/metrics", get(move || async move { recorder.render() }));
    }
    let mut builder = ControlPlane::builder(NodeCluster::default(), Tracked::new(sidecar));
    if args.checks {
        builder = builder.with_all_checks(RegexLimit::RAISED);
    }
    if let Some(steering) = steering(&args)? {
        builder = builder.with_steering(steering);
    }
    let plane = builder.start();
    if args.page {
        routes = routes.merge(plane.admin().routes());
    }
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
    let http = listener.local_addr()?;
    runtime.spawn(axum::serve(listener, routes).into_future());
    let mut serve = plane.serve(incoming);
    if let Some(directory) = &args.tls {
        let files = TlsFiles::new(directory.join("server.pem"), directory.join("server.key"));
        serve = serve.with_tls(files.with_client_ca(directory.join("ca.pem")).load()?);
    }
    runtime.spawn(serve.until(std::future::pending::<()>()));
    for line in stdin().lines() {
        let line = line?;
        if line == "http" {
            println!("{http}");
            continue;
        }
        (plane.publisher()).try_queue_edit(Change::config(), |model| edit(model, &line))?;
        println!("ok");
    }
    Ok(())
}

fn edit(model: &mut Tables, command: &str) -> Result<(), BoxError> {
    let set = |model: &mut Tables, index, revision| {
        model.insert(SERVICES, resource_name(index), (index, revision));
    };
    match command.split(' ').collect::<Vec<_>>()[..] {
        ["load", _, endpoints, routes] => {
            (0..mesh::SERVICES).for_each(|index| set(model, index, 0));
            set(model, COMMON, endpoints.parse()?);
            set(model, EDITED, endpoints.parse()?);
            model.insert(SETTINGS, mesh::ROUTES, routes.parse()?);
        }
        ["endpoints", revision] => set(model, EDITED, revision.parse()?),
        ["routes", revision] => model.insert(SETTINGS, mesh::ROUTES, revision.parse()?),
        _ => return Err(format!("unknown command: {command}").into()),
    }
    Ok(())
}

fn steering(args: &Args) -> Result<Option<SteeringBuilder>, Error> {
    let mut steering = Steering::builder();
    if let Some(path) = &args.store {
        // The file has a copy of the resources for each group.
        steering = steering.with_disk(DiskStore::open(path)?.with_max_size(8 << 30)?);
    }
    if args.rollouts {
        let step = |percent| Step::percent(percent).with_soak_time(Duration::from_secs(1));
        steering = steering.with_rollout(RolloutPlan::new([5, 25].map(step)));
    }
    if args.quarantine {
        steering = steering.with_quarantine();
    }
    Ok((args.store.is_some() || args.rollouts || args.quarantine).then_some(steering))
}

fn record_metrics() -> Result<PrometheusHandle, Error> {
    let recorder = PrometheusBuilder::new()
        .set_buckets(&[0.01, 0.1, 1.0, 10.0, 60.0])?
        .install_recorder()?;
    let upkeep = recorder.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            upkeep.run_upkeep();
        }
    });
    Ok(recorder)
}
