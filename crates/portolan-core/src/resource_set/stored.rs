//! Lets streams share the results that other crates derive from the difference of two sets.
//!
//! A result lives as long as its [`Diff`]: until the newer set is replaced, and no response of it is in flight.

use std::any::Any;
use std::sync::{Arc, Mutex};

use super::Diff;
use crate::internal::lock;

/// The most results of one difference. A transition has few kinds of results, and its streams are at most a few steps apart.
const MAX_RESULTS: usize = 10;

/// Pairs of a key and its result, the last used one first.
#[derive(Default)]
pub(super) struct StoredResults(Mutex<Vec<Box<dyn Any + Send>>>);

impl Diff {
    /// Returns the result of this type that an earlier call stored for an equal key, or else computes and stores it.
    ///
    /// The key must cover all inputs other than the two sets and the stored facts of their resources. Neither the key nor the result
    /// may contain a resource, a set or a snapshot, because each version would then keep an older one alive.
    #[doc(hidden)]
    pub fn stored<K, V>(&self, key: K, compute: impl FnOnce() -> V) -> Arc<V>
    where
        K: PartialEq + Send + 'static,
        V: Send + Sync + 'static,
    {
        if self.is_empty() {
            // All sets have the same value as the difference from themselves.
            return Arc::new(compute());
        }
        if let Some(known) = find(&mut lock(&self.results.0), &key) {
            return known;
        }
        // Computed outside the lock, like the difference itself.
        let computed = Arc::new(compute());
        let mut results = lock(&self.results.0);
        if let Some(first) = find(&mut results, &key) {
            return first;
        }
        results.truncate(MAX_RESULTS - 1);
        results.insert(0, Box::new((key, Arc::clone(&computed))));
        computed
    }
}

fn find<K: PartialEq + 'static, V: 'static>(
    results: &mut [Box<dyn Any + Send>],
    key: &K,
) -> Option<Arc<V>> {
    for position in 0..results.len() {
        if let Some((known, result)) = results[position].downcast_ref::<(K, Arc<V>)>()
            && known == key
        {
            let result = Arc::clone(result);
            results[..=position].rotate_right(1);
            return Some(result);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::well_known::ROUTE;
    use crate::{Resource, ResourceSet};

    fn set(body: &'static str) -> ResourceSet {
        ResourceSet::new([Resource::builder(ROUTE, "main", body).build().unwrap()]).unwrap()
    }

    #[test]
    fn a_result_is_shared_only_for_the_same_sets_key_and_type() {
        let [old, other, new] = ["1", "2", "3"].map(set);
        assert_eq!(*new.diff_from(&old).stored('a', || 1), 1);
        assert_eq!(*new.diff_from(&old).stored('b', || 2), 2);
        assert_eq!(*new.diff_from(&old).stored('a', || "text"), "text");
        assert_eq!(*new.diff_from(&other).stored('a', || 3), 3);
        assert_eq!(*new.diff_from(&old).stored('a', || 4), 1);
        assert_eq!(*new.diff_from(&new).stored('a', || 5), 5);
        assert_eq!(*old.diff_from(&old).stored('a', || 6), 6);
    }

    #[test]
    fn results_are_freed_above_the_limit_and_when_their_set_is_replaced() {
        let [old, new, next] = ["1", "2", "3"].map(set);
        let store = |key| Arc::downgrade(&new.diff_from(&old).stored(key, || key));
        let results = Vec::from_iter((0..=MAX_RESULTS).map(store));
        assert_eq!(results[0].strong_count(), 0);
        assert_eq!(results[1].strong_count(), 1);
        new.release_encodings(&next);
        assert_eq!(results[1].strong_count(), 0);
    }
}
