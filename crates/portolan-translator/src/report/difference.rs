//! The difference between a new snapshot and the published snapshot of a group.

use std::fmt;
use std::sync::Arc;

use portolan_core::{Diff, Name, Resource, ResourceSet, Snapshot, TypeUrl, Version};

/// The difference in one type. The cost depends on the change, because the streams later share the same comparison.
#[derive(Debug)]
pub(crate) struct Difference {
    pub(crate) type_url: TypeUrl,
    pub(crate) after: ResourceSet,
    versions: (Option<Version>, Version),
    /// The published resources of the type; `None` if the published snapshot does not cover the type.
    pub(crate) before: Option<(ResourceSet, Arc<Diff>)>,
}

/// Returns the types whose content differs, ordered by URL. Types that `next` does not cover are not a difference,
/// because clients keep them.
pub(crate) fn differences(previous: Option<&Snapshot>, next: &Snapshot) -> Vec<Difference> {
    let mut urls: Vec<_> = next.sets().map(|(url, _)| url).collect();
    urls.extend(
        previous
            .into_iter()
            .flat_map(|p| p.sets().map(|(url, _)| url)),
    );
    urls.sort_unstable();
    urls.dedup();
    let differences = urls
        .into_iter()
        .filter_map(|url| difference(url, previous, next));
    differences.collect()
}

fn difference(url: &TypeUrl, previous: Option<&Snapshot>, next: &Snapshot) -> Option<Difference> {
    let after = next.set(url)?;
    let held = previous.and_then(|previous| Some((previous, previous.set(url)?)));
    let before = match held {
        Some((_, before)) if before.same_content(after) => return None,
        None if after.entries_len() == 0 => return None,
        Some((_, before)) => Some((before.clone(), after.diff_from(before))),
        None => None,
    };
    let shown_before = held.map(|(previous, _)| previous.version_info(url));
    Some(Difference {
        type_url: url.clone(),
        after: after.clone(),
        versions: (shown_before, next.version_info(url)),
        before,
    })
}

impl Difference {
    /// The resources that are new or have changed content.
    pub(crate) fn upserts(&self) -> impl Iterator<Item = &Resource> {
        self.entries().filter(|entry| entry.failure().is_none())
    }

    /// The names whose resource error is new or changed.
    pub(crate) fn failed(&self) -> impl Iterator<Item = &Name> {
        let failed = self.entries().filter(|entry| entry.failure().is_some());
        failed.map(Resource::name)
    }

    /// The names of the removed resources. They include resources that a resource error replaces, because a wildcard
    /// subscriber loses those as well.
    pub(crate) fn lost(&self) -> Vec<&Name> {
        let Some((before, diff)) = &self.before else {
            return Vec::new();
        };
        let mut lost: Vec<_> = diff.removals().iter().chain(self.failed()).collect();
        lost.retain(|name| before.contains(name));
        lost.sort_unstable();
        lost
    }

    fn entries(&self) -> impl Iterator<Item = &Resource> {
        let (all, some) = match &self.before {
            Some((_, diff)) => (None, diff.upserts()),
            None => (Some(&self.after), &[][..]),
        };
        all.into_iter().flat_map(ResourceSet::entries).chain(some)
    }

    /// Summarizes the difference, with at most `limit` names for each kind of change.
    pub(crate) fn summary(&self, limit: usize) -> TypeDiff {
        let mut diff = TypeDiff {
            type_url: self.type_url.clone(),
            before: self.versions.0.clone(),
            after: self.versions.1.clone(),
            added: Names::default(),
            changed: Names::default(),
            removed: Names::default(),
            failed: Names::default(),
        };
        match &self.before {
            None => {
                let names = self.after.iter().map(Resource::name);
                diff.added = Names::of(self.after.len(), names.take(limit));
            }
            Some((before, _)) => {
                for name in self.upserts().map(Resource::name) {
                    if before.contains(name) {
                        diff.changed.count(name, limit)
                    } else {
                        diff.added.count(name, limit)
                    }
                }
                let lost = self.lost();
                diff.removed = Names::of(lost.len(), lost.into_iter().take(limit));
            }
        }
        self.failed()
            .for_each(|name| diff.failed.count(name, limit));
        diff
    }
}

/// The changes of one type in a publication, or in a snapshot that was denied.
#[derive(Clone, Debug)]
pub struct TypeDiff {
    type_url: TypeUrl,
    before: Option<Version>,
    after: Version,
    added: Names,
    changed: Names,
    removed: Names,
    failed: Names,
}

impl TypeDiff {
    /// The type URL.
    #[must_use]
    pub fn type_url(&self) -> &TypeUrl {
        &self.type_url
    }

    /// The version of the type before the publication; `None` if the type was not published before.
    #[must_use]
    pub fn before(&self) -> Option<&Version> {
        self.before.as_ref()
    }

    /// The version of the type after the publication.
    #[must_use]
    pub fn after(&self) -> &Version {
        &self.after
    }

    /// The resources that are new.
    #[must_use]
    pub fn added(&self) -> &Names {
        &self.added
    }

    /// The resources whose content changed.
    #[must_use]
    pub fn changed(&self) -> &Names {
        &self.changed
    }

    /// The resources that were removed or replaced by a resource error.
    #[must_use]
    pub fn removed(&self) -> &Names {
        &self.removed
    }

    /// The names whose resource error is new or changed.
    #[must_use]
    pub fn failed(&self) -> &Names {
        &self.failed
    }
}

impl fmt::Display for TypeDiff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.type_url.message_name())?;
        for (sign, names) in [
            ('+', &self.added),
            ('~', &self.changed),
            ('-', &self.removed),
            ('!', &self.failed),
        ] {
            if names.total() > 0 {
                write!(f, " {sign}{names}")?;
            }
        }
        Ok(())
    }
}

