use portolan_core::well_known::VIRTUAL_HOST;
use portolan_core::{Resource, ResourceBuilder};
use portolan_types::envoy::config::route::v3::{RouteConfiguration, Vhds, VirtualHost};
use prost::Message;

use super::config_source::ads;

/// A route configuration whose virtual hosts are resources of their own (VHDS), so that an edit sends only its host.
///
/// Add each host with [`vhds_host`]. The proxies must be Envoy 1.37 or newer with delta ADS. Other Envoys NACK this route
/// configuration, and gRPC clients find no host in it.
///
/// ```
/// use portolan_core::Snapshot;
/// use portolan_resources::{AddTyped, build};
///
/// let shop = build::virtual_host("shop", ["shop.example"], [build::prefix_route("/", "cart")]);
/// let mut out = Snapshot::builder();
/// out.add(&build::vhds_route_configuration("routes"))?
///     .insert(build::vhds_host("routes", shop))?;
/// # Ok::<(), portolan_core::ResourceError>(())
/// ```
#[must_use]
pub fn vhds_route_configuration(name: impl Into<String>) -> RouteConfiguration {
    RouteConfiguration {
        name: name.into(),
        vhds: Some(Vhds {
            config_source: Some(ads()),
        }),
        ..RouteConfiguration::default()
    }
}

/// A virtual host of the [`vhds_route_configuration`] with this name. Each proxy receives the host, without a request on demand.
///
/// The resource and the host both get the name `ROUTE_CONFIGURATION/HOST`, which also appears in Envoy's statistics. A slash in the
/// host's own name becomes `%2F`, because Envoy takes all text before the last slash as the name of the route configuration.
pub fn vhds_host(route_configuration: &str, mut host: VirtualHost) -> ResourceBuilder {
    // Envoy stores a host by the name in its body, and removes it by the name of the resource.
    host.name = format!("{route_configuration}/{}", host.name.replace('/', "%2F"));
    let body = host.encode_to_vec();
    Resource::builder(VIRTUAL_HOST, host.name, body).on_demand(false)
}
