//! Sorts the maps in encoded messages, so that equal messages have equal bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::LazyLock;

use portolan_core::internal::protobuf;
use portolan_types::FILE_DESCRIPTOR_SET;
use portolan_types::prost_types::field_descriptor_proto::Type;
use portolan_types::prost_types::{DescriptorProto, FileDescriptorSet};
use prost::Message;

const ANY: &str = "google.protobuf.Any";

/// The limit of prost for messages in each other. Deeper ones are not sorted.
const MAX_DEPTH: usize = 100;

static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::new);

/// Sorts the maps of a message by key, also in messages that an `Any` contains.
///
/// Entries only change places, so the lengths in the encoded message remain correct. Fields and types that the schema does
/// not have remain as they are, and so does the rest of an invalid message.
pub(super) fn sort(message: &str, bytes: &mut [u8]) {
    SCHEMA.sort(message, bytes, MAX_DEPTH);
}

/// The fields with messages, by the name of the message that has them.
#[derive(Debug, Default)]
struct Schema {
    messages: BTreeMap<String, BTreeMap<u32, String>>,
    /// The types of map entries.
    entries: BTreeSet<String>,
}

impl Schema {
    fn new() -> Self {
        let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET);
        let mut schema = Self::default();
        for file in set.expect("the committed schema decodes").file {
            for message in &file.message_type {
                schema.add(file.package(), message);
            }
        }
        schema
    }

    fn add(&mut self, scope: &str, message: &DescriptorProto) {
        let name = format!("{scope}.{}", message.name());
        for nested in &message.nested_type {
            self.add(&name, nested);
        }
        if message.options.as_ref().is_some_and(|o| o.map_entry()) {
            self.entries.insert(name.clone());
        }
        let fields = message.field.iter();
        let fields = fields.filter(|field| field.r#type() == Type::Message);
        let fields = fields.filter_map(|field| {
            let number = u32::try_from(field.number()).ok()?;
            Some((number, field.type_name().trim_start_matches('.').to_owned()))
        });
        self.messages.insert(name, fields.collect());
    }

    /// Returns `None` if the message is invalid.
    fn sort(&self, message: &str, bytes: &mut [u8], depth: usize) -> Option<()> {
        let depth = depth.checked_sub(1)?;
        let fields = self.messages.get(message)?;
        // The content of an `Any`, whose type is in the field before.
        let mut content = None;
        let mut maps: BTreeMap<u32, Vec<Range<usize>>> = BTreeMap::new();
        let mut at = 0;
        while at < bytes.len() {
            let (number, value, encoded) = protobuf::fields(&bytes[at..]).encoded().next()?.ok()?;
            let field = at..at + encoded.len();
            at = field.end;
            let Some(len) = value.bytes().map(<[u8]>::len) else {
                continue;
            };
            let value = &mut bytes[at - len..at];
            if message == ANY && number == 1 {
                let url = std::str::from_utf8(value).ok()?;
                content = url.rsplit('/').next().map(str::to_owned);
            } else if let Some(inner) = fields.get(&number).or(content.as_ref()) {
                self.sort(inner, value, depth);
                if self.entries.contains(inner) {
                    maps.entry(number).or_default().push(field);
                }
            }
        }
        for entries in maps.values().filter(|entries| entries.len() > 1) {
            sort_entries(bytes, entries);
        }
        Some(())
    }
}

/// Sorts the fields at these places by the key of the map.
fn sort_entries(bytes: &mut [u8], places: &[Range<usize>]) {
    let (Some(first), Some(last)) = (places.first(), places.last()) else {
        return;
    };
    let all = first.start..last.end;
    // prost encodes a map without other fields in between.
    if places.iter().map(ExactSizeIterator::len).sum::<usize>() != all.len() {
        return;
    }
    let mut entries: Vec<_> = places.iter().map(|place| &bytes[place.clone()]).collect();
    entries.sort_by_key(|entry| key(entry));
    let sorted = entries.concat();
    bytes[all].copy_from_slice(&sorted);
}

/// The key of a map entry. An entry without this field has the default key, which is the first one.
fn key(field: &[u8]) -> Option<&[u8]> {
    let (_, entry) = protobuf::fields(field).next()?.ok()?;
    let (number, key, encoded) = protobuf::fields(entry.bytes()?).encoded().next()?.ok()?;
    // Numbers are sorted by their encoding. Another order would change the versions of resources.
    (number == 1).then(|| key.bytes().unwrap_or(encoded))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use envoy_types::pb::envoy::config::core::v3::{Metadata, TypedExtensionConfig};
    use envoy_types::pb::google::protobuf::value::Kind;
    use envoy_types::pb::google::protobuf::{Struct, Value};
    use envoy_types::util::pack_any;
    use portolan_types::envoy::config::core::v3 as ours;
    use prost::Name;

    use super::*;

    /// Maps in a map in an `Any`.
    fn config(keys: impl Iterator<Item = usize>) -> TypedExtensionConfig {
        let keys: Vec<_> = keys.map(|key| "k".repeat(key)).collect();
        let value = Value {
            kind: Some(Kind::BoolValue(true)),
        };
        let fields = || -> HashMap<_, _> {
            let entries = keys.iter().map(|key| (key.clone(), value.clone()));
            entries.collect()
        };
        let structs = keys
            .iter()
            .map(|key| (key.clone(), Struct { fields: fields() }));
        let metadata = Metadata {
            filter_metadata: structs.collect(),
            ..Metadata::default()
        };
        TypedExtensionConfig {
            name: "maps".to_owned(),
            typed_config: Some(pack_any(metadata)),
        }
    }

    #[test]
    fn sorted_messages_equal_those_of_portolan_types() {
        let mut bytes = config(0..20).encode_to_vec();
        sort(&TypedExtensionConfig::full_name(), &mut bytes);
        let sorted = ours::TypedExtensionConfig::decode(&*bytes).unwrap();
        let packed = sorted.typed_config.unwrap();
        let metadata: ours::Metadata = packed.unpack().unwrap();
        assert_eq!(metadata.filter_metadata.len(), 20);
        assert_eq!(packed, portolan_types::Any::pack(&metadata));

        let mut other = config((0..20).rev()).encode_to_vec();
        sort(&TypedExtensionConfig::full_name(), &mut other);
        assert_eq!(other, bytes);
    }

    #[test]
    fn invalid_and_unknown_messages_remain() {
        let mut bytes = config(0..5).encode_to_vec();
        bytes.truncate(bytes.len() - 1);
        let before = bytes.clone();
        sort(&TypedExtensionConfig::full_name(), &mut bytes);
        assert_eq!(bytes, before);
        sort("example.Unknown", &mut bytes);
        assert_eq!(bytes, before);
    }
}
