use std::collections::BTreeSet;

use super::{Diff, ResourceSet};
use crate::{Name, Reference, References, Resource, TypeUrl};

/// Up to this number of references, a search in a list for each costs less than sorting the list.
const FEW: usize = 4;

/// A [hard](crate::Strength::Hard) reference that the previous version of a resource did not have.
/// [Mirrors](crate::Reference::is_mirror) and clusters with the weight 0 do not count.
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
    let mut found = Vec::new();
    for resource in upserts {
        let own = references_of(Some(resource), references);
        let former = references_of(old.get(resource.name()), references);
        for (target, name) in only_in(own, former, Reference::gets_requests) {
            found.push(NewReference {
                referrer: resource.name().clone(),
                target: target.clone(),
                name: name.clone(),
            });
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
    let mut found = Vec::new();
    for former in diff.names().filter_map(|name| old.get(name)) {
        let own = references_of(Some(former), references);
        let kept = references_of(new.get(former.name()), references);
        for (target, name) in only_in(own, kept, |_| true) {
            found.push(NewReference {
                referrer: former.name().clone(),
                target: target.clone(),
                name: name.clone(),
            });
        }
    }
    found
}

fn references_of<'a>(
    resource: Option<&'a Resource>,
    references: &dyn References,
) -> &'a [Reference] {
    match resource {
        Some(resource) => resource.facts(references).references(),
        None => &[],
    }
}

/// The type and the name of a referenced resource.
type Target<'a> = (&'a TypeUrl, &'a Name);

fn target_of(reference: &Reference) -> Target<'_> {
    (reference.target(), reference.name())
}

/// The targets of `own` that `other` lacks, sorted and each once. In both lists, only the references count for which `counts` is true.
///
/// Two versions of a resource usually share their list, or differ in one place. So only the part of `own` between the equal start and
/// the equal end is searched for.
fn only_in<'a>(
    own: &'a [Reference],
    other: &[Reference],
    counts: impl Fn(&Reference) -> bool,
) -> Vec<Target<'a>> {
    if std::ptr::eq(own, other) {
        return Vec::new();
    }
    let is_alike = |(own, other): &(&Reference, &Reference)| {
        target_of(own) == target_of(other) && counts(own) == counts(other)
    };
    let equal_start = own.iter().zip(other).take_while(is_alike).count();
    let rest = &own[equal_start..];
    let from_end = rest.iter().rev().zip(other.iter().rev());
    let equal_end = from_end.take_while(is_alike).count();

    let mut targets = Vec::new();
    for reference in &rest[..rest.len() - equal_end] {
        if counts(reference) {
            targets.push(target_of(reference));
        }
    }
    let others = other.iter().filter(|reference| counts(reference));
    let others = others.map(target_of);
    if targets.len() <= FEW {
        targets.retain(|target| !others.clone().any(|known| known == *target));
    } else {
        let others = BTreeSet::from_iter(others);
        targets.retain(|target| !others.contains(target));
    }
    targets.sort_unstable();
    targets.dedup();
    targets
}

#[doc(hidden)]
impl ResourceSet {
    /// Calls `visit` for each reference that a resource loses by its change or removal from `old` to this set. Streams with
    /// the same `old` share the result.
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
    use proptest::prelude::*;

    use super::*;
    use crate::well_known::{CLUSTER, ROUTE};
    use crate::{Facts, ReadyWhen};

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

    fn list_of_references(max_len: usize) -> impl Strategy<Value = Vec<Reference>> {
        let reference = ("[a-h]", any::<[bool; 2]>()).prop_map(|(name, [is_route, is_mirror])| {
            let target = if is_route { ROUTE } else { CLUSTER };
            Reference::new(target, name, "word").with_mirror(is_mirror)
        });
        prop::collection::vec(reference, 0..max_len)
    }

    proptest! {
        #[test]
        fn skipping_the_equal_ends_gives_the_difference_of_the_sets(
            start in list_of_references(4),
            own_middle in list_of_references(12),
            other_middle in list_of_references(12),
            end in list_of_references(4),
        ) {
            let own = [&start[..], &own_middle, &end].concat();
            let other = [&start[..], &other_middle, &end].concat();
            let [own_set, other_set] = [&own, &other].map(|list| {
                let needed = list.iter().filter(|reference| reference.is_needed());
                BTreeSet::from_iter(needed.map(target_of))
            });
            let expected = Vec::from_iter(own_set.difference(&other_set).copied());
            prop_assert_eq!(only_in(&own, &other, Reference::is_needed), expected);
        }
    }
}
