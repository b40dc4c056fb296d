//! Messages of the `envoy-types` crate as resources, for each supported version of that crate.

use portolan_core::{Resource, ResourceBuilder, TypeUrl, well_known};
use prost::Message;

use crate::{MapSorter, TypedResource};

macro_rules! typed {
    ($feature:literal: $($message:ty => $url:ident by $field:ident;)*) => {$(
        #[cfg_attr(docsrs, doc(cfg(feature = $feature)))]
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

/// The implementations and the test for one version. `$krate` is the name of that version in our manifest.
macro_rules! version {
    ($krate:ident, $feature:literal) => {
        use $krate::pb::envoy::config::cluster::v3::Cluster;
        use $krate::pb::envoy::config::core::v3::TypedExtensionConfig;
        use $krate::pb::envoy::config::endpoint::v3::ClusterLoadAssignment;
        use $krate::pb::envoy::config::listener::v3::Listener;
        use $krate::pb::envoy::config::route::v3::{RouteConfiguration, ScopedRouteConfiguration};
        use $krate::pb::envoy::extensions::transport_sockets::tls::v3::Secret;
        use $krate::pb::envoy::service::runtime::v3::Runtime;

        use super::*;

        typed! {
            $feature:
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
            use portolan_types::envoy::config::core::v3 as ours;
            use $krate::pb::envoy::config::core::v3::Metadata;
            use $krate::pb::google::protobuf::value::Kind;
            use $krate::pb::google::protobuf::{Struct, Value};
            use $krate::util::pack_any;

            use super::*;

            /// Maps in a map in an `Any`. From 0.8 on, the messages are non-exhaustive and allow no struct literals.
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
                let body =
                    |config: TypedExtensionConfig| config.to_resource().build().unwrap().body();
                let bytes = body(config(0..20));
                let sorted = ours::TypedExtensionConfig::decode(&*bytes).unwrap();
                let packed = sorted.typed_config.unwrap();
                let metadata: ours::Metadata = packed.unpack().unwrap();
                assert_eq!(metadata.filter_metadata.len(), 20);
                assert_eq!(packed, portolan_types::Any::pack(&metadata));
                assert_eq!(body(config((0..20).rev())), bytes);
            }
        }
    };
}

#[cfg(feature = "envoy-types")]
mod v0_7 {
    version!(envoy_types, "envoy-types");
}

#[cfg(feature = "envoy-types-0-8")]
mod v0_8 {
    version!(envoy_types_0_8, "envoy-types-0-8");
}
