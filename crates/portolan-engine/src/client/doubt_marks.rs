//! Stores a [doubt](super::doubts) in the client, as a suffix of the version that it ACKs.
//!
//! The client reports that version on its next stream. So another replica, or this server after a restart, knows the doubt too.
//! A mark lists a hash of each member. Replicas of different releases read it, so its form is fixed.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use portolan_core::{Name, Resource, Version};

use super::doubts::Doubt;

const PREFIX: &str = ";doubt=";
/// The most members of all marks in one version. A larger doubt has no mark.
pub(crate) const MAX_MARKED: usize = 64;

/// The hashes of the members of one doubt.
pub(crate) type Mark = Vec<u32>;

pub(crate) fn mark_of(doubt: &Doubt) -> Mark {
    let members = doubt.iter();
    members
        .map(|(name, (version, is_skipped))| hash(name, version, *is_skipped))
        .collect()
}

/// The version with as many of the marks as fit.
pub(crate) fn marked(version: &Version, marks: impl Iterator<Item = Mark>) -> Version {
    let (mut text, mut room) = (String::from(version.as_str()), MAX_MARKED);
    for mark in marks {
        if (1..=room).contains(&mark.len()) {
            room -= mark.len();
            let hashes = Vec::from_iter(mark.iter().map(|hash| format!("{hash:x}")));
            text += PREFIX;
            text += &hashes.join(".");
        }
    }
    Version::from(text)
}

/// The marks in the version of a SotW request.
pub(crate) fn marks_in(version: &str) -> Vec<Mark> {
    let parse = |mark: &str| {
        let hashes = mark.split('.').take(MAX_MARKED);
        hashes.map(|it| u32::from_str_radix(it, 16).ok()).collect()
    };
    let marks = version.split(PREFIX).skip(1).take(MAX_MARKED);
    marks.filter_map(parse).collect()
}

/// The doubts in `initial_resource_versions`. A valid member keeps its mark after the end of the doubt, so a mark only counts while
/// all members have it.
pub(crate) fn claimed_doubts(versions: &[(Bytes, Bytes)]) -> Vec<Doubt> {
    let mut doubts = BTreeMap::<Mark, Doubt>::new();
    for (name, version) in versions {
        if let (Ok(name), Ok(text)) = (core::str::from_utf8(name), core::str::from_utf8(version))
            && let Some((version, _)) = text.split_once(PREFIX)
            && let Some(mark) = marks_in(text).pop()
        {
            let doubt = doubts.entry(mark).or_default();
            doubt.insert(name.into(), (version.into(), true));
        }
    }
    doubts.retain(|mark, doubt| *mark == mark_of(doubt));
    doubts.into_values().collect()
}

/// The doubts of those marks whose members are all among the resources.
pub(crate) fn resolve<'a>(
    marks: &[Mark],
    resources: impl Iterator<Item = &'a Resource>,
) -> Vec<Option<Doubt>> {
    let members = resources.flat_map(|it| [(it, true), (it, false)]);
    let members = members.map(|it| (hash(it.0.name(), it.0.version(), it.1), it));
    let by_hash = BTreeMap::from_iter(members);
    let member = |hash: &u32| {
        let (resource, is_skipped) = by_hash.get(hash)?;
        Some((
            resource.name().clone(),
            (resource.version().clone(), *is_skipped),
        ))
    };
    let doubt = |mark: &Mark| mark.iter().map(member).collect();
    marks.iter().map(doubt).collect()
}

/// FNV-1a.
fn hash(name: &Name, version: &Version, is_skipped: bool) -> u32 {
    let bytes = name.bytes().chain([u8::from(is_skipped)]);
    let bytes = bytes.chain(version.as_str().bytes());
    bytes.fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn doubt(names: &[&str]) -> Doubt {
        let member = |name: &&str| (Name::from(*name), (Version::from("1"), true));
        names.iter().map(member).collect()
    }

    fn claim(name: &'static str, doubt: &Doubt) -> (Bytes, Bytes) {
        let version = marked(&"1".into(), [mark_of(doubt)].into_iter());
        (name.into(), String::from(version.as_str()).into())
    }

    #[test]
    fn the_form_of_a_mark_is_fixed() {
        assert_eq!(
            claim("a", &doubt(&["a", "b"])).1,
            "1;doubt=63f66d12.b6a562e7"
        );
    }

    #[test]
    fn a_mark_counts_only_while_all_members_have_it() {
        let (both, one) = (doubt(&["a", "b"]), doubt(&["a"]));
        let claimed = |a| claimed_doubts(&[a, claim("b", &both)]);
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
