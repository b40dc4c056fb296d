//! The fields with a `ConfigSource` through which Envoy subscribes to one resource by its name.

use portolan_core::TypeUrl;
use portolan_core::well_known::{ENDPOINT, EXTENSION_CONFIG, ROUTE, SECRET};
use prost_reflect::FieldDescriptor;

pub(crate) struct Discovery {
    /// The full name of the field with the `ConfigSource`.
    field: &'static str,
    /// The field beside it with the name of the resource. If that is empty, the enclosing message has the name.
    pub(crate) name_field: Option<&'static str>,
    pub(crate) target: TypeUrl,
}

static DISCOVERIES: [Discovery; 4] = [
    Discovery {
        field: "envoy.config.cluster.v3.Cluster.EdsClusterConfig.eds_config",
        name_field: Some("service_name"),
        target: ENDPOINT,
    },
    Discovery {
        field: "envoy.config.core.v3.ExtensionConfigSource.config_source",
        name_field: None,
        target: EXTENSION_CONFIG,
    },
    Discovery {
        field: "envoy.extensions.filters.network.http_connection_manager.v3.Rds.config_source",
        name_field: Some("route_config_name"),
        target: ROUTE,
    },
    Discovery {
        field: "envoy.extensions.transport_sockets.tls.v3.SdsSecretConfig.sds_config",
        name_field: Some("name"),
        target: SECRET,
    },
];

impl Discovery {
    pub(crate) const CONFIG_SOURCE: &'static str = "envoy.config.core.v3.ConfigSource";

    pub(crate) fn of(field: &FieldDescriptor) -> Option<&'static Self> {
        let mut all = DISCOVERIES.iter();
        all.find(|discovery| discovery.field == field.full_name())
    }
}
