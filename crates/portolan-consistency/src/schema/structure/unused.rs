//! The places in which a client can ignore a packed message. It then looks up none of the extensions in that message, so their kind is no error.

use super::extension_kinds::Kind;
use crate::schema::location::Location;

const API_LISTENER: &str = "envoy.config.listener.v3.ApiListener";
const HTTP_FILTER: &str = "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter";
const TYPED_EXTENSION: &str = "envoy.config.core.v3.TypedExtensionConfig";

/// The `Any` fields from which Envoy creates an extension. The others hold data, such as `typed_filter_metadata` and the
/// `configuration` of a Wasm plugin, or an override that can be disabled.
const EXTENSION_FIELDS: [&str; 4] = [
    "typed_config",
    "default_config",
    "typed_per_filter_config",
    "typed_extension_protocol_options",
];

/// Whether a client can accept the resource without looking up the extension of this kind at this location.
pub(super) fn may_be_unused(kind: Kind, location: &Location<'_>) -> bool {
    location
        .enclosing_anys()
        .any(|(message, any)| match any.field {
            // gRPC clients ignore the access logs, the tracer and the retry predicates.
            (API_LISTENER, _) => !matches!(kind, Kind::HttpFilter | Kind::PathMatcher),
            // Envoy skips such a filter if it is optional. Otherwise the filter has an error of its own.
            (HTTP_FILTER, _) => Kind::HttpFilter.excludes(message),
            // The use of a resource's own extensions depends on other fields, as for the DNS resolver of a static cluster.
            (TYPED_EXTENSION, _) => any.before.is_some_and(is_plain_part_of_resource),
            (_, field) => !EXTENSION_FIELDS.contains(&field),
        })
}

fn is_plain_part_of_resource(location: &Location<'_>) -> bool {
    let is_resource = location.before.is_none();
    !is_resource && location.enclosing_anys().next().is_none()
}
