//! Turns the differences of a log into sets.
//!
//! A sidecar's log has 20 route configurations, and a restart sends the last one. The start therefore only builds the sets that it needs, each
//! from the newest version of each name. The first use of another set replays all differences of its type.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::{Arc, LazyLock};

use portolan_core::internal::FastHasher;
use portolan_core::{Resource, ResourceSet, TypeUrl};

use super::contents::{ContentId, ContentReader, Fault, StoredContent};
use super::messages::StoredSet;
use crate::configuration::on_demand::{Decode, OnDemand};
use crate::configuration::{Omitted, has_no_names};

/// A log whose contents are all present and intact. It needs nothing more from the file.
#[derive(Default)]
pub(super) struct SetLog {
    by_type: BTreeMap<TypeUrl, Vec<SetDifference>>,
}

/// The set at one position of a log.
///
/// The encoder finds a position by the type and the id of a set, and writes a set with an unknown id again. All users of a position must
/// therefore share this value, and a set without names must have the id of `ResourceSet::empty()`, which a restored snapshot has for it.
/// Sets that differ in `omitted` need distinct ids, or the encoder merges them. They get them because `read` creates new pending entries.
/// Other ids are free: `replay` repeats one after a difference without effect, and `last_set` does not. Each position uses only one of
/// the two functions, so they need only agree in content.
pub(super) struct RestoredSet {
    pub(super) url: TypeUrl,
    pub(super) set: OnDemand<ResourceSet>,
    pub(super) omitted: Omitted,
}

/// The changes from the previous set of the same type.
struct SetDifference {
    position: u32,
    removals: Vec<String>,
    /// They follow the removals, and include the pending names.
    upserts: Vec<Upsert>,
    /// The versions of the resources that the resulting set omits.
    omitted: Omitted,
}

enum Upsert {
    /// All groups share the resource, so it is decoded once.
    Decoded(Resource),
    /// Each group of a mesh has its own route configurations, and they are most of the work.
    Routes(Arc<StoredContent>),
}

impl SetLog {
    pub(super) fn read(sets: Vec<StoredSet>, reader: &mut ContentReader) -> Result<Self, Fault> {
        let mut log = Self::default();
        for (position, stored) in (0..).zip(sets) {
            let url = TypeUrl::from(stored.type_url.as_str());
            let differences = log.by_type.entry(url.clone()).or_default();
            let omitted = differences.last().map(|last| Arc::clone(&last.omitted));
            let mut difference = SetDifference {
                position,
                removals: Vec::new(),
                upserts: Vec::new(),
                omitted: omitted.unwrap_or_default(),
            };
            difference.read(&url, stored, reader)?;
            differences.push(difference);
        }
        Ok(log)
    }

    /// Builds all sets, in the order of the log.
    pub(super) fn decode_all(self) -> Vec<RestoredSet> {
        let mut restored = BTreeMap::new();
        for (url, differences) in self.by_type {
            for (difference, set) in differences.iter().zip(replay(&differences)) {
                restored.insert(difference.position, difference.result(&url, set.into()));
            }
        }
        restored.into_values().collect()
    }

    /// Like [`decode_all`](Self::decode_all), but only builds the sets at the `needed` positions, and the last one of each type,
    /// which the next write continues.
    pub(super) fn decode_on_demand(self, needed: &BTreeSet<u32>) -> Vec<RestoredSet> {
        let mut restored = BTreeMap::new();
        for (url, differences) in self.by_type {
            let differences = Arc::new(differences);
            let all = Arc::clone(&differences);
            let decode: Decode<_> = Box::new(move || replay(&all));
            let replayed = Arc::new(LazyLock::new(decode));
            for (number, difference) in differences.iter().enumerate() {
                let is_last = number + 1 == differences.len();
                let set = if is_last || needed.contains(&difference.position) {
                    last_set(&differences[..=number]).into()
                } else {
                    let replayed = Arc::clone(&replayed);
                    OnDemand::stored(move || replayed[number].clone())
                };
                restored.insert(difference.position, difference.result(&url, set));
            }
        }
        restored.into_values().collect()
    }
}

impl SetDifference {
    fn read(
        &mut self,
        url: &TypeUrl,
        stored: StoredSet,
        reader: &mut ContentReader,
    ) -> Result<(), Fault> {
        self.removals = stored.removals;
        for name in &stored.pending {
            let pending = Resource::pending(url, name.as_str())?;
            self.upserts.push(Upsert::Decoded(pending));
        }
        for resource in stored.upserts {
            let resource = resource.restore(url, Some(&mut reader.inline))?;
            self.upserts.push(Upsert::Decoded(resource));
        }
        for id in ContentId::list(&stored.shared) {
            let content = reader.content(id)?;
            self.upserts.push(if content.is_route_configuration(url) {
                Upsert::Routes(Arc::clone(content))
            } else {
                Upsert::Decoded(content.resource(url)?)
            });
        }
        // The map is shared with the previous set, so it is only copied if this difference replaces or removes an omitted name.
        if !self.omitted.is_empty() {
            let upserted = self.upserts.iter().map(Upsert::name);
            for name in upserted.chain(self.removals.iter().map(String::as_str)) {
                if self.omitted.contains_key(name) {
                    Arc::make_mut(&mut self.omitted).remove(name);
                }
            }
        }
        // This follows the step above, because the pending names are upserts too.
        for name in &stored.pending {
            if let Some(version) = stored.omitted.get(name) {
                let omitted = Arc::make_mut(&mut self.omitted);
                omitted.insert(name.as_str().into(), version.as_str().into());
            }
        }
        Ok(())
    }

    fn result(&self, url: &TypeUrl, set: OnDemand<ResourceSet>) -> RestoredSet {
        RestoredSet {
            url: url.clone(),
            set,
            omitted: Arc::clone(&self.omitted),
        }
    }
}

impl Upsert {
    fn name(&self) -> &str {
        match self {
            Self::Decoded(resource) => resource.name().as_str(),
            Self::Routes(content) => content.name(),
        }
    }

    fn resource(&self) -> Option<Resource> {
        match self {
            Self::Decoded(resource) => Some(resource.clone()),
            Self::Routes(content) => content.route_configuration(),
        }
    }
}

/// The set after each difference. Successive sets share their unchanged parts.
fn replay(differences: &[SetDifference]) -> Vec<ResourceSet> {
    let mut sets = Vec::with_capacity(differences.len());
    let mut set = ResourceSet::empty();
    for difference in differences {
        let mut edit = set.edit();
        for name in &difference.removals {
            edit.remove(name.as_str());
        }
        for resource in difference.upserts.iter().filter_map(Upsert::resource) {
            edit.upsert(resource);
        }
        let mut next = edit.finish();
        if has_no_names(&next) {
            // The encoder finds the position of a set by its id.
            next = ResourceSet::empty();
        }
        // Without this, the history would need the memory for whole copies of all past route configurations.
        set.release_encodings(&next);
        set = next;
        sets.push(set.clone());
    }
    sets
}

/// The set after all differences. It decodes no resource that a later difference replaces or removes.
fn last_set(differences: &[SetDifference]) -> ResourceSet {
    let mut settled_names = HashSet::<&str, FastHasher>::default();
    let mut edit = ResourceSet::empty().edit();
    for difference in differences.iter().rev() {
        for upsert in difference.upserts.iter().rev() {
            if settled_names.insert(upsert.name())
                && let Some(resource) = upsert.resource()
            {
                edit.upsert(resource);
            }
        }
        settled_names.extend(difference.removals.iter().map(String::as_str));
    }
    edit.finish()
}
