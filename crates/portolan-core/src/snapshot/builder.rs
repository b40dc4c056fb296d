use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Coverage, Referrers, Snapshot, SnapshotInner, TypeEntry};
use crate::pool::Pool;
use crate::resource_set::{Changes, ValueId};
use crate::{
    Lookup, Name, Resource, ResourceBuilder, ResourceError, ResourceFailure, ResourceSet, TypeUrl,
    Version,
};

/// Collects the resources for a [`Snapshot`]. Outside of a translator, get one from [`Snapshot::builder`], and finish with
/// [`build`](Self::build).
///
/// | to add | call |
/// |---|---|
/// | one of Envoy's messages | `out.add(&cluster)?`, with the trait `AddTyped` from the prelude of `portolan` |
/// | bytes that you have encoded yourself | [`insert`](Self::insert) with [`Resource::builder`] |
/// | a resource that replaces one with the same name | [`upsert`](Self::upsert) |
///
/// An error leaves the builder as it was before the call.
#[derive(Debug)]
pub struct SnapshotBuilder {
    previous: Option<Snapshot>,
    types: BTreeMap<TypeUrl, Draft>,
    labels: BTreeMap<TypeUrl, Version>,
    /// As declared. `build` adds the types of all resources.
    coverage: Coverage,
    pool: Option<Arc<Pool>>,
}

/// The resources of one type: the original set, if any, and the changes to it.
#[derive(Debug, Default)]
struct Draft {
    kept: Option<ResourceSet>,
    changes: Changes,
}

impl Draft {
    fn of(kept: ResourceSet) -> Self {
        Self {
            kept: Some(kept),
            ..Self::default()
        }
    }

    fn put(&mut self, resource: Resource) {
        self.changes.insert(resource.name().clone(), Some(resource));
    }

    fn entry(&self, name: &str) -> Option<&Resource> {
        match self.changes.get(name) {
            Some(change) => change.as_ref(),
            None => self.kept.as_ref()?.held(name),
        }
    }

    fn len(&self) -> usize {
        let after = self.changes.values().flatten();
        let after = after.filter(|r| r.is_resource()).count();
        let Some(kept) = &self.kept else {
            return after;
        };
        let before = self.changes.keys().filter(|name| kept.contains(name));
        kept.len() - before.count() + after
    }

    /// Builds the set. Without an original set, the result shares equal parts with `previous`.
    fn finish(self, previous: &ResourceSet, pool: Option<&Pool>) -> ResourceSet {
        let (set, original) = match &self.kept {
            Some(kept) => (kept.apply(self.changes), kept),
            // There is nothing to remove or to share.
            None if !previous.holds_something() => (previous.apply(self.changes), previous),
            None => {
                let resources = self.changes.into_values().flatten();
                (previous.replaced_by(resources), previous)
            }
        };
        match pool {
            Some(pool) if set.id() != original.id() => set.shared_in(pool),
            _ => set,
        }
    }
}

impl SnapshotBuilder {
    pub(super) fn new(previous: Option<Snapshot>) -> Self {
        Self {
            previous,
            types: BTreeMap::new(),
            labels: BTreeMap::new(),
            coverage: Coverage::all(),
            pool: None,
        }
    }

    pub(super) fn keep_all(&mut self) {
        let Some(previous) = self.previous.clone() else {
            return;
        };
        self.coverage = previous.0.coverage.clone();
        for entry in &previous.0.types {
            let draft = Draft::of(entry.set.clone());
            self.types.insert(entry.url.clone(), draft);
            if let Some(label) = &entry.label {
                self.labels.insert(entry.url.clone(), label.clone());
            }
        }
    }

    /// Deletes the resources and the label of a type.
    pub(super) fn start_over(&mut self, type_url: &TypeUrl) {
        if let Some(draft) = self.types.get_mut(type_url) {
            *draft = Draft::default();
        }
        self.labels.remove(type_url);
    }

