//! Finds the parts of a message that can read anything of a request: extensions, formats, and fields of a newer Envoy.
//!
//! The search follows the schema, and the lists name only the parts that are known to be inert. So a new extension, a new
//! format command or a new place for either counts without a line here.

use portolan_resources::reflect::{NamedField, named_fields};
use portolan_types::Any;
use prost::Message as _;

use super::private_type;

/// The starts of the types of extensions that neither answer a request nor pass a name or a setting on.
const INERT_EXTENSIONS: &[&str] = &[
    "clusters.dns.",
    "clusters.dynamic_forward_proxy.",
    "clusters.original_dst.",
    "compression.",
    "early_data.",
    "filters.http.upstream_codec.",
    "grpc_service.",
    "http.header_formatters.",
    "http.header_validators.envoy_default.",
    "http.injected_credentials.",
    "http.original_ip_detection.",
    "http.stateful_session.",
    "load_balancing_policies.",
    "network.dns_resolver.",
    "path.match.uri_template.",
    "path.rewrite.uri_template.",
    "rbac.audit_loggers.",
    "request_id.uuid.",
    "retry.",
    "transport_sockets.",
    "upstreams.http.generic.",
    "upstreams.http.http.",
    "upstreams.http.tcp.",
    "upstreams.tcp.",
    // Istio's telemetry.
    "envoy.tcp.metadataexchange.config.MetadataExchange",
    "io.istio.http.peer_metadata.Config",
    "stats.PluginConfig",
];

/// The extensions that are inert if all their fields are.
const CONTAINERS: [&str; 3] = [
    AGGREGATE_CLUSTER,
    "http.early_header_mutation.header_mutation.v3.HeaderMutation",
    PROTOCOL_OPTIONS,
];

const PROTOCOL_OPTIONS: &str = "upstreams.http.v3.HttpProtocolOptions";

pub(super) const AGGREGATE_CLUSTER: &str = "clusters.aggregate.v3.ClusterConfig";

/// The fields that the search skips, in all messages.
const SKIPPED_FIELDS: &[&str] = &[
    // They only observe.
    "access_log",
    "tracing",
    "upstream_log",
    // They see no request.
    "health_checks",
    "load_assignment",
    "typed_filter_metadata",
    // The evaluator reads these itself, for each request.
    "route_config",
    "scoped_route_configurations_list",
    "typed_per_filter_config",
];

/// The evaluator judges the filters of the connection manager one by one, because a route can turn them off.
const MANAGER: &str = "v3.HttpConnectionManager";
const FILTERS_OF_MANAGER: [&str; 2] = ["http_filters", "upgrade_configs"];

/// The condition of a local reply's mapper, and its kinds that read nothing of the request.
const REPLY_CONDITION: &str = "envoy.config.accesslog.v3.AccessLogFilter";
const INERT_CONDITIONS: [&str; 7] = [
    "and_filter",
    "duration_filter",
    "grpc_status_filter",
    "or_filter",
    "response_flag_filter",
    "runtime_filter",
    "status_code_filter",
];

/// The starts of the format commands that give neither a name, nor metadata, nor filter state.
const INERT_COMMANDS: &[&str] = &[
    "BYTES_",
    "CONNECTION_ID",
    "DOWNSTREAM_DIRECT_",
    "DOWNSTREAM_LOCAL_",
    "DOWNSTREAM_PEER_",
    "DOWNSTREAM_REMOTE_",
    "DOWNSTREAM_TLS_",
    "DURATION",
    "EMIT_TIME",
    "ENVIRONMENT",
    "GRPC_STATUS",
    "HOSTNAME",
    "LOCAL_REPLY_BODY",
    "PATH",
    "PROTOCOL",
    "QUERY_PARAM",
    "REQ",
    "RESP",
    "START_TIME",
    "STREAM_ID",
    "TLS_JA",
    "TRACE_ID",
    "TRAILER",
    "UNIQUE_ID",
    "UPSTREAM_HOST",
    "UPSTREAM_LOCAL_",
    "UPSTREAM_PEER_",
    "UPSTREAM_PROTOCOL",
    "UPSTREAM_REMOTE_",
    "UPSTREAM_TLS_",
    "UPSTREAM_TRANSPORT_FAILURE_REASON",
];

