use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};

use portolan_core::internal::{ValueId, lock};
use portolan_core::{Name, Resource, ResourceSet, TypeUrl};

use super::clashes::{ClashSet, Sides};
use super::memo::Memo;
use super::table::Parts;

/// Number of merged sets that a union keeps if no stream uses them.
const KEPT: usize = 4;

/// Merges the sets of several parts. For each name, the first part with an entry takes precedence.
///
/// Streams that see the same sets of the parts share one merged set, including its encoded chunks and differences. A
/// merged set is computed from an earlier one, so the cost depends only on the changes.
#[derive(Debug)]
pub(super) struct Union {
    /// The indices of the parts, in order of precedence.
    parts: Box<[usize]>,
    merged: Memo<Box<[ValueId]>, Merged>,
}

/// A merged set with the sets that it was made from.
#[derive(Debug)]
pub(super) struct Merged {
    inputs: Box<[ResourceSet]>,
    set: ResourceSet,
    clashes: Arc<ClashSet>,
}

impl Union {
    pub(super) fn of(parts: &[usize]) -> Self {
        Self {
            parts: parts.into(),
            merged: Memo::keeping(KEPT),
        }
    }

    /// Merges `inputs`, which contains one set per part. `previous` is the caller's previous merged set.
    pub(super) fn merge(
        &self,
        inputs: Vec<ResourceSet>,
        previous: Option<&Arc<Merged>>,
    ) -> Arc<Merged> {
        let key: Box<[_]> = inputs.iter().map(ResourceSet::id).collect();
        if let Some(known) = self.merged.get(&key) {
            return known;
        }
        // Computed outside the lock. If two streams compute it at the same time, both use the first result.
        // If only one part has entries, its set is the result, however far the stream is behind.
        let has_entries = |set: &&ResourceSet| set.entries_len() > 0 || set.has_pending();
        let nearest = match inputs.iter().filter(has_entries).count() {
            0 | 1 => None,
            _ => previous.cloned().or_else(|| self.nearest(&inputs)),
        };
        let merged = match nearest {
            Some(nearest) => nearest.follow(inputs.into(), &self.parts),
            None => Merged::of(inputs.into(), &self.parts),
        };
        self.merged.put(&key, Arc::new(merged))
    }

    /// The merged set that shares most entries with `inputs`, for a stream without a previous one. `None` if all inputs
    /// are new.
    fn nearest(&self, inputs: &[ResourceSet]) -> Option<Arc<Merged>> {
        let shared = |merged: &Merged| -> usize {
            let pairs = merged.inputs.iter().zip(inputs);
            let same = pairs.filter(|(old, new)| old.id() == new.id());
            // An empty set can be the same for all inputs, so it does not count as common content.
            same.map(|(set, _)| set.entries_len()).sum()
        };
        let known = self.merged.values().into_iter();
        let known = known.filter(|merged| shared(merged) > 0);
        // `max_by_key` returns the last maximum, and the most recently used sets come first.
        known.rev().max_by_key(|merged| shared(merged))
    }
}

impl Merged {
    pub(super) fn set(&self) -> &ResourceSet {
        &self.set
    }

    pub(super) fn clashes(&self) -> &Arc<ClashSet> {
        &self.clashes
    }

    /// Merges without an earlier result: adds the other sets to the largest one. Costs O(entries of the other sets).
    fn of(inputs: Box<[ResourceSet]>, parts: &[usize]) -> Self {
        let largest = (0..inputs.len()).max_by_key(|at| inputs[*at].entries_len());
        let largest = largest.unwrap_or_default();
        let others = inputs.iter().enumerate().filter(|(at, _)| *at != largest);
        let names: BTreeSet<_> = others
            .flat_map(|(_, set)| set.entries().map(Resource::name).chain(set.pending()))
            .collect();
        let set = inputs[largest].clone();
        let clashes = Arc::default();
        let (set, clashes) = change(&set, &clashes, names, &inputs, parts);
        Self {
            inputs,
            set,
            clashes,
        }
    }

    /// Updates the merged set after the parts changed to `inputs`. Costs O(changes).
    fn follow(&self, inputs: Box<[ResourceSet]>, parts: &[usize]) -> Self {
        let pairs = inputs.iter().zip(&self.inputs);
        let moved: Vec<_> = pairs.filter(|(new, old)| new.id() != old.id()).collect();
        let diffs: Vec<_> = moved.iter().map(|(new, old)| new.diff_from(old)).collect();
        // A difference does not include names that became pending.
        let pending = moved.iter().flat_map(|(new, _)| new.pending());
        let names = diffs.iter().flat_map(|diff| {
            let retimed = diff.retimed().iter().map(Resource::name);
            diff.names().chain(retimed)
        });
        let names = names.chain(pending).collect();
        let (set, clashes) = change(&self.set, &self.clashes, names, &inputs, parts);
        Self {
            inputs,
            set,
            clashes,
        }
    }
}

/// Updates a merged set and its clashes for names that may have changed in the parts.
fn change(
    set: &ResourceSet,
    clashes: &Arc<ClashSet>,
    names: BTreeSet<&Name>,
    inputs: &[ResourceSet],
    parts: &[usize],
) -> (ResourceSet, Arc<ClashSet>) {
    let mut set = set.edit();
    let mut changed = Vec::new();
    for name in names {
        let mut held = inputs.iter().zip(parts);
        let held = held
            .by_ref()
            .filter_map(|(set, part)| Some((set.entry(name)?, *part)));
        let held: Vec<_> = held.collect();
        match held.first() {
            Some((resource, _)) => set.upsert(Resource::clone(resource)),
            None => match inputs.iter().find_map(|set| set.held(name)) {
                Some(pending) => set.upsert(pending.clone()),
                None => set.remove(name.clone()),
            },
        };
        let sides = sides(&held);
        if clashes.get(name) != sides {
            changed.push((name.clone(), sides));
        }
    }
    let clashes = if changed.is_empty() {
        Arc::clone(clashes)
    } else {
        Arc::new(clashes.with(changed))
    };
    (set.finish(), clashes)
}

/// The clash between the first entry for a name and the next one with different content.
fn sides(held: &[(&Resource, usize)]) -> Option<Sides> {
    let ((stands, served), others) = held.split_first()?;
    let other = others.iter().find(|(other, _)| !other.same_content(stands));
    other.map(|(_, hidden)| Sides {
        served: *served,
        hidden: *hidden,
    })
}

/// The unions of a cache, by type and parts. There is one for each declared union. If several parts serve all other
/// types, there is also one for each type that they contain.
#[derive(Debug, Default)]
pub(super) struct Unions(Mutex<HashMap<(TypeUrl, Parts), Arc<Union>>>);

impl Unions {
    pub(super) fn get(&self, type_url: &TypeUrl, parts: &[usize]) -> Arc<Union> {
        let key = (type_url.clone(), Parts::from(parts));
        let mut unions = lock(&self.0);
        let union = unions
            .entry(key)
            .or_insert_with(|| Arc::new(Union::of(parts)));
        Arc::clone(union)
    }
}