    /// Adds a resource whose name must be new in this snapshot.
    ///
    /// # Errors
    /// [`ResourceError::Duplicate`] if the name exists. See also [`ResourceBuilder::build`].
    pub fn insert(&mut self, resource: ResourceBuilder) -> Result<&mut Self, ResourceError> {
        self.check_new(resource.type_url(), resource.name())?;
        self.upsert(resource)
    }

    /// Adds a resource, or replaces the one with the same name.
    ///
    /// # Errors
    /// See [`ResourceBuilder::build`].
    pub fn upsert(&mut self, resource: ResourceBuilder) -> Result<&mut Self, ResourceError> {
        let previous = self.previous.as_ref();
        let held = previous.and_then(|p| p.lookup(resource.type_url(), resource.name()).present());
        let resource = resource.build_in(held, self.pool.as_deref())?;
        self.put(resource);
        Ok(self)
    }

    /// Adds a built resource whose name must be new in this snapshot. Several groups can share the resource.
    ///
    /// # Errors
    /// [`ResourceError::Duplicate`] if the name exists.
    pub fn insert_shared(&mut self, resource: Resource) -> Result<&mut Self, ResourceError> {
        self.check_new(resource.type_url(), resource.name())?;
        self.put(resource);
        Ok(self)
    }

    /// Replaces a resource by an error. Clients that subscribed to the name receive the error in `resource_errors`. For
    /// clients with a wildcard, the resource is removed. To let them keep it, publish the last good resource instead.
    ///
    /// # Errors
    /// See [`Resource::failed`].
    pub fn upsert_failure(
        &mut self,
        type_url: impl Into<TypeUrl>,
        name: impl Into<Name>,
        failure: ResourceFailure,
    ) -> Result<&mut Self, ResourceError> {
        let failed = Resource::failed(type_url, name, failure)?;
        let previous = self.previous.as_ref();
        let held = previous.and_then(|p| p.set(failed.type_url())?.entry(failed.name()));
        let same = held.filter(|held| held.same_content(&failed)).cloned();
        self.put(same.unwrap_or(failed));
        Ok(self)
    }

    /// Replaces a resource by a pending entry, which means that the resource is still being looked up. The server sends
    /// nothing for this name until the result is published.
    ///
    /// # Errors
    /// See [`Resource::pending`].
    pub fn upsert_pending(
        &mut self,
        type_url: impl Into<TypeUrl>,
        name: impl Into<Name>,
    ) -> Result<&mut Self, ResourceError> {
        self.put(Resource::pending(type_url, name)?);
        Ok(self)
    }

    /// Removes a resource, an error or a pending entry, if it exists.
    pub fn remove(&mut self, type_url: &TypeUrl, name: &str) -> &mut Self {
        if let Some(draft) = self.types.get_mut(type_url) {
            draft.changes.insert(Name::from(name), None);
        }
        self
    }

    /// Sets a version for display. It does not affect the protocol: changes are detected by content, and a label is not
    /// sufficient to resume a stream.
    pub fn set_label(
        &mut self,
        type_url: impl Into<TypeUrl>,
        label: impl Into<Version>,
    ) -> &mut Self {
        self.labels.insert(type_url.into(), label.into());
        self
    }

    /// Replaces all resources of a type by `set`, without copying it.
    ///
    /// # Errors
    /// [`ResourceError::WrongType`] if the set has another type.
    pub fn put_set(
        &mut self,
        type_url: &TypeUrl,
        set: ResourceSet,
    ) -> Result<&mut Self, ResourceError> {
        if let Some(stray) = set.entries().next().filter(|r| r.type_url() != type_url) {
            return Err(ResourceError::WrongType {
                name: stray.name().clone(),
                expected: type_url.clone(),
                found: stray.type_url().clone(),
            });
        }
        self.types.insert(type_url.clone(), Draft::of(set));
        Ok(self)
    }

