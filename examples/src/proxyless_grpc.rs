//! The model, and its translation for the clients and servers of one zone.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use portolan::prelude::*;
use portolan::types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan::types::envoy::config::listener::v3::Listener;

/// The name of the certificate provider in each bootstrap.
pub const PROVIDER: &str = "mesh";

#[derive(Clone, Debug)]
pub struct Service {
    /// Clients call `xds:///` and this name.
    pub name: &'static str,
    /// Each server that runs, also while it starts or shuts down.
    pub servers: Vec<Server>,
    /// From 0 to 100.
    pub canary_percent: u32,
    /// `None` for plain text.
    pub identities: Option<Identities>,
}

#[derive(Clone, Debug)]
pub struct Server {
    pub address: SocketAddr,
    pub zone: &'static str,
    pub release: Release,
    /// Whether clients send it calls.
    pub is_ready: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    Stable,
    Canary,
}

/// The names in the certificates for mutual TLS.
#[derive(Clone, Debug)]
pub struct Identities {
    pub server: &'static str,
    /// The servers deny the calls of all other clients.
    pub callers: Vec<&'static str>,
}

pub fn translate(service: &Service, zone: &str, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    // A server listens only while it has a listener, so it needs one before it can become ready.
    // These servers share a host, so each needs its own port and listener. With one server per pod, publish a single
    // listener for `0.0.0.0:PORT` instead: denials and rollbacks then cannot keep new servers closed.
    for server in service.servers.iter().filter(|server| server.zone == zone) {
        out.add(&server_listener(service, server)?)?;
    }

    let mut shares = Vec::new();
    for (release, suffix, percent) in [
        (Release::Stable, "stable", 100 - service.canary_percent),
        (Release::Canary, "canary", service.canary_percent),
    ] {
        if percent == 0 {
            continue;
        }
        let mut cluster = build::eds_cluster(format!("{}-{suffix}", service.name))
            .with_outlier_detection(build::grpc_outlier_detection(50)?);
        if let Some(identities) = &service.identities {
            cluster = cluster.with_tls(&build::grpc_upstream_tls(identities.server, PROVIDER));
        }
        out.add(&cluster)?
            .add(&endpoints(&cluster.name, service, release, zone))?;
        shares.push((cluster.name, percent));
    }

    let name = service.name;
    let host = build::virtual_host(name, [name], [build::weighted_route("/", shares)]);
    let manager = build::http_connection_manager(name);
    out.add(&build::route_configuration(name, [host]))?
        .add(&build::api_listener(name, &manager))?;
    Ok(())
}

fn server_listener(service: &Service, server: &Server) -> Result<Listener, BoxError> {
    let listener = build::grpc_server_listener(server.address);
    let Some(identities) = &service.identities else {
        return Ok(listener);
    };
    let callers = identities.callers.iter().copied().map(build::authenticated);
    let rules = build::rbac([("callers", build::rbac_policy(callers))]);
    Ok(listener
        .with_mutual_tls(PROVIDER)?
        .with_http_filter("rbac", &rules)?)
}

/// The ready servers of a release. Clients use other zones only if their own one fails.
fn endpoints(
    cluster: &str,
    service: &Service,
    release: Release,
    own_zone: &str,
) -> ClusterLoadAssignment {
    let mut by_zone = BTreeMap::<&str, Vec<SocketAddr>>::new();
    for server in &service.servers {
        if server.release == release && server.is_ready {
            by_zone.entry(server.zone).or_default().push(server.address);
        }
    }
    // gRPC NACKs priorities that do not start at 0.
    let has_own_zone = by_zone.contains_key(own_zone);
    let zones = by_zone.into_iter().map(|(zone, addresses)| {
        let is_failover = has_own_zone && zone != own_zone;
        build::zone(zone, addresses).with_priority(is_failover.into())
    });
    build::zoned_assignment(cluster, zones)
}
