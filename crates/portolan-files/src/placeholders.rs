//! The texts that a config dump has in place of its secrets. If one is served, anyone knows the secret.

use prost_reflect::FieldDescriptor;

use crate::place::Position;
use crate::redact::is_sensitive;
use crate::tree::Node;

/// The placeholder as a string, and as bytes in Base64.
const PLACEHOLDERS: [&str; 2] = [portolan_core::internal::REDACTED, "W3JlZGFjdGVkXQ=="];

/// Finds a placeholder first and its field afterwards, so that other files pay for no lookup of each field.
#[derive(Default)]
pub(crate) struct Placeholders {
    /// Those that no sensitive field has enclosed so far.
    seen: Vec<Position>,
    /// Those in a sensitive field, with its name.
    pub(crate) found: Vec<(Position, String)>,
}

impl Placeholders {
    /// The argument of [`notice`](Self::notice) for a field whose encoding starts now.
    pub(crate) fn mark(&self) -> usize {
        self.seen.len()
    }

    /// Looks at a field after all fields in it.
    pub(crate) fn notice(&mut self, mark: usize, field: &FieldDescriptor, node: &Node<'_>) {
        let mut see = |value: &Node<'_>| {
            if is_placeholder(value) {
                self.seen.push(value.at);
            }
        };
        if field.is_map() {
            node.entries().iter().for_each(|entry| see(&entry.node));
        } else {
            node.for_each_element(&mut see);
        }
        if self.seen.len() > mark && is_sensitive(field) {
            let named = |at| (at, field.name().to_owned());
            self.found.extend(self.seen.drain(mark..).map(named));
        }
    }
}

pub(crate) fn is_placeholder(node: &Node<'_>) -> bool {
    node.text().is_some_and(|text| PLACEHOLDERS.contains(&text))
}
