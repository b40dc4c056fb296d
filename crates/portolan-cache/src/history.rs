use std::sync::{Arc, LazyLock};

use portolan_core::{ResourceSet, ResourceTypes, Snapshot, TypeUrl};

/// Earlier sets of each type in a group, newest first, and different from each other. The session looks up the versions of a reconnecting
/// client in them. A surplus set only costs memory, but without its set the client's transition may be unsafe.
///
/// Types without references, such as endpoints, are not stored: they change most often, and transitions do not depend
/// on their earlier versions.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    bound: usize,
    types: Vec<(TypeUrl, Arc<[ResourceSet]>)>,
}

impl History {
    /// Creates an empty history with at most `bound` sets for each type.
    pub(crate) fn bounded(bound: usize) -> Self {
        let types = Vec::new();
        Self { bound, types }
    }

    /// Creates an empty history with the same limit.
    pub(crate) fn cleared(&self) -> Self {
        Self::bounded(self.bound)
    }

    pub(crate) fn sets(&self, type_url: &TypeUrl) -> &[ResourceSet] {
        let found = self.types.iter().find(|(url, _)| url == type_url);
        found.map_or(&[], |(_, sets)| sets)
    }

    /// Returns the history after `next` replaced `held`.
    pub(crate) fn after(&self, held: &Snapshot, next: &Snapshot) -> Self {
        let mut after = self.clone();
        let is_past = |(url, set): &(&TypeUrl, &ResourceSet)| {
            !next.set(url).is_some_and(|next| next.same_content(set))
        };
        for (url, set) in held.sets().filter(is_past) {
            // A past publication can keep the sets of all types.
            set.release_encodings(&next.set(url).cloned().unwrap_or_default());
            if is_remembered(url) {
                after.note(url, set);
            }
        }
        after
    }

    fn note(&mut self, type_url: &TypeUrl, set: &ResourceSet) {
        let before = self.sets(type_url).iter();
        let others = before.filter(|other| !other.same_content(set));
        let sets = [set].into_iter().chain(others).take(self.bound);
        let sets: Arc<[_]> = sets.cloned().collect();
        match self.types.iter_mut().find(|(url, _)| url == type_url) {
            Some((_, held)) => *held = sets,
            None => self.types.push((type_url.clone(), sets)),
        }
    }
}

fn is_remembered(type_url: &TypeUrl) -> bool {
    static TYPES: LazyLock<ResourceTypes> = LazyLock::new(ResourceTypes::well_known);
    !TYPES.get(type_url.as_str()).unordered()
}

#[cfg(test)]
mod tests {
    use portolan_core::internal::EntryForm;
    use portolan_core::well_known::{CLUSTER, ENDPOINT};
    use portolan_core::{Resource, Selection};

    use super::*;

    fn snapshot(body: &'static [u8]) -> Snapshot {
        let mut builder = Snapshot::builder();
        for url in [CLUSTER, ENDPOINT] {
            builder.insert(Resource::builder(url, "a", body)).unwrap();
        }
        builder.build()
    }

    fn bodies(history: &History) -> Vec<Vec<u8>> {
        let sets = history.sets(&CLUSTER).iter();
        sets.map(|set| set.get("a").unwrap().body().to_vec())
            .collect()
    }

    #[test]
    fn former_sets_have_no_encoded_chunks() {
        for url in [CLUSTER, ENDPOINT] {
            let held = snapshot(b"1");
            let all = Selection::wildcard(held.set(&url).unwrap());
            let [_, parts] = [(); 2].map(|()| all.parts(EntryForm::Sotw));
            assert!(!parts[0].is_unique());
            let _history = History::bounded(2).after(&held, &snapshot(b"2"));
            assert!(parts[0].is_unique());
        }
    }

    #[test]
    fn the_newest_former_sets_are_stored_without_duplicates() {
        let given = [b"1", b"2", b"1", b"3", b"4"].map(|body| snapshot(body));
        let mut history = History::bounded(2);
        for pair in given.windows(2) {
            history = history.after(&pair[0], &pair[1]);
        }
        assert_eq!(bodies(&history), [b"3", b"1"]);
        assert!(history.sets(&ENDPOINT).is_empty());
        let cleared = history.cleared().after(&given[0], &given[1]);
        assert_eq!(bodies(&cleared), [b"1"]);
        let nothing = History::bounded(0).after(&given[0], &given[1]);
        assert!(bodies(&nothing).is_empty());
    }
}
