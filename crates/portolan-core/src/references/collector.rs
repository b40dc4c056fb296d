//! Collects the references of one body without an allocation for each.
//!
//! A change of a timeout gives each sidecar of a mesh a new route configuration, with the references of the previous one. So the
//! collector borrows the names from the body, and writes all paths into one text. It copies them only if no resource has the list yet.

use std::borrow::Cow;
use std::hash::BuildHasher;
use std::ops::Range;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use super::list::{BorrowedReference, MIN_SHARED, Path, ReferenceList};
use super::{Facts, SourceId, Strength};
use crate::{Name, TypeUrl};

/// The length of `virtual_hosts[100].routes[0].route.cluster`, with some room.
const USUAL_PATH_LEN: usize = 48;

/// The references of a body, in the order of their first appearance.
///
/// Several references to one name through the same `ConfigSource` count as one. The strongest gives the path, and of equally strong
/// ones the first.
#[derive(Debug)]
pub struct ReferenceCollector<'a> {
    entries: Vec<CollectedReference<'a>>,
    /// The indices of `entries`, by the hashes of their names.
    indices: HashTable<usize>,
    /// Tenants can choose the names, so the seed is random.
    hasher: RandomState,
    /// The paths of the entries, one after the other.
    paths: String,
}

/// A [`Reference`](crate::Reference) as a reader finds it in a body.
#[derive(Clone, Debug)]
#[expect(clippy::exhaustive_structs, reason = "only our reader builds it")]
#[expect(missing_docs, reason = "`Reference` describes the fields")]
pub struct FoundReference<'a> {
    pub target: &'a TypeUrl,
    pub name: Cow<'a, str>,
    pub strength: Strength,
    pub own_stream: bool,
    pub mirror: bool,
    pub zero_weight: bool,
    pub source: Option<SourceId>,
}

/// The result of the function that writes a path.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::exhaustive_enums, reason = "only our reader builds it")]
pub enum WrittenPath {
    /// The function has appended the path to the text.
    Appended,
    /// The path is a constant, which a resource stores without a copy.
    Constant(&'static str),
}

#[derive(Debug)]
struct CollectedReference<'a> {
    found: FoundReference<'a>,
    name_hash: u64,
    path: StoredPath,
}

#[derive(Debug)]
enum StoredPath {
    InText(Range<usize>),
    Constant(&'static str),
}

impl<'a> ReferenceCollector<'a> {
    /// Creates a collector with room for this number of references.
    #[must_use]
    pub fn with_capacity(references: usize) -> Self {
        Self {
            entries: Vec::with_capacity(references),
            indices: HashTable::with_capacity(references),
            hasher: RandomState::default(),
            paths: String::with_capacity(references * USUAL_PATH_LEN),
        }
    }

    /// Adds a reference. Calls `write_path` only if the reference is new, or stronger than the earlier one.
    #[inline]
    pub fn add(
        &mut self,
        found: FoundReference<'a>,
        write_path: impl FnOnce(&mut String) -> WrittenPath,
    ) {
        let name_hash = self.hasher.hash_one(&*found.name);
        let is_same = |index: &usize| self.entries[*index].found.has_same_target(&found);
        let earlier = self.indices.find(name_hash, is_same).copied();
        if let Some(index) = earlier
            && !found.is_stronger_than(&self.entries[index].found)
        {
            return;
        }

        let start = self.paths.len();
        let path = match write_path(&mut self.paths) {
            WrittenPath::Appended => StoredPath::InText(start..self.paths.len()),
            WrittenPath::Constant(path) => StoredPath::Constant(path),
        };
        let entry = CollectedReference {
            found,
            name_hash,
            path,
        };
        if let Some(index) = earlier {
            self.entries[index] = entry;
            return;
        }
        let index = self.entries.len();
        self.entries.push(entry);
        self.indices
            .insert_unique(name_hash, index, |index| self.entries[*index].name_hash);
    }

    /// The number of references so far.
    #[must_use]
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// Removes the references that were added since the collector had this [`count`](Self::count).
    pub fn truncate(&mut self, count: usize) {
        for (index, entry) in self.entries.iter().enumerate().skip(count) {
            let is_own = |known: &usize| *known == index;
            if let Ok(known) = self.indices.find_entry(entry.name_hash, is_own) {
                known.remove();
            }
        }
        self.entries.truncate(count);
    }

    /// Returns facts with these references, and the defaults otherwise.
    #[must_use]
    pub fn into_facts(mut self) -> Facts {
        for entry in &mut self.entries {
            if let Cow::Owned(canonical) = Name::canonical(&entry.found.name) {
                entry.found.name = Cow::Owned(canonical);
            }
        }
        let references = if self.entries.len() < MIN_SHARED {
            self.own_list()
        } else {
            let borrowed = self.entries.iter().map(|entry| entry.borrow(&self.paths));
            ReferenceList::find_or_share(&Vec::from_iter(borrowed))
        };
        Facts {
            references,
            ..Facts::default()
        }
    }

