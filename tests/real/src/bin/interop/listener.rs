//! HTTP listeners on free ports, and their filters.

use portolan::resources::build;
use portolan::types::envoy::config::core::v3::ConfigSource;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::extensions::filters::http::on_demand::v3::{OnDemand, OnDemandCds};
use portolan::types::envoy::extensions::filters::http::router::v3::Router;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, HttpFilter,
};

/// A listener on a free port of the loopback address.
pub(crate) fn http(name: &str, manager: HttpConnectionManager) -> Listener {
    build::listener(
        name,
        ([127, 0, 0, 1], 0).into(),
        [build::http_filter_chain(&manager)],
    )
}

pub(crate) fn router() -> HttpFilter {
    build::http_filter("envoy.filters.http.router", &Router::default())
}

/// The filter that requests missing virtual hosts on demand, and missing clusters if it has a `ConfigSource` for them.
pub(crate) fn on_demand(clusters: Option<ConfigSource>) -> HttpFilter {
    let odcds = clusters.map(|source| OnDemandCds {
        source: Some(source),
        // The default of 5 s equals the timeout of the test's own requests.
        timeout: Some(portolan::types::prost_types::Duration {
            seconds: 2,
            nanos: 0,
        }),
        ..OnDemandCds::default()
    });
    build::http_filter("envoy.filters.http.on_demand", &OnDemand { odcds })
}
