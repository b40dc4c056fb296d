//! The model, and its tracked translators: one for the gateway, and two with the same result for the mesh.

use std::sync::Arc;

use portolan::prelude::build::SharedVirtualHost;
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables};

use crate::mesh::{self, COMMON, EDITED, Layout, NAMES, ROUTE_EDIT};
use crate::{assignment, resource_name};

/// By name.
const SERVICES: Table<Service> = Table::new("services");
/// It has the keys [`ROUTE_REVISION`], [`ROUTE_EDITS`] and [`SERVICE_COUNT`].
const SETTINGS: Table<usize> = Table::new("settings");
const ROUTE_REVISION: &str = "route revision";
const ROUTE_EDITS: &str = "route edits";
const SERVICE_COUNT: &str = "service count";

const SERVICE: Part = Part::new("service", service);
const BACKENDS: Part = Part::new("backends", backends);
const HOST: Part<SharedVirtualHost> = Part::new("host", host);
const HOSTS: Part<Arc<[SharedVirtualHost]>> = Part::new("hosts", hosts);
const LISTENER: Part = Part::new("listener", listener);

#[derive(PartialEq)]
struct Service {
    index: usize,
    endpoint_revision: usize,
}

/// Like the gateway in `docs/guide/translators.md`, it has a part for each virtual host, which includes its service.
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
    let revision = setting(model, ROUTE_REVISION)?;
    let hosts = services.map(|index| mesh::virtual_host(index, revision));
    out.add(&mesh::listener())?
        .add(&build::route_configuration(mesh::ROUTES, hosts))?;
    Ok(())
}

fn service(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let service = model.get(SERVICES, name).ok_or("unknown service")?;
    out.add(&mesh::service(service.index))?
        .add(&assignment(service.index, service.endpoint_revision))?;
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
    model.include(SERVICE, name);
    let index = mesh::service_named(name.as_bytes()).ok_or("unknown service")?;
    let mut revision = setting(model, ROUTE_REVISION)?;
    if index == COMMON {
        revision += setting(model, ROUTE_EDITS)? * ROUTE_EDIT;
    }
    Ok(SharedVirtualHost::new(&mesh::virtual_host(index, revision)))
}

fn hosts(
    _: &str,
    model: &Reader,
    _: &mut SnapshotBuilder,
) -> Result<Arc<[SharedVirtualHost]>, BoxError> {
    let services = setting(model, SERVICE_COUNT)?;
    let revision = setting(model, ROUTE_REVISION)?;
    Ok(mesh::shared_hosts(services, revision, 0))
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
        ["load", _, _, services, endpoints, routes, ref edits @ ..] => {
            let services = services.parse()?;
            for index in 0..services {
                set_service(model, index, 0);
            }
            set_service(model, COMMON, endpoints.parse()?);
            set_service(model, EDITED, endpoints.parse()?);
            model.insert(SETTINGS, SERVICE_COUNT, services);
            model.insert(SETTINGS, ROUTE_REVISION, routes.parse()?);
            if let [edits] = edits {
                model.insert(SETTINGS, ROUTE_EDITS, edits.parse()?);
            }
        }
        ["endpoints", revision] => set_service(model, EDITED, revision.parse()?),
        ["add"] => {
            let added = *model.get(SETTINGS, SERVICE_COUNT).ok_or("no settings")?;
            set_service(model, added, 0);
            model.insert(SETTINGS, SERVICE_COUNT, added + 1);
        }
        ["routes", revision, ..] => model.insert(SETTINGS, ROUTE_REVISION, revision.parse()?),
        ["route", edits] => model.insert(SETTINGS, ROUTE_EDITS, edits.parse()?),
        _ => return Err(format!("unknown command: {command}").into()),
    }
    Ok(())
}

fn set_service(model: &mut Tables, index: usize, endpoint_revision: usize) {
    let service = Service {
        index,
        endpoint_revision,
    };
    model.insert(SERVICES, resource_name(index), service);
}
