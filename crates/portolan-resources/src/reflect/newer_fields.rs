//! The fields of a resource that the generated messages drop when they decode it.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use portolan_core::internal::protobuf;

use super::schema::{ANY, MAX_DEPTH, MessageType, message_type};

/// The fields that tell the elements of a list apart. A position would change with each inserted route.
const IDENTIFYING: [&str; 3] = ["name", "match", "filter_chain_match"];

/// A field that `portolan-types` does not have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct NewerField {
    /// The full name of the message that has the field.
    pub message: &'static str,
    /// A digest of the field and of its place, for comparisons within this process.
    pub digest: u64,
}

/// The newer fields of an encoded message, sorted. The search enters an `Any` only if it has one of the `opened` types.
#[must_use]
pub fn newer_fields(type_url: &str, body: &[u8], opened: &[&str]) -> Vec<NewerField> {
    let mut search = Search {
        opened,
        found: Vec::new(),
    };
    if let Some(message) = message_type(type_url) {
        search.message(message, body, &DefaultHasher::new(), 0);
    }
    search.found.sort_unstable();
    search.found
}

struct Search<'a> {
    opened: &'a [&'a str],
    found: Vec<NewerField>,
}

impl Search<'_> {
    /// `place` has hashed the way to the message.
    fn message(
        &mut self,
        message: &'static MessageType,
        bytes: &[u8],
        place: &DefaultHasher,
        depth: usize,
    ) {
        if depth > MAX_DEPTH {
            return;
        }
        if message.name == ANY {
            let last = |number| protobuf::repeated(bytes, number).last().unwrap_or_default();
            let content = str::from_utf8(last(1)).ok().and_then(message_type);
            if let Some(content) = content.filter(|inner| self.opened.contains(&&*inner.name)) {
                self.message(content, last(2), place, depth + 1);
            }
            return;
        }
        let fields = || protobuf::fields(bytes).encoded().map_while(Result::ok);
        let mut place = place.clone();
        for (number, _, encoded) in fields() {
            let field = message.field(number);
            if field.is_some_and(|field| IDENTIFYING.contains(&&*field.name)) {
                encoded.hash(&mut place);
            }
        }
        for (number, value, encoded) in fields() {
            let mut below = place.clone();
            let Some(field) = message.field(number) else {
                encoded.hash(&mut below);
                self.found.push(NewerField {
                    message: &message.name,
                    digest: below.finish(),
                });
                continue;
            };
            if let (Some(inner), Some(content)) = (field.message(), value.bytes()) {
                number.hash(&mut below);
                self.message(inner, content, &below, depth + 1);
            }
        }
    }
}
