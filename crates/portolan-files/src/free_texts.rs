//! Finds the values of a printed message that can have any content. In JSON, enums, durations and large numbers are strings too.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::Value;

use crate::schema::Schema;

/// The messages of `google.protobuf` with free content.
const FREE_MESSAGES: [&str; 5] = ["BytesValue", "ListValue", "StringValue", "Struct", "Value"];

/// Calls `visit` with the name of the field and the value, for each text, bytes and `Struct` in an output of the `Printer`.
///
/// The key of a map is a text too, and has the name of the map. `visit` must leave the keys of a map distinct texts.
pub fn visit_free_texts(json: &mut Value, visit: &mut dyn FnMut(&str, &mut Value)) {
    let name = json["@type"]
        .as_str()
        .and_then(|url| url.rsplit('/').next());
    match name.and_then(|name| Schema::pool().get_message_by_name(name)) {
        Some(message) if message.package_name() != "google.protobuf" => {
            visit_fields(&message, json, visit)
        }
        _ => visit("", json),
    }
}

fn visit_fields(
    message: &MessageDescriptor,
    json: &mut Value,
    visit: &mut dyn FnMut(&str, &mut Value),
) {
    for (name, value) in json.as_object_mut().into_iter().flatten() {
        let Some(field) = message.get_field_by_name(name) else {
            continue;
        };
        match (field.kind(), value) {
            (Kind::Message(entry), Value::Object(entries)) if field.is_map() => {
                for (key, mut value) in std::mem::take(entries) {
                    let mut key = Value::String(key);
                    if entry.map_entry_key_field().kind() == Kind::String {
                        visit(field.name(), &mut key);
                    }
                    visit_value(&entry.map_entry_value_field(), &mut value, visit);
                    entries.insert(key.as_str().unwrap_or_default().to_owned(), value);
                }
            }
            (_, Value::Array(elements)) if field.is_list() => {
                for element in elements {
                    visit_value(&field, element, visit);
                }
            }
            (_, value) => visit_value(&field, value, visit),
        }
    }
}

fn visit_value(
    field: &FieldDescriptor,
    value: &mut Value,
    visit: &mut dyn FnMut(&str, &mut Value),
) {
    match field.kind() {
        Kind::String | Kind::Bytes => visit(field.name(), value),
        Kind::Message(message) => match message.full_name().strip_prefix("google.protobuf.") {
            Some("Any") => visit_free_texts(value, visit),
            Some(name) if FREE_MESSAGES.contains(&name) => visit(field.name(), value),
            Some(_) => {}
            None => visit_fields(&message, value, visit),
        },
        _ => {}
    }
}
