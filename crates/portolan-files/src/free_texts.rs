//! Finds the values of a printed message that can have any content. In JSON, enums, durations and large numbers are strings too.

use std::collections::BTreeMap;
use std::fmt;

use portolan_core::internal::REDACTED;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value};

use crate::schema::Schema;

/// The messages of `google.protobuf` with free content.
const FREE_MESSAGES: [&str; 5] = ["BytesValue", "ListValue", "StringValue", "Struct", "Value"];

/// JSON in which each string and each key is either public or secret.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "only our crates use it")]
pub enum ClassifiedJson {
    /// A number, a boolean or null.
    Scalar(Value),
    /// A string, or a secret `Struct` as a whole.
    Text(ClassifiedText),
    /// An array.
    List(Vec<Self>),
    /// A message or a map.
    Object(BTreeMap<ClassifiedText, Self>),
}

/// A string or a key. Comparisons use the content of a secret, but `Display` and `Debug` write `[redacted]`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(clippy::exhaustive_enums, reason = "only our crates use it")]
pub enum ClassifiedText {
    /// A text that no output may contain.
    Secret(String),
    /// Any other text.
    Public(String),
}

/// Decides on a free text, given the name of its field and its value.
type IsSecret<'a> = &'a dyn Fn(&str, &Value) -> bool;

impl ClassifiedJson {
    /// Classifies an output of the `Printer`. Calls `is_secret` with the name of the field and the value, for each text, bytes and
    /// `Struct`. The key of a map is a text too, and has the name of the map. All other values are public.
    pub fn new(json: Value, is_secret: IsSecret<'_>) -> Self {
        let name = json["@type"]
            .as_str()
            .and_then(|url| url.rsplit('/').next());
        match name.and_then(|name| Schema::pool().get_message_by_name(name)) {
            Some(message) if message.package_name() != "google.protobuf" => {
                Self::of_message(&message, json, is_secret)
            }
            _ => Self::of_free_text("", json, is_secret),
        }
    }

    fn of_message(message: &MessageDescriptor, json: Value, is_secret: IsSecret<'_>) -> Self {
        let Value::Object(fields) = json else {
            return Self::public(json);
        };
        let mut classified = BTreeMap::new();
        for (name, value) in fields {
            let value = match message.get_field_by_name(&name) {
                Some(field) => Self::of_field(&field, value, is_secret),
                None => Self::public(value),
            };
            classified.insert(ClassifiedText::Public(name), value);
        }
        Self::Object(classified)
    }

    fn of_field(field: &FieldDescriptor, value: Value, is_secret: IsSecret<'_>) -> Self {
        match (field.kind(), value) {
            (Kind::Message(entry), Value::Object(entries)) if field.is_map() => {
                Self::of_map(field.name(), &entry, entries, is_secret)
            }
            (_, Value::Array(elements)) if field.is_list() => {
                let classify = |element| Self::of_value(field, element, is_secret);
                Self::List(elements.into_iter().map(classify).collect())
            }
            (_, value) => Self::of_value(field, value, is_secret),
        }
    }

    fn of_map(
        name: &str,
        entry: &MessageDescriptor,
        entries: Map<String, Value>,
        is_secret: IsSecret<'_>,
    ) -> Self {
        let has_text_keys = entry.map_entry_key_field().kind() == Kind::String;
        let mut classified = BTreeMap::new();
        for (key, value) in entries {
            let key = if has_text_keys && is_secret(name, &key.as_str().into()) {
                ClassifiedText::Secret(key)
            } else {
                ClassifiedText::Public(key)
            };
            let value = Self::of_value(&entry.map_entry_value_field(), value, is_secret);
            classified.insert(key, value);
        }
        Self::Object(classified)
    }

    fn of_value(field: &FieldDescriptor, value: Value, is_secret: IsSecret<'_>) -> Self {
        match field.kind() {
            Kind::String | Kind::Bytes => Self::of_free_text(field.name(), value, is_secret),
            Kind::Message(message) => match message.full_name().strip_prefix("google.protobuf.") {
                Some("Any") => Self::new(value, is_secret),
                Some(name) if FREE_MESSAGES.contains(&name) => {
                    Self::of_free_text(field.name(), value, is_secret)
                }
                Some(_) => Self::public(value),
                None => Self::of_message(&message, value, is_secret),
            },
            _ => Self::public(value),
        }
    }

    fn of_free_text(field: &str, value: Value, is_secret: IsSecret<'_>) -> Self {
        if !is_secret(field, &value) {
            return Self::public(value);
        }
        Self::Text(ClassifiedText::Secret(match value {
            Value::String(text) => text,
            other => other.to_string(),
        }))
    }

    fn public(value: Value) -> Self {
        match value {
            Value::String(text) => Self::Text(ClassifiedText::Public(text)),
            Value::Array(elements) => Self::List(elements.into_iter().map(Self::public).collect()),
            Value::Object(fields) => {
                let public = |(name, value)| (ClassifiedText::Public(name), Self::public(value));
                Self::Object(fields.into_iter().map(public).collect())
            }
            scalar => Self::Scalar(scalar),
        }
    }
}

impl ClassifiedText {
    /// A public text, such as the name of a field.
    #[must_use]
    pub fn public(text: &str) -> Self {
        Self::Public(text.to_owned())
    }

    /// The content, even of a secret.
    #[must_use]
    pub fn expose(&self) -> &str {
        match self {
            Self::Secret(text) | Self::Public(text) => text,
        }
    }

    /// Whether no output may contain the text.
    #[must_use]
    pub fn is_secret(&self) -> bool {
        matches!(self, Self::Secret(_))
    }
}

impl fmt::Display for ClassifiedText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Secret(_) => f.write_str(REDACTED),
            Self::Public(text) => f.write_str(text),
        }
    }
}

impl fmt::Debug for ClassifiedText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}
