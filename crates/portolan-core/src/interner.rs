//! Finds the value in use that equals a new one, and keeps none of them alive.

use std::hash::{BuildHasher, Hash};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use crate::internal::lock;

/// Several translations use an interner at the same time, so it has several locks.
const SHARDS: usize = 16;

type Shard<T> = HashTable<(u64, Weak<T>)>;

/// Weak pointers by the hash of their content.
pub(crate) struct Interner<T: ?Sized> {
    shards: [Mutex<Shard<T>>; SHARDS],
    hasher: RandomState,
}

impl<T: ?Sized> Interner<T> {
    pub(crate) fn hash(&self, content: impl Hash) -> u64 {
        self.hasher.hash_one(content)
    }

    pub(crate) fn get(&self, hash: u64, is_equal: impl Fn(&T) -> bool) -> Option<Arc<T>> {
        find(&self.shard(hash), hash, is_equal)
    }

    /// Returns the equal value if there is one. Otherwise adds `value`, and returns it.
    pub(crate) fn share(&self, hash: u64, value: &Arc<T>, is_equal: impl Fn(&T) -> bool) -> Arc<T> {
        let mut shard = self.shard(hash);
        if let Some(equal) = find(&shard, hash, is_equal) {
            return equal;
        }
        if shard.len() == shard.capacity() {
            shard.retain(|(_, weak)| weak.strong_count() > 0);
            // With room for as many again, the next sweep is paid for by the insertions before it.
            let live = shard.len();
            shard.shrink_to(2 * live, |(hash, _)| *hash);
            shard.reserve(live, |(hash, _)| *hash);
        }
        shard.insert_unique(hash, (hash, Arc::downgrade(value)), |(hash, _)| *hash);
        Arc::clone(value)
    }

    fn shard(&self, hash: u64) -> MutexGuard<'_, Shard<T>> {
        // The table itself uses the lowest and the highest bits.
        let shard = &self.shards[(hash >> 32) as usize % SHARDS];
        lock(shard)
    }
}

impl<T: ?Sized> Default for Interner<T> {
    fn default() -> Self {
        Self {
            shards: std::array::from_fn(|_| Mutex::new(HashTable::new())),
            hasher: RandomState::default(),
        }
    }
}

fn find<T: ?Sized>(shard: &Shard<T>, hash: u64, is_equal: impl Fn(&T) -> bool) -> Option<Arc<T>> {
    // Each upgrade writes to the value, which is a cache miss, so the result is the one that was compared.
    let mut found = None;
    shard.find(hash, |(own_hash, weak)| {
        if *own_hash == hash {
            found = weak.upgrade().filter(|value| is_equal(value));
        }
        found.is_some()
    });
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interner_does_not_grow_with_dropped_values() {
        let interner = Interner::default();
        for number in 0..5_000 {
            interner.share(interner.hash(number), &Arc::new(number), |known| {
                *known == number
            });
        }
        let shards = interner.shards.iter();
        let entries: usize = shards.map(|shard| lock(shard).len()).sum();
        assert!(entries < 10 * SHARDS, "{entries}");
    }
}
