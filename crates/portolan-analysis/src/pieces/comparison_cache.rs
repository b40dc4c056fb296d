//! Stores the results about one change. Each stream asks the same questions in each plan of a transition, so streams share them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};

use portolan_core::internal::{ValueId, lock};
use portolan_core::{Diff, Name, References, TypeUrl};

use super::alike::Effects;
use super::{DECIDING, DrainingUses, MovingHosts, Piece, Pieces};

/// The results so far. They contain no resource of the two snapshots, and so keep no version alive.
#[derive(Default)]
pub(super) struct ComparisonCache {
    pub(super) draining_uses: Memo<(), DrainingUses>,
    pub(super) effects: Memo<(), Effects>,
    pub(super) moving_hosts: Memo<(), BTreeMap<(TypeUrl, Name), MovingHosts>>,
    pub(super) reused_assignments: Memo<(), BTreeSet<Name>>,
    pub(super) old_users: Memo<Piece, BTreeSet<Piece>>,
    pub(super) units: Memo<UnitsKey, Vec<Vec<Piece>>>,
}

/// The changed resources, and those of their types that collide.
type UnitsKey = (Vec<Piece>, BTreeSet<TypeUrl>);

/// The results of one function, by its argument.
pub(super) struct Memo<K, V>(Mutex<BTreeMap<K, Arc<V>>>);

impl<K: Clone + Ord, V> Memo<K, V> {
    pub(super) fn get(&self, key: &K, find: impl FnOnce() -> V) -> Arc<V> {
        if let Some(known) = lock(&self.0).get(key) {
            return Arc::clone(known);
        }
        // The search calls the user's reader, so it must hold no lock.
        let found = Arc::new(find());
        Arc::clone(lock(&self.0).entry(key.clone()).or_insert(found))
    }
}

impl<K, V> Default for Memo<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

/// All inputs of the results. `Rules` is not among them, because only `Pieces::shared` shares results, and it has fixed rules.
struct Inputs {
    /// The sets of both snapshots. Endpoints count too, because they can lead to an internal listener.
    sets: [Vec<(TypeUrl, ValueId)>; 2],
    /// Two servers with one cache can read a member differently. No other reader gets this address while the weak pointer exists.
    reader: Weak<dyn References>,
}

impl PartialEq for Inputs {
    fn eq(&self, other: &Self) -> bool {
        self.sets == other.sets && self.reader.ptr_eq(&other.reader)
    }
}

impl Pieces<'_> {
    pub(super) fn comparison_cache(&self) -> &ComparisonCache {
        self.comparison_cache.get_or_init(|| {
            let Some(reader) = &self.shared_reader else {
                return Arc::default();
            };
            let Some(diff) = self.first_deciding_diff() else {
                return Arc::default();
            };
            let sets = self.sides.map(|snapshot| {
                Vec::from_iter(snapshot.sets().map(|(url, set)| (url.clone(), set.id())))
            });
            let reader = Arc::downgrade(reader);
            diff.stored(Inputs { sets, reader }, ComparisonCache::default)
        })
    }

    fn first_deciding_diff(&self) -> Option<Arc<Diff>> {
        let mut diffs = DECIDING.iter().map(|url| self.diff(url));
        diffs.find(|diff| !diff.is_empty())
    }
}