    /// Restricts the snapshot to these types and those of earlier calls. Clients keep their resources of all other
    /// types. Adding a resource also adds its type. Default: the snapshot contains all types.
    pub fn cover_only(&mut self, types: impl IntoIterator<Item = TypeUrl>) -> &mut Self {
        self.coverage.declare(types);
        self
    }

    /// Sets the types that the snapshot contains, and replaces earlier declarations. Adding a resource also adds its
    /// type.
    pub fn set_coverage(&mut self, coverage: Coverage) -> &mut Self {
        self.coverage = coverage;
        self
    }

    /// The current resource with this name.
    #[must_use]
    pub fn get(&self, type_url: &TypeUrl, name: &str) -> Option<&Resource> {
        let entry = self.types.get(type_url)?.entry(name);
        entry.filter(|r| r.is_resource())
    }

    /// The current state of a name. A name without an entry is [`Lookup::Absent`].
    #[must_use]
    pub fn lookup(&self, type_url: &TypeUrl, name: &str) -> Lookup<'_> {
        let entry = self.types.get(type_url).and_then(|t| t.entry(name));
        entry.map_or(Lookup::Absent, Lookup::of)
    }

    /// Number of resources of all types.
    #[must_use]
    pub fn len(&self) -> usize {
        self.types.values().map(Draft::len).sum()
    }

    /// Whether the snapshot has no resources.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Builds the snapshot.
    #[must_use]
    pub fn build(mut self) -> Snapshot {
        for url in self.labels.keys() {
            self.types.entry(url.clone()).or_default();
        }
        let held = self.types.keys().cloned();
        let coverage = held.fold(self.coverage, Coverage::with);
        let nothing = ResourceSet::empty();
        let mut types = Vec::with_capacity(self.types.len());
        for (url, draft) in self.types {
            let previous = self
                .previous
                .as_ref()
                .and_then(|p| p.set(&url))
                .unwrap_or(&nothing);
            types.push(TypeEntry {
                set: draft.finish(previous, self.pool.as_deref()),
                label: self.labels.remove(&url),
                url,
            });
        }
        Snapshot(Arc::new(SnapshotInner {
            id: ValueId::next(),
            types: types.into_boxed_slice(),
            coverage,
            empty: nothing,
            referrers: Referrers::after(self.previous.as_ref()),
            urgency: 0,
        }))
    }

    fn check_new(&self, type_url: &TypeUrl, name: &Name) -> Result<(), ResourceError> {
        match self.types.get(type_url).and_then(|t| t.entry(name)) {
            Some(entry) if !entry.is_pending() => Err(ResourceError::Duplicate {
                type_url: type_url.clone(),
                name: name.clone(),
            }),
            _ => Ok(()),
        }
    }

    fn put(&mut self, resource: Resource) {
        let url = resource.type_url().clone();
        self.types.entry(url).or_default().put(resource);
    }
}

/// For the publish loop.
#[doc(hidden)]
impl SnapshotBuilder {
    /// Shares equal resources and sets with the other builders of this pool.
    #[must_use]
    pub fn with_pool(mut self, pool: &Arc<Pool>) -> Self {
        self.pool = Some(Arc::clone(pool));
        self
    }

    /// Adds an entry of any kind, or replaces the one with the same name.
    pub fn put_entry(&mut self, entry: Resource) {
        self.put(entry);
    }

    /// Splits the builder into its entries, sorted by type and name, and a snapshot with only its labels and its declared
    /// coverage, if it has any.
    #[must_use]
    pub fn into_entries(mut self) -> (Vec<Resource>, Option<Snapshot>) {
        let mut entries = Vec::new();
        for draft in std::mem::take(&mut self.types).into_values() {
            match draft.kept {
                Some(kept) => entries.extend(kept.apply(draft.changes).all().cloned()),
                None => entries.extend(draft.changes.into_values().flatten()),
            }
        }
        let has_settings = !self.labels.is_empty() || self.coverage != Coverage::all();
        (entries, has_settings.then(|| self.build()))
    }

