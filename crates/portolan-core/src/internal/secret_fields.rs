//! Finds an inline value in a field that Envoy marks as sensitive. `xtask/codegen/src/secret_fields.rs` writes the table, and lists the
//! exceptions.
//!
//! Nearly each message can have an `Any`. So the table omits these fields, and the search finds each `Any` by its type URL instead.

use memchr::memchr;

use super::field_numbers::{any, data_source, typed_struct, value};
use super::protobuf::{Value, Wire, fields, repeated};
use super::secret_table::MESSAGES;

/// Protobuf parsers reject a deeper message. The search counts it as a secret.
const MAX_DEPTH: usize = 100;

const TYPED_STRUCTS: [&[u8]; 2] = [b"xds.type.v3.TypedStruct", b"udpa.type.v1.TypedStruct"];

const INLINE_FIELDS: [u32; 2] = [data_source::INLINE_BYTES, data_source::INLINE_STRING];
const INLINE_KEYS: [&[u8]; 4] = [
    b"inline_bytes",
    b"inlineBytes",
    b"inline_string",
    b"inlineString",
];

/// `Struct.fields` and `ListValue.values`.
const ELEMENTS: u32 = 1;
const ENTRY_KEY: u32 = 1;
const ENTRY_VALUE: u32 = 2;

/// A message with only those fields that lead to a secret.
pub(super) struct Message {
    name: &'static str,
    is_map_entry: bool,
    fields: &'static [Field],
}

