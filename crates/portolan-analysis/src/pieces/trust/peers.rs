//! Intersects the lists of pins and names with which two validation contexts restrict their peers.

use std::borrow::Cow;
use std::collections::BTreeSet;

use portolan_core::internal::field_numbers::string_matcher::{
    CONTAINS, EXACT, IGNORE_CASE, PREFIX, SUFFIX,
};
use portolan_core::internal::field_numbers::subject_alt_name_matcher::{MATCHER, SAN_TYPE};
use portolan_core::internal::field_numbers::validation_context::{
    MATCH_SUBJECT_ALT_NAMES, MATCH_TYPED_SUBJECT_ALT_NAMES, VERIFY_CERTIFICATE_HASH,
    VERIFY_CERTIFICATE_SPKI,
};
use portolan_core::internal::protobuf;

use crate::wire;

/// The hashes of certificates and of public keys. A peer must match one entry of either list.
pub(super) const PINS: [u32; 2] = [VERIFY_CERTIFICATE_HASH, VERIFY_CERTIFICATE_SPKI];
/// The matchers of names, without and with a type. Envoy ignores the first list if the second has entries.
pub(super) const NAMES: [u32; 2] = [MATCH_SUBJECT_ALT_NAMES, MATCH_TYPED_SUBJECT_ALT_NAMES];

/// `SubjectAltNameMatcher.SanType.DNS`.
const DNS: u64 = 2;

/// The encoded entries of two lists, each with the number of its list.
pub(super) type Peers<'a> = BTreeSet<(u32, &'a [u8])>;

/// The entries of [`PINS`] or [`NAMES`] in a context. A context without any admits each peer.
pub(super) fn peers(context: &[u8], lists: [u32; 2]) -> Peers<'_> {
    let entries = |list| protobuf::repeated(context, list).map(move |entry| (list, entry));
    let mut peers = Peers::from_iter(lists.into_iter().flat_map(entries));
    if entries(MATCH_TYPED_SUBJECT_ALT_NAMES).next().is_some() {
        peers.retain(|(list, _)| *list != MATCH_SUBJECT_ALT_NAMES);
    }
    peers
}

/// The entries whose peers both sides admit. `None` if no entry is known to be such a one.
pub(super) fn common<'a>(held: Peers<'a>, newest: Peers<'a>) -> Option<Peers<'a>> {
    if held.is_empty() {
        return Some(newest);
    }
    if newest.is_empty() {
        return Some(held);
    }
    // Patterns can also overlap in part, but keeping such a one would admit a revoked or a new peer.
    let mut common = within(&newest, &held);
    // A held entry that adds no peer is left out, so a context that only revokes equals its narrowed version.
    let redundant = within(&held, &common);
    common.extend(within(&held, &newest).difference(&redundant));
    (!common.is_empty()).then_some(common)
}

/// The `entries` all of whose peers one of the `others` admits.
fn within<'a>(entries: &Peers<'a>, others: &Peers<'_>) -> Peers<'a> {
    let patterns = Vec::from_iter(others.iter().filter_map(NamePattern::read));
    let mut found = Peers::new();
    for entry in entries {
        let is_covered = |narrow: NamePattern| patterns.iter().any(|wide| wide.covers(&narrow));
        if others.contains(entry) || NamePattern::read(entry).is_some_and(is_covered) {
            found.insert(*entry);
        }
    }
    found
}

/// A matcher of names that compares them with a literal text.
struct NamePattern {
    /// The encoded `san_type` and `oid`. `None` for a matcher without a type, which applies to the names of all types.
    name_type: Option<Vec<u8>>,
    /// The field of `StringMatcher` that has the text.
    comparison: u32,
    text: String,
    ignores_case: bool,
}

impl NamePattern {
    /// `None` for a pin, a regex or a custom matcher.
    fn read(&(list, entry): &(u32, &[u8])) -> Option<Self> {
        let (name_type, matcher) = match list {
            MATCH_SUBJECT_ALT_NAMES => (None, entry),
            MATCH_TYPED_SUBJECT_ALT_NAMES => {
                let (name_type, matchers) = wire::take(entry, &[MATCHER])?;
                (Some(name_type), *matchers.last()?)
            }
            _ => return None,
        };
        let is_set = |field: &u32| matches!(wire::get_bytes(matcher, *field), Ok(Some(_)));
        let comparison = [EXACT, PREFIX, SUFFIX, CONTAINS].into_iter().find(is_set)?;
        Some(Self {
            name_type,
            comparison,
            text: wire::get_text(matcher, comparison).ok()?.to_owned(),
            ignores_case: wire::get_varint(matcher, IGNORE_CASE).ok()? == Some(1),
        })
    }

    /// Whether this pattern matches each name that the `narrow` one matches.
    fn covers(&self, narrow: &Self) -> bool {
        let covers_type = self.name_type.is_none() || self.name_type == narrow.name_type;
        let covers_case = self.ignores_case || !narrow.ignores_case;
        if !covers_type || !covers_case {
            return false;
        }
        let mut certain = (narrow.comparison, narrow.text.as_str());
        if self.comparison != EXACT
            && let Some(parent) = narrow.parent_domain()
        {
            certain = (SUFFIX, parent);
        }
        let (narrow_comparison, narrow_text) = certain;
        let [wide_text, narrow_text] = [&self.text, narrow_text].map(|text| {
            if self.ignores_case {
                Cow::Owned(text.to_ascii_lowercase())
            } else {
                Cow::Borrowed(text)
            }
        });
        match (self.comparison, narrow_comparison) {
            (EXACT, EXACT) => narrow_text == wide_text,
            (PREFIX, EXACT | PREFIX) => narrow_text.starts_with(&*wide_text),
            (SUFFIX, EXACT | SUFFIX) => narrow_text.ends_with(&*wide_text),
            (CONTAINS, _) => narrow_text.contains(&*wide_text),
            _ => false,
        }
    }

    /// An exact DNS name from its first dot on. Only that part is in each matching certificate, because the first label can be a
    /// wildcard there (`Utility::dnsNameMatch`).
    fn parent_domain(&self) -> Option<&str> {
        let is_dns = |name_type: &[u8]| wire::get_varint(name_type, SAN_TYPE) == Ok(Some(DNS));
        if self.comparison != EXACT || !self.name_type.as_deref().is_none_or(is_dns) {
            return None;
        }
        Some(&self.text[self.text.find('.')?..])
    }
}
