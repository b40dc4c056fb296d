//! A small mesh in which each kind of part can fail.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan::consistency::Checks;
use portolan::core::TypeUrl;
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::translator::{DebounceConfig, PublishLoopBuilder, Reports};
use portolan::types::envoy::config::route::v3::VirtualHost;

/// The port of the only endpoint, by `service/slice`. The ports below are faults.
pub(super) const SLICES: Table<u16> = Table::new("slices");
pub(super) const FAILS: u16 = 1;
pub(super) const PANICS: u16 = 2;
pub(super) const MALFORMED: u16 = 3;
/// The service of each route.
pub(super) const ROUTES: Table<String> = Table::new("routes");
/// The port of each site, which is a listener with its route configuration.
pub(super) const SITES: Table<u16> = Table::new("sites");
/// The routes of a site, by `site/route`. The value is whether the site handles a failure of the route.
pub(super) const ATTACHED: Table<bool> = Table::new("attached");
/// The sites of each group.
pub(super) const GROUPS: Table<Vec<String>> = Table::new("groups");
const CALLS: Table<Calls> = Table::new("calls");

pub(super) const SERVICE: Part = Part::new("service", service);
pub(super) const ROUTE: Part<VirtualHost> = Part::new("route", route);
pub(super) const LISTENER: Part = Part::new("listener", listener);
pub(super) const HOSTS: Part = Part::new("hosts", hosts);

