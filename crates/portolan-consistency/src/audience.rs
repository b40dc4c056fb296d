//! Decides whether Envoy can read a resource, or only gRPC.

use portolan_core::Resource;
use portolan_core::internal::field_numbers::{any, api_listener, listener};
use portolan_core::internal::protobuf;
use portolan_core::well_known::LISTENER;

const PATH_TO_API_TYPE: [u32; 3] = [
    listener::API_LISTENER,
    api_listener::API_LISTENER,
    any::TYPE_URL,
];
/// Envoy Mobile has another type in its API listener.
const MANAGER: &str =
    "/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";

/// The remedy of a balancing policy that is gRPC's default, and that Envoy rejects.
#[cfg(feature = "schema")]
pub(crate) const GRPC_POLICY: &str = "use that policy if Envoy reads this cluster; gRPC accepts others, and so do the checks in a group that has only gRPC listeners";

/// The clients that read a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// Envoy, and possibly gRPC too.
    Envoy,
    /// gRPC servers for a listener, and any gRPC for another resource.
    Grpc,
    /// gRPC clients, for an API listener. They read neither its address nor its filter chains.
    GrpcClient,
    /// Envoy, for an API listener. It validates the listener's schema outside of each `Any`, and then discards the listener.
    #[cfg(feature = "schema")]
    EnvoyDecoder,
}

impl Audience {
    #[cfg(feature = "schema")]
    pub(crate) fn is_envoy(self) -> bool {
        matches!(self, Self::Envoy | Self::EnvoyDecoder)
    }

    pub(crate) fn of_listener(listener: &Resource) -> Self {
        let body = listener.body();
        let mut steps = PATH_TO_API_TYPE.into_iter();
        let api_type = steps.try_fold(&body[..], |message, number| {
            protobuf::repeated(message, number).next()
        });
        if api_type.is_some_and(|url| url.ends_with(MANAGER.as_bytes())) {
            Self::GrpcClient
        } else if is_server_name(listener.name()) {
            Self::Grpc
        } else {
            Self::Envoy
        }
    }
}

/// Whether the checks take this resource for the listener of a gRPC client or server.
#[must_use]
pub fn is_grpc_listener(resource: &Resource) -> bool {
    *resource.type_url() == LISTENER && Audience::of_listener(resource) != Audience::Envoy
}

/// Whether the name follows Istio's `server_listener_resource_name_template`, or the usual one, also at the end of an `xdstp:` name.
pub(crate) fn is_server_name(name: &str) -> bool {
    name.starts_with("grpc/server?")
        || name.contains("/grpc/server?")
        || name.starts_with("xds.istio.io/grpc/lds/inbound/")
}
