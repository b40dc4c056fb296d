//! The resources of all types for one node group, as an immutable value.

mod builder;
mod changed;
mod coverage;
mod edges;
mod publication;
mod referrers;
mod substitute;
mod urgency;

use std::fmt;
use std::sync::Arc;

pub use self::builder::SnapshotBuilder;
pub use self::coverage::Coverage;
pub use self::publication::{Generation, Publication};
pub use self::referrers::Referrer;
use self::referrers::Referrers;
use crate::resource_set::ValueId;
use crate::{Lookup, References, ResourceSet, SourceId, TypeUrl, Version};

/// A snapshot holds the resources of one node group, with a set for each type. It is immutable, and cheap to clone.
///
/// Clients delete the listeners and clusters that a snapshot lacks. This also applies if you add no resource of a type at all:
///
/// ```
/// use portolan_core::{Resource, Snapshot, well_known::{CLUSTER, LISTENER}};
///
/// let mut builder = Snapshot::builder();
/// builder.insert(Resource::builder(CLUSTER, "a", &b"\x0a\x01a"[..]))?;
/// let snapshot = builder.build();
/// assert_eq!(snapshot.set(&CLUSTER).map(|set| set.len()), Some(1));
/// assert_eq!(snapshot.set(&LISTENER).map(|set| set.len()), Some(0));
/// # Ok::<(), portolan_core::ResourceError>(())
/// ```
///
/// To let clients keep the resources of such a type, name the other types in [`SnapshotBuilder::cover_only`]. Clients also keep all
/// their resources while their group has no snapshot.
#[derive(Clone)]
pub struct Snapshot(Arc<SnapshotInner>);

struct SnapshotInner {
    id: ValueId,
    types: Box<[TypeEntry]>,
    coverage: Coverage,
    empty: ResourceSet,
    referrers: Referrers,
    /// The number of the call of [`Snapshot::urgent`] that marked the snapshot, or 0.
    urgency: u64,
}

#[derive(Clone)]
struct TypeEntry {
    url: TypeUrl,
    set: ResourceSet,
    label: Option<Version>,
}

impl Snapshot {
    /// A snapshot without resources. It contains all types.
    #[must_use]
    pub fn empty() -> Self {
        Self::builder().build()
    }

    /// Starts a snapshot.
    #[must_use]
    pub fn builder() -> SnapshotBuilder {
        SnapshotBuilder::new(None)
    }

    /// Starts an empty snapshot that replaces `previous` and shares equal parts with it. Unchanged resources are
    /// neither hashed nor encoded again.
    #[must_use]
    pub fn builder_from(previous: &Self) -> SnapshotBuilder {
        SnapshotBuilder::new(Some(previous.clone()))
    }

    /// Starts a copy with all resources of this snapshot.
    #[must_use]
    pub fn edit(&self) -> SnapshotBuilder {
        let mut builder = Self::builder_from(self);
        builder.keep_all();
        builder
    }

    /// Starts a copy without the resources of `types`, to add them again. Equal resources are shared with this
    /// snapshot.
    #[must_use]
    pub fn rebuild(&self, types: impl IntoIterator<Item = TypeUrl>) -> SnapshotBuilder {
        let mut builder = self.edit();
        types.into_iter().for_each(|url| builder.start_over(&url));
        builder
    }

    /// Identifies this value within the process.
    #[doc(hidden)]
    #[must_use]
    pub fn id(&self) -> ValueId {
        self.0.id
    }

    /// The resources of a type, or `None` if the snapshot does not contain the type.
    #[must_use]
    pub fn set(&self, type_url: &TypeUrl) -> Option<&ResourceSet> {
        match self.entry(type_url) {
            Some(entry) => Some(&entry.set),
            None => self.0.coverage.contains(type_url).then_some(&self.0.empty),
        }
    }

