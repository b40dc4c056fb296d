//! Stores equal resources and equal sets once.

use std::fmt;
use std::hash::{BuildHasher, Hash};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use crate::internal::lock;
use crate::{resource, resource_set};

/// Several translations use the pool at the same time, so it has several locks.
const SHARDS: usize = 16;

/// The resources and sets that are in use. Builders with the same pool share equal ones, and with them their encodings,
/// references and validation results. The pool keeps none of them alive.
#[derive(Default)]
pub struct Pool {
    pub(crate) resources: Interner<resource::Inner>,
    pub(crate) sets: Interner<resource_set::Inner>,
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}

type Shard<T> = HashTable<(u64, Weak<T>)>;

/// Weak pointers by the hash of their content.
pub(crate) struct Interner<T> {
    shards: [Mutex<Shard<T>>; SHARDS],
    hasher: RandomState,
}

impl<T> Interner<T> {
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

impl<T> Default for Interner<T> {
    fn default() -> Self {
        Self {
            shards: std::array::from_fn(|_| Mutex::new(HashTable::new())),
            hasher: RandomState::default(),
        }
    }
}

fn find<T>(shard: &Shard<T>, hash: u64, is_equal: impl Fn(&T) -> bool) -> Option<Arc<T>> {
    let is_match = |(own, weak): &(u64, Weak<T>)| {
        *own == hash && weak.upgrade().is_some_and(|value| is_equal(&value))
    };
    shard.find(hash, is_match)?.1.upgrade()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::well_known::{CLUSTER, LISTENER};
    use crate::{Resource, ResourceBuilder, Snapshot};

    fn snapshot(pool: &Arc<Pool>, resources: &[ResourceBuilder]) -> Snapshot {
        let mut out = Snapshot::builder().with_pool(pool);
        for resource in resources {
            out.insert(resource.clone()).unwrap();
        }
        out.build()
    }

    fn cluster(name: &str) -> ResourceBuilder {
        Resource::builder(CLUSTER, name, &b"1"[..])
    }

    #[test]
    fn snapshots_share_equal_resources_and_equal_sets() {
        let pool = Arc::default();
        let both = [cluster("a"), cluster("b")];
        let snapshots = [&both[..], &both, &both[..1]].map(|some| snapshot(&pool, some));
        let [first, equal, other] = snapshots.each_ref().map(|s| s.set(&CLUSTER).unwrap());
        assert_eq!(first.id(), equal.id());
        assert_ne!(first.id(), other.id());
        assert!((first.get("a").unwrap()).is_same_value(other.get("a").unwrap()));
    }

    #[test]
    fn another_type_or_ttl_is_not_shared() {
        let pool = Arc::default();
        let _plain = snapshot(&pool, &[cluster("a")]);
        let listeners = snapshot(&pool, &[Resource::builder(LISTENER, "a", &b"1"[..])]);
        let listener = listeners.lookup(&LISTENER, "a").present().unwrap();
        assert_eq!(*listener.type_url(), LISTENER);
        let ttls = [1, 2].map(Duration::from_secs);
        let timed = ttls.map(|ttl| snapshot(&pool, &[cluster("a").ttl(ttl)]));
        let found = timed.map(|s| s.lookup(&CLUSTER, "a").present().unwrap().ttl().unwrap());
        assert_eq!(found, ttls);
    }

    #[test]
    fn the_pool_does_not_grow_with_dropped_values() {
        let pool = Arc::<Pool>::default();
        for number in 0..5_000 {
            snapshot(&pool, &[cluster(&number.to_string())]);
        }
        let shards = pool.resources.shards.iter();
        let entries: usize = shards.map(|shard| shard.lock().unwrap().len()).sum();
        assert!(entries < 10 * SHARDS, "{entries}");
    }
}
