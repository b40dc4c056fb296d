//! The layers of a transport socket that a patch must not drop by naming another `@type`.

use portolan_core::internal::field_numbers::{
    common_tls_context, transport_socket, upstream_tls_context,
};
use portolan_core::internal::protobuf;

use super::any::{VALUE, type_name, type_url};
use crate::schema::Schema;

const SOCKETS: &str = "envoy.extensions.transport_sockets.";

/// The packages of the sockets that encrypt.
const WITH_TLS: [&str; 3] = ["tls.", "quic.", "starttls."];

/// The fields of a `CommonTlsContext` with which it verifies the peer: an inline context, SDS, both, and two kinds of provider.
const VALIDATION: [u32; 5] = [
    common_tls_context::VALIDATION_CONTEXT,
    common_tls_context::VALIDATION_CONTEXT_SDS_SECRET_CONFIG,
    common_tls_context::COMBINED_VALIDATION_CONTEXT,
    common_tls_context::VALIDATION_CONTEXT_CERTIFICATE_PROVIDER,
    common_tls_context::VALIDATION_CONTEXT_CERTIFICATE_PROVIDER_INSTANCE,
];

/// `common_tls_context` in the TLS context of either side.
const COMMON: u32 = 1;

/// A client's `sni` and `auto_sni_san_validation` together check the name. The first number is a server's `require_client_certificate`.
const PEER_OPTIONS: [u32; 2] = [
    upstream_tls_context::SNI,
    upstream_tls_context::AUTO_SNI_SAN_VALIDATION,
];

/// The layers of a socket, including those of the sockets that it wraps.
#[derive(Default)]
struct Layers<'b> {
    has_tls: bool,
    /// The encoded fields of the TLS context that decide which peers it accepts. Empty if it verifies none.
    peer_check: Vec<&'b [u8]>,
    has_proxy_header: bool,
}

/// The error if the encoded `Any` in `old` has a layer that `new` lacks.
pub(super) fn lost_layer(schema: &Schema, old: &[u8], new: &[u8]) -> Option<String> {
    let old = layers(schema, old);
    let new = layers(schema, new);
    let (layer, remedy) = if old.has_tls && !new.has_tls {
        (
            "TLS",
            "put the whole TLS context into the new socket's `transport_socket`",
        )
    } else if !old
        .peer_check
        .iter()
        .all(|field| new.peer_check.contains(field))
    {
        (
            "check of the peer's certificate",
            "repeat the validation context, `sni`, `auto_sni_san_validation` and `require_client_certificate` as they are",
        )
    } else if old.has_proxy_header && !new.has_proxy_header {
        (
            "PROXY header",
            "call `with_proxy_protocol` after this patch",
        )
    } else {
        return None;
    };
    Some(format!(
        "another `@type` would drop the socket's {layer}; {remedy}, or remove the socket with `transport_socket: null` in an earlier patch"
    ))
}

fn layers<'b>(schema: &Schema, outermost: &'b [u8]) -> Layers<'b> {
    let mut layers = Layers::default();
    let mut next = Some(outermost);
    while let Some(any) = next {
        let content = protobuf::repeated(any, VALUE).last().unwrap_or_default();
        let packed_name = type_name(type_url(any));
        // A `TypedStruct` has the URL of its type in the same field as an `Any`.
        let name = if packed_name.ends_with(".TypedStruct") {
            type_name(type_url(content))
        } else {
            packed_name
        };
        let Some(socket) = name.strip_prefix(SOCKETS) else {
            break;
        };
        layers.has_tls |= WITH_TLS.iter().any(|package| socket.starts_with(package));
        if name == packed_name {
            layers.peer_check.extend(peer_check(socket, content));
        }
        layers.has_proxy_header |= socket.starts_with("proxy_protocol.");
        next = wrapped_config(schema, packed_name, content);
    }
    layers
}

fn peer_check<'b>(socket: &str, content: &'b [u8]) -> Vec<&'b [u8]> {
    let inner = |message, number| protobuf::repeated(message, number).last();
    let context = match socket.split('.').next() {
        Some("tls") => Some(content),
        Some("quic") => inner(content, 1),
        Some("starttls") => inner(content, 2),
        _ => None,
    };
    let context = context.unwrap_or_default();
    let mut fields = encoded_fields(inner(context, COMMON).unwrap_or_default(), &VALIDATION);
    if !fields.is_empty() {
        fields.extend(encoded_fields(context, &PEER_OPTIONS));
    }
    fields
}

fn encoded_fields<'b>(message: &'b [u8], numbers: &[u32]) -> Vec<&'b [u8]> {
    let fields = protobuf::fields(message).encoded().map_while(Result::ok);
    let selected = fields.filter(|(number, ..)| numbers.contains(number));
    selected.map(|(.., encoded)| encoded).collect()
}

/// The `Any` of the socket inside a wrapper. All of Envoy's wrappers use the same name for that field.
fn wrapped_config<'b>(schema: &Schema, wrapper: &str, content: &'b [u8]) -> Option<&'b [u8]> {
    let field = schema
        .find(wrapper)?
        .get_field_by_name("transport_socket")?;
    let socket = protobuf::repeated(content, field.number()).last()?;
    protobuf::repeated(socket, transport_socket::TYPED_CONFIG).last()
}
