use portolan_core::TypeUrl;

/// A list collection of endpoints (LEDS). The members of a glob collection have the type `LOCALITY_ENDPOINT`.
pub(crate) const ENDPOINT_LIST: TypeUrl =
    TypeUrl::from_static("type.googleapis.com/envoy.config.endpoint.v3.LbEndpointCollection");
