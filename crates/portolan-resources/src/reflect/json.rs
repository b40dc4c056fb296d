//! Encodes the JSON of a `TypedStruct` as a message, by the rules of Envoy's parser.
//!
//! The bytes equal those of the same message in a file: fields are ordered by number, map entries by key, and defaults are left out.
//!
//! A mistake does not end the conversion. It becomes a problem, and its part of the JSON stays in [`UNREAD_FIELD`]. `portolan-files` has
//! another encoder with the same rules, and a test compares the two.

use portolan_types::Any;
use portolan_types::prost_types::field_descriptor_proto::Type;
use portolan_types::prost_types::value::Kind;
use portolan_types::prost_types::{Duration, Struct, Timestamp, Value};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

use super::problem::{StructFault, StructProblem, child, entry_path};
use super::scalar::{scalar, wire_type};
use super::schema::{Field, MessageType, message_type};

/// A converted message keeps each part of the JSON that could not be read under this number, which no schema uses. So
/// different JSON gives different bytes.
pub const UNREAD_FIELD: u32 = (1 << 29) - 1;

/// For each of the errors and the warnings of one resource.
const MAX_PROBLEMS: usize = 20;

/// The length of the longest key that a path shows.
const MAX_NAME: usize = 64;

/// Stands in a path for a key that can be a secret.
const HIDDEN_NAME: &str = "(a name)";

const NOT_AN_OBJECT: StructFault = StructFault::Invalid("must be an object");

/// The packages of the extensions that decide about access.
const ACCESS_PACKAGES: [&str; 6] = [
    "envoy.extensions.filters.http.ext_authz.",
    "envoy.extensions.filters.http.jwt_authn.",
    "envoy.extensions.filters.http.rbac.",
    "envoy.extensions.filters.network.ext_authz.",
    "envoy.extensions.filters.network.rbac.",
    "envoy.extensions.transport_sockets.tls.",
];

/// Both packages have these fields. `portolan-types` has them only with a feature.
#[derive(Clone, PartialEq, Message)]
pub(super) struct TypedStruct {
    #[prost(string, tag = "1")]
    pub(super) type_url: String,
    #[prost(message, optional, tag = "2")]
    pub(super) value: Option<Struct>,
}

#[derive(Default)]
pub(super) struct JsonEncoder {
    pub(super) problems: Vec<StructProblem>,
    /// Whether the current value is in a sensitive field, so that the path of a problem must not quote its keys.
    is_in_secret: bool,
    /// Whether the current value is in a message of the [`ACCESS_PACKAGES`], and not in its shadow rules.
    decides_access: bool,
}

impl JsonEncoder {
    /// The decoder of the `Struct` has limited the depth of the recursion.
    pub(super) fn object(&mut self, message: &MessageType, json: &Struct, path: &str) -> Vec<u8> {
        let mut encoded: Vec<(&Field, Vec<u8>)> = Vec::new();
        let mut unread = Struct::default();
        let outer_decides_access = self.decides_access;
        let is_of_message = |package: &&str| message.name.starts_with(package);
        let decides_access = outer_decides_access || ACCESS_PACKAGES.iter().any(is_of_message);
        for (key, value) in json.fields.iter().filter(|(key, _)| *key != "@type") {
            let Some(field) = message.field_named(key) else {
                // In YAML, a comma in a secret starts a key without a value.
                let may_be_secret =
                    self.is_in_secret || (is_null(value) && message.has_sensitive_field());
                let name = if may_be_secret {
                    HIDDEN_NAME
                } else {
                    shown_name(key)
                };
                // Shadow rules only log, so a typo in their name admits nobody.
                let meant = message.field_similar_to(key);
                let is_misspelt_rule =
                    meant.is_some_and(|field| !field.name.starts_with("shadow_"));
                let fault = if decides_access && is_misspelt_rule {
                    StructFault::MisspeltAccessField
                } else {
                    StructFault::UnknownField
                };
                self.report(&child(path, name), fault);
                unread.fields.insert(key.clone(), value.clone());
                continue;
            };
            // Null leaves a field unset, except in a single `google.protobuf.Value`, where it is a value.
            if is_null(value) && (field.is_repeated || !has_well_known(field, "Value")) {
                continue;
            }
            self.decides_access = decides_access && !field.name.starts_with("shadow_");
            // A field can occur under its name and its JSON name. Envoy rejects that in a oneof, and otherwise takes either value.
            let is_set = encoded
                .iter()
                .any(|(other, _)| other.number == field.number);
            if is_set && field.oneof.is_none() {
                self.report(&child(path, &field.name), StructFault::BothNames);
                unread.fields.insert(key.clone(), value.clone());
            }
            let is_rival = |other: &Field| field.oneof.is_some() && other.oneof == field.oneof;
            let result = if is_set && field.oneof.is_some() {
                Err(StructFault::Invalid(
                    "must not be set under both of its names",
                ))
            } else if encoded.iter().any(|(other, _)| is_rival(other)) {
                Err(StructFault::Invalid("excludes another field that is set"))
            } else {
                let was_in_secret = self.is_in_secret;
                self.is_in_secret |= field.is_sensitive;
                let bytes = self.field(field, value, path);
                self.is_in_secret = was_in_secret;
                bytes
            };
            match result {
                Ok(bytes) => encoded.push((field, bytes)),
                Err(fault) => {
                    self.report(&child(path, &field.name), fault);
                    unread.fields.insert(key.clone(), value.clone());
                }
            }
        }
        self.decides_access = outer_decides_access;
        encoded.sort_by_key(|(field, _)| field.number);
        let mut out = Vec::new();
        for (_, bytes) in encoded {
            out.extend(bytes);
        }
        if !unread.fields.is_empty() {
            put_bytes(UNREAD_FIELD, &unread.encode_to_vec(), &mut out);
        }
        out
    }

