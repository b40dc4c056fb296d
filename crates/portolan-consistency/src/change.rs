use std::collections::BTreeSet;

use portolan_core::{Name, Resource, ResourceSet, ResourceTypes, Snapshot, TypeUrl};

/// A resource, an error or a pending name that was added, updated or removed.
pub(crate) struct EntryChange {
    pub(crate) type_url: TypeUrl,
    pub(crate) name: Name,
    pub(crate) old: Option<Resource>,
    pub(crate) new: Option<Resource>,
    /// Whether the name is absent from one of the snapshots. An error or a pending name is no resource, but is not missing either.
    is_added_or_removed: bool,
}

impl EntryChange {
    /// Lets the checks judge a resource again.
    #[cfg(feature = "schema")]
    pub(crate) fn unchanged(resource: &Resource) -> Self {
        Self {
            type_url: resource.type_url().clone(),
            name: resource.name().clone(),
            old: Some(resource.clone()),
            new: Some(resource.clone()),
            is_added_or_removed: false,
        }
    }

    /// The old and the new resource, as far as they exist.
    pub(crate) fn sides(&self) -> impl Iterator<Item = &Resource> {
        [&self.old, &self.new].into_iter().flatten()
    }

    /// The names and aliases that only the old or only the new resource has.
    pub(crate) fn changed_names(&self) -> BTreeSet<&Name> {
        let names = |side: &'_ Option<Resource>| -> BTreeSet<Name> {
            let aliases = side
                .iter()
                .flat_map(|resource| resource.aliases().iter().cloned());
            let own = side.iter().map(|resource| resource.name().clone());
            aliases.chain(own).collect()
        };
        let old = names(&self.old);
        let new = names(&self.new);
        let all = self
            .sides()
            .flat_map(|side| side.aliases().iter().chain([side.name()]));
        all.filter(|name| old.contains(*name) != new.contains(*name))
            .chain(self.is_added_or_removed.then_some(&self.name))
            .collect()
    }
}

/// The differences between two snapshots. Without a previous snapshot, every resource is new.
pub(crate) fn changes(before: Option<&Snapshot>, now: &Snapshot) -> Vec<EntryChange> {
    let nothing = ResourceSet::empty();
    let set = |snapshot: Option<&Snapshot>, url: &TypeUrl| {
        let set = snapshot.and_then(|snapshot| snapshot.set(url));
        set.unwrap_or(&nothing).clone()
    };
    let mut changes = Vec::new();
    for url in types(before, now) {
        let old = set(before, &url);
        let new = set(Some(now), &url);
        let change = |name: &Name| EntryChange {
            type_url: url.clone(),
            name: name.clone(),
            old: old.get(name).cloned(),
            new: new.get(name).cloned(),
            is_added_or_removed: old.held(name).is_some() != new.held(name).is_some(),
        };
        if old.entries_len() == 0 {
            // `diff_from` would cache a difference that is as large as the set.
            changes.reserve(new.entries_len());
            changes.extend(new.entries().map(|entry| EntryChange {
                type_url: url.clone(),
                name: entry.name().clone(),
                old: None,
                new: entry.is_resource().then(|| entry.clone()),
                is_added_or_removed: !old.is_pending(entry.name()),
            }));
            changes.extend(pending_only_in(&old, &new).map(change));
        } else {
            changes.extend(new.diff_from(&old).names().map(change));
        }
        // A difference of sets lacks the new pending names, because clients get nothing for them.
        changes.extend(pending_only_in(&new, &old).map(change));
    }
    changes
}

/// The pending names of `set` that are absent from `other`.
fn pending_only_in<'a>(
    set: &'a ResourceSet,
    other: &'a ResourceSet,
) -> impl Iterator<Item = &'a Name> {
    let pending = (!set.same_content(other)).then(|| set.pending());
    pending
        .into_iter()
        .flatten()
        .filter(|name| other.held(name).is_none())
}

/// Whether both snapshots cover the same types. If they do not, findings can change for resources that did not.
pub(crate) fn cover_same_types(before: &Snapshot, now: &Snapshot) -> bool {
    let is_covered_alike = |url: &TypeUrl| before.set(url).is_some() == now.set(url).is_some();
    let mut with_sets = before.sets().chain(now.sets());
    if !with_sets.all(|(url, _)| is_covered_alike(url)) {
        return false;
    }
    // The usual publication ends here, because building the list of types costs more than checking an edit of endpoints.
    if before.coverage() == now.coverage() {
        return true;
    }
    let known = ResourceTypes::well_known();
    known.iter().all(|known| is_covered_alike(known.url()))
}

fn types(before: Option<&Snapshot>, now: &Snapshot) -> BTreeSet<TypeUrl> {
    let both = before.into_iter().chain([now]);
    both.flat_map(|snapshot| snapshot.sets().map(|(url, _)| url.clone()))
        .collect()
}
