//! The result of one call of a function.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use portolan_core::{Name, Resource, Snapshot, TypeUrl};

use super::graph::{Graph, Instance};
use super::reads::{Expiry, Reads};
use super::rows::{Value, downcast};
use super::type_set::Types;
use super::{Key, PartError};

/// Immutable, and owned by the groups that use it. It keeps the parts that it includes alive, but not their runs. Parts can
/// therefore include each other without a leak.
pub(super) struct Run {
    pub(super) part: Arc<Instance>,
    pub(super) graph: Arc<Graph>,

    /// The revision of the model that the function has read.
    pub(super) made_at: u64,
    /// The revision from which the index has watched the reads. It is later than `made_at` if a model arrived during the call.
    pub(super) watched_from: u64,
    pub(super) expiry: Arc<Expiry>,
    /// A revision at which all values that the function has read were still equal.
    pub(super) verified_at: AtomicU64,
    pub(super) reads: Reads,
    /// In the order of the calls. A failed run has only the parts whose values it has read.
    pub(super) uses: Box<[Use]>,

    pub(super) outcome: Arc<Outcome>,
    /// Sorted by type and name. Empty after a failure.
    pub(super) resources: Box<[Resource]>,
    /// The types of `resources`.
    pub(super) types: Types,
    /// The labels and the coverage, if the function of a group has set any.
    pub(super) settings: Option<Snapshot>,
    /// The virtual hosts and filter chains that the function has named, each with the type of the resource around it.
    pub(super) names: Box<[Key]>,

    /// For a fallback that repeats the last good run of its part: the error of that part.
    pub(super) fallback_cause: Option<Box<PartError>>,
    /// Whether the run is a fallback that has returned the error of its part.
    pub(super) lacks_last_good: bool,
    /// After a failure, the last good run if its objects still exist.
    pub(super) last_good: Option<Arc<Self>>,
    /// After a failure, the last good run if a group that never had the part can safely take its resources.
    pub(super) for_new_groups: Option<Arc<Self>>,
    /// Set when a group has published a snapshot that holds this run back: the run that the group has instead, if any.
    pub(super) published_instead: OnceLock<Option<Arc<Self>>>,
}

/// A call of `include` or `include_value`.
pub(super) struct Use {
    pub(super) part: Arc<Instance>,
    /// The result of `include_value`.
    pub(super) seen: Option<Arc<Outcome>>,
}

/// The value or the error of a function.
pub(super) struct Outcome(pub(super) Result<Box<dyn Value>, PartError>);

impl Run {
    pub(super) fn error(&self) -> Option<&PartError> {
        self.outcome.0.as_ref().err()
    }

    pub(super) fn has_error_or_repeats_last_good(&self) -> bool {
        self.error().is_some() || self.fallback_cause.is_some()
    }

    pub(super) fn value<T: Clone + 'static>(&self) -> Result<T, PartError> {
        match &self.outcome.0 {
            Ok(value) => Ok(downcast::<T>(&**value).clone()),
            Err(error) => Err(error.clone()),
        }
    }

    /// The names of its virtual hosts for the type of route configurations, and of its filter chains for that of listeners.
    pub(super) fn names_in<'a>(&'a self, url: &'a TypeUrl) -> impl Iterator<Item = &'a Name> {
        let names = self
            .names
            .iter()
            .filter(move |(name_url, _)| name_url == url);
        names.map(|(_, name)| name)
    }

    /// Whether the run's own reads have the same results in this revision.
    pub(super) fn has_reads_of(&self, revision: u64) -> bool {
        self.made_at == revision
            || (self.watched_from <= revision && !self.expiry.has_passed(revision))
    }

    /// The parts whose values the function has read.
    pub(super) fn values(
        &self,
    ) -> impl DoubleEndedIterator<Item = (&Arc<Instance>, &Arc<Outcome>)> {
        let uses = self.uses.iter();
        uses.filter_map(|used| Some((&used.part, used.seen.as_ref()?)))
    }

    /// Whether both runs have an equal outcome and equal resources.
    pub(super) fn has_result_of(&self, other: &Self) -> bool {
        self.outcome.equals(&other.outcome)
            && self.resources.len() == other.resources.len()
            && self.resources.iter().all(|resource| other.has(resource))
    }

    /// Whether the run has this resource with the same content.
    pub(super) fn has(&self, resource: &Resource) -> bool {
        let place = (resource.type_url(), resource.name());
        let resources = &self.resources;
        let found = resources.binary_search_by(|own| (own.type_url(), own.name()).cmp(&place));
        found.is_ok_and(|at| is_same(&resources[at], resource))
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.graph.unwatch(&self.reads, &self.expiry);
    }
}

impl Use {
    /// Whether the caller needs the resources of the part. It does not if it has handled the part's error.
    pub(super) fn includes(&self) -> bool {
        self.seen.as_ref().is_none_or(|seen| seen.0.is_ok())
    }
}

impl Outcome {
    pub(super) fn equals(&self, other: &Self) -> bool {
        if std::ptr::eq(self, other) {
            return true;
        }
        match (&self.0, &other.0) {
            (Ok(a), Ok(b)) => (**a).equals(&**b),
            (Err(a), Err(b)) => a == b,
            _ => false,
        }
    }
}

/// Whether two resources with the same name are interchangeable.
pub(super) fn is_same(a: &Resource, b: &Resource) -> bool {
    a.same_content(b) && a.ttl() == b.ttl()
}
