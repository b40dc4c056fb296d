//! Replaces each `TypedStruct` of a known type by a message of that type, as Envoy does before it creates an extension.
//!
//! The result is only for reading. Clients get the bytes that the user wrote.

use std::collections::HashMap;

use bytes::Bytes;
use memchr::memmem;
use portolan_core::Resource;
use portolan_core::internal::{Composed, SegmentCheck, protobuf};
use portolan_types::Any;
use prost::Message as _;

use super::json::{JsonEncoder, TypedStruct, put_bytes};
use super::problem::{StructFault, StructProblem, child, entry_path};
use super::schema::{ANY, MAX_DEPTH, MessageType, full_name, message_type};

/// The start of the full name of each HTTP filter's message.
pub const HTTP_FILTERS: &str = "envoy.extensions.filters.http.";

/// The filters that have another type for routes: the package, the filter's type, and the route's type.
pub const TWO_TYPES: [(&str, &str, &str); 12] = [
    ("api_key_auth.v3.", "ApiKeyAuth", "ApiKeyAuthPerRoute"),
    ("basic_auth.v3.", "BasicAuth", "BasicAuthPerRoute"),
    ("buffer.v3.", "Buffer", "BufferPerRoute"),
    ("compressor.v3.", "Compressor", "CompressorPerRoute"),
    ("cors.v3.", "Cors", "CorsPolicy"),
    ("ext_authz.v3.", "ExtAuthz", "ExtAuthzPerRoute"),
    ("ext_proc.v3.", "ExternalProcessor", "ExtProcPerRoute"),
    (
        "header_mutation.v3.",
        "HeaderMutation",
        "HeaderMutationPerRoute",
    ),
    ("jwt_authn.v3.", "JwtAuthentication", "PerRouteConfig"),
    ("lua.v3.", "Lua", "LuaPerRoute"),
    ("ratelimit.v3.", "RateLimit", "RateLimitPerRoute"),
    ("rbac.v3.", "RBAC", "RBACPerRoute"),
];

const TYPED_STRUCTS: [&str; 2] = ["xds.type.v3.TypedStruct", "udpa.type.v1.TypedStruct"];
const ROUTE_WRAPPER: &str = "envoy.config.route.v3.FilterConfig";

/// The messages that have a filter, which Envoy finds only by its type. The boolean fields with these numbers make Envoy accept a
/// type without a filter: `is_optional`, and for a route also `disabled`.
const FILTER_HOLDERS: [(&str, &[u32]); 4] = [
    (ROUTE_WRAPPER, &[2, 3]),
    ("envoy.config.listener.v3.Filter", &[]),
    ("envoy.config.listener.v3.ListenerFilter", &[]),
    (
        "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter",
        &[6],
    ),
];

/// A message without the `TypedStruct`s of known types.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Converted {
    /// The encoded message.
    pub body: Vec<u8>,
    /// The first problems.
    pub problems: Vec<StructProblem>,
}

/// Converts the `TypedStruct`s in an encoded message, at any depth. `None` if it has none of a known type.
#[must_use]
pub fn convert_typed_structs(type_url: &str, body: &[u8]) -> Option<Converted> {
    // This search is the whole cost for most resources, and it spares most programs the decoding of the schema.
    if !may_have_typed_struct(body) {
        return None;
    }
    let mut converter = Converter::default();
    let body = converter.message(message_type(type_url)?, body, "", "")?;
    Some(Converted {
        body,
        problems: converter.encoder.problems,
    })
}

/// The resource with a [converted](convert_typed_structs) body, and without its aliases and its TTL.
#[must_use]
pub fn with_typed_structs_converted(resource: &Resource) -> Option<Resource> {
    if let Some(routes) = Composed::if_divided(resource)
        && !routes.any(SegmentCheck::TypedStruct, may_have_typed_struct)
    {
        return None;
    }
    let converted = convert_typed_structs(resource.type_url().as_str(), &resource.body())?;
    let type_url = resource.type_url().clone();
    let builder = Resource::builder(type_url, resource.name().clone(), converted.body);
    builder.build().ok()
}

/// The two types of the filter that has this one, and whether it is the route's.
#[must_use]
pub fn two_types(name: &str) -> Option<(&'static str, &'static str, bool)> {
    let name = name.strip_prefix(HTTP_FILTERS)?;
    TWO_TYPES.iter().find_map(|(package, filter, route)| {
        let name = name.strip_prefix(package)?;
        (name == *filter || name == *route).then_some((*filter, *route, name == *route))
    })
}

#[derive(Default)]
struct Converter {
    encoder: JsonEncoder,
    depth: usize,
}

/// The meaning of an `Any` for Envoy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Slot {
    Extension,
    FilterOfRoute,
    /// Envoy converts nothing here, as in `typed_filter_metadata`.
    Data,
}

