//! Patches maps by key. A `Struct` is a message with one map, whose values are JSON.

use std::borrow::Cow;
use std::collections::BTreeMap;

use portolan_core::internal::field_numbers::value;
use portolan_core::internal::protobuf::{self, Value};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::LIST_HAS_ENTRIES;
use super::path::Step;
use super::present::{Change, Present, merged};
use crate::encode::{Encoder, delimit};
use crate::tree::Node;

/// The fields of the message for an entry of a map.
const KEY: u32 = 1;
const VALUE: u32 = 2;

/// The key of an entry, in the order of prost's `BTreeMap`. Envoy's API has no negative keys.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Default,
    Number(u64),
    Text(Vec<u8>),
}

impl Encoder<'_> {
    /// Appends all entries of a map. `pair` is the message for one entry, and `present` has the map.
    pub(super) fn patch_map(
        &mut self,
        field: &FieldDescriptor,
        pair: &MessageDescriptor,
        present: &Present<'_>,
        node: &Node<'_>,
        out: &mut Vec<u8>,
    ) {
        let label = field.name();
        if !self.expect_object(label, node) {
            return;
        }
        let key_field = pair.map_entry_key_field();
        let value_field = pair.map_entry_value_field();
        let mut pairs = BTreeMap::new();
        for encoded in present.contents(field.number()) {
            pairs.insert(Key::of(encoded), Cow::Borrowed(encoded));
        }
        for entry in self.map_entries(&value_field.kind(), node).iter() {
            let mark = self.mark_path();
            let mut encoded = Vec::new();
            let name = entry.key_as_node();
            self.single(&key_field, &key_field.kind(), label, &name, &mut encoded);
            let key = Key::of(&encoded);
            let before = pairs.remove(&key).unwrap_or_default();
            if entry.node.is_null() {
                self.deny_blank_field(&value_field, entry);
            } else {
                self.patch_map_value(&value_field, label, &before, &entry.node, &mut encoded);
                pairs.insert(key, Cow::Owned(encoded));
            }
            self.note_step(mark, Step::Key(&entry.key));
        }
        for encoded in pairs.values() {
            let start = out.len();
            out.extend_from_slice(encoded);
            delimit(field.number(), start, out);
        }
    }

    /// Appends the value of an entry. `before` is the present entry with this key, or empty.
    fn patch_map_value(
        &mut self,
        field: &FieldDescriptor,
        label: &str,
        before: &[u8],
        node: &Node<'_>,
        out: &mut Vec<u8>,
    ) {
        let kind = field.kind();
        let Kind::Message(message) = &kind else {
            return self.single(field, &kind, label, node, out);
        };
        let start = out.len();
        let present = merged(protobuf::repeated(before, VALUE));
        self.patch(message, label, &present, node, out);
        // prost leaves out a value that is the default.
        if out.len() > start {
            delimit(VALUE, start, out);
        }
    }

    pub(super) fn patch_struct(
        &mut self,
        message: &MessageDescriptor,
        present: &Present<'_>,
        node: &Node<'_>,
        out: &mut Vec<u8>,
    ) {
        let field = message.get_field_by_name("fields");
        let field = field.expect("a Struct has the map `fields`");
        let kind = field.kind();
        let pair = kind
            .as_message()
            .expect("a map has a message for its entries");
        let mut encoded = Vec::new();
        self.patch_map(&field, pair, present, node, &mut encoded);
        present.write_with(message, vec![Change::new(&field, encoded)], out);
    }

    /// Patches a `google.protobuf.Value`. As in a message, a list or an object with content is never replaced.
    pub(super) fn patch_json(
        &mut self,
        message: &MessageDescriptor,
        label: &str,
        present: &Present<'_>,
        node: &Node<'_>,
        out: &mut Vec<u8>,
    ) {
        if !present.message(value::LIST_VALUE).is_empty() {
            return self.problems.error(node.at, LIST_HAS_ENTRIES.to_owned());
        }
        let object = present.message(value::STRUCT_VALUE);
        if node.is_object() {
            let start = out.len();
            let pool = message.parent_pool();
            let of_object = pool.get_message_by_name("google.protobuf.Struct");
            let of_object = of_object.expect("one file declares `Value` and `Struct`");
            self.patch(&of_object, label, &object, node, out);
            delimit(value::STRUCT_VALUE, start, out);
        } else if object.is_empty() {
            self.message(message, label, node, out);
        } else {
            let reason = "has an object, whose content would be lost; to replace it, clear it with `null` in an earlier patch";
            self.problems.error(node.at, reason.to_owned());
        }
    }
}

impl Key {
    fn of(entry: &[u8]) -> Self {
        let fields = protobuf::fields(entry).map_while(Result::ok);
        let key = fields.filter(|(number, _)| *number == KEY).last();
        match key.map(|(_, key)| key) {
            Some(Value::Bytes(text)) if !text.is_empty() => Self::Text(text.to_vec()),
            Some(Value::Varint(number @ 1..) | Value::Fixed64(number @ 1..)) => {
                Self::Number(number)
            }
            Some(Value::Fixed32(number @ 1..)) => Self::Number(number.into()),
            _ => Self::Default,
        }
    }
}
