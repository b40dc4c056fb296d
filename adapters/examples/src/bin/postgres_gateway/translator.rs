//! A part for each host, and one for each backend.

use std::net::SocketAddr;

use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Tracked};
use portolan::types::envoy::config::route::v3::{Route, VirtualHost};
use serde::Deserialize;

use crate::database::{BACKENDS, HOSTS};

pub(crate) const HOST: Part<VirtualHost> = Part::new("host", host);
pub(crate) const BACKEND: Part = Part::new("backend", backend);

/// The limit of `schema.sql`, in characters.
const MAX_NAME: usize = 253;

/// The `spec` of a host. The name of its row is the domain.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Host {
    /// A request takes the first rule that matches.
    rules: Vec<Rule>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    /// Whole segments: `/api` matches `/api/users`, but not `/apiary`.
    path: String,
    backend: String,
    /// Replaces `path` in the request to the backend.
    replace_path: Option<String>,
    /// Replaces its `Host` header.
    replace_host: Option<String>,
}

/// The `spec` of a backend.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Backend {
    endpoints: Vec<SocketAddr>,
}

/// The translator for proxies that listen on `ingress`.
pub(crate) fn translator(ingress: SocketAddr) -> Tracked<String> {
    Tracked::new(
        move |_: &String, model: &Reader, out: &mut SnapshotBuilder| {
            // A host with a bad row keeps its last good version, or is left out if it has none.
            let names = model.keys(HOSTS, "");
            let hosts = names.filter_map(|name| model.include_last_good(HOST, name).ok());
            out.add(&build::route_configuration("routes", hosts))?
                .add(&build::http_listener("ingress", ingress, "routes"))?;
            // A backend gets its status before a host uses it.
            for name in model.keys(BACKENDS, "") {
                model.include(BACKEND, name);
            }
            Ok(())
        },
    )
}

fn host(name: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<VirtualHost, BoxError> {
    model.name_virtual_host(name);
    let row = model.get(HOSTS, name).ok_or("there is no such host")?;
    if name.contains('*') {
        // It would get the requests of the hosts that are left out.
        return Err("the name must not be a wildcard".into());
    }
    let host: Host = serde_json::from_str(&row.spec)?;
    let routes: Result<Vec<_>, _> = host.rules.iter().map(|rule| route(rule, model)).collect();
    Ok(build::virtual_host(name, [name], routes?))
}

fn route(rule: &Rule, model: &Reader) -> Result<Route, BoxError> {
    for path in rule.replace_path.iter().chain([&rule.path]) {
        if !path.starts_with('/') {
            return Err(format!("the path {path:?} must start with /").into());
        }
    }
    // A missing backend gets a status too, so its name must fit into that table.
    if rule.backend.chars().count() > MAX_NAME {
        return Err(format!("the name of a backend has at most {MAX_NAME} characters").into());
    }
    model.include(BACKEND, &rule.backend);
    let mut route =
        build::prefix_route("/", cluster_name(&rule.backend)).with_path_segments(&rule.path);
    if let Some(path) = &rule.replace_path {
        route = route.with_replaced_prefix(&rule.path, path)?;
    }
    if let Some(host) = &rule.replace_host {
        route = route.with_host_rewrite(host);
    }
    Ok(route)
}

fn backend(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let row = model
        .get(BACKENDS, name)
        .ok_or("there is no such backend")?;
    let backend: Backend = serde_json::from_str(&row.spec)?;
    let cluster = cluster_name(name);
    out.add(&build::eds_cluster(&cluster))?
        .add(&build::assignment(&cluster, backend.endpoints))?;
    Ok(())
}

/// With the prefix, no row can name a cluster of the proxy's bootstrap.
fn cluster_name(backend: &str) -> String {
    format!("backend/{backend}")
}
