//! Route configurations that a header selects: scopes are added, changed and removed.

use std::net::SocketAddr;

use portolan::core::SnapshotBuilder;
use portolan::resources::{AddTyped, build};
use portolan::types::envoy::config::core::v3::ConfigSource;
use portolan::types::envoy::config::route::v3::ScopedRouteConfiguration;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::RouteSpecifier;
use portolan_tests::{ensure, Envoy, TestError, get_with, scope, scoped_routes};

use super::{Stage, promptly, soon};
use crate::listener;

pub(super) const HEADER: &str = "x-scope";

pub(super) async fn check(stage: &Stage) -> Result<(), TestError> {
    let backend = stage.backend.address();
    let fill = |out: &mut SnapshotBuilder, scopes: &[(&str, &str)]| {
        let scopes = scopes.iter().map(|(value, table)| scope(value, table));
        fill(out, backend, scopes)
    };
    stage.publish(|out| fill(out, &[("blue", "found")]))?;
    let envoy = stage.envoy().await?;
    soon("blue is routed", || gets(&envoy, "blue", 200)).await?;
    soon("green is not", || gets(&envoy, "green", 404)).await?;

    stage.publish(|out| fill(out, &[("blue", "found"), ("green", "found")]))?;
    soon("green is routed", || gets(&envoy, "green", 200)).await?;
    // One scope gets another route configuration, and the same publication removes the other scope.
    stage.publish(|out| fill(out, &[("green", "lost")]))?;
    soon("green is lost", || gets(&envoy, "green", 503)).await?;
    soon("blue is removed", || gets(&envoy, "blue", 404)).await?;
    stage.accepted().await
}

/// C-234: the route configuration of a scope is requested on demand, for the first request that needs it.
pub(super) async fn check_on_demand(stage: &Stage) -> Result<(), TestError> {
    let backend = stage.backend.address();
    let scopes = ["blue", "green"].map(|value| ScopedRouteConfiguration {
        on_demand: true,
        ..scope(value, "found")
    });
    stage.publish(|out| fill(out, backend, scopes))?;
    let envoy = stage.envoy().await?;
    soon("red is not routed", || gets(&envoy, "red", 404)).await?;
    if stage.plane.recorder().responses("RDS", 0) > 0 {
        return Err("the route configuration was requested before it was needed".into());
    }
    promptly("blue", gets(&envoy, "blue", 200)).await?;
    promptly("green", gets(&envoy, "green", 200)).await?;
    stage.accepted().await
}

fn fill(
    out: &mut SnapshotBuilder,
    backend: SocketAddr,
    scopes: impl IntoIterator<Item = ScopedRouteConfiguration>,
) -> Result<(), TestError> {
    let route =
        |cluster: &str| build::virtual_host("all", ["*"], [build::prefix_route("/", cluster)]);
    out.add(&build::static_cluster("backend", [backend]))?
        .add(&build::route_configuration("found", [route("backend")]))?
        .add(&build::route_configuration("lost", [route("nowhere")]))?
        .add(&listener::http("http", manager(build::ads())))?;
    for scope in scopes {
        out.add(&scope)?;
    }
    Ok(())
}

pub(super) fn manager(source: ConfigSource) -> HttpConnectionManager {
    HttpConnectionManager {
        stat_prefix: "http".to_owned(),
        route_specifier: Some(RouteSpecifier::ScopedRoutes(scoped_routes(HEADER, source))),
        http_filters: vec![listener::on_demand(None), listener::router()],
        ..HttpConnectionManager::default()
    }
}

async fn gets(envoy: &Envoy, scope: &str, status: u16) -> Result<(), TestError> {
    let reply = get_with(envoy.listener("http").await?, "/", &[(HEADER, scope)]).await?;
    ensure(reply.status == status, format!("{reply:?}"))
}
