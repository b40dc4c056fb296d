//! The CPU time and memory for one changed endpoint, from the model to the cache, with three kinds of translators.
//!
//! ```text
//! cargo run --release -p portolan-load --bin translation
//! ```
//!
//! Each group sees some of the services, and has its own listener and route configuration. The default checks run. Each
//! measurement has its own process.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::translator::{DebounceConfig, IncrementalTranslator, PublishLoopBuilder};
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan_load::{Error, own_cpu_time};

/// Measures translators. A shape is `GROUPS,SEEN,SERVICES`: the groups, the services that each one sees, and all services.
#[derive(Debug, Parser)]
struct Args {
    #[arg(default_values = ["1,10000,10000", "1000,100,5000", "1000,1000,1000", "20000,100,2000"])]
    shapes: Vec<String>,
    /// Measures only this translator for the first shape, in this process.
    #[arg(long)]
    only: Option<Kind>,
    /// Changes are repeated until they have used this CPU time. The clock has steps of 10 ms.
    #[arg(long, default_value_t = 1000)]
    milliseconds: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// Translates everything.
    Plain,
    /// Has shared resources in its model, a second translator for changes, and knows the groups of each service.
    ByHand,
    /// Has one part for each service.
    Tracked,
}

#[derive(Clone, Copy, PartialEq)]
struct Shape {
    groups: usize,
    seen: usize,
    services: usize,
}

impl Shape {
    fn seen_by(self, group: usize) -> impl Iterator<Item = usize> {
        (0..self.seen).map(move |step| (group * 37 + step) % self.services)
    }

    fn users_of(self, service: usize) -> impl Iterator<Item = usize> {
        let distance =
            move |group| (service + self.services - group * 37 % self.services) % self.services;
        (0..self.groups).filter(move |group| distance(*group) < self.seen)
    }
}

fn main() -> Result<(), Error> {
    let args = Args::parse();
    if let Some(kind) = args.only {
        let numbers: Result<Vec<usize>, _> = args.shapes[0].split(',').map(str::parse).collect();
        let [groups @ (1..), seen @ (1..), services @ (1..)] = numbers?[..] else {
            return Err("a shape has three positive numbers".into());
        };
        let shape = Shape {
            groups,
            seen,
            services,
        };
        let least = Duration::from_millis(args.milliseconds);
        return tokio::runtime::Runtime::new()?.block_on(measure(kind, shape, least));
    }
    println!(
        "| groups, seen, services | translator | first model | one change | peak memory |\n|---|---|--:|--:|--:|"
    );
    for shape in &args.shapes {
        for kind in ["plain", "by-hand", "tracked"] {
            print!("| {shape} | {kind} ");
            std::io::Write::flush(&mut std::io::stdout())?;
            let mut child = Command::new(std::env::current_exe()?);
            child.args([
                shape,
                "--only",
                kind,
                "--milliseconds",
                &args.milliseconds.to_string(),
            ]);
            if !child.status()?.success() {
                return Err("a measurement failed".into());
            }
        }
    }
    Ok(())
}

async fn measure(kind: Kind, shape: Shape, least: Duration) -> Result<(), Error> {
    if let Kind::Tracked = kind {
        let mut model = Tables::new();
        model.replace(
            ENDPOINTS,
            (0..shape.services).map(|n| (name(n), endpoints(n, 0))),
        );
        let translator = Tracked::new(
            move |group: &String, model: &Reader, out: &mut SnapshotBuilder| {
                let names = Vec::from_iter(shape.seen_by(group.parse()?).map(name));
                names.iter().for_each(|name| model.include(SERVICE, name));
                add_listener(group.parse()?, names.iter().map(String::as_str), out)
            },
        );
        let plane = ControlPlane::builder(NodeId::default(), translator)
            .with_publish_loop(settings)
            .start();
        let change = async |service, round| {
            let edit = |model: &mut Tables| {
                model.insert(ENDPOINTS, name(service), endpoints(service, round))
            };
            Ok(plane.edit(edit).await?)
        };
        return run(plane.publisher(), shape, model, least, change).await;
    }
    let by_hand = matches!(kind, Kind::ByHand);
    let services = (0..shape.services).map(|number| Service::new(number, 0, by_hand));
    let mut mesh = Mesh {
        services: services.collect::<Result<_, _>>()?,
        shape,
    };
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_incremental_translator(ChangedEndpoints)
        .with_publish_loop(settings)
        .start();
    let first = mesh.clone();
    let change = async |service: usize, round| {
        mesh.services[service] = Service::new(service, round, by_hand)?;
        let users = shape.users_of(service).map(|group| group.to_string());
        let change = match by_hand {
            true => Change::config().with_detail(service).in_groups(users),
            false => Change::config(),
        };
        Ok(plane.publisher().publish_with(mesh.clone(), change).await?)
    };
    run(plane.publisher(), shape, first, least, change).await
}

fn settings<M>(builder: PublishLoopBuilder<M, String>) -> PublishLoopBuilder<M, String> {
    let debounce = DebounceConfig::default()
        .with_max(Duration::ZERO)
        .with_endpoint_max(Duration::ZERO);
    builder
        .with_debounce(debounce)
        .with_deadline(Duration::from_mins(10))
}