    /// Replaces the labels and the coverage by those of a snapshot.
    pub fn copy_settings(&mut self, from: &Snapshot) {
        let types = from.0.types.iter();
        let labels = types.filter_map(|entry| Some((entry.url.clone(), entry.label.clone()?)));
        self.labels = labels.collect();
        self.coverage = from.0.coverage.clone();
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::well_known::{CLUSTER, ENDPOINT, LISTENER};

    fn cluster(name: &str, body: &'static [u8]) -> ResourceBuilder {
        Resource::builder(CLUSTER, name, body)
    }

    #[test]
    fn a_rebuilt_equal_snapshot_shares_its_sets() {
        let mut first = Snapshot::builder();
        first.insert(cluster("a", b"1")).unwrap();
        let first = first.build();
        let mut second = Snapshot::builder_from(&first);
        second.insert(cluster("a", b"1")).unwrap();
        let second = second.build();
        assert_eq!(
            first.set(&CLUSTER).unwrap().id(),
            second.set(&CLUSTER).unwrap().id()
        );
        assert!(first.same_content(&second));
    }

    #[test]
    fn a_rebuild_removes_resources_that_are_not_added_again() {
        let mut first = Snapshot::builder();
        first.insert(cluster("a", b"1")).unwrap();
        first.insert(cluster("b", b"1")).unwrap();
        let first = first.build();
        let mut second = Snapshot::builder_from(&first);
        second.insert(cluster("b", b"1")).unwrap();
        let second = second.build();
        assert!(!second.set(&CLUSTER).unwrap().contains("a"));
        assert!(!first.same_content(&second));
    }

    #[test]
    fn a_duplicate_is_an_error_with_its_name() {
        let mut builder = Snapshot::builder();
        builder.insert(cluster("a", b"1")).unwrap();
        let error = builder.insert(cluster("a", b"2")).unwrap_err();
        assert!(error.to_string().contains("\"a\""), "{error}");
        assert_eq!(builder.get(&CLUSTER, "a").unwrap().body(), &b"1"[..]);
    }

    #[test]
    fn an_error_replaces_a_resource() {
        let offline = || ResourceFailure::unavailable("offline");
        let mut builder = Snapshot::builder();
        builder.insert(cluster("a", b"1")).unwrap();
        builder.upsert_failure(CLUSTER, "a", offline()).unwrap();
        assert!(builder.get(&CLUSTER, "a").is_none() && builder.is_empty());
        assert_matches!(builder.lookup(&CLUSTER, "a"), Lookup::Error(f) if *f == offline());
        assert!(builder.insert(cluster("a", b"1")).is_err());
        assert!(builder.upsert_failure(CLUSTER, "", offline()).is_err());
        let first = builder.build();
        assert_matches!(first.lookup(&CLUSTER, "a"), Lookup::Error(f) if *f == offline());
        assert!(first.is_empty() && !first.same_content(&Snapshot::empty()));

        let mut again = Snapshot::builder_from(&first);
        again.upsert_failure(CLUSTER, "a", offline()).unwrap();
        let id = |snapshot: &Snapshot| snapshot.set(&CLUSTER).unwrap().id();
        assert_eq!(id(&again.build()), id(&first));
        let mut edit = first.edit();
        edit.upsert(cluster("a", b"1")).unwrap();
        assert!(edit.build().lookup(&CLUSTER, "a").present().is_some());
        let mut edit = first.edit();
        edit.remove(&CLUSTER, "a");
        assert!(edit.build().same_content(&Snapshot::empty()));
    }

    #[test]
    fn a_type_without_resources_is_empty_unless_coverage_is_restricted() {
        let mut builder = Snapshot::builder();
        builder.insert(cluster("a", b"1")).unwrap();
        let total = builder.build();
        assert!(total.set(&LISTENER).is_some_and(ResourceSet::is_empty));

        let mut partial = Snapshot::builder();
        partial.cover_only([ENDPOINT]);
        let partial = partial.build();
        assert!(partial.set(&ENDPOINT).is_some());
        assert!(partial.set(&LISTENER).is_none());
        assert!(!partial.same_content(&Snapshot::empty()));
    }

    #[test]
    fn a_set_is_used_without_a_copy() {
        let made = |url: &TypeUrl| Resource::builder(url.clone(), "a", &b"1"[..]).build();
        let set = ResourceSet::new([made(&CLUSTER).unwrap()]).unwrap();
        let mut builder = Snapshot::builder();
        builder.set_coverage(Coverage::all().without(&CLUSTER).without(&LISTENER));
        builder.put_set(&CLUSTER, set.clone()).unwrap();
        let wrong = builder.put_set(&ENDPOINT, set.clone());
        assert_matches!(wrong, Err(ResourceError::WrongType { .. }));
        let snapshot = builder.build();
        assert_eq!(snapshot.set(&CLUSTER).unwrap().id(), set.id());
        assert!(snapshot.set(&ENDPOINT).unwrap().is_empty());
        assert!(snapshot.set(&LISTENER).is_none());

        let mut edit = set.edit();
        edit.remove(Name::from("a"));
        let emptied = edit.finish();
        let mut builder = Snapshot::builder_from(&snapshot);
        builder.put_set(&CLUSTER, emptied.clone()).unwrap();
        assert_eq!(builder.build().set(&CLUSTER).unwrap().id(), emptied.id());
    }

    #[test]
    fn labels_are_displayed_but_do_not_affect_equality() {
        let build = |label: Option<&str>| {
            let mut builder = Snapshot::builder();
            builder.insert(cluster("a", b"1")).unwrap();
            if let Some(label) = label {
                builder.set_label(CLUSTER, label);
            }
            builder.build()
        };
        assert_eq!(build(Some("v7")).version_info(&CLUSTER), "v7");
        assert!(build(Some("v7")).same_content(&build(None)));
    }

    #[test]
    fn a_rebuilt_type_starts_empty_and_shares_equal_resources() {
        let endpoints = |name: &str, body| Resource::builder(ENDPOINT, name, body);
        let mut builder = Snapshot::builder();
        builder.insert(cluster("a", b"1")).unwrap();
        for name in ["a", "b"] {
            builder.insert(endpoints(name, &b"1"[..])).unwrap();
        }
        builder.set_label(ENDPOINT, "v1").cover_only([LISTENER]);
        let first = builder.build();

        let mut rebuilt = first.rebuild([ENDPOINT]);
        rebuilt.insert(endpoints("a", &b"1"[..])).unwrap();
        let second = rebuilt.build();
        let id = |snapshot: &Snapshot, url: &TypeUrl| snapshot.set(url).unwrap().id();
        assert_eq!(id(&second, &CLUSTER), id(&first, &CLUSTER));
        assert_eq!(second.set(&ENDPOINT).unwrap().len(), 1);
        assert_ne!(second.version_info(&ENDPOINT), "v1");
        assert!(second.set(&LISTENER).is_some());

        let mut again = second.rebuild([ENDPOINT]);
        again.insert(endpoints("a", &b"1"[..])).unwrap();
        assert_eq!(id(&again.build(), &ENDPOINT), id(&second, &ENDPOINT));
    }

    #[test]
    fn an_edit_starts_with_all_resources() {
        let mut builder = Snapshot::builder();
        builder.insert(cluster("a", b"1")).unwrap();
        builder.insert(cluster("b", b"1")).unwrap();
        let first = builder.build();
        let mut edit = first.edit();
        edit.remove(&CLUSTER, "a")
            .upsert(cluster("b", b"2"))
            .unwrap();
        let edited = edit.build();
        let set = edited.set(&CLUSTER).unwrap();
        assert_eq!(set.len(), 1);
        assert_eq!(set.get("b").unwrap().body(), &b"2"[..]);
    }
}