impl Converter {
    /// `None` if the message stays as it is. `holder` is the name of the field that has the message.
    fn message(
        &mut self,
        message: &MessageType,
        bytes: &[u8],
        holder: &str,
        path: &str,
    ) -> Option<Vec<u8>> {
        if self.depth == MAX_DEPTH || !may_have_typed_struct(bytes) {
            return None;
        }
        let fields: Result<Vec<_>, _> = protobuf::fields(bytes).encoded().collect();
        let fields = fields.ok()?;
        let mut out = Vec::new();
        let mut has_changed = false;
        let mut counts = HashMap::<u32, usize>::new();
        self.depth += 1;
        for (number, value, encoded) in fields {
            let count = counts.entry(number).or_default();
            let element = Element {
                number,
                siblings: bytes,
                position: *count,
                content: value.bytes().unwrap_or_default(),
            };
            *count += 1;
            match self.element(message, &element, holder, path) {
                Some(converted) => {
                    put_bytes(number, &converted, &mut out);
                    has_changed = true;
                }
                None => out.extend_from_slice(encoded),
            }
        }
        self.depth -= 1;
        has_changed.then_some(out)
    }

    fn element(
        &mut self,
        message: &MessageType,
        element: &Element<'_>,
        holder: &str,
        path: &str,
    ) -> Option<Vec<u8>> {
        let field = message.field(element.number)?;
        let inner = field.message()?;
        if !may_have_typed_struct(element.content) {
            return None;
        }
        // The value of a map has the name and the path of its entry.
        let name = if message.is_map_entry {
            holder
        } else {
            &field.name
        };
        let own_path = if message.is_map_entry {
            path.to_owned()
        } else if inner.is_map_entry {
            let key = protobuf::repeated(element.content, 1).last();
            entry_path(
                &child(path, name),
                &String::from_utf8_lossy(key.unwrap_or_default()),
            )
        } else if field.is_repeated {
            format!("{}[{}]", child(path, name), element.position)
        } else if inner.name == ANY {
            // The type of the content replaces the name of the field.
            path.to_owned()
        } else {
            child(path, name)
        };
        if inner.name != ANY {
            return self.message(inner, element.content, name, &own_path);
        }
        let slot = if name == "typed_per_filter_config" || message.name == ROUTE_WRAPPER {
            Slot::FilterOfRoute
        } else if name.ends_with("config") || name == "typed_extension_protocol_options" {
            Slot::Extension
        } else {
            Slot::Data
        };
        let needs_filter =
            name == "typed_per_filter_config" || needs_filter(message, element.siblings);
        let any = Any::decode(element.content).ok()?;
        let any = self.any(any, slot, needs_filter, &own_path)?;
        Some(any.encode_to_vec())
    }

    fn any(&mut self, any: Any, slot: Slot, needs_filter: bool, path: &str) -> Option<Any> {
        if !TYPED_STRUCTS.contains(&full_name(&any.type_url)) {
            let message = message_type(&any.type_url)?;
            let path = child(path, &message.path_step());
            let value = self.message(message, &any.value, "", &path)?.into();
            return Some(Any { value, ..any });
        }
        if slot == Slot::Data {
            return None;
        }
        let written = TypedStruct::decode(any.value.clone()).ok()?;
        let message = type_in(slot, full_name(&written.type_url))?;
        let path = child(path, &message.path_step());
        // Envoy unwraps one `TypedStruct`, and then looks for a filter with that type.
        if message.name == ROUTE_WRAPPER || TYPED_STRUCTS.contains(&message.name.as_str()) {
            if needs_filter {
                let says = "must have its own @type, and not be inside a TypedStruct";
                self.encoder.report(&path, StructFault::Invalid(says));
            }
            return Some(any);
        }
        let json = written.value.unwrap_or_default();
        let encoded = self.encoder.object(message, &json, &path);
        // The JSON can have further `TypedStruct`s.
        let value = self.message(message, &encoded, "", &path);
        Some(Any {
            type_url: format!("type.googleapis.com/{}", message.name),
            value: Bytes::from(value.unwrap_or(encoded)),
        })
    }
}

/// One occurrence of a field.
struct Element<'a> {
    number: u32,
    /// The whole message that has the field.
    siblings: &'a [u8],
    /// Among those with this number.
    position: usize,
    /// Empty for a number.
    content: &'a [u8],
}

/// Envoy uses the name only to find the filter, and then reads the JSON as the message that the filter has for this slot. So
/// `ExtAuthz` with `disabled: true` turns the filter off for a route.
fn type_in(slot: Slot, name: &str) -> Option<&'static MessageType> {
    let Some((of_filter, of_route, _)) = two_types(name) else {
        return message_type(name);
    };
    let (package, _) = name.rsplit_once('.')?;
    if slot == Slot::FilterOfRoute {
        message_type(&format!("{package}.{of_route}"))
    } else {
        message_type(&format!("{package}.{of_filter}"))
    }
}

/// Whether Envoy rejects this message if no filter has the type of its configuration.
fn needs_filter(message: &MessageType, bytes: &[u8]) -> bool {
    let Some((_, excuses)) = FILTER_HOLDERS.iter().find(|own| own.0 == message.name) else {
        return false;
    };
    let mut fields = protobuf::fields(bytes).map_while(Result::ok);
    !fields.any(|(number, value)| {
        excuses.contains(&number) && matches!(value, protobuf::Value::Varint(1..))
    })
}

fn may_have_typed_struct(bytes: &[u8]) -> bool {
    memmem::find(bytes, b".TypedStruct").is_some()
}
