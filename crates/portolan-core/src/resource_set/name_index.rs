//! Recognizes a request for all names of a set, like Envoy's request for endpoints, without sorting or copying the names.

use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use super::ResourceSet;
use crate::{Name, Resource};

/// Up to this number of entries, a binary search finds a name fast enough. An index would cost each sidecar's group its memory.
const MAX_WITHOUT_INDEX: usize = 256;

/// The names of a set's [entries](ResourceSet::entries). Versions of the set with the same names share the index.
pub(super) struct NameIndex {
    sorted: Arc<[Name]>,
    /// A copy of all names. The originals are scattered, so each comparison would wait for the memory.
    text: Vec<u8>,
    /// The start of each name in `text`, and the end of the last one.
    bounds: Vec<usize>,
    positions: HashTable<usize>,
    /// Clients can choose the names of an on-demand set, so the seed is random.
    hasher: RandomState,
    has_url: bool,
}

impl NameIndex {
    fn of(set: &ResourceSet) -> Self {
        let sorted: Arc<[Name]> = set.entries().map(Resource::name).cloned().collect();
        let hasher = RandomState::default();
        let hash = |at: &usize| hasher.hash_one(sorted[*at].as_bytes());
        let mut text = Vec::with_capacity(sorted.iter().map(|name| name.len()).sum());
        let mut bounds = vec![0; sorted.len() + 1];
        let mut positions = HashTable::with_capacity(sorted.len());
        for (at, name) in sorted.iter().enumerate() {
            text.extend_from_slice(name.as_bytes());
            bounds[at + 1] = text.len();
            positions.insert_unique(hash(&at), at, hash);
        }
        Self {
            has_url: sorted.iter().any(Name::is_url),
            sorted,
            text,
            bounds,
            positions,
            hasher,
        }
    }

    fn position(&self, name: &[u8]) -> Option<usize> {
        let is_equal = |&at: &usize| self.text[self.bounds[at]..self.bounds[at + 1]] == *name;
        let found = self.positions.find(self.hasher.hash_one(name), is_equal);
        found.copied()
    }
}

/// The two ways to find the position of a name.
enum Positions<'a> {
    Indexed(&'a NameIndex),
    Sorted(Vec<&'a Name>),
}

impl Positions<'_> {
    fn has_url(&self) -> bool {
        match self {
            Self::Indexed(index) => index.has_url,
            Self::Sorted(names) => names.iter().any(|name| name.is_url()),
        }
    }

    fn of(&self, name: &[u8]) -> Option<usize> {
        match self {
            Self::Indexed(index) => index.position(name),
            Self::Sorted(names) => names.binary_search_by(|own| own.as_bytes().cmp(name)).ok(),
        }
    }
}

#[doc(hidden)]
impl ResourceSet {
    /// The sorted names of all [entries](Self::entries), if `names` contains each of them once, in any order, and no other
    /// name. Returns `None` if a name is in [URL form](Name::is_url), because such a name has several spellings.
    ///
    /// Costs O(names). The first call with the right number of names builds an index, with a copy of each name and about
    /// 40 further bytes. Later versions of the set share the index until a name is added or removed.
    #[must_use]
    pub fn names_if_exactly(&self, names: &[impl AsRef<[u8]>]) -> Option<Arc<[Name]>> {
        if names.len() != self.entries_len() {
            return None;
        }
        let index = self.name_index();
        let mut is_seen = vec![false; names.len()];
        let mut is_new = |at: usize| !std::mem::replace(&mut is_seen[at], true);
        let is_found = |name: &_| index.position(AsRef::as_ref(name)).is_some_and(&mut is_new);
        (!index.has_url && names.iter().all(is_found)).then(|| Arc::clone(&index.sorted))
    }

