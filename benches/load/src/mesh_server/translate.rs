//! The model, and its tracked translators: one for each layout of the gateway, and two with the same result for the mesh.

use std::sync::Arc;

use portolan::prelude::build::SharedVirtualHost;
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables};
use portolan::types::envoy::config::route::v3::VirtualHost;

use crate::mesh::{self, COMMON, EDITED, Layout, MOVED, NAMES, RouteChanges};
use crate::resource_name;

/// By name.
const SERVICES: Table<Service> = Table::new("services");
/// It has the keys [`ROUTE_REVISION`], [`ROUTE_EDITS`], [`MOVES`] and [`SERVICE_COUNT`].
const SETTINGS: Table<usize> = Table::new("settings");
const ROUTE_REVISION: &str = "route revision";
const ROUTE_EDITS: &str = "route edits";
const MOVES: &str = "moves";
const SERVICE_COUNT: &str = "service count";

const SERVICE: Part = Part::new("service", service);
const BACKENDS: Part = Part::new("backends", backends);
const HOST: Part<SharedVirtualHost> = Part::new("host", host);
const DISCOVERED_HOST: Part = Part::new("discovered host", discovered_host);
const HOSTS: Part<Arc<[SharedVirtualHost]>> = Part::new("hosts", hosts);
const LISTENER: Part = Part::new("listener", listener);

#[derive(PartialEq)]
struct Service {
    index: usize,
    /// `None` without endpoints.
    endpoint_revision: Option<usize>,
}

/// Like the gateway in `docs/guide/tracked-translator.md`, it has a part for each virtual host, which includes its service.
pub(super) fn gateway(
    _group: &String,
    model: &Reader,
    out: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    model.include(LISTENER, "all");
    let mut hosts = Vec::new();
    for name in &NAMES[..setting(model, SERVICE_COUNT)?] {
        hosts.push(model.include_last_good(HOST, name)?);
    }
    let routes = build::route_configuration(mesh::ROUTES, []);
    out.insert(build::route_configuration_from(&routes, &hosts))?;
    Ok(())
}

pub(super) fn gateway_with_vhds(
    _group: &String,
    model: &Reader,
    out: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    model.include(LISTENER, "all");
    for name in &NAMES[..setting(model, SERVICE_COUNT)?] {
        model.include(DISCOVERED_HOST, name);
    }
    out.add(&build::vhds_route_configuration(mesh::ROUTES))?;
    Ok(())
}

/// The form that `docs/guide/service-mesh.md` recommends.
#[expect(clippy::ptr_arg, reason = "the key of a group is a `String`")]
pub(super) fn sidecar(
    group: &String,
    model: &Reader,
    out: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    model.include(LISTENER, "all");
    model.include(BACKENDS, group);
    let hosts = model.include_value(HOSTS, "all")?;
    out.insert(mesh::routes_of(Layout::Mesh, number_of(group)?, &hosts))?;
    Ok(())
}

/// The straightforward form: it includes each service, and builds each virtual host.
#[expect(clippy::ptr_arg, reason = "the key of a group is a `String`")]
pub(super) fn unshared_sidecar(
    group: &String,
    model: &Reader,
    out: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    let services = Layout::Mesh.services_of(number_of(group)?, setting(model, SERVICE_COUNT)?);
    for name in services.clone().map(resource_name) {
        model.include(SERVICE, &name);
    }
    let changes = changes_of_all_routes(model)?;
    let hosts = services.map(|index| changes.virtual_host(index));
    out.add(&mesh::listener())?
        .add(&build::route_configuration(mesh::ROUTES, hosts))?;
    Ok(())
}

fn service(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let service = model.get(SERVICES, name).ok_or("unknown service")?;
    out.add(&mesh::service(service.index))?
        .add(&mesh::endpoints(service.index, service.endpoint_revision))?;
    Ok(())
}

