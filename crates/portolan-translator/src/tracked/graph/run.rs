//! The result of one call of a function.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use portolan_core::{Name, Resource, Snapshot, TypeUrl};

use super::reads::{Expiry, Reads};
use super::{Graph, Instance};
use crate::resource_types::Types;
use crate::tracked::tables::rows::{Value, downcast};
use crate::tracked::{Key, PartError};

/// Immutable, and owned by the groups that use it. It keeps the parts that it includes alive, but not their runs. Parts can
/// therefore include each other without a leak.
pub(crate) struct Run {
    pub(crate) part: Arc<Instance>,
    pub(crate) graph: Arc<Graph>,

    /// The revision of the model that the function has read.
    pub(crate) made_at: u64,
    /// The revision from which the index has watched the reads. It is later than `made_at` if a model arrived during the call.
    pub(crate) watched_from: u64,
    pub(crate) expiry: Arc<Expiry>,
    /// A revision at which all values that the function has read were still equal.
    pub(crate) verified_at: AtomicU64,
    pub(crate) reads: Reads,
    /// In the order of the calls. A failed run has only the parts whose values it has read.
    pub(crate) uses: Box<[Use]>,

    pub(crate) outcome: Arc<RunResult>,
    /// Sorted by type and name. Empty after a failure.
    pub(crate) resources: Box<[Resource]>,
    /// The types of `resources`.
    pub(crate) types: Types,
    /// The labels and the coverage, if the function of a group has set any.
    pub(crate) settings: Option<Snapshot>,
    /// The virtual hosts and filter chains that the function has named, each with the type of the resource around it.
    pub(crate) names: Box<[Key]>,

    /// For a fallback that repeats the last good run of its part: the error of that part.
    pub(crate) fallback_cause: Option<Box<PartError>>,
    /// Whether the run is a fallback that has returned the error of its part. `inherited` then keeps the stored pieces of that part.
    pub(crate) lacks_last_good: bool,
    /// After a failure, the last good run if its objects still exist.
    pub(crate) last_good: Option<Arc<Self>>,
    /// After a failure, the last good run if a group that never had the part can safely take its resources.
    pub(crate) for_new_groups: Option<Arc<Self>>,
    /// Set when a group has published a snapshot that holds this run back: the run that the group has instead, if any.
    /// In `hold_search`, a new group borrows the resources of that run. With `None`, its first snapshot may lack the held listener too.
    pub(crate) published_instead: OnceLock<Option<Arc<Self>>>,
    /// Set when a group has closed a host with this last good run. A group that starts later has no older rules to compare with.
    pub(crate) has_outdated_rules: AtomicBool,
}

/// A call of `include` or `include_value`.
pub(crate) struct Use {
    pub(crate) part: Arc<Instance>,
    /// The result of `include_value`.
    pub(crate) seen: Option<Arc<RunResult>>,
}

/// The value or the error of a function.
pub(crate) struct RunResult(pub(crate) Result<Box<dyn Value>, PartError>);

impl Run {
    pub(crate) fn error(&self) -> Option<&PartError> {
        self.outcome.0.as_ref().err()
    }

    pub(crate) fn has_error_or_repeats_last_good(&self) -> bool {
        self.error().is_some() || self.fallback_cause.is_some()
    }

    /// Whether the function has returned a value with content, unlike `()`.
    pub(crate) fn has_value(&self) -> bool {
        let value = self.outcome.0.as_ref();
        value.is_ok_and(|value| size_of_val::<dyn Value>(&**value) > 0)
    }

    pub(crate) fn value<T: Clone + 'static>(&self) -> Result<T, PartError> {
        self.outcome.value()
    }

    /// The names of its virtual hosts for the type of route configurations, and of its filter chains for that of listeners.
    pub(crate) fn names_in<'a>(&'a self, url: &'a TypeUrl) -> impl Iterator<Item = &'a Name> {
        let names = self
            .names
            .iter()
            .filter(move |(name_url, _)| name_url == url);
        names.map(|(_, name)| name)
    }

    /// Whether the run's own reads have the same results in this revision.
    pub(crate) fn has_reads_of(&self, revision: u64) -> bool {
        self.made_at == revision
            || (self.watched_from <= revision && !self.expiry.has_passed(revision))
    }

    /// The parts whose values the function has read.
    pub(crate) fn values(
        &self,
    ) -> impl DoubleEndedIterator<Item = (&Arc<Instance>, &Arc<RunResult>)> {
        let uses = self.uses.iter();
        uses.filter_map(|used| Some((&used.part, used.seen.as_ref()?)))
    }

    /// Whether both runs have an equal outcome and equal resources.
    pub(crate) fn has_result_of(&self, other: &Self) -> bool {
        self.outcome.equals(&other.outcome)
            && self.resources.len() == other.resources.len()
            && self.resources.iter().all(|resource| other.has(resource))
    }

    /// Whether both runs have the same last good run, or none.
    pub(crate) fn has_last_good_of(&self, other: &Self) -> bool {
        self.last_good.as_ref().map(Arc::as_ptr) == other.last_good.as_ref().map(Arc::as_ptr)
    }

    /// Whether the run has this resource with the same content.
    pub(crate) fn has(&self, resource: &Resource) -> bool {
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
    pub(crate) fn includes(&self) -> bool {
        self.seen.as_ref().is_none_or(|seen| seen.0.is_ok())
    }
}

impl RunResult {
    pub(crate) fn value<T: Clone + 'static>(&self) -> Result<T, PartError> {
        match &self.0 {
            Ok(value) => Ok(downcast::<T>(&**value).clone()),
            Err(error) => Err(error.clone()),
        }
    }

    pub(crate) fn equals(&self, other: &Self) -> bool {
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
pub(crate) fn is_same(a: &Resource, b: &Resource) -> bool {
    a.same_content(b) && a.ttl() == b.ttl()
}