    /// Returns a function that finds the position of a name among the [entries](Self::entries), or `None` if the set has a
    /// name in URL form. For a large set it uses the index of [`names_if_exactly`](Self::names_if_exactly), and costs O(1).
    #[must_use]
    pub fn positions(&self) -> Option<impl Fn(&[u8]) -> Option<usize>> {
        let has_index = self.0.name_index.get().is_some();
        let positions = if has_index || self.entries_len() > MAX_WITHOUT_INDEX {
            Positions::Indexed(self.name_index())
        } else {
            let mut sorted = Vec::with_capacity(self.entries_len());
            sorted.extend(self.entries().map(Resource::name));
            Positions::Sorted(sorted)
        };
        if positions.has_url() {
            return None;
        }
        Some(move |name: &[u8]| positions.of(name))
    }

    fn name_index(&self) -> &NameIndex {
        let index = &self.0.name_index;
        index.get_or_init(|| Arc::new(NameIndex::of(self)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::well_known::ENDPOINT;

    fn resource(name: &str, body: u8) -> Resource {
        let builder = Resource::builder(ENDPOINT, name, vec![body]);
        builder.build().unwrap()
    }

    fn set(names: &[&str]) -> ResourceSet {
        ResourceSet::new(names.iter().map(|name| resource(name, 0))).unwrap()
    }

    fn with(set: &ResourceSet, entries: impl IntoIterator<Item = Resource>) -> ResourceSet {
        let mut edit = set.edit();
        for entry in entries {
            edit.upsert(entry);
        }
        edit.finish()
    }

    #[test]
    fn only_a_list_with_each_name_once_matches() {
        let set = set(&["a", "b", "c"]);
        let sorted = set.names_if_exactly(&["c", "a", "b"]).unwrap();
        assert_eq!(*sorted, ["a", "b", "c"].map(Name::from));
        for names in ["a b", "a b b", "a b d", "a b c c", "a b c d"] {
            let names = Vec::from_iter(names.split(' '));
            assert_eq!(set.names_if_exactly(&names), None, "{names:?}");
        }
    }

    #[test]
    fn a_set_with_a_url_never_matches() {
        let names = [
            "a",
            "xdstp://a/envoy.config.endpoint.v3.ClusterLoadAssignment/b",
        ];
        assert_eq!(set(&names).names_if_exactly(&names), None);
    }

    #[test]
    fn versions_with_the_same_names_share_the_index() {
        let (old, names) = (set(&["a", "b"]), ["a", "b"]);
        let sorted = old.names_if_exactly(&names).unwrap();
        let new = with(&old, [resource("a", 1)]);
        assert!(Arc::ptr_eq(&new.names_if_exactly(&names).unwrap(), &sorted));
    }

    #[test]
    fn a_version_with_as_many_other_names_has_its_own_index() {
        let pending = |name| Resource::pending(ENDPOINT, name).unwrap();
        let old = with(&set(&["a", "b"]), [pending("c")]);
        assert!(old.names_if_exactly(&["a", "b"]).is_some());
        let mut renamed = old.edit();
        renamed.remove("b");
        renamed.upsert(resource("d", 0));
        let resolved = with(&old, [pending("b"), resource("c", 0)]);
        for (new, added) in [(renamed.finish(), "d"), (resolved, "c")] {
            assert_eq!(new.names_if_exactly(&["a", "b"]), None);
            assert!(new.names_if_exactly(&["a", added]).is_some());
        }
    }

    #[test]
    fn a_small_set_finds_the_positions_of_its_index_without_building_it() {
        let pending = Resource::pending(ENDPOINT, "b").unwrap();
        let set = with(&set(&["a", "c", "d"]), [pending]);
        let find_all = || {
            let position_of = set.positions().unwrap();
            ["a", "b", "c", "d", "e"].map(|name| position_of(name.as_bytes()))
        };
        let without_index = find_all();
        assert!(set.0.name_index.get().is_none());
        set.name_index();
        assert_eq!(without_index, find_all());
        assert_eq!(without_index, [Some(0), None, Some(1), Some(2), None]);
    }
}
