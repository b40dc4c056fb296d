//! The layers of a transport socket that a patch must not drop by naming another `@type`.

use portolan_core::internal::protobuf;

use super::any::{VALUE, type_name, type_url};
use crate::schema::Schema;

const SOCKETS: &str = "envoy.extensions.transport_sockets.";

/// The packages of the sockets that encrypt.
const WITH_TLS: [&str; 3] = ["tls.", "quic.", "starttls."];

/// `TransportSocket.typed_config`.
const TYPED_CONFIG: u32 = 3;

/// The fields of a `CommonTlsContext` with which it verifies the peer: an inline context, SDS, both, and two kinds of provider.
const VALIDATION: [u32; 5] = [3, 7, 8, 10, 12];

/// The layers of a socket, including those of the sockets that it wraps.
#[derive(Default)]
struct Layers {
    has_tls: bool,
    verifies_peer: bool,
    /// Whether a layer is a `TypedStruct`, which may verify the peer too.
    has_unread_json: bool,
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
    } else if old.verifies_peer && !new.verifies_peer && !new.has_unread_json {
        (
            "check of the peer's certificate",
            "repeat the validation context in the new socket's TLS context",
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

fn layers(schema: &Schema, outermost: &[u8]) -> Layers {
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
            layers.verifies_peer |= verifies_peer(socket, content);
        } else {
            layers.has_unread_json = true;
        }
        layers.has_proxy_header |= socket.starts_with("proxy_protocol.");
        next = wrapped_config(schema, packed_name, content);
    }
    layers
}

fn verifies_peer(socket: &str, content: &[u8]) -> bool {
    // The numbers that lead to the `CommonTlsContext`.
    let path: &[u32] = match socket.split('.').next() {
        Some("tls") => &[1],
        Some("quic") => &[1, 1],
        Some("starttls") => &[2, 1],
        _ => return false,
    };
    let mut common = content;
    for number in path {
        common = protobuf::repeated(common, *number)
            .last()
            .unwrap_or_default();
    }
    let is_set = |number| protobuf::repeated(common, number).next().is_some();
    VALIDATION.into_iter().any(is_set)
}

/// The `Any` of the socket inside a wrapper. All of Envoy's wrappers use the same name for that field.
fn wrapped_config<'b>(schema: &Schema, wrapper: &str, content: &'b [u8]) -> Option<&'b [u8]> {
    let field = schema
        .find(wrapper)?
        .get_field_by_name("transport_socket")?;
    let socket = protobuf::repeated(content, field.number()).last()?;
    protobuf::repeated(socket, TYPED_CONFIG).last()
}
