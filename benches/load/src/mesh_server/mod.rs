//! The control plane for the program `sidecars`, which describes its commands. It has a tracked translator, and a flag for each
//! feature of a production server. With `--cache-only`, it has the features of go-control-plane instead.

use std::io::stdin;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use clap::Parser;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use portolan::cache::SnapshotCacheWriter;
use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan::server::transport::{Serve, TlsFiles};
use portolan::steering::{DiskStore, RolloutPlan, Steering, SteeringBuilder, Step};
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::types::envoy::config::listener::v3::Listener;
use portolan_load::mesh::{self, ADDED, COMMON, EDITED};
use portolan_load::{Error, assignment, resource_name};
use prost::Message;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

#[derive(Debug, Parser)]
struct Args {
    address: SocketAddr,
    /// Requires mutual TLS with the files in this directory.
    #[arg(long)]
    tls: Option<PathBuf>,
    /// Uses only a `SnapshotCache` and the server: no translator, checks or delivery tracker.
    #[arg(long, conflicts_with_all = ["checks", "store", "rollouts", "quarantine", "metrics", "page"])]
    cache_only: bool,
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
    let has_added = model.contains(SERVICES, &resource_name(ADDED));
    for name in mesh::services_of(number, has_added).map(resource_name) {
        model.include(SERVICE, &name);
    }
    let revision = model.get(SETTINGS, mesh::ROUTES).ok_or("no settings")?;
    let hosts =
        mesh::services_of(number, has_added).map(|index| mesh::virtual_host(index, *revision));
    out.add(&listener())?
        .add(&build::route_configuration(mesh::ROUTES, hosts))?;
    Ok(())
}

fn listener() -> Listener {
    build::http_listener("outbound", ([127, 0, 0, 1], 0).into(), mesh::ROUTES)
}

fn main() -> Result<(), Error> {
    let (args, runtime) = (Args::parse(), Runtime::new()?);
    let _context = runtime.enter();
    let incoming = Incoming::bind(args.address)?;
    println!("{}", incoming.local_addr()?);
    if args.cache_only {
        let (writer, reader) = SnapshotCache::new(NodeCluster::default()).split();
        let xds = XdsServer::builder(Arc::new(reader)).build();
        spawn_server(xds.serve(incoming), &args)?;
        let mut mesh = CachedMesh {
            writer,
            groups: Vec::new(),
            routes: 0,
            has_added: false,
        };
        for line in stdin().lines() {
            mesh.execute(&line?)?;
            println!("ok");
        }
        return Ok(());
    }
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
    spawn_server(plane.serve(incoming), &args)?;
    for line in stdin().lines() {
        let line = line?;
        if line == "http" {
            println!("{http}");
            continue;
        }
        let change = match line.ends_with(" urgent") {
            true => Change::config().urgent(),
            false => Change::config(),
        };
        (plane.publisher()).try_queue_edit(change, |model| edit(model, &line))?;
        println!("ok");
    }
    Ok(())
}

fn spawn_server(mut serve: Serve, args: &Args) -> Result<(), Error> {
    if let Some(directory) = &args.tls {
        let files = TlsFiles::new(directory.join("server.pem"), directory.join("server.key"));
        serve = serve.with_tls(files.with_client_ca(directory.join("ca.pem")).load()?);
    }
    tokio::spawn(serve.until(std::future::pending::<()>()));
    Ok(())
}

fn edit(model: &mut Tables, command: &str) -> Result<(), BoxError> {
    let set = |model: &mut Tables, index, revision| {
        model.insert(SERVICES, resource_name(index), (index, revision));
    };
    match command.split(' ').collect::<Vec<_>>()[..] {
        ["load", _, _, services, endpoints, routes] => {
            (0..services.parse()?).for_each(|index| set(model, index, 0));
            set(model, COMMON, endpoints.parse()?);
            set(model, EDITED, endpoints.parse()?);
            model.insert(SETTINGS, mesh::ROUTES, routes.parse()?);
        }
        ["endpoints", revision] => set(model, EDITED, revision.parse()?),
        ["add"] => set(model, ADDED, 0),
        ["routes", revision, ..] => model.insert(SETTINGS, mesh::ROUTES, revision.parse()?),
        _ => return Err(format!("unknown command: {command}").into()),
    }
    Ok(())
}

