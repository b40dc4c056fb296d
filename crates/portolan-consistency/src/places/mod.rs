//! Finds the names of the filter chain, filter, virtual host and route around the field of a finding.
//!
//! A denied resource is never served, so an operator cannot look up its `virtual_hosts[66]`. This module follows the path through the
//! encoded resource, and reads the name of each message on the way that has one.

mod fields;

use std::collections::HashMap;
use std::fmt;

use portolan_core::internal::field_numbers::any;
use portolan_core::internal::protobuf::repeated;
use portolan_core::internal::text::abbreviate;
use portolan_core::{Resource, Snapshot};

use self::fields::{ANY, FILTER, name_field, nested_field, packed_field};
use crate::Finding;
use crate::finding::steps;

/// Longer names are abbreviated.
const MAX_NAME: usize = 100;

/// The fields of a map entry.
const KEY: u32 = 1;
const VALUE: u32 = 2;

/// A named part of a resource, such as `virtual host "shop"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// The position of the part among the steps of the path.
    pub(crate) step: usize,
    term: &'static str,
    name: String,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.term, self.name)
    }
}

/// Sets the places of these findings. It reads a resource once for all adjacent findings about it.
pub(crate) fn add_places(findings: &mut [&mut Finding], snapshot: &Snapshot) {
    let share_resource = |one: &&mut Finding, other: &&mut Finding| {
        one.type_url() == other.type_url() && one.name() == other.name()
    };
    for of_resource in findings.chunk_by_mut(share_resource) {
        let first = &of_resource[0];
        let set = snapshot.set(first.type_url());
        let Some(resource) = set.and_then(|set| set.get(first.name())) else {
            continue;
        };
        let body = body_as_checked(resource);
        let root = PlaceMessage {
            name: resource.type_url().message_name(),
            bytes: &body,
        };
        let mut reader = PlaceReader::default();
        for finding in of_resource {
            finding.places = Some(reader.places(root, &finding.path));
        }
    }
}

/// A path leads through a `TypedStruct` as if it were a message of its inner type.
fn body_as_checked(resource: &Resource) -> bytes::Bytes {
    #[cfg(feature = "schema")]
    if let Some(converted) = portolan_resources::reflect::with_typed_structs_converted(resource) {
        return converted.body();
    }
    resource.body()
}

#[derive(Clone, Copy)]
struct PlaceMessage<'a> {
    /// The full name of the type.
    name: &'a str,
    bytes: &'a [u8],
}

/// Identifies a field: the location of its message in the body, and its number.
type FieldId = (*const [u8], u32);

/// Remembers each field that it has read, because each of 10,000 routes can have a finding.
#[derive(Default)]
struct PlaceReader<'a> {
    lists: HashMap<FieldId, Vec<&'a [u8]>>,
    /// By the quoted key, as a path has it.
    maps: HashMap<FieldId, HashMap<String, &'a [u8]>>,
}

impl<'a> PlaceReader<'a> {
    /// The outermost place comes first.
    fn places(&mut self, root: PlaceMessage<'a>, path: &str) -> Vec<Place> {
        let mut places: Vec<Place> = Vec::new();
        let mut message = root;
        for (at, step) in steps(path).enumerate() {
            let Some(inner) = self.enter(message, step) else {
                break;
            };
            message = inner;
            let Some((term, number)) = name_field(message.name) else {
                continue;
            };
            // Only the innermost filter counts. The connection manager around an HTTP filter would add a long name to each finding.
            if term == FILTER {
                places.retain(|outer| outer.term != FILTER);
            }
            let name = self.list(message, number).last().copied();
            let name = String::from_utf8_lossy(name.unwrap_or_default());
            if !name.is_empty() {
                places.push(Place {
                    step: at,
                    term,
                    name: abbreviate(&name, MAX_NAME).into_owned(),
                });
            }
        }
        places
    }

    /// The message at one step of a path. `None` if it can have no named part.
    fn enter(&mut self, message: PlaceMessage<'a>, step: &str) -> Option<PlaceMessage<'a>> {
        if message.name == ANY {
            return unpack(message.bytes, step);
        }
        let (field, subscript) = match step.split_once('[') {
            Some((field, rest)) => (field, Some(rest.strip_suffix(']')?)),
            None => (step, None),
        };
        let Some((number, name)) = nested_field(message.name, field) else {
            let any = self.only(message, packed_field(message.name)?)?;
            return unpack(any, step);
        };
        let bytes = match subscript {
            None => self.only(message, number)?,
            Some(key) if key.starts_with('"') => self.map(message, number).get(key)?,
            Some(index) => self
                .list(message, number)
                .get(index.parse::<usize>().ok()?)?,
        };
        Some(PlaceMessage { name, bytes })
    }

    /// `None` also for a field with several occurrences. A decoder merges them, so the indices below would not fit any one of them.
    fn only(&mut self, message: PlaceMessage<'a>, number: u32) -> Option<&'a [u8]> {
        match self.list(message, number) {
            [only] => Some(only),
            _ => None,
        }
    }

    fn list(&mut self, message: PlaceMessage<'a>, number: u32) -> &[&'a [u8]] {
        self.lists
            .entry((message.bytes, number))
            .or_insert_with(|| repeated(message.bytes, number).collect())
    }

    fn map(&mut self, message: PlaceMessage<'a>, number: u32) -> &HashMap<String, &'a [u8]> {
        self.maps.entry((message.bytes, number)).or_insert_with(|| {
            let mut values = HashMap::new();
            for entry in repeated(message.bytes, number) {
                let key = String::from_utf8_lossy(last(entry, KEY));
                values.insert(format!("{key:?}"), last(entry, VALUE));
            }
            values
        })
    }
}

/// The content of an `Any`, if the step is its type in snake case.
fn unpack<'a>(any: &'a [u8], step: &str) -> Option<PlaceMessage<'a>> {
    let (_, name) = str::from_utf8(last(any, any::TYPE_URL))
        .ok()?
        .rsplit_once('/')?;
    let (_, short_name) = name.rsplit_once('.')?;
    if !short_name.eq_ignore_ascii_case(&step.replace('_', "")) {
        return None;
    }
    let bytes = last(any, any::VALUE);
    Some(PlaceMessage { name, bytes })
}

fn last(message: &[u8], number: u32) -> &[u8] {
    repeated(message, number).last().unwrap_or_default()
}