pub(super) struct Field {
    number: u32,
    /// JSON can use the name from the schema, or its camel case form.
    names: [&'static str; 2],
    holds: Holds,
}

#[derive(Clone, Copy)]
pub(super) enum Holds {
    /// The secret itself.
    Text,
    /// The secret itself, or the name of a file or an environment variable.
    DataSource,
    /// The message at this position of the table.
    Nested(usize),
}

pub(super) const fn message(
    name: &'static str,
    is_map_entry: bool,
    fields: &'static [Field],
) -> Message {
    Message {
        name,
        is_map_entry,
        fields,
    }
}

pub(super) const fn field(
    number: u32,
    name: &'static str,
    json_name: &'static str,
    holds: Holds,
) -> Field {
    Field {
        number,
        names: [name, json_name],
        holds,
    }
}

/// `message_name` is the full name of the type of `body`. A wrong `false` gives the secret to anonymous clients, and a wrong `true` ends
/// their streams.
pub(super) fn has_secret_field(message_name: &str, body: &[u8]) -> bool {
    let root = message_named(message_name.as_bytes());
    root.is_some_and(|root| in_message(root, body, 0)) || in_packed_messages(body)
}

fn in_packed_messages(body: &[u8]) -> bool {
    let mut rest = body;
    while let Some(slash) = memchr(b'/', rest) {
        rest = &rest[slash + 1..];
        let is_in_name = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_');
        let (name, after_name) = rest.split_at(rest.iter().take_while(is_in_name).count());
        // Encoders write the value of an `Any` directly after its type URL. After any other slash, as in `/users/{id}`, the next byte
        // can look like the start of a group. The reader would then search all further routes for its end, once for each route.
        let has_bytes_key = after_name.first().is_some_and(|key| is_bytes_key(*key));
        if !has_bytes_key {
            continue;
        }
        let mut following = fields(after_name);
        let Some(Ok((any::VALUE, Value::Bytes(packed)))) = following.next() else {
            continue;
        };
        if TYPED_STRUCTS.contains(&name) {
            if in_typed_struct(packed) {
                return true;
            }
            // Its own type URL and its JSON would look like an `Any`.
            rest = &after_name[following.offset()..];
        } else if message_named(name).is_some_and(|message| in_message(message, packed, 0)) {
            return true;
        }
    }
    false
}

/// The lowest three bits of a key's first byte are its wire type.
fn is_bytes_key(first_byte: u8) -> bool {
    first_byte & 7 == Wire::Bytes as u8
}

fn in_message(message: &Message, body: &[u8], depth: usize) -> bool {
    if depth > MAX_DEPTH {
        return true;
    }
    fields(body).map_while(Result::ok).any(|(number, content)| {
        let known = message.fields.iter().find(|field| field.number == number);
        let (Some(field), Value::Bytes(content)) = (known, content) else {
            return false;
        };
        match field.holds {
            Holds::Text => !content.is_empty(),
            Holds::DataSource => {
                let is_set = |inline: &u32| repeated(content, *inline).next().is_some();
                INLINE_FIELDS.iter().any(is_set)
            }
            Holds::Nested(at) => in_message(&MESSAGES[at], content, depth + 1),
        }
    })
}

fn in_typed_struct(packed: &[u8]) -> bool {
    let type_url = repeated(packed, typed_struct::TYPE_URL).last();
    let message = type_url.and_then(message_of);
    repeated(packed, typed_struct::VALUE).any(|object| in_object(message, object, 0))
}

/// Searches a `Struct`. Without a known `message`, it can still have an `Any` or a further `TypedStruct`.
fn in_object(message: Option<&'static Message>, object: &[u8], depth: usize) -> bool {
    let type_in = |wanted: &[u8]| {
        let (_, json) = members(object).find(|(key, _)| *key == wanted)?;
        message_of(repeated(json, value::STRING_VALUE).last()?)
    };
    let message = message.or_else(|| type_in(b"@type"));
    members(object).any(|(key, json)| {
        let holds = message.and_then(|message| message.holds_in_json(key));
        let nested = match holds {
            Some(Holds::Nested(at)) => Some(&MESSAGES[at]),
            None if key == b"value" => type_in(b"type_url").or_else(|| type_in(b"typeUrl")),
            _ => None,
        };
        in_json(holds, nested, json, depth + 1)
    })
}

/// Searches a `Value`. `nested` is the message of an object in it.
fn in_json(
    holds: Option<Holds>,
    nested: Option<&'static Message>,
    json: &[u8],
    depth: usize,
) -> bool {
    if depth > MAX_DEPTH {
        return true;
    }
    let mut contents = fields(json).map_while(Result::ok);
    contents.any(|content| match (content, holds) {
        ((value::LIST_VALUE, Value::Bytes(list)), _) => {
            repeated(list, ELEMENTS).any(|element| in_json(holds, nested, element, depth + 1))
        }
        ((value::STRING_VALUE, Value::Bytes(text)), Some(Holds::Text)) => !text.is_empty(),
        ((value::STRUCT_VALUE, Value::Bytes(source)), Some(Holds::DataSource)) => {
            members(source).any(|(key, _)| INLINE_KEYS.contains(&key))
        }
        ((value::STRUCT_VALUE, Value::Bytes(object)), _) => in_object(nested, object, depth),
        _ => false,
    })
}

/// The keys of a `Struct`, each with its encoded `Value`.
fn members(object: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    repeated(object, ELEMENTS).map(|entry| {
        let part = |number| repeated(entry, number).last().unwrap_or_default();
        (part(ENTRY_KEY), part(ENTRY_VALUE))
    })
}

impl Message {
    fn holds_in_json(&self, key: &[u8]) -> Option<Holds> {
        // A map is an object with any keys, and only the value of its entry is in the table.
        let has_key = |field: &&Field| {
            self.is_map_entry || field.names.iter().any(|name| name.as_bytes() == key)
        };
        Some(self.fields.iter().find(has_key)?.holds)
    }
}

fn message_of(type_url: &[u8]) -> Option<&'static Message> {
    message_named(type_url.rsplit(|byte| *byte == b'/').next()?)
}

fn message_named(name: &[u8]) -> Option<&'static Message> {
    let at = MESSAGES.binary_search_by_key(&name, |message| message.name.as_bytes());
    Some(&MESSAGES[at.ok()?])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal::protobuf::with_bytes_fields;

    /// A search that reads the remaining fields after each slash would read 45 billion fields of this body.
    #[test]
    fn a_secret_is_found_behind_many_paths_that_look_like_groups() {
        const SECRET: &[u8] =
            b"example.com/envoy.extensions.transport_sockets.tls.v3.GenericSecret";
        let mut body = with_bytes_fields(&[(1, b"/{")]).repeat(300_000);
        assert!(!in_packed_messages(&body));

        let inline_string = with_bytes_fields(&[(3, b"password")]);
        let secret = with_bytes_fields(&[(1, &inline_string)]);
        body.extend(with_bytes_fields(&[(1, SECRET), (2, &secret)]));
        assert!(in_packed_messages(&body));
    }
}