fn steering(args: &Args) -> Result<Option<SteeringBuilder>, Error> {
    let mut steering = Steering::builder();
    if let Some(path) = &args.store {
        // The histories of 15,000 groups, or a baseline with format 1, exceed the default.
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

/// Fills a cache by hand, like `benches/peers/go/sidecars`: each shared resource and each virtual host is encoded once, and all cores
/// build snapshots.
#[derive(Clone)]
struct CachedMesh {
    writer: SnapshotCacheWriter<String>,
    groups: Vec<usize>,
    /// The revision of the routes.
    routes: usize,
    has_added: bool,
}

impl CachedMesh {
    fn execute(&mut self, command: &str) -> Result<(), Error> {
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["load", sidecars, size, services, endpoints, routes] => {
                self.groups = (0..sidecars.parse()?).step_by(size.parse()?).collect();
                self.has_added = services.parse::<usize>()? > ADDED;
                self.routes = routes.parse()?;
                self.load(endpoints.parse()?)
            }
            ["endpoints", revision] => {
                let endpoints = assignment(EDITED, revision.parse()?)
                    .to_resource()
                    .build()?;
                let count = self.groups.partition_point(|&it| it < mesh::SUBSCRIBERS);
                in_parallel(&self.groups[..count], |group| {
                    self.update(group, [&endpoints])
                })
            }
            ["routes", revision, ..] => {
                self.routes = revision.parse()?;
                // Endpoint edits do not wait for this change.
                let mesh = self.clone();
                thread::spawn(move || mesh.publish_routes(&[]).expect("the routes are valid"));
                Ok(())
            }
            ["add"] => {
                self.has_added = true;
                self.publish_routes(&service(ADDED, 0)?)
            }
            _ => Err(format!("unknown command: {command}").into()),
        }
    }

    fn load(&self, endpoints: usize) -> Result<(), Error> {
        let revision = |index| if index <= EDITED { endpoints } else { 0 };
        let services = (0..=ADDED).map(|index| service(index, revision(index)));
        let services = services.collect::<Result<Vec<_>, _>>()?;
        let (listener, hosts) = (listener().to_resource().build()?, self.encode_hosts());
        in_parallel(&self.groups, |group| {
            let mut snapshot = Snapshot::builder();
            let own = mesh::services_of(group, self.has_added).flat_map(|index| &services[index]);
            for resource in own.chain([&listener, &self.routes_of(group, &hosts)?]) {
                snapshot.insert_shared(resource.clone())?;
            }
            let _ = self.writer.set(&format!("g{group}"), snapshot.build());
            Ok(())
        })
    }

    /// Publishes the current routes of each group, together with the resources `shared`.
    fn publish_routes(&self, shared: &[Resource]) -> Result<(), Error> {
        let hosts = self.encode_hosts();
        in_parallel(&self.groups, |group| {
            self.update(
                group,
                shared.iter().chain([&self.routes_of(group, &hosts)?]),
            )
        })
    }

    /// Returns the virtual host of each service as a field of a route configuration.
    fn encode_hosts(&self) -> Vec<Vec<u8>> {
        let hosts = (0..=ADDED).map(|index| mesh::virtual_host(index, self.routes));
        hosts
            .map(|host| build::route_configuration("", [host]).encode_to_vec())
            .collect()
    }

    fn routes_of(&self, group: usize, hosts: &[Vec<u8>]) -> Result<Resource, ResourceError> {
        let head = build::route_configuration(mesh::ROUTES, []).encode_to_vec();
        let own = mesh::services_of(group, self.has_added).map(|index| &hosts[index][..]);
        let body = Vec::from_iter([&head[..]].into_iter().chain(own)).concat();
        Resource::builder(well_known::ROUTE, mesh::ROUTES, body).build()
    }

    fn update<'a>(
        &self,
        group: usize,
        resources: impl IntoIterator<Item = &'a Resource> + Clone,
    ) -> Result<(), Error> {
        let _ = self.writer.update(&format!("g{group}"), |snapshot| {
            for resource in resources.clone() {
                snapshot.put_entry(resource.clone());
            }
            Ok::<_, Error>(())
        })?;
        Ok(())
    }
}

/// The cluster and the endpoints of a service.
fn service(index: usize, revision: usize) -> Result<[Resource; 2], ResourceError> {
    Ok([
        mesh::service(index).to_resource().build()?,
        assignment(index, revision).to_resource().build()?,
    ])
}

fn in_parallel(
    groups: &[usize],
    publish: impl Fn(usize) -> Result<(), Error> + Sync,
) -> Result<(), Error> {
    let share = groups
        .len()
        .div_ceil(thread::available_parallelism()?.get());
    thread::scope(|scope| {
        let publish = &publish;
        let shares = groups.chunks(share.max(1));
        let threads =
            shares.map(|share| scope.spawn(move || share.iter().copied().try_for_each(publish)));
        Vec::from_iter(threads)
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(|_| "a thread panicked")?)
    })
}