fn backends(group: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<(), BoxError> {
    for index in Layout::Mesh.services_of(number_of(group)?, setting(model, SERVICE_COUNT)?) {
        model.include(SERVICE, &NAMES[index]);
    }
    Ok(())
}

fn host(
    name: &str,
    model: &Reader,
    _: &mut SnapshotBuilder,
) -> Result<SharedVirtualHost, BoxError> {
    Ok(SharedVirtualHost::new(&host_with_service(name, model)?))
}

fn discovered_host(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    out.insert(build::vhds_host(
        mesh::ROUTES,
        host_with_service(name, model)?,
    ))?;
    Ok(())
}

fn host_with_service(name: &str, model: &Reader) -> Result<VirtualHost, BoxError> {
    let index = mesh::service_named(name.as_bytes()).ok_or("unknown service")?;
    let mut changes = changes_of_all_routes(model)?;
    // A part runs again if a key changes that it has read, so each host reads only its own settings.
    match index {
        COMMON => changes.edits = setting(model, ROUTE_EDITS)?,
        MOVED => changes.moves = setting(model, MOVES)?,
        _ => {}
    }
    model.include(SERVICE, &NAMES[changes.cluster_of(index)]);
    Ok(changes.virtual_host(index))
}

fn changes_of_all_routes(model: &Reader) -> Result<RouteChanges, BoxError> {
    Ok(RouteChanges {
        revision: setting(model, ROUTE_REVISION)?,
        ..RouteChanges::default()
    })
}

fn hosts(
    _: &str,
    model: &Reader,
    _: &mut SnapshotBuilder,
) -> Result<Arc<[SharedVirtualHost]>, BoxError> {
    let services = setting(model, SERVICE_COUNT)?;
    Ok(changes_of_all_routes(model)?.shared_hosts(services))
}

fn listener(_: &str, _: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    out.add(&mesh::listener())?;
    Ok(())
}

fn setting(model: &Reader, key: &str) -> Result<usize, BoxError> {
    Ok(*model.get(SETTINGS, key).ok_or("no settings")?)
}

fn number_of(group: &str) -> Result<usize, BoxError> {
    Ok(group.trim_start_matches('g').parse()?)
}

/// Applies a command to the model.
pub(super) fn edit(model: &mut Tables, command: &str) -> Result<(), BoxError> {
    match command.split(' ').collect::<Vec<_>>()[..] {
        [
            "load",
            _,
            _,
            services,
            endpoints,
            routes,
            ref of_gateway @ ..,
        ] => {
            let services = services.parse()?;
            for index in 0..services {
                set_service(model, index, Some(0));
            }
            set_service(model, COMMON, Some(endpoints.parse()?));
            set_service(model, EDITED, Some(endpoints.parse()?));
            model.insert(SETTINGS, SERVICE_COUNT, services);
            model.insert(SETTINGS, ROUTE_REVISION, routes.parse()?);
            model.insert(SETTINGS, MOVES, 0);
            if let [edits, ..] = of_gateway {
                model.insert(SETTINGS, ROUTE_EDITS, edits.parse()?);
            }
            if let [_, moves] = of_gateway {
                move_route(model, moves.parse()?, Some(0))?;
            }
        }
        ["endpoints", revision] => set_service(model, EDITED, Some(revision.parse()?)),
        ["service", index, revision] => set_service(model, index.parse()?, Some(revision.parse()?)),
        ["move", moves] => move_route(model, moves.parse()?, Some(0))?,
        ["move-to-empty", moves] => move_route(model, moves.parse()?, None)?,
        ["fill", moves] => set_service(model, mesh::target_of_move(moves.parse()?), Some(0)),
        ["add"] => {
            let added = *model.get(SETTINGS, SERVICE_COUNT).ok_or("no settings")?;
            set_service(model, added, Some(0));
            model.insert(SETTINGS, SERVICE_COUNT, added + 1);
        }
        ["routes", revision, ..] => model.insert(SETTINGS, ROUTE_REVISION, revision.parse()?),
        ["route", edits] => model.insert(SETTINGS, ROUTE_EDITS, edits.parse()?),
        _ => return Err(format!("unknown command: {command}").into()),
    }
    Ok(())
}

fn move_route(
    model: &mut Tables,
    moves: usize,
    endpoint_revision: Option<usize>,
) -> Result<(), BoxError> {
    let previous = *model.get(SETTINGS, MOVES).ok_or("no settings")?;
    model.remove(SERVICES, resource_name(mesh::target_of_move(previous)));
    set_service(model, mesh::target_of_move(moves), endpoint_revision);
    model.insert(SETTINGS, MOVES, moves);
    Ok(())
}

fn set_service(model: &mut Tables, index: usize, endpoint_revision: Option<usize>) {
    let service = Service {
        index,
        endpoint_revision,
    };
    model.insert(SERVICES, resource_name(index), service);
}
