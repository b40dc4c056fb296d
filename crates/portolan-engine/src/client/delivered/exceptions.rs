//! A sorted map from names to [`Exception`]s, which stores the claims of a reconnecting client without copying them.
//!
//! The server has the clusters `a`, `b` and `c`. A client claims the current `a`, an old `b`, and no `c`. The map then holds the
//! published set, the old version of `b`, and a mark that `c` has no claim. A client with 10,000 current clusters needs no entry at all.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Ordering;

use bytes::Bytes;
use portolan_core::{Name, Resource, ResourceSet, Version};

use super::exception::Exception;

#[derive(Debug, Default)]
pub(super) struct Exceptions {
    /// The client claims the version of each entry of this set, unless `own` has its name.
    claimed: Option<ResourceSet>,
    /// `None` hides an entry of `claimed`.
    own: BTreeMap<Name, Option<Exception>>,
}

/// An exception in the form in which it is stored.
#[derive(Clone, Copy)]
pub(super) enum Stored<'a> {
    Own(&'a Exception),
    ClaimOf(&'a Resource),
}

impl Exceptions {
    /// Of several claims for a name, the last one counts.
    pub(super) fn of_claims(claims: impl Iterator<Item = (Name, Version)>) -> Self {
        let own = claims.map(|(name, version)| (name, Some(Exception::Claimed(version))));
        Self {
            claimed: None,
            own: own.collect(),
        }
    }

    /// Like [`of_claims`](Self::of_claims), but copies only the claims that differ from `published`. Returns `None` for unusual
    /// claims: a text that is not UTF-8, a published name that appears twice, or a set with names in URL form.
    pub(super) fn of_claims_beside(
        claims: &[(Bytes, Bytes)],
        published: &ResourceSet,
    ) -> Option<Self> {
        let position_of = published.positions()?;
        let mut version_at = vec![None; published.entries_len()];
        let mut own = Vec::new();
        for (name, version) in claims {
            let Some(position) = position_of(name) else {
                own.push((
                    Name::from(str::from_utf8(name).ok()?),
                    Some(claim(version)?),
                ));
                continue;
            };
            let is_repeated = version_at[position].replace(version).is_some();
            if is_repeated {
                return None;
            }
        }
        for (entry, version) in published.entries().zip(version_at) {
            match version {
                Some(version) if version == entry.version().as_str().as_bytes() => {}
                Some(version) => own.push((entry.name().clone(), Some(claim(version)?))),
                None => own.push((entry.name().clone(), None)),
            }
        }
        Some(Self {
            claimed: Some(published.clone()),
            own: BTreeMap::from_iter(own),
        })
    }

    /// The sorted names whose claim is not the version of an entry in `set`, with their claims. Costs O(these names). Returns `None`
    /// unless the claims are stored beside this very set.
    pub(super) fn differences_from(
        &self,
        set: &ResourceSet,
    ) -> Option<Vec<(&Name, Option<&Version>)>> {
        if self.claimed.as_ref()?.id() != set.id() {
            return None;
        }
        let mut differences = Vec::new();
        for (name, own) in &self.own {
            let claim = own.as_ref().and_then(Exception::claim);
            let is_current = set
                .entry(name)
                .is_some_and(|entry| claim == Some(entry.version()));
            if !is_current {
                differences.push((name, claim));
            }
        }
        Some(differences)
    }

    pub(super) fn get(&self, name: &Name) -> Option<Stored<'_>> {
        match self.own.get(name) {
            Some(own) => own.as_ref().map(Stored::Own),
            None => self.claimed.as_ref()?.entry(name).map(Stored::ClaimOf),
        }
    }

    pub(super) fn contains(&self, name: &Name) -> bool {
        self.get(name).is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        match self.claimed {
            Some(_) => self.iter().next().is_none(),
            None => self.own.is_empty(),
        }
    }

    /// Sorted by name.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Name, Stored<'_>)> {
        let mut claimed = self
            .claimed
            .iter()
            .flat_map(ResourceSet::entries)
            .peekable();
        let mut own = self.own.iter().peekable();
        core::iter::from_fn(move || {
            loop {
                let order = match (claimed.peek(), own.peek()) {
                    (Some(entry), Some((name, _))) => entry.name().cmp(name),
                    (Some(_), None) => Ordering::Less,
                    (None, _) => Ordering::Greater,
                };
                if order == Ordering::Less {
                    let entry = claimed.next()?;
                    return Some((entry.name(), Stored::ClaimOf(entry)));
                }
                if order == Ordering::Equal {
                    // The own entry replaces or hides this one.
                    claimed.next();
                }
                if let (name, Some(exception)) = own.next()? {
                    return Some((name, Stored::Own(exception)));
                }
            }
        })
    }

    pub(super) fn insert(&mut self, name: Name, exception: Exception) {
        self.own.insert(name, Some(exception));
    }

    pub(super) fn remove(&mut self, name: &Name) {
        if let Some(claimed) = &self.claimed
            && claimed.entry(name).is_some()
        {
            self.own.insert(name.clone(), None);
        } else {
            self.own.remove(name);
        }
    }
}

