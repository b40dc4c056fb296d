use super::Snapshot;
use crate::{ResourceSet, TypeUrl};

impl Snapshot {
    /// Calls `holds` for each type whose set differs from the one in `former`, with the type and the old and new set.
    /// Returns whether all calls returned `true`, and stops at the first `false`. Skips types that only one of the
    /// snapshots contains. Unchanged types only cost a comparison of ids, because each stream calls this at every
    /// publication.
    #[doc(hidden)]
    pub fn all_changed_sets<'a>(
        &'a self,
        former: &'a Self,
        mut holds: impl FnMut(&'a TypeUrl, &'a ResourceSet, &'a ResourceSet) -> bool,
    ) -> bool {
        let (before, after) = (&*former.0.types, &*self.0.types);
        // Usually both contain the same types.
        let mut aligned = 0;
        for (old, new) in before.iter().zip(after) {
            // Sets of different types have different ids, except for the empty set.
            if old.set.id() != new.set.id() {
                if old.url != new.url {
                    break;
                }
                if !holds(&new.url, &old.set, &new.set) {
                    return false;
                }
            }
            aligned += 1;
        }
        let all = aligned == before.len() && aligned == after.len();
        all || self.all_changed_from(aligned, former, holds)
    }

    /// Does the same for the types after the first `aligned` ones.
    #[cold]
    fn all_changed_from<'a>(
        &'a self,
        aligned: usize,
        former: &'a Self,
        mut holds: impl FnMut(&'a TypeUrl, &'a ResourceSet, &'a ResourceSet) -> bool,
    ) -> bool {
        let mut all = |url: &'a TypeUrl| match (former.set(url), self.set(url)) {
            (Some(old), Some(new)) => old.id() == new.id() || holds(url, old, new),
            _ => true,
        };
        let mut here = self.0.types[aligned..].iter();
        let removed = former.0.types[aligned..].iter();
        let mut removed = removed.filter(|old| self.entry(&old.url).is_none());
        here.all(|new| all(&new.url)) && removed.all(|old| all(&old.url))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Resource;
    use crate::well_known::{CLUSTER, LISTENER, ROUTE, SECRET};

    fn put(builder: &mut crate::SnapshotBuilder, url: TypeUrl, name: &str) {
        let resource = Resource::builder(url, name, &b"1"[..]);
        builder.upsert(resource).unwrap();
    }

    fn changed(new: &Snapshot, old: &Snapshot) -> Vec<(TypeUrl, usize, usize)> {
        let mut changed = Vec::new();
        let all = new.all_changed_sets(old, |url, old, new| {
            changed.push((url.clone(), old.len(), new.len()));
            true
        });
        assert!(all);
        changed
    }

    #[test]
    fn only_types_with_changed_sets_are_visited() {
        let mut builder = Snapshot::builder();
        put(&mut builder, CLUSTER, "a");
        put(&mut builder, SECRET, "s");
        let old = builder.build();
        let mut edit = old.edit();
        put(&mut edit, CLUSTER, "b");
        put(&mut edit, ROUTE, "r");
        let new = edit.build();
        let mut there = vec![(CLUSTER, 1, 2), (ROUTE, 0, 1)];
        there.sort();
        assert_eq!(changed(&new, &old), there);
        let mut back = vec![(CLUSTER, 2, 1), (ROUTE, 1, 0)];
        back.sort();
        assert_eq!(changed(&old, &new), back);
        assert_eq!(changed(&new, &new), []);
    }

    #[test]
    fn the_result_is_false_if_one_call_returns_false() {
        let mut builder = Snapshot::builder();
        put(&mut builder, CLUSTER, "a");
        let old = builder.build();
        let mut edit = old.edit();
        put(&mut edit, CLUSTER, "b");
        put(&mut edit, ROUTE, "r");
        let new = edit.build();
        for (new, old) in [(&new, &old), (&old, &new)] {
            for refused in [CLUSTER, ROUTE] {
                assert!(!new.all_changed_sets(old, |url, _, _| *url != refused));
            }
            assert!(new.all_changed_sets(old, |url, _, _| *url != SECRET));
        }
    }

    #[test]
    fn types_that_one_snapshot_does_not_contain_are_skipped() {
        let mut builder = Snapshot::builder();
        builder.cover_only([CLUSTER]);
        put(&mut builder, CLUSTER, "a");
        let less = builder.build();
        let mut builder = Snapshot::builder();
        put(&mut builder, LISTENER, "l");
        let all = builder.build();
        assert_eq!(changed(&all, &less), [(CLUSTER, 1, 0)]);
        assert_eq!(changed(&less, &all), [(CLUSTER, 0, 1)]);
    }
}
