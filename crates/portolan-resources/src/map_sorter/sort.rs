//! Sorts the maps of an encoded message in place. Entries only change places, so all lengths in the message remain correct.

use std::borrow::Cow;
use std::ops::Range;

use portolan_core::internal::field_numbers::any;
use portolan_core::internal::protobuf::{self, Value, Wire};
use prost::Message as _;

use super::schema::{MapSchema, SortedType};

const ANY: &str = "google.protobuf.Any";
const ENTRY_KEY: u32 = 1;

/// The limit of protobuf's decoders for messages in each other. It also bounds the stack, and how often a byte is copied.
const MAX_DEPTH: usize = 100;

/// Returns the first fault with its place. A fault leaves its own message unsorted, but not the others.
pub(super) fn maps(
    schema: &MapSchema,
    message: &SortedType,
    bytes: &mut [u8],
) -> Result<(), String> {
    let mut walk = Walk {
        schema,
        fault: None,
    };
    walk.sort(message, bytes, 0, 1);
    walk.fault.map_or(Ok(()), Err)
}

struct Walk<'a> {
    schema: &'a MapSchema,
    fault: Option<String>,
}

/// A field that is an entry of a map.
struct Entry {
    number: u32,
    /// The whole field, in the message that has the map.
    field: Range<usize>,
    /// The length of the message with the key and the value, which ends the field.
    len: usize,
}

impl Walk<'_> {
    /// `start` is the offset of `bytes` in the resource.
    fn sort(&mut self, message: &SortedType, bytes: &mut [u8], start: usize, depth: usize) {
        let name = &message.name;
        if depth > MAX_DEPTH {
            self.fault.get_or_insert_with(|| {
                format!("more than {MAX_DEPTH} nested messages, up to the {name} at byte {start}")
            });
            return;
        }
        let schema = self.schema;
        let packed = if name == ANY {
            packed_type(schema, bytes)
        } else {
            None
        };
        let mut entries = Vec::new();
        let mut at = 0;
        while at < bytes.len() {
            let mut reader = protobuf::fields(&bytes[at..]);
            let Some(Ok((number, value))) = reader.next() else {
                // The reader above counts from the field, and this one from the message.
                if let Some(fault) = protobuf::fields(bytes).find_map(Result::err) {
                    self.fault.get_or_insert_with(|| {
                        format!("{fault} of the {name} that starts at byte {start}")
                    });
                }
                return;
            };
            let field = at..at + reader.offset();
            at = field.end;
            let inner = packed.filter(|_| number == any::VALUE);
            let inner = inner.or_else(|| schema.field(message, number));
            // Like a decoder, take a field with another wire type as an unknown one.
            if let Some((inner, len)) = inner.zip(value.bytes().map(<[u8]>::len)) {
                self.sort(inner, &mut bytes[at - len..at], start + at - len, depth + 1);
                if inner.is_map_entry {
                    entries.push(Entry { number, field, len });
                }
            }
        }
        if entries.len() > 1 {
            reorder(bytes, &entries);
        }
    }
}

/// The type of the content of an `Any`. Its URL can come after the content.
fn packed_type<'a>(schema: &'a MapSchema, any: &[u8]) -> Option<&'a SortedType> {
    let url = protobuf::last(any, any::TYPE_URL, Wire::Bytes).ok()??;
    let url = std::str::from_utf8(url.bytes()?).ok()?;
    schema.find(url.rsplit('/').next()?)
}

/// Fills the places of the entries in sorted order. The other fields keep their order, on which a `oneof` or a list depends.
fn reorder(bytes: &mut [u8], entries: &[Entry]) {
    let mut sorted: Vec<_> = entries.iter().collect();
    // The sort is stable, because the last entry for a key counts.
    sorted.sort_by_cached_key(|entry| {
        let end = entry.field.end;
        (entry.number, key(&bytes[end - entry.len..end]))
    });
    let first = entries.first().map_or(0, |entry| entry.field.start);
    let mut written = Vec::new();
    let mut at = first;
    for (place, entry) in entries.iter().zip(sorted) {
        written.extend_from_slice(&bytes[at..place.field.start]);
        written.extend_from_slice(&bytes[entry.field.clone()]);
        at = place.field.end;
    }
    bytes[first..at].copy_from_slice(&written);
}

/// The bytes by which an entry is sorted. They are empty for the default key, whether or not the entry has the field.
///
/// Strings get the order of a `BTreeMap`, and so the versions that `portolan-types` gives. Numbers are sorted by their shortest
/// encoding. Another order would change the versions of resources.
fn key(entry: &[u8]) -> Cow<'_, [u8]> {
    let fields = protobuf::fields(entry).map_while(Result::ok);
    let key = fields.filter(|(number, _)| *number == ENTRY_KEY).last();
    match key.map(|(_, key)| key) {
        Some(Value::Bytes(text)) => text.into(),
        // As a message, a number has one byte before its own, which is the same for all.
        Some(Value::Varint(number @ 1..)) => number.encode_to_vec().into(),
        Some(Value::Fixed32(number @ 1..)) => number.to_le_bytes().to_vec().into(),
        Some(Value::Fixed64(number @ 1..)) => number.to_le_bytes().to_vec().into(),
        _ => Cow::default(),
    }
}
