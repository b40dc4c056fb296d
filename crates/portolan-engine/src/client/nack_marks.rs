//! Stores a [NACK](RememberedNack) in the client, as a suffix of the version that it ACKs: a *mark*.
//!
//! Suppose Envoy NACKs version `1` of the secrets `a` and `b`. The server re-sends them with the version `1;doubt=63f66d12.b6a562e7`,
//! which has a hash of each. Envoy skips the bytes, ACKs, and reports that version on its next stream. So another replica, or this
//! server after a restart, knows the NACK too. Replicas of different releases read a mark, so its form is fixed.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use portolan_core::internal::fnv32;
use portolan_core::{Name, Resource, Version};

use super::remembered_nack::{NackedVersion, RememberedNack};

const PREFIX: &str = ";doubt=";
/// The most members of all marks in one version. A larger NACK has no mark.
pub(crate) const MAX_MARKED: usize = 64;

/// The hashes of the members of one NACK.
pub(crate) type Mark = Vec<u32>;

pub(crate) fn mark_of(nack: &RememberedNack) -> Mark {
    let members = nack.iter();
    members
        .map(|(name, member)| hash(name, &member.version, member.is_skipped))
        .collect()
}

/// The version with as many of the marks as fit.
pub(crate) fn marked(version: &Version, marks: impl Iterator<Item = Mark>) -> Version {
    let mut text = String::from(version.as_str());
    let mut room = MAX_MARKED;
    for mark in marks {
        if mark.is_empty() || mark.len() > room {
            continue;
        }
        room -= mark.len();
        let hashes = Vec::from_iter(mark.iter().map(|hash| format!("{hash:x}")));
        text += PREFIX;
        text += &hashes.join(".");
    }
    Version::from(text)
}

/// The valid marks in a version that a client reports.
pub(crate) fn marks_in(version: &str) -> Vec<Mark> {
    let marks = version.split(PREFIX).skip(1).take(MAX_MARKED);
    marks.filter_map(parse_mark).collect()
}

fn parse_mark(text: &str) -> Option<Mark> {
    let mut mark = Mark::new();
    for hash in text.split('.').take(MAX_MARKED) {
        mark.push(u32::from_str_radix(hash, 16).ok()?);
    }
    Some(mark)
}

/// The NACKs in `initial_resource_versions`.
pub(crate) fn claimed_nacks(versions: &[(Bytes, Bytes)]) -> Vec<RememberedNack> {
    let mut nacks = BTreeMap::<Mark, RememberedNack>::new();
    for (name, version) in versions {
        if let Ok(name) = core::str::from_utf8(name)
            && let Ok(text) = core::str::from_utf8(version)
            && let Some((version, _)) = text.split_once(PREFIX)
            && let Some(mark) = marks_in(text).pop()
        {
            let nack = nacks.entry(mark).or_default();
            nack.insert(name.into(), NackedVersion::skipped(version.into()));
        }
    }
    // A valid member keeps its mark after the invalid one was corrected, so a mark only counts while all members have it.
    nacks.retain(|mark, nack| *mark == mark_of(nack));
    nacks.into_values().collect()
}

/// The NACK of each mark, if all its members are among the resources.
pub(crate) fn resolve<'a>(
    marks: &[Mark],
    resources: impl Iterator<Item = &'a Resource>,
) -> Vec<Option<RememberedNack>> {
    let mut by_hash = BTreeMap::new();
    for resource in resources {
        for is_skipped in [true, false] {
            let hash = hash(resource.name(), resource.version(), is_skipped);
            by_hash.insert(hash, (resource, is_skipped));
        }
    }
    marks
        .iter()
        .map(|mark| resolve_one(mark, &by_hash))
        .collect()
}

fn resolve_one(mark: &Mark, by_hash: &BTreeMap<u32, (&Resource, bool)>) -> Option<RememberedNack> {
    let mut nack = RememberedNack::new();
    for hash in mark {
        let &(resource, is_skipped) = by_hash.get(hash)?;
        let version = resource.version().clone();
        nack.insert(
            resource.name().clone(),
            NackedVersion {
                version,
                is_skipped,
            },
        );
    }
    Some(nack)
}

fn hash(name: &Name, version: &Version, is_skipped: bool) -> u32 {
    let bytes = name.bytes().chain([u8::from(is_skipped)]);
    fnv32(bytes.chain(version.as_str().bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nack(names: &[&str]) -> RememberedNack {
        let member = |name: &&str| (Name::from(*name), NackedVersion::skipped("1".into()));
        names.iter().map(member).collect()
    }

    fn claim(name: &'static str, nack: &RememberedNack) -> (Bytes, Bytes) {
        let version = marked(&"1".into(), [mark_of(nack)].into_iter());
        (name.into(), String::from(version.as_str()).into())
    }

    #[test]
    fn the_form_of_a_mark_is_fixed() {
        assert_eq!(
            claim("a", &nack(&["a", "b"])).1,
            "1;doubt=63f66d12.b6a562e7"
        );
    }

    #[test]
    fn a_mark_counts_only_while_all_members_have_it() {
        let both = nack(&["a", "b"]);
        let one = nack(&["a"]);
        let claimed = |a| claimed_nacks(&[a, claim("b", &both)]);
        assert_eq!(claimed(claim("a", &both)), core::slice::from_ref(&both));
        assert_eq!(claimed(claim("a", &one)), [one]);
        assert_eq!(claimed(("a".into(), "1".into())), []);
    }

    #[test]
    fn a_version_has_a_limited_number_of_valid_marks() {
        assert!(marks_in("1;doubt=;doubt=x.1;doubt=123456789").is_empty());
        assert_eq!(marks_in(&";doubt=1".repeat(1_000)).len(), MAX_MARKED);
        let marks = [40, 40, 20].map(|len| alloc::vec![7; len]);
        let fitting = marks_in(marked(&"1".into(), marks.into_iter()).as_str());
        assert_eq!(Vec::from_iter(fitting.iter().map(Vec::len)), [40, 20]);
    }
}