/// Protobuf decoders have the same limit for nested messages.
const MAX_DEPTH: usize = 100;

/// The first field of an encoded message that has an opaque part. The first call decodes the schema, so only `plan` makes one.
pub(crate) fn opaque_field(type_url: &str, body: &[u8]) -> Option<&'static str> {
    first_opaque(type_url, body, 0)
}

/// The names of the opaque upstream filters of a cluster or a router. `None` if it also has another opaque part.
pub(crate) fn opaque_filters(type_url: &str, body: &[u8]) -> Option<Vec<String>> {
    let mut names = Vec::new();
    for field in named_fields(type_url, body)? {
        let name = field.name?;
        if SKIPPED_FIELDS.contains(&name) || !is_opaque(field, 0) {
            continue;
        }
        match (name, field.message?) {
            ("filters" | "http_filters" | "upstream_http_filters", filter) => {
                let fields = named_fields(filter, field.content)?;
                let own = fields.iter().rfind(|own| own.name == Some("name"))?;
                names.push(String::from_utf8_lossy(own.content).into_owned());
            }
            ("typed_extension_protocol_options", entry) => {
                names.extend(opaque_filters(entry, field.content)?)
            }
            ("value", "google.protobuf.Any") => {
                let options = Any::decode(field.content).ok()?;
                if private_type(&options) != PROTOCOL_OPTIONS {
                    return None;
                }
                names.extend(opaque_filters(&options.type_url, &options.value)?);
            }
            _ => return None,
        }
    }
    Some(names)
}

fn first_opaque(type_url: &str, body: &[u8], depth: usize) -> Option<&'static str> {
    let Some(fields) = named_fields(type_url, body).filter(|_| depth < MAX_DEPTH) else {
        return Some("the configuration");
    };
    for field in fields {
        let Some(name) = field.name else {
            return Some("a newer field");
        };
        let is_skipped = SKIPPED_FIELDS.contains(&name)
            || type_url.ends_with(MANAGER) && FILTERS_OF_MANAGER.contains(&name);
        let reads_request = type_url == REPLY_CONDITION && !INERT_CONDITIONS.contains(&name);
        if reads_request || !is_skipped && is_opaque(field, depth) {
            return Some(name);
        }
    }
    None
}

fn is_opaque(field: NamedField<'_>, depth: usize) -> bool {
    match field.message {
        None => has_opaque_command(field.content),
        Some("google.protobuf.Any") => is_opaque_extension(field.content, depth),
        // ECDS can deliver any filter.
        Some("envoy.config.core.v3.ExtensionConfigSource") => true,
        Some(message) if field.name == Some("text_format_source") => {
            let sources = named_fields(message, field.content).unwrap_or_default();
            let is_inline = |source: &NamedField<'_>| {
                source.name.is_some_and(|name| name.starts_with("inline"))
            };
            !sources.iter().all(is_inline) || has_opaque_command(field.content)
        }
        Some(message) => first_opaque(message, field.content, depth + 1).is_some(),
    }
}

fn is_opaque_extension(encoded: &[u8], depth: usize) -> bool {
    let Ok(extension) = Any::decode(encoded) else {
        return true;
    };
    let name = private_type(&extension);
    if CONTAINERS.contains(&name) {
        return first_opaque(&extension.type_url, &extension.value, depth + 1).is_some();
    }
    // Some inert packages also have an extension that loads the user's own code.
    name.contains("dynamic_modules")
        || !INERT_EXTENSIONS.iter().any(|start| name.starts_with(start))
}

/// Whether a text or an encoded message has a format command, such as `%ROUTE_NAME%`, that is not known to be inert.
pub(crate) fn has_opaque_command(text: &[u8]) -> bool {
    for rest in text.split(|byte| *byte == b'%').skip(1) {
        let is_in_name =
            |byte: &&u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || **byte == b'_';
        let (name, after) = rest.split_at(rest.iter().take_while(is_in_name).count());
        // The `%C3` of an escaped path is too short for a command.
        let is_command = name.len() > 2
            && name[0].is_ascii_uppercase()
            && matches!(after.first(), None | Some(b'(' | b':'));
        let is_inert = |start: &&str| name.starts_with(start.as_bytes());
        if is_command && !INERT_COMMANDS.iter().any(is_inert) {
            return true;
        }
    }
    false
}
