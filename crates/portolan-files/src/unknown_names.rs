//! Explains names that the schema does not have, and suggests the right ones.

use std::collections::HashMap;
use std::sync::LazyLock;

use prost_reflect::MessageDescriptor;
use strsim::osa_distance;

use crate::problem::Origin;
use crate::schema::{ENVOY_VERSION, Schema};
use crate::tree::is_same_name;

/// The number of unknown types in a file that are compared with all known ones.
const MAX_SEARCHES: usize = 50;

/// The number of edits by which a typo differs from the right name.
const MAX_EDITS: usize = 2;

/// The messages of v3 by their names in v2.
static SUCCESSORS: LazyLock<HashMap<String, String>> = LazyLock::new(|| {
    let pool = Schema::pool();
    let versioning = pool.get_extension_by_name("udpa.annotations.versioning");
    let names = |message: MessageDescriptor| {
        let options = message.options();
        let annotation = options.get_extension(versioning.as_ref()?);
        let annotation = annotation.as_message()?;
        let previous = annotation.get_field_by_name("previous_message_type")?;
        let previous = previous.as_str().filter(|name| !name.is_empty())?;
        Some((previous.to_owned(), message.full_name().to_owned()))
    };
    pool.all_messages().filter_map(names).collect()
});

/// The end of the reason for an unknown field. It quotes only names of the schema. `place` is a nearby one that has this field.
pub(crate) fn field_hint(
    message: &MessageDescriptor,
    key: &str,
    place: Option<&str>,
    origin: Origin,
) -> String {
    if let Some((name, _value)) = key.split_once(':')
        && message
            .fields()
            .any(|field| is_same_name(field.name(), name))
    {
        return format!("; put a space after \"{name}:\"");
    }
    if let Some((name, _rest)) = key.split_once('.')
        && message.get_field_by_name(name).is_some()
    {
        return format!("; a key is no path, so write an object under \"{name}\"");
    }
    if message.full_name() == "google.protobuf.Duration" {
        return "; write a duration in seconds, such as 0.5s".to_owned();
    }
    let edits = |name: &str| {
        if is_same_name(name, &key.replace('-', "_")) {
            Some(0)
        } else {
            // A short name is within two edits of many unrelated keys.
            edits(name, key).filter(|edits| 2 * edits < name.len())
        }
    };
    let fields = message.fields();
    let near = fields.filter_map(|field| Some((edits(field.name())?, field.name().to_owned())));
    let nearest = near.min();
    match (place, &nearest) {
        (Some(place), None) => return format!("; it belongs {place}"),
        (Some(place), Some((_, name))) => {
            return format!("; did you mean {name:?}? Otherwise it belongs {place}");
        }
        (None, _) => {}
    }
    let hint = match nearest {
        Some((_, name)) => format!("; did you mean {name:?}?"),
        None if key.starts_with("x-") || key.starts_with(['.', '_']) => {
            "; write `!ignore` before a key that only holds anchors".to_owned()
        }
        None => newer_api_hint(origin).to_owned(),
    };
    // A patch has no added types, but its own pool.
    let is_of_envoy = origin == Origin::Patch || Schema::pool() == message.parent_pool();
    let version = if is_of_envoy {
        format!(" in Envoy {ENVOY_VERSION}")
    } else {
        String::new()
    };
    version + &hint
}

/// Only the reader of files takes further descriptors.
fn newer_api_hint(origin: Origin) -> &'static str {
    match origin {
        Origin::File => "; if it is from a newer API, --descriptors can add it",
        Origin::Patch => "",
    }
}

/// Tells mistakes from the types of other schemas, and remembers the results for one file.
#[derive(Default)]
pub(crate) struct UnknownTypes(HashMap<String, Option<String>>);

impl UnknownTypes {
    /// The reason why an unknown type is a mistake. `None` if it can be an extension that Envoy knows.
    pub(crate) fn mistake(
        &mut self,
        schema: &Schema,
        name: &str,
        origin: Origin,
    ) -> Option<String> {
        if let Some(known) = self.0.get(name) {
            return known.clone();
        }
        if let Some(successor) = SUCCESSORS.get(name) {
            return Some(format!(
                "{name:?} is a type of the API v2, which Envoy no longer reads; use {successor:?}"
            ));
        }
        // The package ends before the first capital, because a nested message has further dots.
        let package = name.split_once(|c: char| c.is_ascii_uppercase());
        let package = package.map_or(name, |(package, _)| package);
        let package = package.rsplit_once('.').map_or("", |(package, _)| package);
        let is_v2 = name.starts_with("envoy.") && name.contains(".v2");
        let may_search = self.0.len() < MAX_SEARCHES;
        let nearest = may_search.then(|| nearest(schema, name)).flatten();
        let reason = match nearest {
            Some(nearest) => Some(format!("unknown type {name:?}; did you mean {nearest:?}?")),
            None if is_v2 => Some(format!(
                "{name:?} is a type of the API v2, which Envoy no longer reads"
            )),
            // A private extension has its own package.
            None if !package.is_empty() && !schema.has_package(package) => None,
            None => Some(format!("unknown type {name:?}{}", newer_api_hint(origin))),
        };
        if may_search {
            self.0.insert(name.to_owned(), reason.clone());
        }
        reason
    }
}

/// The known message whose name differs by a typo, by its case, by its version, or by a missing package.
fn nearest(schema: &Schema, name: &str) -> Option<String> {
    fn without_version(name: &str) -> impl Iterator<Item = &str> {
        let is_version = |part: &str| matches!(part.as_bytes(), [b'v', b'0'..=b'9', ..]);
        name.split('.').filter(move |part| !is_version(part))
    }
    let edits = |known: &MessageDescriptor| {
        let full = known.full_name();
        let is_envoys = name.starts_with("envoy.");
        let is_same = full.eq_ignore_ascii_case(name)
            || known.name() == name
            || is_envoys && without_version(full).eq(without_version(name));
        if is_same { Some(0) } else { edits(full, name) }
    };
    let messages = schema.pools().flat_map(|pool| pool.all_messages());
    let near = messages.filter_map(|known| Some((edits(&known)?, known.full_name().to_owned())));
    near.min().map(|(_, name)| name)
}

/// The number of edits between two names, if one can be a typo of the other.
fn edits(known: &str, given: &str) -> Option<usize> {
    if known.len().abs_diff(given.len()) > MAX_EDITS {
        return None;
    }
    // Each edit changes the counts of at most two letters, which rules out most names at little cost.
    let mut counts = [0_i32; 256];
    known.bytes().for_each(|at| counts[usize::from(at)] += 1);
    given.bytes().for_each(|at| counts[usize::from(at)] -= 1);
    let changed: u32 = counts.iter().map(|count| count.unsigned_abs()).sum();
    let edits = (changed as usize <= 2 * MAX_EDITS).then(|| osa_distance(known, given));
    edits.filter(|edits| *edits <= MAX_EDITS)
}
