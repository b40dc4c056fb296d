//! The model, and its translation for the clients and servers of one zone.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use portolan::prelude::*;

/// The addresses of servers, by zone.
pub(crate) type Servers = BTreeMap<&'static str, Vec<SocketAddr>>;

#[derive(Clone, Debug)]
pub(crate) struct Service {
    /// Clients call `xds:///` and this name.
    pub(crate) name: &'static str,
    pub(crate) stable: Servers,
    pub(crate) canary: Servers,
    /// From 0 to 100.
    pub(crate) canary_percent: u32,
}

pub(crate) fn translate(
    service: &Service,
    zone: &str,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    let mut shares = Vec::new();
    for (release, servers, percent) in [
        ("stable", &service.stable, 100 - service.canary_percent),
        ("canary", &service.canary, service.canary_percent),
    ] {
        // A server accepts calls only while it has a listener.
        for address in servers.get(zone).into_iter().flatten() {
            out.add(&build::grpc_server_listener(*address))?;
        }
        if percent == 0 {
            continue;
        }
        // Clients use other zones if their own one fails. gRPC NACKs priorities that do not start at 0.
        let zones = servers.iter().map(|(name, addresses)| {
            let is_failover = *name != zone && servers.contains_key(zone);
            build::zone(*name, addresses.clone()).with_priority(is_failover.into())
        });
        let cluster = format!("{}-{release}", service.name);
        out.add(&build::eds_cluster(&cluster))?
            .add(&build::zoned_assignment(&cluster, zones))?;
        shares.push((cluster, percent));
    }
    let name = service.name;
    let host = build::virtual_host(name, [name], [build::weighted_route("", shares)]);
    out.add(&build::route_configuration(name, [host]))?
        .add(&build::api_listener(
            name,
            &build::http_connection_manager(name),
        ))?;
    Ok(())
}
