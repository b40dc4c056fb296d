//! The model of the mesh, and its translator.

use std::net::{Ipv4Addr, SocketAddr};

use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table};
use portolan::translator::NoSuchGroup;

/// By name.
pub(crate) const SERVICES: Table<Service> = Table::new("services");
/// By node id.
pub(crate) const WORKLOADS: Table<Workload> = Table::new("workloads");

pub(crate) const SERVICE: Part = Part::new("service", service);

#[derive(PartialEq)]
pub(crate) struct Service {
    pub(crate) endpoints: Vec<SocketAddr>,
    /// The sidecars use TLS, and verify the service with this file.
    pub(crate) ca_file: Option<String>,
}

#[derive(PartialEq)]
pub(crate) struct Workload {
    /// The port to which the application sends its requests, with the name of a service as the host.
    pub(crate) port: u16,
    /// The services that it may call.
    pub(crate) calls: Vec<String>,
}

/// Runs once for each changed service. All sidecars share the result.
fn service(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let service = model
        .get(SERVICES, name)
        .ok_or("there is no such service")?;
    let mut cluster = build::eds_cluster(name).with_outlier_detection(build::outlier_detection(5));
    if let Some(ca_file) = &service.ca_file {
        if !ca_file.starts_with('/') {
            return Err(format!("the path {ca_file:?} is not absolute").into());
        }
        cluster = cluster.with_tls(&build::upstream_tls_from_file(name, ca_file));
    }
    out.add(&cluster)?
        .add(&build::assignment(name, service.endpoints.iter().copied()))?;
    Ok(())
}

/// Runs again if the workload changes, or if one of its services is added or removed, but not if a service changes.
#[expect(clippy::ptr_arg, reason = "the key of a group is a `String`")]
pub(crate) fn sidecar(
    node: &String,
    model: &Reader,
    out: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    let workload = model.get(WORKLOADS, node).ok_or(NoSuchGroup)?;
    let mut hosts = Vec::new();
    for name in workload
        .calls
        .iter()
        .filter(|name| model.contains(SERVICES, name))
    {
        model.include(SERVICE, name);
        hosts.push(build::virtual_host(
            name,
            [name],
            [build::prefix_route("/", name)],
        ));
    }
    let address = (Ipv4Addr::LOCALHOST, workload.port).into();
    out.add(&build::http_listener("outbound", address, "outbound"))?
        .add(&build::route_configuration("outbound", hosts))?;
    Ok(())
}
