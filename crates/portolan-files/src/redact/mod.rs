//! Finds the secrets in a message and removes them. The fleet page and the stores rely on this one decision.

mod content;
mod fields;
mod plain;
mod untyped;

use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portolan_core::internal::REDACTED;
use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT};
use portolan_types::Any;
use portolan_types::prost_types::value::Kind;
use portolan_types::prost_types::{self, Struct};
use prost::Message as _;
use prost_reflect::{DynamicMessage, MapKey, ReflectMessage as _, Value};

use self::content::{has_key, is_binary_key, is_web_key, may_have_key, without_keys};
use self::fields::Sensitivity;
pub(crate) use self::fields::{has_sensitive_field, is_sensitive};
use self::plain::is_plain;
use crate::encode::typed_struct;
use crate::schema::message_type;

/// The maximum number of messages in an `Any` around each other.
const MAX_DEPTH: usize = 32;

/// A shorter line of a secret, such as `},`, reveals nothing.
const MIN_LINE: usize = 8;

/// A message without its secrets.
pub(crate) struct Redacted {
    pub(crate) message: Any,
    /// Whether the original has a secret. The path of a file with one is none, and neither is an unreadable message as such.
    pub(crate) had_secret: bool,
}

/// Removes the secrets of a message.
pub(crate) fn redacted(type_url: &str, body: &[u8]) -> Redacted {
    let mut redactor = Redactor::default();
    Redacted {
        message: redactor.any(type_url, body, Sensitivity::Public),
        had_secret: redactor.found,
    }
}

/// Whether [`redacted`] finds a secret.
pub(crate) fn has_secret(type_url: &str, body: &[u8]) -> bool {
    may_have_secret(type_url, body) && redacted(type_url, body).had_secret
}

/// The secrets of a message, in the forms in which a client can quote them in an error.
#[must_use]
pub fn secret_values(type_url: &str, body: &[u8]) -> Vec<Vec<u8>> {
    if !may_have_secret(type_url, body) {
        return Vec::new();
    }
    let mut redactor = Redactor {
        values: Some(Vec::new()),
        ..Redactor::default()
    };
    redactor.any(type_url, body, Sensitivity::Public);
    let mut values = redactor.values.unwrap_or_default();

    // A parser of a secret, such as a file of passwords, quotes only the invalid line.
    let mut lines = Vec::new();
    for text in values.iter().filter_map(|value| str::from_utf8(value).ok()) {
        let long = text
            .lines()
            .map(str::trim)
            .filter(|line| line.len() >= MIN_LINE);
        lines.extend(long.map(Vec::from));
        // Envoy's message ends at a NUL, without a sign that it was cut.
        if let Some((start, _)) = text.split_once('\0') {
            lines.push(start.into());
        }
    }
    values.extend(lines);
    values.sort_unstable();
    values.dedup();
    values
}

fn may_have_secret(type_url: &str, body: &[u8]) -> bool {
    // Endpoints change most often. Their schema has no sensitive field, so most of them need not be decoded.
    let is_endpoints = [ENDPOINT, LOCALITY_ENDPOINT]
        .iter()
        .any(|url| url.as_str() == type_url);
    (!is_endpoints || may_have_key(body)) && !is_plain(type_url, body)
}

#[derive(Default)]
struct Redactor {
    found: bool,
    /// The secrets themselves, if the caller needs them.
    values: Option<Vec<Vec<u8>>>,
    /// The number of `Any`s around the current message.
    depth: usize,
}

impl Redactor {
    fn any(&mut self, type_url: &str, body: &[u8], sensitivity: Sensitivity) -> Any {
        if self.depth == MAX_DEPTH {
            // Nothing shows that the rest has no secret.
            self.found = true;
            return unreadable(type_url, body.len());
        }
        let decoded = message_type(type_url).and_then(|ty| DynamicMessage::decode(ty, body).ok());
        let Some(mut message) = decoded else {
            self.leave_out(body, sensitivity);
            return unreadable(type_url, body.len());
        };
        self.depth += 1;
        let redacted = if message.descriptor().name() == "TypedStruct" {
            self.typed_struct(&message, sensitivity)
        } else {
            self.message(&mut message, sensitivity);
            Any {
                type_url: type_url.to_owned(),
                value: message.encode_to_vec().into(),
            }
        };
        self.depth -= 1;
        redacted
    }

    /// Notes bytes that the schema does not describe. The result never has them.
    fn leave_out(&mut self, bytes: &[u8], sensitivity: Sensitivity) {
        if (sensitivity == Sensitivity::Secret && !bytes.is_empty()) || has_key(bytes) {
            self.note_secret(bytes);
        }
    }

    fn note_secret(&mut self, secret: &[u8]) {
        self.found = true;
        if let Some(values) = &mut self.values {
            values.push(secret.to_vec());
            // JSON has bytes in Base64.
            values.push(STANDARD.encode(secret).into());
        }
    }