impl<'a> Stored<'a> {
    pub(super) fn claim(self) -> Option<&'a Version> {
        match self {
            Self::Own(exception) => exception.claim(),
            Self::ClaimOf(entry) => Some(entry.version()),
        }
    }

    pub(super) fn exception(self) -> Cow<'a, Exception> {
        match self {
            Self::Own(exception) => Cow::Borrowed(exception),
            Self::ClaimOf(entry) => Cow::Owned(Exception::Claimed(entry.version().clone())),
        }
    }
}

fn claim(version: &[u8]) -> Option<Exception> {
    Some(Exception::Claimed(str::from_utf8(version).ok()?.into()))
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::String;

    use portolan_core::well_known::CLUSTER;

    use super::*;

    /// The version 0 stands for a pending entry.
    fn published(versions: &BTreeMap<String, String>) -> ResourceSet {
        let entries = versions.iter().map(|(name, version)| {
            if version == "0" {
                return Resource::pending(CLUSTER, name.as_str()).unwrap();
            }
            let resource = Resource::builder(CLUSTER, name.as_str(), &b""[..]);
            resource.version(version.as_str()).build().unwrap()
        });
        ResourceSet::new(entries).unwrap()
    }

    /// All that a caller can see.
    fn observe(exceptions: &Exceptions) -> String {
        let listed = exceptions
            .iter()
            .map(|(name, stored)| (name, stored.claim(), stored.exception()));
        let found = ('a'..='h').map(|name| {
            exceptions
                .get(&Name::from(format!("{name}")))
                .map(Stored::exception)
        });
        format!(
            "{:?}",
            (
                Vec::from_iter(listed),
                Vec::from_iter(found),
                exceptions.is_empty()
            )
        )
    }

    #[test]
    fn claims_beside_a_set_behave_like_copied_claims() {
        for seed in 0..2_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut pairs = |last_name, max| {
                let pair = |_| {
                    (
                        format!("{}", random.char('a'..=last_name)),
                        format!("{}", random.u8(0..3)),
                    )
                };
                Vec::from_iter((0..seed % max).map(pair))
            };
            let set = published(&BTreeMap::from_iter(pairs('f', 7)));
            let claims = pairs('h', 6);
            let edits = pairs('h', 11);

            let bytes = Vec::from_iter(
                claims
                    .iter()
                    .cloned()
                    .map(|(name, version)| (name.into(), version.into())),
            );
            let is_repeated =
                |name: &String| claims.iter().filter(|claim| claim.0 == *name).count() > 1;
            let repeats_published = claims
                .iter()
                .any(|(name, _)| set.contains(name) && is_repeated(name));
            let beside = Exceptions::of_claims_beside(&bytes, &set);
            assert_eq!(beside.is_none(), repeats_published, "seed {seed}");
            let Some(mut beside) = beside else { continue };
            let mut copied = Exceptions::of_claims(
                claims
                    .into_iter()
                    .map(|(name, version)| (name.into(), version.into())),
            );
            assert_eq!(observe(&beside), observe(&copied), "seed {seed}");

            for (name, kind) in edits {
                for exceptions in [&mut beside, &mut copied] {
                    if kind == "0" {
                        exceptions.insert(Name::from(name.as_str()), Exception::Nothing);
                    } else {
                        exceptions.remove(&Name::from(name.as_str()));
                    }
                }
                assert_eq!(observe(&beside), observe(&copied), "seed {seed}");
            }
        }
    }

    #[test]
    fn only_the_claims_that_differ_are_copied_and_must_be_text() {
        let set = published(&BTreeMap::from(
            [("a", "1"), ("b", "2")].map(|(name, version)| (name.into(), version.into())),
        ));
        let beside = |name: &'static [u8], version: &'static [u8]| {
            let claims = [("a".into(), "1".into()), (name.into(), version.into())];
            Exceptions::of_claims_beside(&claims, &set).map(|exceptions| exceptions.own.len())
        };
        assert_eq!(beside(b"b", b"2"), Some(0));
        assert_eq!(beside(b"b", b"1"), Some(1));
        assert_eq!(beside(b"b", b"\xff"), None);
        assert_eq!(beside(b"\xff", b"1"), None);
    }
}