/// `change` gives a service the endpoints of a round.
async fn run<M>(
    publisher: &Publisher<M, String>,
    shape: Shape,
    model: M,
    least: Duration,
    mut change: impl AsyncFnMut(usize, usize) -> Result<portolan::translator::Reports<String>, Error>,
) -> Result<(), Error> {
    (0..shape.groups).for_each(|group| publisher.serve_group(&group.to_string()));
    let start = own_cpu_time()?;
    publisher.publish(model).await?;
    let (loaded, mut rounds) = (own_cpu_time()?, 0);
    while rounds == 0 || own_cpu_time()? - loaded < least {
        rounds += 1;
        let service = rounds * 7919 % shape.services;
        let reports = change(service, rounds).await?;
        let changed = reports.iter().filter(|(_, report)| !report.diff.is_empty());
        if changed.count() != shape.users_of(service).count() {
            return Err("the change did not reach the groups of its service".into());
        }
    }
    let each = (own_cpu_time()? - loaded).as_secs_f64() * 1000.0 / rounds as f64;
    let first = (loaded - start).as_millis();
    println!("| {first} ms | {each:.2} ms | {} MiB |", peak_memory()?);
    Ok(())
}

fn name(service: usize) -> String {
    format!("service-{service}.team.svc.cluster.local")
}

fn endpoints(service: usize, round: usize) -> Vec<SocketAddr> {
    let port = 8080 + (round % 50_000) as u16;
    let address = |last| ([127, 1 + (service >> 8) as u8, service as u8, last], port).into();
    (1..=10).map(address).collect()
}

fn cluster(name: &str) -> Cluster {
    build::eds_cluster(name).with_outlier_detection(build::outlier_detection(5))
}

fn add_listener<'a>(
    group: usize,
    services: impl Iterator<Item = &'a str>,
    out: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    let hosts =
        services.map(|name| build::virtual_host(name, [name], [build::prefix_route("/", name)]));
    let address = SocketAddr::from(([127, 0, (group >> 8) as u8, group as u8], 15001));
    out.add(&build::http_listener("outbound", address, "routes"))?
        .add(&build::route_configuration("routes", hosts))?;
    Ok(())
}

const ENDPOINTS: Table<Vec<SocketAddr>> = Table::new("endpoints");
const SERVICE: Part = Part::new("service", |name, model, out| {
    let endpoints = model.get(ENDPOINTS, name).ok_or("unknown service")?;
    out.add(&cluster(name))?
        .add(&build::assignment(name, endpoints.iter().copied()))?;
    Ok(())
});

#[derive(Clone)]
struct Mesh {
    services: Vec<Arc<Service>>,
    shape: Shape,
}

struct Service {
    name: String,
    endpoints: Vec<SocketAddr>,
    /// The cluster and the assignment, for the translator by hand.
    built: Option<[Resource; 2]>,
}

impl Service {
    fn new(number: usize, round: usize, by_hand: bool) -> Result<Arc<Self>, Error> {
        let (name, endpoints) = (name(number), endpoints(number, round));
        let mut built = None;
        if by_hand {
            let assignment = build::assignment(&name, endpoints.iter().copied());
            built = Some([
                cluster(&name).to_resource().build()?,
                assignment.to_resource().build()?,
            ]);
        }
        Ok(Arc::new(Self {
            name,
            endpoints,
            built,
        }))
    }
}

#[expect(clippy::ptr_arg, reason = "the key of a group is a `String`")]
fn translate(mesh: &Mesh, group: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let group = group.parse()?;
    let services = || {
        mesh.shape
            .seen_by(group)
            .map(|number| &mesh.services[number])
    };
    for service in services() {
        let (name, endpoints) = (&service.name, service.endpoints.iter().copied());
        match service.built.clone() {
            Some([cluster, assignment]) => out.insert_shared(cluster)?.insert_shared(assignment)?,
            None => out
                .add(&cluster(name))?
                .add(&build::assignment(name, endpoints))?,
        };
    }
    add_listener(group, services().map(|service| service.name.as_str()), out)
}

struct ChangedEndpoints;

impl IncrementalTranslator<Mesh, String> for ChangedEndpoints {
    type Error = BoxError;
    type Detail = usize;

    fn translate_details(
        &self,
        mesh: &Mesh,
        _: &String,
        changed: &[&usize],
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError> {
        for service in changed.iter().map(|number| &mesh.services[**number]) {
            let [_, assignment] = service.built.as_ref().ok_or("not built")?;
            out.remove(&well_known::ENDPOINT, &service.name)
                .insert_shared(assignment.clone())?;
        }
        Ok(())
    }
}

/// In MiB.
fn peak_memory() -> Result<u64, Error> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let mut words = status
        .split_whitespace()
        .skip_while(|word| *word != "VmHWM:");
    Ok(words.nth(1).ok_or("no peak in status")?.parse::<u64>()? / 1024)
}
