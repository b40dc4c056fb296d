//! The translator. All hosts share one route configuration for HTTP. A host with a certificate also has a filter chain for its
//! domain, and a route configuration of its own.

use std::sync::Arc;
use std::time::Duration;

use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Tables, Tracked};
use portolan::types::envoy::config::listener::v3::FilterChain;
use portolan::types::envoy::config::route::v3::{Route, VirtualHost};

use crate::model::{
    ADDRESSES, Action, CERTIFICATES, HEALTH_CHECKS, HOSTS, PathMatch, Rule, SETTINGS, Settings,
};

pub(crate) const HOST: Part<Arc<Site>> = Part::new("host", host);
pub(crate) const BACKEND: Part = Part::new("backend", backend);
pub(crate) const ENDPOINTS: Part = Part::new("endpoints", endpoints);
pub(crate) const CERTIFICATE: Part = Part::new("certificate", certificate);

/// The share of one host in the resources that all tenants use.
#[derive(PartialEq)]
pub(crate) struct Site {
    http: VirtualHost,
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
        // The error is in the status of the host. Returning it here would stop all tenants.
        if let Ok(site) = model.include_value(HOST, key) {
            hosts.push(site.http.clone());
            chains.extend(site.https.clone());
        }
    }
    out.add(&build::route_configuration("http", hosts))?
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
    let domain = owned_domain(tenant, &host.domain, model)?;
    let routes = host.rules.iter().map(|rule| route(tenant, rule, model));
    let routes = routes.collect::<Result<Vec<_>, _>>()?;
    let served = build::virtual_host(key, [&domain], routes);
    let Some(name) = &host.certificate else {
        return Ok(Arc::new(Site {
            http: served,
            https: None,
        }));
    };

    let (secret, routes) = (format!("{tenant}/{name}"), format!("https/{key}"));
    model.include_value(CERTIFICATE, &secret)?;
    out.add(&build::route_configuration(&routes, [served]))?;
    let tls = build::downstream_tls(secret).with_alpn(["h2", "http/1.1"]);
    Ok(Arc::new(Site {
        http: build::virtual_host(key, [&domain], [build::https_redirect("/")]),
        https: Some(chain(&routes).with_server_names([&domain]).with_tls(&tls)),
    }))
}

/// The library finds duplicate domains, but only this program knows their owners.
fn owned_domain(tenant: &str, domain: &str, model: &Reader) -> Result<String, BoxError> {
    let settings = model.get(SETTINGS, "").ok_or("there are no settings")?;
    let (domain, own) = (domain.to_lowercase(), format!("{tenant}.{}", settings.zone));
    if domain != own && !domain.ends_with(&format!(".{own}")) {
        return Err(format!("the domain {domain:?} is not {own} or below it").into());
    }
    Ok(domain)
}

fn chain(routes: &str) -> FilterChain {
    build::http_filter_chain(&build::http_connection_manager(routes).with_edge_settings())
}

fn route(tenant: &str, rule: &Rule, model: &Reader) -> Result<Route, BoxError> {
    use portolan::types::envoy::config::route::v3 as raw;
    let mut route = match &rule.action {
        Action::Deny => Route {
            action: Some(raw::route::Action::DirectResponse(
                raw::DirectResponseAction {
                    status: 403,
                    ..Default::default()
                },
            )),
            ..Default::default()
        },
        Action::Forward(name) => {
            let cluster = format!("{tenant}/{name}");
            model.include_value(BACKEND, &cluster)?;
            build::prefix_route("/", cluster)
        }
    };
    use raw::route_match::PathSpecifier;
    route.r#match.get_or_insert_default().path_specifier = Some(match &rule.path {
        PathMatch::Prefix(path) => PathSpecifier::Prefix(path.clone()),
        PathMatch::Exact(path) => PathSpecifier::Path(path.clone()),
        PathMatch::Regex(regex) => {
            PathSpecifier::SafeRegex(portolan::types::envoy::r#type::matcher::v3::RegexMatcher {
                regex: regex.clone(),
                ..Default::default()
            })
        }
    });
    let headers = rule.headers.iter();
    Ok(headers.fold(route, |route, (name, value)| {
        route.with_request_header(name, value)
    }))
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
        // Envoy would otherwise use a removed endpoint for as long as it passes the health check.
        cluster.ignore_health_on_host_removal = true;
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

fn certificate(key: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let pem = model
        .get(CERTIFICATES, key)
        .ok_or("there is no such certificate")?;
    out.add(&build::tls_certificate(
        key,
        pem.chain.clone(),
        pem.key.clone(),
    ))?;
    Ok(())
}
