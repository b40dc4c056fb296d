//! The publication that added each resource name of a part.
//!
//! A status waits for the [referrers](super::referrers) of a name only as of that publication. With one age for the whole part, a new
//! or removed name would make it wait for the referrers of all others, and so for another tenant's warming cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::{Generation, Resource};

use crate::tracked::{Key, key_of};

/// An age is `None` until its name is published.
#[derive(Clone, Default)]
pub(crate) struct KeyAges {
    /// The first publication of the part. It is the age of each name that `added` lacks.
    first: Option<Generation>,
    /// The names that the part has gained since. Most parts never gain one, and need no allocation.
    added: Option<Arc<BTreeMap<Key, Option<Generation>>>>,
}

impl KeyAges {
    /// The ages after the part has replaced its `old` resources with `new` ones.
    pub(crate) fn after_edit(&self, old: &[Resource], new: &[Resource]) -> Self {
        let has_same_keys = old.iter().map(key_of).eq(new.iter().map(key_of));
        if has_same_keys || self.first.is_none() {
            return self.clone();
        }
        let old_keys = BTreeSet::from_iter(old.iter().map(key_of));
        let mut added = BTreeMap::new();
        for key in new.iter().map(key_of) {
            let age = self.of(&key).filter(|_| old_keys.contains(&key));
            if age != self.first {
                added.insert(key, age);
            }
        }
        Self {
            first: self.first,
            added: (!added.is_empty()).then(|| Arc::new(added)),
        }
    }

    /// Notes that this publication has all of the part's resources.
    pub(crate) fn published(&mut self, generation: Generation) {
        self.first.get_or_insert(generation);
        if let Some(added) = &mut self.added {
            for age in Arc::make_mut(added).values_mut() {
                age.get_or_insert(generation);
            }
        }
    }

    pub(crate) fn of(&self, key: &Key) -> Option<Generation> {
        let added = self.added.as_ref().and_then(|added| added.get(key));
        added.copied().unwrap_or(self.first)
    }
}