    pub(super) fn report(&mut self, path: &str, fault: StructFault) {
        let fault = match fault {
            StructFault::UnknownValue if self.decides_access => StructFault::UnknownAccessValue,
            other => other,
        };
        // Warnings have a limit of their own, so that they hide no error.
        let alike = self.problems.iter();
        let alike = alike.filter(|problem| problem.fault.is_error() == fault.is_error());
        if alike.count() < MAX_PROBLEMS {
            let path = path.to_owned();
            self.problems.push(StructProblem { path, fault });
        }
    }

    /// All values of a field, with their keys. `parent` is the path of the message that has the field.
    fn field(
        &mut self,
        field: &Field,
        value: &Value,
        parent: &str,
    ) -> Result<Vec<u8>, StructFault> {
        let path = child(parent, &field.name);
        if let Some(entry) = field.message().filter(|inner| inner.is_map_entry) {
            return self.map(field, entry, value, &path);
        }
        if !field.is_repeated {
            // The type of the content replaces the name of an `Any`.
            let path = if has_well_known(field, "Any") {
                parent
            } else {
                &path
            };
            return self.single(field, value, path);
        }
        let mut elements = Vec::new();
        match &value.kind {
            Some(Kind::ListValue(list)) if has_well_known(field, "Value") => {
                elements.extend(&list.values)
            }
            _ => flatten(value, &mut elements),
        }
        let mut out = Vec::new();
        if wire_type(field.kind) == WireType::LengthDelimited {
            for (at, element) in elements.into_iter().enumerate() {
                out.extend(self.single(field, element, &format!("{path}[{at}]"))?);
            }
        } else if !elements.is_empty() {
            let mut packed = Vec::new();
            for element in elements {
                scalar(field, element, &mut packed)?;
            }
            put_bytes(field.number, &packed, &mut out);
        }
        Ok(out)
    }

    fn map(
        &mut self,
        field: &Field,
        entry: &MessageType,
        value: &Value,
        path: &str,
    ) -> Result<Vec<u8>, StructFault> {
        let Some(Kind::StructValue(json)) = &value.kind else {
            return Err(NOT_AN_OBJECT);
        };
        let mut out = Vec::new();
        for (key, value) in &json.fields {
            let shown_key = if self.is_in_secret { HIDDEN_NAME } else { key };
            let path = entry_path(path, shown_key);
            let key = Value::from(key.clone());
            let mut bytes = Vec::new();
            for (number, part) in [(1, &key), (2, value)] {
                let own = entry.field(number).expect("an entry has a key and a value");
                bytes.extend(self.single(own, part, &path)?);
            }
            put_bytes(field.number, &bytes, &mut out);
        }
        Ok(out)
    }

    /// One value with its key. Empty for a default that a reader cannot tell from a missing value.
    fn single(&mut self, field: &Field, value: &Value, path: &str) -> Result<Vec<u8>, StructFault> {
        let mut out = Vec::new();
        if field.kind == Type::Message {
            let message = field.message().ok_or(StructFault::UnknownField)?;
            put_bytes(field.number, &self.message(message, value, path)?, &mut out);
            return Ok(out);
        }
        let mut content = Vec::new();
        scalar(field, value, &mut content)?;
        let is_default = content.iter().all(|byte| *byte == 0);
        if !is_default || field.is_repeated || field.oneof.is_some() {
            encode_key(field.number, wire_type(field.kind), &mut out);
            out.extend(content);
        }
        Ok(out)
    }

