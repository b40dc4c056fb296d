//! The messages of `google.protobuf` that have a form of their own in JSON.

use portolan_types::Any;
use portolan_types::prost_types::{Duration, FieldMask, Timestamp};
use prost::Message as _;
use prost::encoding::string;
use prost_reflect::MessageDescriptor;

use super::scalar::{Reason, must_be, string as text_of};
use super::{Encoder, delimit};
use crate::tree::{Node, Value};

/// The type that stands for one that the schema does not have. Envoy reads it as the other.
const TYPED_STRUCT: &str = "type.googleapis.com/xds.type.v3.TypedStruct";

/// 10,000 years.
const MAX_SECONDS: u64 = 315_576_000_000;

/// The name of a message that has a form of its own.
pub(super) fn name_of(message: &MessageDescriptor) -> Option<&str> {
    let name = message.full_name().strip_prefix("google.protobuf.")?;
    let is_special = matches!(
        name,
        "Any" | "Duration" | "FieldMask" | "Struct" | "Timestamp"
    );
    (is_special || name.ends_with("Value") && name != "EnumValue").then_some(name)
}

/// Whether an `Any` has this message under the key `value`. Go's protobuf writes `Empty` like the types with a form of their own.
pub(super) fn is_packed_as_value(message: &MessageDescriptor) -> bool {
    name_of(message).is_some() || message.full_name() == "google.protobuf.Empty"
}

impl Encoder<'_> {
    /// Encodes a message of any type. `label` names it in errors.
    pub(super) fn message(
        &mut self,
        message: &MessageDescriptor,
        label: &str,
        node: &Node<'_>,
        out: &mut Vec<u8>,
    ) {
        let bytes = match name_of(message) {
            Some("Any") => return self.any(label, node, out),
            Some("Value") => return self.json(node, out),
            Some(_) if node.is_null() => return,
            Some("Struct") if !self.expect_object(label, node) => return,
            Some("Struct") => return self.json_object(node, None, out),
            // Envoy also reads durations and wrappers that are written as messages.
            Some(_) if node.is_object() => return self.fields(message, label, node, out),
            None => return self.fields(message, label, node, out),
            Some("ListValue") => match &node.value {
                Value::List(nodes) => return self.json_list(nodes, out),
                _ => Err(format!("must be a list, and is {}", node.kind()).into()),
            },
            Some("Duration") => duration(node),
            Some("Timestamp") => timestamp(node),
            Some("FieldMask") => text_of(node).map(field_mask),
            Some(_) => match message.get_field(1) {
                Some(field) => return self.single(&field, &field.kind(), label, node, out),
                None => return self.fields(message, label, node, out),
            },
        };
        self.report(label, node, bytes.map(|bytes| out.extend(bytes)));
    }

    /// Encodes a message of the type in `@type`. An empty object is an `Any` without a message.
    fn any(&mut self, label: &str, node: &Node<'_>, out: &mut Vec<u8>) {
        if !self.expect_object(label, node) || node.entries().is_empty() {
            return;
        }
        let Some(type_url) = node.get("@type") else {
            let reason = "must be an object with `@type`".to_owned();
            return self.report(label, node, Err(reason.into()));
        };
        let type_url = type_url.text().unwrap_or_default().to_owned();
        let Some(message) = self.type_of(node, "not checked") else {
            let mut fields = Vec::new();
            self.json_object(node, Some("@type"), &mut fields);
            return out.extend(typed_struct(&type_url, &fields).encode_to_vec());
        };
        string::encode(1, &type_url, out);
        let start = out.len();
        if !is_packed_as_value(&message) {
            self.fields(&message, label, node, out);
        } else if let Some(value) = self.packed_value(&message, label, node) {
            self.message(&message, label, value, out);
        }
        if out.len() > start {
            delimit(2, start, out);
        }
    }

    /// The `value` of an `Any` whose message [has that key](is_packed_as_value). Reports each other key.
    pub(super) fn packed_value<'n, 't>(
        &mut self,
        message: &MessageDescriptor,
        label: &str,
        node: &'n Node<'t>,
    ) -> Option<&'n Node<'t>> {
        for entry in node.fields().iter() {
            if entry.key == "@type" || entry.key == "value" {
                continue;
            }
            let mut reason = format!("{} has only the key \"value\" here", message.full_name());
            if !self.is_in_secret() {
                reason += &format!(", not {:?}", entry.key);
            }
            let reason = self.labelled(label, &reason);
            self.problems.error(entry.at, reason);
        }
        node.get("value")
    }
}

/// A message of a type that the schema does not have. `fields` is an encoded `Struct`.
pub(crate) fn typed_struct(type_url: &str, fields: &[u8]) -> Any {
    let mut value = Vec::new();
    string::encode(1, &type_url.to_owned(), &mut value);
    let start = value.len();
    value.extend_from_slice(fields);
    delimit(2, start, &mut value);
    Any {
        type_url: TYPED_STRUCT.to_owned(),
        value: value.into(),
    }
}

pub(super) fn duration(node: &Node<'_>) -> Result<Vec<u8>, Reason> {
    let duration = node.text().and_then(|text| text.parse::<Duration>().ok());
    match duration.filter(|duration| duration.seconds.unsigned_abs() <= MAX_SECONDS) {
        Some(duration) => Ok(duration.encode_to_vec()),
        None => Err(must_be("a duration in seconds, such as 0.5s", node)),
    }
}

fn timestamp(node: &Node<'_>) -> Result<Vec<u8>, Reason> {
    // The parser asserts that its input is ASCII.
    let text = node.text().filter(|text| text.is_ascii());
    match text.and_then(|text| text.parse::<Timestamp>().ok()) {
        Some(time) => Ok(time.encode_to_vec()),
        None => Err(must_be("a time such as 2026-01-02T03:04:05Z", node)),
    }
}

/// Paths in camel case, separated by commas.
fn field_mask(text: &str) -> Vec<u8> {
    let mut snake_case = String::new();
    for letter in text.chars() {
        if letter.is_ascii_uppercase() {
            snake_case.push('_');
        }
        snake_case.push(letter.to_ascii_lowercase());
    }
    let paths = snake_case.split(',').filter(|_| !text.is_empty());
    let paths = paths.map(str::to_owned).collect();
    FieldMask { paths }.encode_to_vec()
}
