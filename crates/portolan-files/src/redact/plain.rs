//! Recognizes most messages without secrets in their encoded form. A store asks about each resource of each group, and decoding all
//! of them would cost more than translating them.

use memchr::memmem::find;
use portolan_core::internal::has_pkcs12;
use portolan_core::internal::protobuf::{Value, fields};
use prost_reflect::{Kind, MessageDescriptor};

use super::content::is_binary_key;
use super::{MAX_DEPTH, is_sensitive};
use crate::schema::message_type;

/// True only if the redactor would find no secret. It decides about all messages that are unusual in any way.
pub(super) fn is_plain(type_url: &str, body: &[u8]) -> bool {
    // Each key in the form of text has one of these words.
    let words: [&[u8]; 2] = [b"PRIVATE KEY", b"kty"];
    words.iter().all(|word| find(body, word).is_none())
        && !has_pkcs12(body)
        && is_plain_any(type_url, body, 0)
}

fn is_plain_any(type_url: &str, body: &[u8], depth: usize) -> bool {
    let known = message_type(type_url).filter(|ty| ty.name() != "TypedStruct");
    known.is_some_and(|ty| !is_binary_key(body) && is_plain_message(&ty, body, depth))
}

fn is_plain_message(ty: &MessageDescriptor, body: &[u8], depth: usize) -> bool {
    if depth == MAX_DEPTH {
        return false;
    }
    if ty.full_name() == "google.protobuf.Any" {
        return unpack(body).is_some_and(|(url, value)| is_plain_any(url, value, depth + 1));
    }
    let mut seen = 0_u128;
    fields(body).all(|encoded| {
        let Ok((number, value)) = encoded else {
            return false;
        };
        let Some(field) = ty.get_field(number).filter(|field| !is_sensitive(field)) else {
            return false;
        };
        let kind = field.kind();
        let bit = 1 << (number % u128::BITS);
        let is_repeat = seen & bit != 0;
        seen |= bit;
        match (kind, value) {
            // A decoder merges two values of a single field, so the type of an `Any` could meet another body.
            (Kind::Message(_), _) if is_repeat && !field.is_list() && !field.is_map() => false,
            (Kind::Message(ty), Value::Bytes(body)) => is_plain_message(&ty, body, depth + 1),
            (_, Value::Bytes(bytes)) => !is_binary_key(bytes),
            _ => true,
        }
    })
}

/// The type and the body of an `Any` without further fields.
fn unpack(any: &[u8]) -> Option<(&str, &[u8])> {
    let (mut url, mut body): (&[u8], &[u8]) = (b"", b"");
    for field in fields(any) {
        match field.ok()? {
            (1, Value::Bytes(bytes)) => url = bytes,
            (2, Value::Bytes(bytes)) => body = bytes,
            _ => return None,
        }
    }
    Some((str::from_utf8(url).ok()?, body))
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
    use portolan_resources::build;
    use portolan_types::Any;
    use portolan_types::envoy::config::core::v3::TransportSocket;
    use portolan_types::envoy::config::core::v3::transport_socket::ConfigType;
    use prost::{Message as _, Name as _};

    use super::*;
    use crate::redact::redacted;

    #[test]
    fn usual_resources_need_no_decoding() {
        let host = |name| build::virtual_host(name, [name], [build::prefix_route("/", name)]);
        let routes = build::route_configuration("routes", ["a", "b"].map(host));
        let listener = build::http_listener("in", ([0, 0, 0, 0], 80).into(), "routes");
        for (url, body) in [
            (CLUSTER, build::eds_cluster("a").encode_to_vec()),
            (ROUTE, routes.encode_to_vec()),
            (LISTENER, listener.encode_to_vec()),
        ] {
            assert!(is_plain(url.as_str(), &body), "{url}");
        }
    }

    #[test]
    fn a_secret_in_the_merged_values_of_a_field_is_not_plain() {
        let socket = |type_url: &str, value: &'static [u8]| {
            let type_url = format!("type.googleapis.com/{type_url}");
            let value = value.into();
            let socket = TransportSocket {
                config_type: Some(ConfigType::TypedConfig(Any { type_url, value })),
                ..TransportSocket::default()
            };
            socket.encode_to_vec()
        };
        let token =
            "envoy.extensions.grpc_service.call_credentials.access_token.v3.AccessTokenCredentials";
        let halves = [
            socket("google.protobuf.StringValue", b"\x0a\x01x"),
            socket(token, b""),
        ];
        let url = TransportSocket::type_url();
        assert!(halves.iter().all(|half| is_plain(&url, half)));
        assert!(redacted(&url, &halves.concat()).had_secret);
        assert!(!is_plain(&url, &halves.concat()));
    }
}
