//! Encodes `google.protobuf.Value`, `Struct` and `ListValue`, with the bytes that prost writes.
//!
//! The generated messages would take about a hundred times the memory of these bytes, also for each repetition by an alias.

use portolan_core::internal::field_numbers::value;
use prost::encoding::{bool, double, int32};

use super::{Encoder, delimit, sort_encoded};
use crate::problem::Severity;
use crate::tree::{Node, Value};

/// `Struct.fields` and `ListValue.values`.
const ELEMENTS: u32 = 1;

/// The fields of a map entry.
const KEY: u32 = 1;
const VALUE: u32 = 2;

/// The number of these values in one resource, unless its file is large enough to have more without aliases. Whatever decodes the
/// resource later, such as the search for secrets, needs about 600 bytes for each.
const MAX_VALUES: usize = 250_000;

/// Counts the values of the current resource.
pub(crate) struct FreeFormLimit {
    count: usize,
    max: usize,
}

impl FreeFormLimit {
    pub(crate) const NONE: Self = Self {
        count: 0,
        max: usize::MAX,
    };

    /// For a file of this many bytes. A written value takes at least two.
    pub(crate) fn of_file(len: usize) -> Self {
        Self {
            count: 0,
            max: MAX_VALUES.max(len / 2),
        }
    }

    pub(super) fn end_resource(&mut self) {
        self.count = 0;
    }
}

impl Encoder<'_> {
    /// Encodes a `Value`.
    pub(super) fn json(&mut self, node: &Node<'_>, out: &mut Vec<u8>) {
        let FreeFormLimit { count, max } = self.free_form;
        self.free_form.count += 1;
        if count == max {
            let reason = format!(
                "aliases exceed the limit of {max} values in the metadata and other untyped fields of one resource"
            );
            self.problems.error(node.at, reason);
        }
        if count >= max {
            return;
        }
        if let Value::Tagged(_) = node.value {
            let kind = node.kind();
            let reason =
                || format!("as for Envoy, this is {kind} despite `!!str`; use only quotes");
            self.problems.add(Severity::Warning, node.at, reason);
        }
        if self.is_patch() {
            self.deny_blank(node, node.at);
        }
        let start = out.len();
        match node.value.untagged() {
            Value::Null | Value::Blank | Value::Tagged(_) => {
                int32::encode(value::NULL_VALUE, &0, out)
            }
            Value::Bool(value) => bool::encode(value::BOOL_VALUE, value, out),
            Value::Int(number) => double::encode(value::NUMBER_VALUE, &f64::from(*number), out),
            Value::Number(text) => {
                let number = text.parse().expect("the parser checks each number");
                double::encode(value::NUMBER_VALUE, &number, out);
            }
            Value::Text(text) => encode_text(value::STRING_VALUE, text, out),
            Value::List(nodes) => {
                self.json_list(nodes, out);
                delimit(value::LIST_VALUE, start, out);
            }
            Value::Map(_) => {
                self.json_object(node, None, out);
                delimit(value::STRUCT_VALUE, start, out);
            }
        }
    }

    /// Encodes a `ListValue`.
    pub(super) fn json_list(&mut self, nodes: &[Node<'_>], out: &mut Vec<u8>) {
        for node in nodes {
            let start = out.len();
            self.json(node, out);
            delimit(ELEMENTS, start, out);
        }
    }

    /// Encodes a `Struct` without the key `except`.
    pub(super) fn json_object(&mut self, node: &Node<'_>, except: Option<&str>, out: &mut Vec<u8>) {
        // An object with a type is a message, in which the merge key cannot be a field.
        let entries = match except {
            Some(_) => node.fields(),
            None => self.literal_entries(node).into(),
        };
        let start = out.len();
        let mut encoded = Vec::new();
        for entry in entries.iter().filter(|entry| Some(&*entry.key) != except) {
            let entry_start = out.len();
            if !entry.key.is_empty() {
                encode_text(KEY, &entry.key, out);
            }
            let value_start = out.len();
            self.json(&entry.node, out);
            delimit(VALUE, value_start, out);
            delimit(ELEMENTS, entry_start, out);
            encoded.push((&entry.key, entry_start - start..out.len() - start));
        }
        sort_encoded(encoded, |key| *key, start, out);
    }
}

fn encode_text(number: u32, text: &str, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(text.as_bytes());
    delimit(number, start, out);
}