    /// The state of a name.
    #[must_use]
    pub fn lookup(&self, type_url: &TypeUrl, name: &str) -> Lookup<'_> {
        let Some(set) = self.set(type_url) else {
            return Lookup::Pending;
        };
        set.held(name).map_or(Lookup::Absent, Lookup::of)
    }

    /// The `version_info` of a type: its label, or else the version of its content.
    #[must_use]
    pub fn version_info(&self, type_url: &TypeUrl) -> Version {
        match self.entry(type_url) {
            Some(TypeEntry {
                label: Some(label), ..
            }) => label.clone(),
            Some(entry) => entry.set.version().clone(),
            None => self.0.empty.version().clone(),
        }
    }

    /// The label of a type.
    #[must_use]
    pub fn label(&self, type_url: &TypeUrl) -> Option<&Version> {
        self.entry(type_url)?.label.as_ref()
    }

    /// The types that the snapshot contains.
    #[must_use]
    pub fn coverage(&self) -> &Coverage {
        &self.0.coverage
    }

    /// The types with resources, errors or a label, and their sets, ordered by URL.
    pub fn sets(&self) -> impl Iterator<Item = (&TypeUrl, &ResourceSet)> {
        self.0.types.iter().map(|entry| (&entry.url, &entry.set))
    }

    /// The resources that refer to `name` of type `target`, even if no such resource exists. Sorted by
    /// [`ConfigSource`](crate::Reference::source), type and name.
    ///
    /// The first call builds an index. This costs O(changes) if an earlier snapshot that this one was made from has an
    /// index, and O(resources) otherwise. A snapshot with a few hundred resources answers its first calls without one.
    ///
    /// Some references do not contain the name of a resource: use `*` for references to all resources of a type, and
    /// the prefix for references by prefix.
    pub fn referrers<'a>(
        &'a self,
        references: &dyn References,
        target: &TypeUrl,
        name: &'a str,
    ) -> impl Iterator<Item = Referrer<'a>> + use<'a> {
        let SnapshotInner {
            referrers, types, ..
        } = &*self.0;
        let searched = referrers.search(types, references, target, name);
        let indexed = match searched {
            Some(_) => None,
            None => Some(referrers.of(types, references).to(target, name)),
        };
        // At most one of them has referrers.
        let searched = searched.into_iter().flatten();
        searched.chain(indexed.into_iter().flatten())
    }

    /// The [`referrers`](Self::referrers) that use this `ConfigSource`.
    #[doc(hidden)]
    pub fn referrers_through<'a>(
        &'a self,
        references: &dyn References,
        target: &TypeUrl,
        name: &'a str,
        source: SourceId,
    ) -> impl Iterator<Item = Referrer<'a>> + use<'a> {
        let SnapshotInner {
            referrers, types, ..
        } = &*self.0;
        let searched = referrers.search_beside_basis(types, references, target, name);
        let indexed = match searched {
            Some(_) => None,
            None => Some(
                referrers
                    .of(types, references)
                    .through(target, name, source),
            ),
        };
        let searched = searched.into_iter().flatten();
        let searched =
            searched.filter(move |referrer| referrer.reference().source() == Some(source));
        searched.chain(indexed.into_iter().flatten())
    }

    /// Number of resources of all types.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.types.iter().map(|entry| entry.set.len()).sum()
    }

    /// Whether there are no resources of any type.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether both snapshots contain the same types, resource versions, errors and pending names. Labels are ignored.
    #[must_use]
    pub fn same_content(&self, other: &Self) -> bool {
        let same_in = |a: &Self, b: &Self| {
            a.sets()
                .all(|(url, set)| b.set(url).is_some_and(|theirs| theirs.same_content(set)))
        };
        self.0.id == other.0.id
            || (self.0.coverage == other.0.coverage && same_in(self, other) && same_in(other, self))
    }

    fn entry(&self, type_url: &TypeUrl) -> Option<&TypeEntry> {
        // There are few types, and the length or the address of a URL usually decides.
        self.0.types.iter().find(|entry| entry.url == *type_url)
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.sets()).finish()
    }
}
