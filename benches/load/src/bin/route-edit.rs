//! The CPU time for one edit of a route in a gateway, from the model to the cache.
//!
//! ```text
//! cargo run --release -p portolan-load --bin route-edit
//! ```
//!
//! Each host has a filter chain, a backend, and a route configuration with ten routes. The strict checks of references run.

use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use portolan::consistency::Checks;
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::translator::DebounceConfig;
use portolan::types::envoy::config::listener::v3::FilterChain;
use portolan::types::envoy::config::route::v3::{Route, VirtualHost};
use portolan_load::{Error, own_cpu_time};

/// Measures edits of one route.
#[derive(Debug, Parser)]
struct Args {
    /// The numbers of routes.
    #[arg(default_values = ["1000", "10000"])]
    routes: Vec<usize>,
    /// Edits are repeated until they have used this CPU time. The clock has steps of 10 ms.
    #[arg(long, default_value_t = 1000)]
    milliseconds: u64,
}

const HOSTS: Table<()> = Table::new("hosts");
/// The timeout in milliseconds, by `host/route`. With 0, the route leads to a missing cluster.
const ROUTES: Table<u64> = Table::new("routes");

const CHAIN: Part<Arc<FilterChain>> = Part::new("chain", chain);
const HOST: Part<Arc<VirtualHost>> = Part::new("host", host);
const ROUTE: Part<Arc<Route>> = Part::new("route", route);
const BACKEND: Part = Part::new("backend", backend);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let args = Args::parse();
    let least = Duration::from_millis(args.milliseconds);
    println!(
        "| routes | changed route | added or removed route | changed route, beside a denied host |\n|---|---|---|---|"
    );
    for routes in args.routes {
        let at_once = DebounceConfig::default().with_max(Duration::ZERO);
        let plane = ControlPlane::builder(NodeId::default(), Tracked::new(gateway))
            .with_checks(Checks::strict())
            .with_publish_loop(|it| {
                it.with_debounce(at_once)
                    .with_deadline(Duration::from_mins(10))
            })
            .start();
        plane.publisher().serve_group(&"edge".to_owned());
        let mut model = Tables::new();
        let hosts = || (0..routes.div_ceil(10).max(2)).map(|number| format!("h{number}"));
        model.replace(HOSTS, hosts().map(|host| (host, ())));
        let keys = hosts().flat_map(|host| (0..10).map(move |route| format!("{host}/{route}")));
        model.replace(ROUTES, keys.map(|key| (key, 1)));
        plane.publish(model).await?;

        let change = |model: &mut Tables, _| {
            let timeout = model.get(ROUTES, "h0/0").copied().unwrap_or_default();
            model.insert(ROUTES, "h0/0", timeout + 1);
        };
        let changed = measure(&plane, least, change).await?;
        let toggle = |model: &mut Tables, round| match round % 2 {
            0 => model.insert(ROUTES, "h0/new", 1),
            _ => model.remove(ROUTES, "h0/new"),
        };
        let toggled = measure(&plane, least, toggle).await?;
        plane.edit(|model| model.insert(ROUTES, "h1/0", 0)).await?;
        if plane.part_status(HOST, "h1").error.is_none() {
            return Err("the checks did not deny the host".into());
        }
        let beside = measure(&plane, least, change).await?;
        println!("| {routes} | {changed:.2} ms | {toggled:.2} ms | {beside:.2} ms |");
    }
    Ok(())
}

/// The milliseconds for each edit.
async fn measure(
    plane: &ControlPlane<Tables, String>,
    least: Duration,
    edit: impl Fn(&mut Tables, u32),
) -> Result<f64, Error> {
    let (start, mut rounds) = (own_cpu_time()?, 0);
    while rounds == 0 || own_cpu_time()? - start < least {
        let reports = plane.edit(|model| edit(model, rounds)).await?;
        if !reports.iter().any(|(_, report)| report.diff.len() == 1) {
            return Err("the edit did not change exactly the routes".into());
        }
        rounds += 1;
    }
    Ok((own_cpu_time()? - start).as_secs_f64() * 1000.0 / f64::from(rounds))
}

fn gateway(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let chains = model
        .keys(HOSTS, "")
        .filter_map(|key| model.include_value(CHAIN, key).ok());
    let address = ([127, 0, 0, 1], 8443).into();
    out.add(&build::listener(
        "https",
        address,
        chains.map(Arc::unwrap_or_clone),
    ))?;
    Ok(())
}

fn chain(
    key: &str,
    model: &Reader,
    out: &mut SnapshotBuilder,
) -> Result<Arc<FilterChain>, BoxError> {
    model.name_filter_chain(key);
    let host = Arc::unwrap_or_clone(model.include_value(HOST, key)?);
    out.add(&build::route_configuration(key, [host]))?;
    let chain =
        build::http_filter_chain(&build::http_connection_manager(key)).with_server_names([key]);
    Ok(Arc::new(FilterChain {
        name: key.to_owned(),
        ..chain
    }))
}

fn host(key: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<Arc<VirtualHost>, BoxError> {
    model.name_virtual_host(key);
    let routes = model.keys(ROUTES, &format!("{key}/"));
    let routes = routes.map(|key| model.include_value(ROUTE, key).map(Arc::unwrap_or_clone));
    Ok(Arc::new(build::virtual_host(
        key,
        [key],
        routes.collect::<Result<Vec<_>, _>>()?,
    )))
}

fn route(key: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<Arc<Route>, BoxError> {
    let timeout = *model.get(ROUTES, key).ok_or("there is no such route")?;
    let (host, _) = key.split_once('/').ok_or("the key has no host")?;
    model.include(BACKEND, host);
    let route = build::prefix_route(
        format!("/{key}"),
        if timeout == 0 { "missing" } else { host },
    );
    Ok(Arc::new(route.with_timeout(Duration::from_millis(timeout))))
}

fn backend(key: &str, _: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let endpoint = ([127, 0, 0, 1], 9000).into();
    out.add(&build::eds_cluster(key))?
        .add(&build::assignment(key, [endpoint]))?;
    Ok(())
}
