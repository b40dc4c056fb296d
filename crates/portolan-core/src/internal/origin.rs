//! The publications of node groups from which a stream's publication was made.
//!
//! A `MuxCache` numbers the publications of each stream anew, and steering replaces snapshots within a generation. An origin travels
//! with the publication to the session, which reports the client's progress in the origin's numbers. No view translates them back.

use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::{Generation, Publication, TypeUrl};

/// Identifies a view among those of all caches in the process. No view has the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ViewKey(u64);

impl ViewKey {
    /// Returns a key that no other view has.
    #[must_use]
    pub fn unique() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// A publication of a node group, as one view has loaded it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_structs, reason = "only our crates use it")]
pub struct Origin {
    /// The view.
    pub view: ViewKey,
    /// The publication, in the numbers of the group.
    pub generation: Generation,
    /// The relation of the stream's snapshot to the group's model.
    pub kind: SnapshotKind,
    /// Whether a sink reads the client's progress. Otherwise the session does not track it.
    pub has_sinks: bool,
    /// The types that only other parts of a `MuxCache` serve. `None` if there are none.
    pub foreign_types: Option<Arc<ForeignTypes>>,
}

impl Origin {
    /// Whether only other parts of a `MuxCache` serve this type.
    #[must_use]
    pub fn is_foreign(&self, url: &TypeUrl) -> bool {
        let foreign_types = self.foreign_types.as_ref();
        foreign_types.is_some_and(|types| types.contains(url))
    }
}

/// The types that a part of a `MuxCache` leaves to other parts.
#[derive(Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_structs, reason = "only our crates use it")]
pub struct ForeignTypes {
    /// Whether a type without an explicit route is foreign.
    pub by_default: bool,
    /// The types for which the opposite holds.
    pub exceptions: Vec<TypeUrl>,
}

impl ForeignTypes {
    fn contains(&self, url: &TypeUrl) -> bool {
        self.by_default != self.exceptions.contains(url)
    }

    /// The types that are foreign in either of two nested muxes.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        let by_default = self.by_default || other.by_default;
        let is_exception =
            |url: &&TypeUrl| (self.contains(url) || other.contains(url)) != by_default;
        let candidates = self.exceptions.iter().chain(&other.exceptions);
        Self {
            by_default,
            exceptions: candidates.filter(is_exception).cloned().collect(),
        }
    }
}

/// The relation of a stream's snapshot to the newest model of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "only our crates use it")]
pub enum SnapshotKind {
    /// The whole model.
    Model,
    /// The model without its quarantined pieces. A settlement on it counts for a wait, but not for the status of a part.
    Quarantined,
    /// The snapshot of a rollback, a rollout or a probe. The client's answers prove nothing about the publication.
    Substitute,
}

/// The origins of a publication. Only a `MuxCache` of several `SnapshotCache`s needs an allocation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "only our crates use it")]
pub enum Origins {
    /// The source has no node group.
    #[default]
    None,
    /// The usual case.
    One(Origin),
    /// At least two.
    Many(Arc<[Origin]>),
}

impl Origins {
    /// The origins of a publication. [`Publication::variant`] keeps them, but a new publication has none.
    #[must_use]
    pub fn of(publication: &Publication) -> &Self {
        &publication.origins
    }

    /// Replaces the origins of a publication.
    #[must_use]
    pub fn attach_to(self, mut publication: Publication) -> Publication {
        publication.origins = self;
        publication
    }

    /// The origins, in the order of the parts.
    #[must_use]
    pub fn as_slice(&self) -> &[Origin] {
        match self {
            Self::None => &[],
            Self::One(origin) => slice::from_ref(origin),
            Self::Many(origins) => origins,
        }
    }

    /// The origin that a view has added.
    #[must_use]
    pub fn get(&self, view: ViewKey) -> Option<&Origin> {
        self.as_slice().iter().find(|origin| origin.view == view)
    }
}

impl FromIterator<Origin> for Origins {
    fn from_iter<I: IntoIterator<Item = Origin>>(origins: I) -> Self {
        let mut origins = origins.into_iter().peekable();
        match (origins.next(), origins.peek()) {
            (None, _) => Self::None,
            (Some(only), None) => Self::One(only),
            (Some(first), Some(_)) => Self::Many([first].into_iter().chain(origins).collect()),
        }
    }
}
