//! Translates the services into Envoy's resources.

use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::Locality;
use portolan::prelude::*;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::config::route::v3::Route;

use super::services::{DOMAIN, Endpoints, Gateway, Service};

const SECOND: Duration = Duration::from_secs(1);

/// All proxies in a zone receive the same resources.
pub fn translate(
    gateway: &Gateway,
    zone: &Locality,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    let (chain, key) = (&gateway.certificate.chain, &gateway.certificate.key);
    let routes = gateway
        .services
        .iter()
        .map(|(name, service)| route(name, service));
    out.add(&listener(gateway.address))?
        .add(&build::tls_certificate(DOMAIN, chain.clone(), key.clone()))?
        .add(&build::route_configuration(
            "services",
            [build::virtual_host("services", [DOMAIN], routes)],
        ))?
        .add(&build::static_cluster("issuer", [gateway.issuer]))?;
    for (name, service) in &gateway.services {
        add_cluster(*name, &service.endpoints, zone, out)?;
        if let Some((_, endpoints)) = &service.canary {
            add_cluster(canary(name), endpoints, zone, out)?;
        }
    }
    Ok(())
}

/// Terminates TLS, requires a JWT, limits requests, and logs them.
fn listener(address: SocketAddr) -> Listener {
    let issuer = build::jwt_provider(DOMAIN, "http://login.internal/keys", "issuer");
    let manager = build::http_connection_manager("services")
        .with_filter("jwt", &build::jwt_authentication(issuer))
        .with_filter("limit", &build::local_rate_limit(10_000, SECOND))
        .with_access_log(&build::file_access_log("/dev/stdout"));
    let tls = build::downstream_tls(DOMAIN).with_alpn(["h2", "http/1.1"]);
    let chain = build::http_filter_chain(&manager).with_tls(&tls);
    build::listener("gateway", address, [chain]).with_edge_settings()
}

fn route(name: &str, service: &Service) -> Route {
    let prefix = format!("/{name}");
    let route = match service.canary {
        None => build::prefix_route(&prefix, name),
        Some((percent, _)) => {
            let stable = (name.to_owned(), 100 - percent);
            build::weighted_route(&prefix, [stable, (canary(name), percent)])
        }
    };
    let route = route
        // A plain prefix would let the public `/catalog` capture `/catalog-admin`.
        .with_path_segments(prefix)
        .with_timeout(5 * SECOND)
        .with_retries(build::retry_policy("connect-failure,refused-stream", 2))
        .with_filter_config("limit", &build::local_rate_limit(service.limit, SECOND));
    match service.is_public {
        true => route.with_filter_config("jwt", &build::skip_jwt()),
        false => route,
    }
}

/// Proxies use the endpoints in their own zone as long as enough of them are healthy.
fn add_cluster(
    name: impl Into<String>,
    endpoints: &Endpoints,
    own: &Locality,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    let cluster = build::eds_cluster(name)
        .with_health_check(build::http_health_check("/healthz"))
        .with_outlier_detection(build::outlier_detection(5))
        .with_edge_settings();
    let zones = endpoints.iter().map(|(zone, endpoints)| {
        build::zone(*zone, endpoints.iter().copied()).with_priority((*zone != own.zone()).into())
    });
    out.add(&build::zoned_assignment(&cluster.name, zones))?;
    out.add(&cluster)?;
    Ok(())
}

fn canary(name: &str) -> String {
    format!("{name}-canary")
}
