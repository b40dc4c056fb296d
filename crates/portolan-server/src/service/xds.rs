//! The discovery services of the xDS protocol.

use std::sync::Arc;

use portolan_core::{TypeUrl, well_known};

use super::discovery::DiscoveryService;
use super::kind::ServiceKind;
use super::unknown::empty_routes;
use crate::shared::Shared;

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident: $service:literal $(of $type_url:ident)? {
        $($method:ident $name:literal)*
    })*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Copy, Debug)]
            #[non_exhaustive]
            pub enum $kind {}

            impl ServiceKind for $kind {
                const NAME: &'static str = $service;
                const TYPE_URL: Option<TypeUrl> = kinds!(@type $($type_url)?);
                $(const $method: Option<&'static str> = Some($name);)*
            }
        )*

        /// The names of all xDS services.
        #[cfg(any(feature = "health", feature = "reflection"))]
        pub(crate) const NAMES: &[&str] = &[$($kind::NAME),*];

        /// All xDS services.
        pub(crate) fn all(server: &Arc<Shared>) -> tonic::service::Routes {
            empty_routes(server)
                $(.add_service(DiscoveryService::<$kind>::new(Arc::clone(server))))*
        }
    };
    (@type) => { None };
    (@type $type_url:ident) => { Some(well_known::$type_url) };
}

kinds! {
    /// The aggregated discovery service, which serves all types on one stream.
    Ads: "envoy.service.discovery.v3.AggregatedDiscoveryService" {
        STREAM "StreamAggregatedResources"
        DELTA "DeltaAggregatedResources"
    }
    /// Listeners.
    Lds: "envoy.service.listener.v3.ListenerDiscoveryService" of LISTENER {
        STREAM "StreamListeners"
        DELTA "DeltaListeners"
        FETCH "FetchListeners"
    }
    /// Route configurations.
    Rds: "envoy.service.route.v3.RouteDiscoveryService" of ROUTE {
        STREAM "StreamRoutes"
        DELTA "DeltaRoutes"
        FETCH "FetchRoutes"
    }
    /// Scoped routes.
    Srds: "envoy.service.route.v3.ScopedRoutesDiscoveryService" of SCOPED_ROUTE {
        STREAM "StreamScopedRoutes"
        DELTA "DeltaScopedRoutes"
        FETCH "FetchScopedRoutes"
    }
    /// Virtual hosts, only in delta.
    Vhds: "envoy.service.route.v3.VirtualHostDiscoveryService" of VIRTUAL_HOST {
        DELTA "DeltaVirtualHosts"
    }
    /// Clusters.
    Cds: "envoy.service.cluster.v3.ClusterDiscoveryService" of CLUSTER {
        STREAM "StreamClusters"
        DELTA "DeltaClusters"
        FETCH "FetchClusters"
    }
    /// Endpoints of clusters.
    Eds: "envoy.service.endpoint.v3.EndpointDiscoveryService" of ENDPOINT {
        STREAM "StreamEndpoints"
        DELTA "DeltaEndpoints"
        FETCH "FetchEndpoints"
    }
    /// Endpoints of localities, only in delta.
    Leds: "envoy.service.endpoint.v3.LocalityEndpointDiscoveryService" of LOCALITY_ENDPOINT {
        DELTA "DeltaLocalityEndpoints"
    }
    /// Secrets.
    Sds: "envoy.service.secret.v3.SecretDiscoveryService" of SECRET {
        STREAM "StreamSecrets"
        DELTA "DeltaSecrets"
        FETCH "FetchSecrets"
    }
    /// Runtime layers.
    Rtds: "envoy.service.runtime.v3.RuntimeDiscoveryService" of RUNTIME {
        STREAM "StreamRuntime"
        DELTA "DeltaRuntime"
        FETCH "FetchRuntime"
    }
    /// Extension configurations.
    Ecds: "envoy.service.extension.v3.ExtensionConfigDiscoveryService" of EXTENSION_CONFIG {
        STREAM "StreamExtensionConfigs"
        DELTA "DeltaExtensionConfigs"
        FETCH "FetchExtensionConfigs"
    }
    /// Configuration of the rate limit service, only in SotW.
    Rls: "ratelimit.service.ratelimit.v3.RateLimitConfigDiscoveryService" of RATE_LIMIT_CONFIG {
        STREAM "StreamRlsConfigs"
        FETCH "FetchRlsConfigs"
    }
}
