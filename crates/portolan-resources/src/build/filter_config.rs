use std::collections::BTreeMap;

use portolan_types::Any;
use portolan_types::envoy::config::route::v3::weighted_cluster::ClusterWeight;
use portolan_types::envoy::config::route::v3::{
    FilterConfig, Route, RouteConfiguration, VirtualHost,
};
use prost::{Message, Name};

use super::extension::packed;

/// Overrides the configuration of HTTP filters for a route, a virtual host, a route configuration, or one cluster of a
/// weighted route. The most specific override applies.
///
/// gRPC clients NACK a route configuration with an override for a filter that they lack, and `grpcio` also one with a disabled
/// filter.
pub trait FilterConfigExt: Sized {
    /// Overrides the configuration of the filter `name`. Some filters have a separate message for this. `config` can also
    /// be an [`Any`].
    #[must_use]
    #[doc(alias = "typed_per_filter_config")]
    fn with_filter_config<M: Message + Name>(self, name: impl Into<String>, config: &M) -> Self;

    /// Disables the filter `name`.
    #[must_use]
    #[doc(alias = "disabled")]
    fn without_filter(self, name: impl Into<String>) -> Self {
        let disabled = FilterConfig {
            disabled: true,
            ..FilterConfig::default()
        };
        self.with_filter_config(name, &disabled)
    }
}

macro_rules! overrides {
    ($($message:ty)*) => {$(
        impl FilterConfigExt for $message {
            fn with_filter_config<M: Message + Name>(
                mut self,
                name: impl Into<String>,
                config: &M,
            ) -> Self {
                let configs: &mut BTreeMap<String, Any> = &mut self.typed_per_filter_config;
                configs.insert(name.into(), packed(config));
                self
            }
        }
    )*};
}

overrides! { Route VirtualHost RouteConfiguration ClusterWeight }