    fn own_list(&self) -> ReferenceList {
        let mut references = Vec::with_capacity(self.entries.len());
        for entry in &self.entries {
            let borrowed = entry.borrow(&self.paths);
            let path = match entry.path {
                StoredPath::InText(_) => Cow::Owned(borrowed.path.to_owned()),
                StoredPath::Constant(path) => Cow::Borrowed(path),
            };
            references.push(borrowed.with_texts(Name::verbatim(borrowed.name), Path::Own(path)));
        }
        ReferenceList::Own(references.into())
    }
}

impl FoundReference<'_> {
    fn has_same_target(&self, other: &Self) -> bool {
        self.name == other.name && self.target == other.target && self.source == other.source
    }

    /// A hard reference is stronger than a soft one. Of two with the same strength, that of a mirror is the weaker one,
    /// and after it that with the weight 0.
    fn is_stronger_than(&self, other: &Self) -> bool {
        if self.strength != other.strength {
            return self.strength > other.strength;
        }
        if self.mirror != other.mirror {
            return other.mirror;
        }
        let are_needed = self.strength == Strength::Hard && !self.mirror;
        are_needed && other.zero_weight && !self.zero_weight
    }
}

impl CollectedReference<'_> {
    fn borrow<'e>(&'e self, paths: &'e str) -> BorrowedReference<'e> {
        let path = match &self.path {
            StoredPath::InText(range) => &paths[range.clone()],
            StoredPath::Constant(path) => path,
        };
        BorrowedReference {
            target: self.found.target,
            name: &self.found.name,
            path,
            strength: self.found.strength,
            own_stream: self.found.own_stream,
            mirror: self.found.mirror,
            zero_weight: self.found.zero_weight,
            source: self.found.source,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::Reference;
    use crate::well_known::{CLUSTER, SECRET};

    static TARGETS: [TypeUrl; 2] = [CLUSTER, SECRET];

    /// Collects owned references, with a map of their names.
    #[derive(Default)]
    struct Oracle {
        found: Vec<Reference>,
        indices: BTreeMap<(String, TypeUrl, Option<SourceId>), usize>,
    }

    impl Oracle {
        fn add(&mut self, found: &FoundReference<'_>, path: &str) {
            let mut reference = Reference::new(found.target, &*found.name, path.to_owned())
                .with_strength(found.strength)
                .with_mirror(found.mirror)
                .with_zero_weight(found.zero_weight)
                .with_own_stream(found.own_stream);
            if let Some(source) = found.source {
                reference = reference.with_source(source);
            }
            let key = (found.name.to_string(), found.target.clone(), found.source);
            let index = *self.indices.entry(key).or_insert(self.found.len());
            let Some(earlier) = self.found.get_mut(index) else {
                return self.found.push(reference);
            };
            let rank = |reference: &Reference| {
                let is_direct = !reference.is_mirror();
                (reference.strength(), is_direct, reference.gets_requests())
            };
            if rank(&reference) > rank(earlier) {
                *earlier = reference;
            }
        }

        fn truncate(&mut self, count: usize) {
            self.found.truncate(count);
            self.indices.retain(|_, index| *index < count);
        }
    }

    fn found_reference() -> impl Strategy<Value = FoundReference<'static>> {
        let name = "[a-h]|xdstp://a/T/x\\?[ab]=1&[ab]=2";
        (name, 0..2_usize, any::<[bool; 5]>()).prop_map(|(name, target, flags)| {
            let [is_hard, own_stream, mirror, zero_weight, has_source] = flags;
            FoundReference {
                target: &TARGETS[target],
                name: name.into(),
                strength: [Strength::Soft, Strength::Hard][usize::from(is_hard)],
                own_stream,
                mirror,
                zero_weight,
                source: has_source.then(|| SourceId::of(b"ads")),
            }
        })
    }

    proptest! {
        #[test]
        fn the_collector_finds_the_same_references_as_a_map_of_owned_ones(
            steps in prop::collection::vec((found_reference(), 0..20_usize), 0..80),
        ) {
            let mut collector = ReferenceCollector::with_capacity(0);
            let mut oracle = Oracle::default();
            for (position, (found, choice)) in steps.into_iter().enumerate() {
                if choice == 0 {
                    let count = collector.count().saturating_sub(3);
                    collector.truncate(count);
                    oracle.truncate(count);
                } else if choice == 1 {
                    oracle.add(&found, "name");
                    collector.add(found, |_| WrittenPath::Constant("name"));
                } else {
                    let path = format!("hosts[{position}]");
                    oracle.add(&found, &path);
                    collector.add(found, |paths| {
                        paths.push_str(&path);
                        WrittenPath::Appended
                    });
                }
            }
            let facts = collector.into_facts();
            prop_assert_eq!(facts.references(), oracle.found);
        }
    }

    #[test]
    fn equal_long_lists_are_one_list() {
        let collect = || {
            let mut collector = ReferenceCollector::with_capacity(0);
            for number in 0..MIN_SHARED {
                let found = FoundReference {
                    target: &TARGETS[0],
                    name: format!("cluster-{number}").into(),
                    strength: Strength::Hard,
                    own_stream: false,
                    mirror: false,
                    zero_weight: false,
                    source: None,
                };
                collector.add(found, |_| WrittenPath::Constant("cluster"));
            }
            collector.into_facts()
        };
        let first = collect();
        assert!(std::ptr::eq(first.references(), collect().references()));
    }
}