/// The number of some resources, and the names of the first ones.
#[derive(Clone, Debug, Default)]
pub struct Names {
    total: usize,
    first: Vec<Name>,
}

impl Names {
    pub(crate) fn of<'a>(total: usize, first: impl Iterator<Item = &'a Name>) -> Self {
        Self {
            total,
            first: first.cloned().collect(),
        }
    }

    fn count(&mut self, name: &Name, limit: usize) {
        self.total += 1;
        if self.first.len() < limit {
            self.first.push(name.clone());
        }
    }

    /// The names as text, with `…` if there are more.
    pub(crate) fn list(&self) -> String {
        let mut names: Vec<_> = self.first.iter().map(|name| name.as_str()).collect();
        if self.total > names.len() {
            names.push("…");
        }
        names.join(", ")
    }

    /// The number of resources.
    #[must_use]
    pub fn total(&self) -> usize {
        self.total
    }

    /// The names of the first resources, sorted.
    /// [`PublishLoopBuilder::with_reported_names`](crate::PublishLoopBuilder::with_reported_names) limits their number.
    #[must_use]
    pub fn first(&self) -> &[Name] {
        &self.first
    }
}

impl fmt::Display for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.total, self.list())
    }
}

/// The endpoints and secrets that a group took from a denied snapshot.
///
/// The group keeps its last known good configuration, and takes:
///
/// - the new versions of its secrets. A trust bundle only takes revocations if the denied snapshot may restrict the peers of its
///   listeners or clusters;
/// - the new endpoints of a cluster, unless the denied snapshot changes this cluster, a published route to it, or the settings of
///   that route's virtual host or filter chain, or puts a direct response, redirect or filter override in front of that route.
///   A route's name, timeouts and retries do not count, and neither does a route whose path cannot overlap. A missing or emptied
///   assignment is not taken.
///
/// The result must pass all gates. The loop knows the references that the server's reader finds, but not the clusters that a
/// route selects by a header.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PastDenial {
    /// The changes that the group took. Empty if there were none.
    pub diff: Vec<TypeDiff>,
    /// The assignments and secrets that do not follow the model: those whose change was not taken, and those whose next
    /// change would not be. Assignments that the model deletes together with their cluster do not count.
    pub withheld: Names,
    /// Which change freezes which of `withheld`, in less than 500 bytes. `None` if there are none.
    pub(crate) causes: Option<String>,
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::{CLUSTER, ENDPOINT};

    use super::*;

    fn snapshot(resources: &[(&TypeUrl, &str, &'static str)]) -> Snapshot {
        let mut builder = Snapshot::builder();
        for (type_url, name, body) in resources {
            let resource = Resource::builder(*type_url, *name, body.as_bytes());
            builder.insert(resource).unwrap();
        }
        builder.build()
    }

    fn texts(previous: Option<&Snapshot>, next: &Snapshot) -> Vec<String> {
        let differences = differences(previous, next);
        differences
            .iter()
            .map(|d| d.summary(2).to_string())
            .collect()
    }

    #[test]
    fn a_diff_lists_added_changed_and_removed_resources() {
        let old = snapshot(&[
            (&CLUSTER, "changed", "1"),
            (&CLUSTER, "kept", "1"),
            (&CLUSTER, "removed", "1"),
            (&ENDPOINT, "kept", "1"),
        ]);
        let new = snapshot(&[
            (&CLUSTER, "added", "1"),
            (&CLUSTER, "changed", "2"),
            (&CLUSTER, "kept", "1"),
            (&ENDPOINT, "kept", "1"),
        ]);
        assert_eq!(
            texts(Some(&old), &new),
            ["envoy.config.cluster.v3.Cluster +1 (added) ~1 (changed) -1 (removed)"]
        );
        let difference = &differences(Some(&old), &new)[0];
        let diff = difference.summary(2);
        assert_eq!(diff.before(), Some(&old.version_info(&CLUSTER)));
        assert_eq!(*diff.after(), new.version_info(&CLUSTER));
    }

    #[test]
    fn a_first_publication_lists_all_resources_as_added() {
        let new = snapshot(&[
            (&CLUSTER, "a", "1"),
            (&CLUSTER, "b", "1"),
            (&CLUSTER, "c", "1"),
        ]);
        assert_eq!(
            texts(None, &new),
            ["envoy.config.cluster.v3.Cluster +3 (a, b, …)"]
        );
        let difference = &differences(None, &new)[0];
        assert_eq!(difference.summary(2).before(), None);
        assert_eq!(difference.upserts().count(), 3);
    }

    #[test]
    fn names_beyond_the_limit_are_counted() {
        let old = snapshot(&[
            (&CLUSTER, "a", "1"),
            (&CLUSTER, "b", "1"),
            (&CLUSTER, "c", "1"),
        ]);
        let diff = differences(Some(&old), &Snapshot::empty())[0].summary(2);
        assert_eq!(
            (diff.removed().total(), diff.removed().first().len()),
            (3, 2)
        );
        let none = differences(Some(&old), &Snapshot::empty())[0].summary(0);
        assert_eq!(none.removed().to_string(), "3 (…)");
    }

    #[test]
    fn equal_and_uncovered_types_have_no_diff() {
        let old = snapshot(&[(&CLUSTER, "a", "1")]);
        let again = snapshot(&[(&CLUSTER, "a", "1")]);
        assert!(texts(Some(&old), &again).is_empty());
        let mut labelled = Snapshot::builder();
        labelled.set_label(CLUSTER, "v1");
        assert!(texts(None, &labelled.build()).is_empty());
        let mut partial = Snapshot::builder();
        partial.cover_only([ENDPOINT]);
        assert!(texts(Some(&old), &partial.build()).is_empty());
    }
}
