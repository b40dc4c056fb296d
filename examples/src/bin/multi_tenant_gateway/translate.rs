//! The translator. All hosts share one route configuration for HTTP. A host with a certificate also has a filter chain for its
//! domain, and a route configuration of its own.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use portolan::consistency::schema::Validator;
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Tables, Tracked};
use portolan::types::envoy::config::core::v3::CidrRange;
use portolan::types::envoy::config::listener::v3::FilterChain;
use portolan::types::envoy::config::route::v3::{Route, RouteConfiguration, VirtualHost};
use portolan::types::envoy::extensions::transport_sockets::tls::v3::Secret;
use portolan::types::prost::{Message as _, Name as _};

use crate::model::{
    ADDRESSES, Action, CERTIFICATES, HEALTH_CHECKS, HOSTS, PathMatch, Rule, SETTINGS, Settings,
};

pub(crate) const HOST: Part<Arc<Site>> = Part::new("host", host);
pub(crate) const BACKEND: Part = Part::new("backend", backend);
pub(crate) const ENDPOINTS: Part = Part::new("endpoints", endpoints);
pub(crate) const CERTIFICATE: Part = Part::new("certificate", certificate);

/// If a filter chain matches more than 256 combinations, its collision with another chain can block the whole listener.
const MAX_NETWORKS: usize = 100;

/// The share of one host in the resources that all tenants use.
#[derive(PartialEq)]
pub(crate) struct Site {
    http: Option<VirtualHost>,
    https: Option<FilterChain>,
}

pub(crate) fn translator(settings: Settings) -> Tracked<String> {
    let mut tables = Tables::new();
    tables.insert(SETTINGS, "", settings);
    Tracked::new(gateway).with_settings(tables)
}

fn gateway(_group: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let settings = model.get(SETTINGS, "").ok_or("there are no settings")?;
    let (mut hosts, mut chains) = (Vec::new(), Vec::new());
    for key in model.keys(HOSTS, "") {
        // A host that was never valid is left out, and its status has the error. Returning it here would stop all tenants.
        if let Ok(site) = model.include_last_good(HOST, key) {
            hosts.extend(site.http.clone());
            chains.extend(site.https.clone());
        }
    }
    out.add(&route_configuration("http", hosts))?
        .add(&build::listener("http", settings.http, [chain("http")]))?;
    // Envoy rejects a listener without filter chains.
    if !chains.is_empty() {
        out.add(&build::listener("https", settings.https, chains))?;
    }
    Ok(())
}

