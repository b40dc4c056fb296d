//! Measures the CPU time of a control plane for one changed `EndpointSlice`, from the watch to the ACK of a delta client.
//!
//! Each service has a `Route` and a slice with one endpoint. The control plane is a process of its own, and does not write
//! the status of the routes. The program needs `kube-apiserver`, `etcd` and Linux.

use std::collections::BTreeSet;
use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Parser, ValueEnum};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use kube::api::DynamicObject;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::core::{ApiResource, GroupVersionKind};
use kube::runtime::watcher::Config;
use kube::{Api, Client};
use portolan::prelude::*;
use portolan_adapter_examples::gateway;
use portolan_adapter_examples::local::{ApiServer, SimulatedNode, free_ports, until};
use portolan_harness::TestError;
use portolan_kubernetes::{Endpoints, KubernetesSource, Watches};
use portolan_replicas::Replica;
use serde_json::json;
use tokio::process::Command;

/// Linux reports CPU time in these units.
const TICK: Duration = Duration::from_millis(10);

/// Prints the CPU time for one changed EndpointSlice, with tables and with whole models.
#[derive(Debug, Parser)]
struct Args {
    /// The numbers of services, in ascending order.
    #[arg(long, value_delimiter = ',', default_value = "500,5000")]
    services: Vec<usize>,
    /// The number of changes with tables. Whole models get a tenth of them.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(10..10_000))]
    changes: u16,
    /// Runs as the control plane.
    #[arg(long, hide = true, requires_all = ["kubeconfig", "port"])]
    serve: Option<Variant>,
    #[arg(long, hide = true)]
    kubeconfig: Option<PathBuf>,
    #[arg(long, hide = true)]
    port: Option<u16>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Variant {
    Tables,
    Whole,
}

#[tokio::main]
async fn main() -> Result<(), TestError> {
    let args = Args::parse();
    if let (Some(variant), Some(kubeconfig), Some(port)) = (args.serve, &args.kubeconfig, args.port)
    {
        return serve(variant, kubeconfig, port).await;
    }
    let server = ApiServer::start().await?;
    server.permit_gateway().await?;
    let (server, mut created, mut port) = (&server, 0, 1);
    for services in args.services {
        let create = |name: String| async move {
            server.put_endpoint(&name, 1).await?;
            server
                .put_route(
                    &name,
                    json!({"prefix": format!("/{name}"), "service": name}),
                )
                .await
        };
        let names = stream::iter(created..services).map(name).map(Ok);
        names.try_for_each_concurrent(8, create).await?;
        created = services;
        for (variant, changes) in [("tables", args.changes), ("whole", args.changes / 10)] {
            let ports = port + 1..port + 1 + changes;
            port += changes;
            let cpu = measure(server, variant, services, ports).await? / u32::from(changes);
            println!("{services} services, {variant}: {cpu:.1?} for each of {changes} changes");
        }
    }
    Ok(())
}

fn name(number: usize) -> String {
    format!("service-{number}")
}

/// Moves a random service to each port, one after the other. Returns the CPU time of the control plane.
async fn measure(
    server: &ApiServer,
    variant: &str,
    services: usize,
    ports: impl Iterator<Item = u16>,
) -> Result<Duration, TestError> {
    let xds = free_ports();
    let process = Command::new(std::env::current_exe()?)
        .args([
            "--serve",
            variant,
            "--port",
            &xds.to_string(),
            "--kubeconfig",
        ])
        .arg(server.kubeconfig())
        .kill_on_drop(true)
        .spawn()?;
    let id = process.id().ok_or("the control plane has ended")?;
    let node = SimulatedNode::start("proxy", "edge", &[Replica::new("127.0.0.1", xds)]);
    until("all routes", || node.holdings().routed.len() == services).await?;
    // The control plane processes the last ACKs.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let before = cpu_time(id)?;
    for port in ports {
        let service = name(fastrand::usize(..services));
        server.put_endpoint(&service, port).await?;
        until("the endpoint", || {
            node.holdings().ports.get(&service) == Some(&port)
        })
        .await?;
    }
    Ok(cpu_time(id)? - before)
}

fn cpu_time(process: u32) -> Result<Duration, TestError> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The user and the system time are the 12th and the 13th field behind the name.
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    let ticks: Result<u32, _> = fields.skip(11).take(2).map(str::parse::<u32>).sum();
    Ok(TICK * ticks?)
}

async fn serve(variant: Variant, kubeconfig: &Path, port: u16) -> Result<(), TestError> {
    let file = Kubeconfig::read_from(kubeconfig)?;
    let config = kube::Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await?;
    let (client, incoming) = (
        Client::try_from(config)?,
        Incoming::bind(("127.0.0.1", port))?,
    );
    match variant {
        Variant::Tables => {
            let plane =
                ControlPlane::builder(NodeId::default(), gateway::translator(ingress())).start();
            let _source = plane
                .publisher()
                .follow("kubernetes", gateway::source(&client, &Config::default()));
            Ok(plane.serve(incoming).until(pending::<()>()).await?)
        }
        Variant::Whole => {
            let plane = ControlPlane::builder(NodeId::default(), translate_whole).start();
            let _source = plane.publisher().follow("kubernetes", whole_source(client));
            Ok(plane.serve(incoming).until(pending::<()>()).await?)
        }
    }
}

fn ingress() -> std::net::SocketAddr {
    ([127, 0, 0, 1], 0).into()
}

/// The prefix and the service of each route, and the endpoints.
type Whole = (BTreeSet<(String, String)>, Endpoints);

fn whole_source(client: Client) -> KubernetesSource<Whole> {
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("portolan.example", "v1", "Route"));
    let mut watches = Watches::default();
    let routes = watches.add_with(gateway::routes(&client), Config::default(), kind);
    let slices = watches.add(Api::namespaced(client, "default"), Config::default());
    KubernetesSource::new(watches, move || {
        let text =
            |route: &DynamicObject, field| Some(route.data["spec"][field].as_str()?.to_owned());
        let routes = routes.state().into_iter();
        let routes = routes.filter_map(|route| text(&route, "prefix").zip(text(&route, "service")));
        Ok::<_, TestError>((routes.collect(), Endpoints::new(slices.state())))
    })
}

fn translate_whole(
    model: &Whole,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    let (routes, endpoints) = model;
    for (_, service) in routes {
        out.add(&build::eds_cluster(service))?
            .add(&endpoints.load_assignment(service, "default", service, "http"))?;
    }
    let routes = routes
        .iter()
        .rev()
        .map(|(prefix, service)| build::prefix_route(prefix, service));
    out.add(&build::http_listener("ingress", ingress(), "routes"))?
        .add(&build::route_configuration(
            "routes",
            [build::virtual_host("all", ["*"], routes)],
        ))?;
    Ok(())
}