pub(super) fn address(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

fn service(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    record(model, "service", name);
    let ports = model.entries(SLICES, &format!("{name}/"));
    let ports: Vec<_> = ports.map(|(_, port)| *port).collect();
    if ports.contains(&FAILS) {
        return Err("bad port".into());
    }
    if ports.contains(&PANICS) {
        // Unlike `panic!`, this prints nothing.
        std::panic::resume_unwind(Box::new("bad port"));
    }
    match ports.contains(&MALFORMED) {
        true => out.insert(Resource::builder(well_known::CLUSTER, name, &b"\x0f"[..]))?,
        false => out.add(&build::eds_cluster(name))?,
    };
    out.add(&build::assignment(name, ports.into_iter().map(address)))?;
    Ok(())
}

fn route(name: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<VirtualHost, BoxError> {
    record(model, "route", name);
    let service = model.get(ROUTES, name).ok_or("unknown route")?;
    model.include(SERVICE, service);
    Ok(build::virtual_host(
        name,
        [name],
        [build::prefix_route("/", service)],
    ))
}

fn hosts(site: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    record(model, "hosts", site);
    let mut hosts = Vec::new();
    for (key, is_optional) in model.entries(ATTACHED, &format!("{site}/")) {
        match model.include_value(ROUTE, &key[site.len() + 1..]) {
            Err(_) if *is_optional => {}
            host => hosts.push(host?),
        }
    }
    out.add(&build::route_configuration(site, hosts))?;
    Ok(())
}

fn listener(site: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    record(model, "listener", site);
    let port = model.get(SITES, site).filter(|port| **port != FAILS);
    out.add(&build::http_listener(
        site,
        address(*port.ok_or("bad port")?),
        site,
    ))?;
    Ok(())
}

#[expect(clippy::ptr_arg, reason = "the key of a group is a `String`")]
pub(super) fn group(
    name: &String,
    model: &Reader,
    _: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    record(model, "group", name);
    let sites = model.get(GROUPS, name).ok_or("unknown group")?;
    for site in sites.iter().filter(|site| model.contains(SITES, site)) {
        model.include(LISTENER, site);
        model.include(HOSTS, site);
    }
    Ok(())
}

/// The log of the calls is a setting, so that each test has its own.
#[derive(Clone, Default)]
struct Calls(Arc<Mutex<Vec<String>>>);

impl PartialEq for Calls {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

fn record(model: &Reader, function: &str, key: &str) {
    if let Some(calls) = model.get(CALLS, "") {
        calls.0.lock().unwrap().push(format!("{function} {key}"));
    }
}

/// The groups `a` and `b` share the site `shop` with the routes `cart` and `search`. Only `b` has the site `mail` with the route
/// `inbox`. Each route leads to the service with its name.
pub(super) fn model() -> Tables {
    let mut model = Tables::new();
    let names = ["cart", "search", "inbox"];
    model.replace(SLICES, names.map(|name| (format!("{name}/0"), 9000)));
    model.replace(ROUTES, names.map(|name| (name, name.to_owned())));
    model.replace(SITES, [("shop", 8000), ("mail", 8001)]);
    model.replace(
        ATTACHED,
        ["shop/cart", "shop/search", "mail/inbox"].map(|key| (key, false)),
    );
    model.insert(GROUPS, "a", vec!["shop".into()]);
    model.insert(GROUPS, "b", vec!["shop".into(), "mail".into()]);
    model
}

pub(super) type Builder = PublishLoopBuilder<Tables, String>;

pub(super) struct Bed {
    pub(super) plane: ControlPlane<Tables, String>,
    calls: Calls,
}

impl Bed {
    /// A control plane without groups and without a model.
    pub(super) fn new(change: impl FnOnce(Builder) -> Builder + Send + 'static) -> Self {
        let (calls, mut settings) = (Calls::default(), Tables::new());
        settings.insert(CALLS, "", calls.clone());
        let translator = Tracked::new(group).with_settings(settings);
        let at_once = DebounceConfig::default()
            .with_max(Duration::ZERO)
            .with_endpoint_max(Duration::ZERO);
        let plane = ControlPlane::builder(NodeId::default(), translator)
            .with_publish_loop(|builder| {
                change(builder.with_debounce(at_once).with_linger(Duration::ZERO))
            })
            .start();
        Self { plane, calls }
    }

    /// Has published [`model`] for both groups.
    pub(super) async fn start(change: impl FnOnce(Builder) -> Builder + Send + 'static) -> Self {
        let bed = Self::new(change);
        bed.serve("a").await;
        bed.serve("b").await;
        bed.plane.publish(model()).await.unwrap();
        bed
    }

    pub(super) async fn strict() -> Self {
        Self::start(|builder| builder.with_checks(Checks::strict())).await
    }

    pub(super) async fn serve(&self, group: &str) {
        self.plane.publisher().serve_group(&group.to_owned());
        self.plane.publisher().flush().await.unwrap();
    }

    pub(super) async fn edit(&self, edit: impl FnOnce(&mut Tables)) -> Reports<String> {
        self.plane.edit(edit).await.unwrap()
    }

    /// The calls since the last time, sorted.
    pub(super) fn calls(&self) -> Vec<String> {
        let mut calls = std::mem::take(&mut *self.calls.0.lock().unwrap());
        calls.sort();
        calls
    }

    pub(super) fn snapshot(&self, group: &str) -> Option<Snapshot> {
        self.plane.snapshots().get(&group.to_owned())
    }

    /// The resources that an edit changes in group `b`, as `Type name`.
    pub(super) async fn changes(&self, edit: impl FnOnce(&mut Tables)) -> Vec<String> {
        let before = self.snapshot("b").unwrap();
        self.edit(edit).await;
        differences(&before, &self.snapshot("b").unwrap())
    }

    pub(super) fn failures(&self, group: &str) -> Vec<String> {
        let report = self
            .plane
            .publisher()
            .last_report(&group.to_owned())
            .unwrap();
        report
            .failed_parts
            .iter()
            .map(ToString::to_string)
            .collect()
    }
}

pub(super) fn differences(before: &Snapshot, after: &Snapshot) -> Vec<String> {
    let types: [(TypeUrl, _); 4] = [
        (well_known::CLUSTER, "cluster"),
        (well_known::ENDPOINT, "endpoints"),
        (well_known::LISTENER, "listener"),
        (well_known::ROUTE, "routes"),
    ];
    let mut all = Vec::new();
    for (url, kind) in types {
        let diff = after
            .set(&url)
            .unwrap()
            .diff_from(before.set(&url).unwrap());
        all.extend(diff.names().map(|name| format!("{kind} {name}")));
    }
    all.sort();
    all
}
