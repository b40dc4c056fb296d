use std::collections::BTreeSet;

use super::{Diff, ResourceSet};
use crate::{Name, References, Resource, TypeUrl};

/// A [hard](crate::Strength::Hard) reference that the previous version of a resource did not have.
/// [Mirrors](crate::Reference::is_mirror) do not count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewReference {
    referrer: Name,
    target: TypeUrl,
    name: Name,
}

impl NewReference {
    /// Name of the resource that contains the reference.
    #[must_use]
    pub fn referrer(&self) -> &Name {
        &self.referrer
    }

    /// Type of the referenced resource.
    #[must_use]
    pub fn target(&self) -> &TypeUrl {
        &self.target
    }

    /// Name of the referenced resource.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.name
    }
}

/// The hard references of `upserts` that their previous versions in `old` did not have, ordered by referrer.
pub(super) fn between(
    old: &ResourceSet,
    upserts: &[Resource],
    references: &dyn References,
) -> Vec<NewReference> {
    let hard = |resource: &Resource| {
        let all = resource.facts(references).references().iter();
        let hard = all.filter(|of| of.is_needed());
        let keys = hard.map(|reference| (reference.target().clone(), reference.name().clone()));
        keys.collect::<BTreeSet<_>>()
    };
    let mut found = Vec::new();
    for resource in upserts {
        let former = old.get(resource.name()).map(hard).unwrap_or_default();
        for (target, name) in hard(resource) {
            if !former.contains(&(target.clone(), name.clone())) {
                found.push(NewReference {
                    referrer: resource.name().clone(),
                    target,
                    name,
                });
            }
        }
    }
    found
}

/// The references of any strength that the previous versions of changed and removed resources had, and that `new` lacks.
pub(super) fn dropped(
    (old, new): (&ResourceSet, &ResourceSet),
    diff: &Diff,
    references: &dyn References,
) -> Vec<NewReference> {
    let all = |resource: &Resource| {
        let all = resource.facts(references).references().iter();
        let keys = all.map(|reference| (reference.target().clone(), reference.name().clone()));
        keys.collect::<BTreeSet<_>>()
    };
    let mut found = Vec::new();
    for former in diff.names().filter_map(|name| old.get(name)) {
        let kept = new.get(former.name()).map(all).unwrap_or_default();
        let lost = all(former).into_iter().filter(|key| !kept.contains(key));
        found.extend(lost.map(|(target, name)| NewReference {
            referrer: former.name().clone(),
            target,
            name,
        }));
    }
    found
}

impl ResourceSet {
    /// Calls `visit` for each reference that a resource loses by its change or removal from `old` to this set. Streams with
    /// the same `old` share the result.
    #[doc(hidden)]
    pub fn for_each_dropped_reference(
        &self,
        old: &Self,
        references: &dyn References,
        visit: impl FnMut(&NewReference),
    ) {
        let diff = self.diff_from(old);
        let dropped = diff.dropped_references((old, self), references);
        dropped.iter().for_each(visit);
    }

    /// Calls `visit` for each new hard reference in the changes from `old` to this set, ordered by referrer. References
    /// that the previous version of the same resource had are not new. The result is stored with the difference, so
    /// streams with the same `old` share it.
    #[doc(hidden)]
    pub fn for_each_new_reference(
        &self,
        old: &Self,
        references: &dyn References,
        visit: impl FnMut(&NewReference),
    ) {
        let diff = self.diff_from(old);
        diff.new_references(old, references).iter().for_each(visit);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::well_known::{CLUSTER, ROUTE};
    use crate::{Facts, ReadyWhen, Reference};

    /// A body is a list of cluster names.
    #[derive(Debug)]
    struct Words;

    impl References for Words {
        fn facts(&self, _: &TypeUrl, body: &Bytes) -> Facts {
            let words = std::str::from_utf8(body).unwrap().split_whitespace();
            let references = words.map(|word| Reference::new(CLUSTER, word, "word"));
            Facts::new(references.collect::<Vec<_>>(), ReadyWhen::Acked)
        }
    }

    fn set(resources: &[(&str, &'static str)]) -> ResourceSet {
        let built = resources
            .iter()
            .map(|(name, body)| Resource::builder(ROUTE, *name, *body).build().unwrap());
        ResourceSet::new(built).unwrap()
    }

    fn new(old: &ResourceSet, new: &ResourceSet) -> Vec<String> {
        let mut found = Vec::new();
        new.for_each_new_reference(old, &Words, |r| {
            assert_eq!(*r.target(), CLUSTER);
            found.push(format!("{} {}", r.referrer(), r.name()));
        });
        found
    }

    #[test]
    fn only_references_that_the_same_resource_did_not_have_are_new() {
        let old = set(&[("q", "x"), ("r", "a b"), ("s", "a")]);
        let newer = set(&[("q", "x"), ("r", "c b c"), ("t", "b a")]);
        assert_eq!(new(&old, &newer), ["r c", "t a", "t b"]);
        assert_eq!(new(&newer, &old), ["r a", "s a"]);
        assert_eq!(new(&newer, &newer), [""; 0]);
    }

    #[test]
    fn changed_and_removed_resources_drop_references() {
        let old = set(&[("q", "x"), ("r", "a b"), ("s", "a")]);
        let newer = set(&[("q", "x"), ("r", "c b"), ("t", "a")]);
        let mut found = Vec::new();
        newer.for_each_dropped_reference(&old, &Words, |r| {
            found.push(format!("{} {}", r.referrer(), r.name()));
        });
        assert_eq!(found, ["r a", "s a"]);
    }
}
