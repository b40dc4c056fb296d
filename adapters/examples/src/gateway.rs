//! The model in Kubernetes: custom resources of the kind `Route`, and the `EndpointSlice`s of their services.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::runtime::watcher::Config;
use kube::{Api, Client, ResourceExt};
use portolan::prelude::*;
use portolan::translator::BoxError;
use portolan_kubernetes::{Endpoints, KubernetesSource, Watches};
use serde::Deserialize;

const NAMESPACE: &str = "default";

/// The model.
#[derive(Debug)]
pub struct Gateway {
    routes: Vec<Route>,
    endpoints: Endpoints,
}

/// The `spec` of a `Route`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Route {
    prefix: String,
    service: String,
}

/// Follows the routes and endpoints of one namespace.
pub fn source(client: &Client, config: &Config) -> KubernetesSource<Gateway> {
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("portolan.example", "v1", "Route"));
    let routes = Api::<DynamicObject>::namespaced_with(client.clone(), NAMESPACE, &kind);
    let mut watches = Watches::default();
    let routes = watches.add_with(routes, config.clone(), kind);
    let slices = watches.add(Api::namespaced(client.clone(), NAMESPACE), config.clone());
    KubernetesSource::new(watches, move || {
        let routes = routes.state().into_iter().filter_map(|route| {
            Route::deserialize(&route.data["spec"])
                .inspect_err(|error| tracing::warn!(route = route.name_any(), "skipped: {error}"))
                .ok()
        });
        let mut routes: Vec<_> = routes.collect();
        // Envoy uses the first match, so `/a/b` must precede `/a`.
        routes.sort_by_cached_key(|route| Reverse(route.clone()));
        let endpoints = Endpoints::new(slices.state());
        Ok::<_, BoxError>(Gateway { routes, endpoints })
    })
}

/// Builds the resources, which are equal for all nodes.
pub fn translate(
    model: &Gateway,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    let routes = model.routes.iter();
    for service in BTreeSet::from_iter(routes.clone().map(|route| &route.service)) {
        out.add(&build::eds_cluster(service))?;
        out.add(
            &model
                .endpoints
                .load_assignment(service, NAMESPACE, service, "http"),
        )?;
    }
    let routes = routes.map(|route| build::prefix_route(&route.prefix, &route.service));
    let all = build::virtual_host("all", ["*"], routes);
    let address = ([127, 0, 0, 1], 10000).into();
    out.add(&build::http_listener("ingress", address, "routes"))?
        .add(&build::route_configuration("routes", [all]))?;
    Ok(())
}
