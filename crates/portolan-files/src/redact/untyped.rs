//! Finds secrets in the JSON of a `TypedStruct` that does not match the schema, for example because it is for a newer Envoy.

use prost_reflect::MessageDescriptor;
use serde_json::{Map, Value};

use super::content::{has_key, is_web_key};
use super::fields::Sensitivity;
use crate::schema::message_type;

/// Adds the secrets of a value to `found`, as the JSON has them. `message` is its type, as far as the schema has one.
pub(super) fn find_secrets(
    value: &Value,
    message: Option<&MessageDescriptor>,
    sensitivity: Sensitivity,
    found: &mut Vec<String>,
) {
    let is_marked = sensitivity == Sensitivity::Secret;
    match value {
        Value::Object(members) => find_in_object(members, message, sensitivity, found),
        Value::Array(items) => {
            for item in items {
                find_secrets(item, message, sensitivity, found);
            }
        }
        Value::String(text) if (is_marked && !text.is_empty()) || has_key(text.as_bytes()) => {
            found.push(text.clone());
        }
        // A key of digits without quotes is a number.
        Value::Number(number) if is_marked => {
            found.extend(number.as_f64().map(|number| number.to_string()));
        }
        _ => {}
    }
}

fn find_in_object(
    members: &Map<String, Value>,
    message: Option<&MessageDescriptor>,
    mut sensitivity: Sensitivity,
    found: &mut Vec<String>,
) {
    if is_web_key(|name| members.contains_key(name)) {
        sensitivity = Sensitivity::Secret;
    }
    let type_in = |member: &str| message_type(members.get(member)?.as_str()?);
    let message = type_in("@type").or_else(|| message.cloned());
    for (name, value) in members {
        let is_stray_key = sensitivity == Sensitivity::Secret && !is_known(name, message.as_ref());
        if has_key(name.as_bytes())
            || is_stray_key
            || is_misplaced_secret(value, message.as_ref(), sensitivity)
        {
            found.push(name.clone());
        }
        let Some(message) = &message else {
            find_secrets(value, None, sensitivity, found);
            continue;
        };
        let field = message.get_field_by_name(name);
        let field = field.or_else(|| message.get_field_by_json_name(name));
        if message.is_map_entry() {
            let kind = message.map_entry_value_field().kind();
            find_secrets(value, kind.as_message(), sensitivity, found);
        } else if message.name() == "TypedStruct" && name == "value" {
            let inner = type_in("type_url").or_else(|| type_in("typeUrl"));
            find_secrets(value, inner.as_ref(), sensitivity, found);
        } else if let Some(field) = field {
            let kind = field.kind();
            find_secrets(value, kind.as_message(), sensitivity.of(&field), found);
        } else if name != "@type" {
            find_secrets(value, None, sensitivity, found);
        }
    }
}

/// Whether the schema expects a member with this name.
fn is_known(name: &str, message: Option<&MessageDescriptor>) -> bool {
    let Some(message) = message else {
        return false;
    };
    name == "@type"
        || message.is_map_entry()
        || message.get_field_by_name(name).is_some()
        || message.get_field_by_json_name(name).is_some()
}

/// Whether the name of a member with this value can be a secret. In YAML, `{key:abc}` is the name `key:abc` without a value.
fn is_misplaced_secret(
    value: &Value,
    message: Option<&MessageDescriptor>,
    sensitivity: Sensitivity,
) -> bool {
    value.is_null()
        && (sensitivity == Sensitivity::Secret || message.is_some_and(super::has_sensitive_field))
}
