//! Finds the place of a field that is at the wrong level. In YAML, two spaces move `timeout` from the action to the route.

use prost_reflect::{FieldDescriptor, MessageDescriptor};

use crate::schema::Schema;
use crate::tree::Node;

/// The number of levels by which a field can be too high or too deep.
const MAX_LEVELS: usize = 3;

/// A key that its message does not have.
pub(crate) struct StrayKey<'a> {
    pub(crate) key: &'a str,
    pub(crate) schema: &'a Schema,
    /// The fields around the message, outermost first.
    pub(crate) enclosing: &'a [FieldDescriptor],
}

impl StrayKey<'_> {
    /// The most likely place, such as `in "route"`. It quotes only names of the schema. `object` has the key.
    pub(crate) fn place(&self, message: &MessageDescriptor, object: &Node<'_>) -> Option<String> {
        // Many messages share a name such as `timeout`, so the nearest object that the file has wins.
        let mut outer = self.enclosing.iter().rev();
        for levels in 1..=MAX_LEVELS {
            if let Some(path) = self.written_below(message, object, levels) {
                return Some(format!("in {path:?}"));
            }
            if let Some(field) = outer.next()
                && field_named(field.parent_message(), self.key).is_some()
            {
                return Some(format!("further out, beside {:?}", field.name()));
            }
        }
        if let Some(names) = self.possible_below(message) {
            return Some(format!("in {names}"));
        }
        let own = self.enclosing.last()?;
        let names = self.possible_below(own.parent_message())?;
        Some(format!("in {names}, not in {:?}", own.name()))
    }

    /// The path to an object that is exactly `levels` below this one, and whose message has the key.
    fn written_below(
        &self,
        message: &MessageDescriptor,
        object: &Node<'_>,
        levels: usize,
    ) -> Option<String> {
        for entry in object.fields().iter() {
            let Some(field) = field_named(message, &entry.key) else {
                continue;
            };
            let inner = match entry.node.type_name() {
                Some(name) => self.schema.find(name),
                None => message_of(&field),
            };
            let Some(inner) = inner else {
                continue;
            };
            if levels > 1 {
                if let Some(rest) = self.written_below(&inner, &entry.node, levels - 1) {
                    return Some(format!("{}.{rest}", field.name()));
                }
            } else if field_named(&inner, self.key).is_some() {
                return Some(field.name().to_owned());
            }
        }
        None
    }

    /// The fields of the message whose own messages have the key, as in `"route" or "redirect"`.
    fn possible_below(&self, message: &MessageDescriptor) -> Option<String> {
        let mut names = Vec::new();
        for field in message.fields() {
            if message_of(&field).is_some_and(|inner| field_named(&inner, self.key).is_some()) {
                names.push(format!("{:?}", field.name()));
            }
        }
        if names.is_empty() {
            return None;
        }
        Some(names.join(" or "))
    }
}

/// The field that a key names, in either form of its name.
pub(crate) fn field_named(message: &MessageDescriptor, key: &str) -> Option<FieldDescriptor> {
    let field = message.get_field_by_name(key);
    field.or_else(|| message.get_field_by_json_name(key))
}

/// `None` also for maps, durations and wrappers, because users do not write the fields of these messages.
fn message_of(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    let message = field.kind().as_message()?.clone();
    if field.is_map() || message.package_name() == "google.protobuf" {
        return None;
    }
    Some(message)
}
