//! Finds secrets in the JSON of a `TypedStruct` that does not match the schema, for example because it is for a newer Envoy.

use prost_reflect::MessageDescriptor;
use serde_json::Value;

use super::any::message_type;
use super::content::{has_key, is_web_key};
use super::fields::Sensitivity;

/// Whether a value has a secret. `message` is its type, as far as the schema has one.
pub(super) fn has_secret(
    value: &Value,
    message: Option<&MessageDescriptor>,
    sensitivity: Sensitivity,
) -> bool {
    let members = match value {
        Value::Object(members) => members,
        Value::Array(items) => {
            return items
                .iter()
                .any(|item| has_secret(item, message, sensitivity));
        }
        Value::String(text) => {
            let is_marked = sensitivity == Sensitivity::Secret && !text.is_empty();
            return is_marked || has_key(text.as_bytes());
        }
        _ => return false,
    };
    let type_in = |member: &str| message_type(members.get(member)?.as_str()?);
    let message = type_in("@type").or_else(|| message.cloned());
    let member_has_secret = |(name, value): (&String, &Value)| {
        let Some(message) = &message else {
            return has_secret(value, None, sensitivity);
        };
        if message.is_map_entry() {
            let kind = message.map_entry_value_field().kind();
            return has_secret(value, kind.as_message(), sensitivity);
        }
        if message.name() == "TypedStruct" && name == "value" {
            let inner = type_in("type_url").or_else(|| type_in("typeUrl"));
            return has_secret(value, inner.as_ref(), sensitivity);
        }
        let field = message.get_field_by_name(name);
        match field.or_else(|| message.get_field_by_json_name(name)) {
            Some(field) => has_secret(value, field.kind().as_message(), sensitivity.of(&field)),
            None => name != "@type" && has_secret(value, None, sensitivity),
        }
    };
    is_web_key(|name| members.contains_key(name))
        || members.keys().any(|name| has_key(name.as_bytes()))
        || members.iter().any(member_has_secret)
}