    /// The messages of `google.protobuf` have forms of their own.
    fn message(
        &mut self,
        message: &MessageType,
        value: &Value,
        path: &str,
    ) -> Result<Vec<u8>, StructFault> {
        let name = message.name.strip_prefix("google.protobuf.");
        let invalid = StructFault::Invalid;
        match (name.unwrap_or_default(), &value.kind) {
            ("Value", _) => Ok(value.encode_to_vec()),
            (_, None | Some(Kind::NullValue(_))) => Ok(Vec::new()),
            ("Struct", Some(Kind::StructValue(json))) => Ok(json.encode_to_vec()),
            ("ListValue", Some(Kind::ListValue(list))) => Ok(list.encode_to_vec()),
            ("Any", Some(Kind::StructValue(json))) => self.any(json, path),
            // Envoy also reads durations and wrappers that are written as messages.
            (_, Some(Kind::StructValue(json))) => Ok(self.object(message, json, path)),
            ("Duration", Some(Kind::StringValue(text)))
                if let Ok(duration) = text.parse::<Duration>() =>
            {
                Ok(duration.encode_to_vec())
            }
            ("Duration", _) => Err(invalid("must be a duration in seconds, such as 0.5s")),
            // The parser asserts that its input is ASCII.
            ("Timestamp", Some(Kind::StringValue(text))) if text.is_ascii() => {
                match text.parse::<Timestamp>() {
                    Ok(time) => Ok(time.encode_to_vec()),
                    Err(_) => Err(invalid("must be a time such as 2026-01-02T03:04:05Z")),
                }
            }
            // No check reads a mask, so its text stays unread.
            ("FieldMask", Some(Kind::StringValue(_))) => {
                let mut out = Vec::new();
                put_bytes(UNREAD_FIELD, &value.encode_to_vec(), &mut out);
                Ok(out)
            }
            (wrapper, _) if wrapper.ends_with("Value") && wrapper != "ListValue" => {
                self.single(message.field(1).ok_or(NOT_AN_OBJECT)?, value, path)
            }
            _ => Err(NOT_AN_OBJECT),
        }
    }

    /// An empty object is an `Any` without a message.
    fn any(&mut self, json: &Struct, path: &str) -> Result<Vec<u8>, StructFault> {
        if json.fields.is_empty() {
            return Ok(Vec::new());
        }
        let given = json.fields.get("@type").and_then(|url| url.kind.as_ref());
        let Some(Kind::StringValue(type_url)) = given else {
            return Err(StructFault::Invalid("must be an object with `@type`"));
        };
        let Some(message) = message_type(type_url) else {
            self.report(&child(path, "@type"), StructFault::UnknownType);
            // As in a file, a private type stays JSON.
            let mut content = json.clone();
            content.fields.remove("@type");
            let kept = TypedStruct {
                type_url: type_url.clone(),
                value: Some(content),
            };
            return Ok(packed(
                "type.googleapis.com/xds.type.v3.TypedStruct",
                kept.encode_to_vec(),
            ));
        };
        let path = child(path, &message.path_step());
        let value = match json.fields.get("value") {
            Some(value) if message.name.starts_with("google.protobuf.") => {
                self.message(message, value, &path)?
            }
            _ => self.object(message, json, &path),
        };
        Ok(packed(type_url, value))
    }
}

pub(super) fn put_bytes(number: u32, content: &[u8], out: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(content.len() as u64, out);
    out.extend_from_slice(content);
}

fn packed(type_url: &str, value: Vec<u8>) -> Vec<u8> {
    let any = Any {
        type_url: type_url.to_owned(),
        value: value.into(),
    };
    any.encode_to_vec()
}

/// As for Envoy, lists in a list are flattened, and another value is a list of one.
fn flatten<'v>(value: &'v Value, elements: &mut Vec<&'v Value>) {
    let Some(Kind::ListValue(list)) = &value.kind else {
        return elements.push(value);
    };
    for inner in &list.values {
        flatten(inner, elements);
    }
}

fn is_null(value: &Value) -> bool {
    matches!(value.kind, None | Some(Kind::NullValue(_)))
}

/// Whether the field has this message of `google.protobuf`.
fn has_well_known(field: &Field, name: &str) -> bool {
    let message = field.message();
    message.is_some_and(|message| message.name.strip_prefix("google.protobuf.") == Some(name))
}

/// In YAML, a missing space makes a secret part of its key: `{inline_string:secret}`.
fn shown_name(key: &str) -> &str {
    let is_in_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if (1..=MAX_NAME).contains(&key.len()) && key.bytes().all(is_in_name) {
        key
    } else {
        HIDDEN_NAME
    }
}
