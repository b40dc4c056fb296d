//! Messages of the `envoy-types` crate as resources.

use envoy_types::pb::envoy::config::cluster::v3::Cluster;
use envoy_types::pb::envoy::config::core::v3::TypedExtensionConfig;
use envoy_types::pb::envoy::config::endpoint::v3::ClusterLoadAssignment;
use envoy_types::pb::envoy::config::listener::v3::Listener;
use envoy_types::pb::envoy::config::route::v3::{RouteConfiguration, ScopedRouteConfiguration};
use envoy_types::pb::envoy::extensions::transport_sockets::tls::v3::Secret;
use envoy_types::pb::envoy::service::runtime::v3::Runtime;
use portolan_core::{Resource, ResourceBuilder, TypeUrl, well_known};
use prost::Message;

use crate::{MapSorter, TypedResource};

macro_rules! typed {
    ($($message:ty => $url:ident by $field:ident;)*) => {$(
        impl TypedResource for $message {
            const TYPE_URL: TypeUrl = well_known::$url;

            fn resource_name(&self) -> &str {
                &self.$field
            }

            /// Encodes the message. Sorts its maps, because `envoy-types` encodes them in random order.
            fn to_resource(&self) -> ResourceBuilder {
                let mut body = self.encode_to_vec();
                // Only the content of an `Any` can be malformed. The client reports that, as it does for our own messages.
                let _ = MapSorter::new().sort(&Self::TYPE_URL, self.resource_name(), &mut body);
                Resource::builder(Self::TYPE_URL, self.resource_name(), body)
            }
        }
    )*};
}

typed! {
    Cluster => CLUSTER by name;
    ClusterLoadAssignment => ENDPOINT by cluster_name;
    Listener => LISTENER by name;
    RouteConfiguration => ROUTE by name;
    ScopedRouteConfiguration => SCOPED_ROUTE by name;
    Secret => SECRET by name;
    Runtime => RUNTIME by name;
    TypedExtensionConfig => EXTENSION_CONFIG by name;
}

#[cfg(test)]
mod tests {
    use envoy_types::pb::envoy::config::core::v3::Metadata;
    use envoy_types::pb::google::protobuf::value::Kind;
    use envoy_types::pb::google::protobuf::{Struct, Value};
    use envoy_types::util::pack_any;
    use portolan_types::envoy::config::core::v3 as ours;

    use super::*;

    /// Maps in a map in an `Any`. The messages are non-exhaustive and allow no struct literals.
    fn config(keys: impl Iterator<Item = usize>) -> TypedExtensionConfig {
        let keys: Vec<_> = keys.map(|key| "k".repeat(key)).collect();
        let mut value = Value::default();
        value.kind = Some(Kind::BoolValue(true));
        let mut metadata = Metadata::default();
        for outer_key in &keys {
            let mut inner = Struct::default();
            for key in &keys {
                inner.fields.insert(key.clone(), value.clone());
            }
            metadata.filter_metadata.insert(outer_key.clone(), inner);
        }
        let mut config = TypedExtensionConfig::default();
        config.name = "maps".to_owned();
        config.typed_config = Some(pack_any(metadata));
        config
    }

    #[test]
    fn sorted_messages_equal_those_of_portolan_types() {
        let body = |config: TypedExtensionConfig| config.to_resource().build().unwrap().body();
        let bytes = body(config(0..20));
        let sorted = ours::TypedExtensionConfig::decode(&*bytes).unwrap();
        let packed = sorted.typed_config.unwrap();
        let metadata: ours::Metadata = packed.unpack().unwrap();
        assert_eq!(metadata.filter_metadata.len(), 20);
        assert_eq!(packed, portolan_types::Any::pack(&metadata));
        assert_eq!(body(config((0..20).rev())), bytes);
    }
}