fn host(key: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<Arc<Site>, BoxError> {
    let host = model.get(HOSTS, key).ok_or("there is no such host")?;
    let (tenant, _) = key.split_once('/').ok_or("the key has no tenant")?;
    // The findings and NACKs of these pieces then appear in the status of this host only.
    model.name_virtual_host(key);
    model.name_filter_chain(key);
    let domain = owned_domain(tenant, &host.domain, model)?;
    let routes = host.rules.iter().map(|rule| route(tenant, rule, model));
    let routes = routes.collect::<Result<Vec<_>, _>>()?;
    let served = build::virtual_host(key, [&domain], routes);
    let Some(name) = &host.certificate else {
        if !host.clients.is_empty() {
            return Err("a host with `clients` needs a certificate".into());
        }
        return Ok(Arc::new(Site {
            http: Some(served),
            https: None,
        }));
    };

    let (secret, routes) = (format!("{tenant}/{name}"), format!("https/{key}"));
    model.include_last_good(CERTIFICATE, &secret)?;
    // A browser reuses a connection for all names in its certificate. After a 421, it connects again with the right server name.
    let misdirected =
        build::virtual_host("misdirected", ["*"], [build::direct_response("/", 421, "")]);
    out.add(&route_configuration(&routes, vec![served, misdirected]))?;
    let tls = build::downstream_tls(secret).with_alpn(["h2", "http/1.1"]);
    let chain = chain(&routes).with_name(key);
    let mut chain = chain.with_server_names([&domain]).with_tls(&tls);
    let criteria = chain.filter_chain_match.get_or_insert_default();
    criteria.source_prefix_ranges = networks(&host.clients)?;
    let redirect = build::virtual_host(key, [&domain], [build::https_redirect("/")]);
    Ok(Arc::new(Site {
        // Only one virtual host can have the domain.
        http: host.clients.is_empty().then_some(redirect),
        https: Some(chain),
    }))
}

/// An invalid or repeated network would make Envoy reject the shared listener. The library finds two hosts with the same domain and
/// network.
fn networks(clients: &[String]) -> Result<Vec<CidrRange>, BoxError> {
    if clients.len() > MAX_NETWORKS {
        return Err(format!("a host can have at most {MAX_NETWORKS} networks").into());
    }
    let mut ranges = Vec::new();
    for network in clients {
        let range = parse_network(network)
            .ok_or_else(|| format!("the network {network:?} is not ADDRESS/LENGTH"))?;
        if ranges.contains(&range) {
            return Err(format!("the network {network:?} is repeated").into());
        }
        ranges.push(range);
    }
    Ok(ranges)
}

/// Clears the bits behind the prefix, as Envoy does, so that each network has one spelling.
fn parse_network(network: &str) -> Option<CidrRange> {
    let (address, length) = network.split_once('/')?;
    let length: u32 = length.parse().ok()?;
    let first = match address.parse().ok()? {
        IpAddr::V4(address) => {
            let mask = u32::MAX.checked_shl(Ipv4Addr::BITS.checked_sub(length)?);
            IpAddr::from(address & Ipv4Addr::from_bits(mask.unwrap_or(0)))
        }
        IpAddr::V6(address) => {
            let mask = u128::MAX.checked_shl(Ipv6Addr::BITS.checked_sub(length)?);
            IpAddr::from(address & Ipv6Addr::from_bits(mask.unwrap_or(0)))
        }
    };
    Some(CidrRange {
        address_prefix: first.to_string(),
        prefix_len: Some(length),
    })
}

/// The library finds duplicate domains, but only this program knows their owners.
///
/// These owners never change. If yours do, check them in `gateway`, because an error here keeps the host's last good result.
fn owned_domain(tenant: &str, domain: &str, model: &Reader) -> Result<String, BoxError> {
    let settings = model.get(SETTINGS, "").ok_or("there are no settings")?;
    let (domain, own) = (domain.to_lowercase(), format!("{tenant}.{}", settings.zone));
    if domain != own && !domain.ends_with(&format!(".{own}")) {
        return Err(format!("the domain {domain:?} is not {own} or below it").into());
    }
    // A wildcard would get the requests for a host that is left out, without its rules.
    if domain.contains('*') {
        return Err(format!("the domain {domain:?} has a wildcard").into());
    }
    Ok(domain)
}

fn route_configuration(name: &str, hosts: Vec<VirtualHost>) -> RouteConfiguration {
    RouteConfiguration {
        // `/admin;x` would otherwise pass a rule for `/admin`, and some backends drop the `;x`.
        ignore_path_parameters_in_path_matching: true,
        ..build::route_configuration(name, hosts)
    }
}

fn chain(routes: &str) -> FilterChain {
    let manager = build::http_connection_manager(routes);
    build::http_filter_chain(&manager.with_edge_settings().without_host_port())
}

fn route(tenant: &str, rule: &Rule, model: &Reader) -> Result<Route, BoxError> {
    let mut route = match &rule.action {
        Action::Deny => build::direct_response("/", 403, ""),
        Action::Forward(name) => {
            let cluster = format!("{tenant}/{name}");
            model.include_value(BACKEND, &cluster)?;
            build::prefix_route("/", cluster)
        }
    };
    for (name, value) in &rule.headers {
        route = route.with_literal_request_header(name, value);
    }
    Ok(match &rule.path {
        PathMatch::Prefix(prefix) => route.with_path_segments(prefix),
        PathMatch::Exact(path) => route.with_exact_path(path),
        PathMatch::Regex(regex) => route.with_path_regex(regex),
    })
}

fn backend(key: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let check = model
        .get(HEALTH_CHECKS, key)
        .ok_or("there is no such backend")?;
    let mut cluster = build::eds_cluster(key);
    if let Some(check) = check {
        let timeout = Duration::from_secs(check.timeout_seconds.into());
        cluster =
            cluster.with_health_check(build::http_health_check(&check.path).with_timeout(timeout));
    }
    out.add(&cluster)?;
    model.include(ENDPOINTS, key);
    Ok(())
}

fn endpoints(key: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let addresses = model
        .get(ADDRESSES, key)
        .ok_or("there is no such backend")?;
    out.add(&build::assignment(key, addresses.iter().copied()))?;
    Ok(())
}

/// Checks the key here, so that an invalid renewal keeps the old certificate, and an invalid first one stops only its host.
fn certificate(key: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let pem = model
        .get(CERTIFICATES, key)
        .ok_or("there is no such certificate")?;
    let secret = build::tls_certificate(key, pem.chain.clone(), pem.key.clone());
    let violations = Validator::new().validate(&Secret::type_url(), &secret.encode_to_vec());
    if let Some(violation) = violations.first() {
        return Err(violation.to_string().into());
    }
    out.add(&secret)?;
    Ok(())
}