    /// A message that is written as JSON. The schema marks its fields only in the other form.
    fn typed_struct(&mut self, message: &DynamicMessage, sensitivity: Sensitivity) -> Any {
        let type_url = message.get_field_by_name("type_url");
        let type_url = type_url.as_deref().and_then(Value::as_str).unwrap_or("");
        let content = message.get_field_by_name("value");
        let content = content.as_deref().and_then(Value::as_message);
        let Some(json) = content.and_then(|content| serde_json::to_value(content).ok()) else {
            // JSON cannot express a value of it, so its fields stay unknown.
            self.found = true;
            return unreadable(type_url, message.encoded_len());
        };
        let ty = message_type(type_url);
        let mut written = Vec::new();
        untyped::find_secrets(&json, ty.as_ref(), sensitivity, &mut written);
        let has_secret = !written.is_empty();
        // A client quotes the JSON, in which a value can have another form than in the typed message.
        if let Some(values) = &mut self.values {
            values.extend(written.into_iter().map(String::into_bytes));
        }
        match ty.map(|ty| DynamicMessage::deserialize(ty, &json)) {
            Some(Ok(typed)) => self.any(type_url, &typed.encode_to_vec(), sensitivity),
            _ => {
                self.found |= has_secret;
                unreadable(type_url, message.encoded_len())
            }
        }
    }

    fn message(&mut self, message: &mut DynamicMessage, sensitivity: Sensitivity) {
        for unknown in message.take_unknown_fields() {
            let mut bytes = Vec::new();
            unknown.encode(&mut bytes);
            self.leave_out(&bytes, sensitivity);
        }
        if message.descriptor().full_name() == "google.protobuf.Any" {
            return self.packed(message, sensitivity);
        }
        let mut numbers = Vec::new();
        for (field, value) in message.fields_mut() {
            if !self.value(value, sensitivity.of(&field)) {
                numbers.push(field);
            }
        }
        numbers.iter().for_each(|field| message.clear_field(field));
    }

    fn packed(&mut self, message: &mut DynamicMessage, sensitivity: Sensitivity) {
        let inner = message.transcode_to::<Any>().unwrap_or_default();
        if inner.type_url.is_empty() {
            self.leave_out(&inner.value, sensitivity);
            return message.take_fields().for_each(drop);
        }
        let inner = self.any(&inner.type_url, &inner.value, sensitivity);
        message.set_field_by_name("type_url", Value::String(inner.type_url));
        message.set_field_by_name("value", Value::Bytes(inner.value));
    }

    /// Returns whether the value can stay. Secret numbers cannot be replaced.
    fn value(&mut self, value: &mut Value, sensitivity: Sensitivity) -> bool {
        match value {
            Value::Message(message) => self.message(message, sensitivity),
            Value::List(values) => {
                return values.iter_mut().all(|item| self.value(item, sensitivity));
            }
            Value::Map(entries) => return self.map(entries, sensitivity),
            Value::String(text) => {
                if let Some(shown) = self.text(text.as_bytes(), sensitivity) {
                    *text = String::from_utf8_lossy(&shown).into_owned();
                }
            }
            Value::Bytes(bytes) => {
                if let Some(shown) = self.text(bytes, sensitivity) {
                    *bytes = shown.into();
                }
            }
            _ => return sensitivity == Sensitivity::Public,
        }
        true
    }

    fn map(&mut self, entries: &mut HashMap<MapKey, Value>, sensitivity: Sensitivity) -> bool {
        let len = entries.len();
        entries.retain(|name, _| !name.as_str().is_some_and(|name| has_key(name.as_bytes())));
        self.found |= entries.len() < len;
        let has_member = |name: &str| entries.keys().any(|key| key.as_str() == Some(name));
        let sensitivity = if is_web_key(has_member) {
            Sensitivity::Secret
        } else {
            sensitivity
        };
        entries
            .values_mut()
            .all(|value| self.value(value, sensitivity))
    }

    /// The replacement for a text or for bytes, if they need one.
    fn text(&mut self, text: &[u8], sensitivity: Sensitivity) -> Option<Vec<u8>> {
        let without_keys = without_keys(text);
        let is_marked = sensitivity == Sensitivity::Secret && !text.is_empty();
        if is_marked || is_binary_key(text) {
            self.note_secret(text);
        }
        // Only a part of this text is a key, which the search by content finds in a quotation too.
        self.found |= without_keys.is_some();
        match sensitivity {
            Sensitivity::Public => without_keys,
            Sensitivity::Secret | Sensitivity::Identifier => Some(REDACTED.into()),
        }
    }
}

/// A message of a type that the schema does not have, or with invalid bytes.
fn unreadable(type_url: &str, len: usize) -> Any {
    let text = format!("{len} bytes of a message that cannot be read");
    let text = prost_types::Value {
        kind: Some(Kind::StringValue(text)),
    };
    let fields = [("redacted".to_owned(), text)].into();
    typed_struct(type_url, &Struct { fields }.encode_to_vec())
}
