//! The parts of one group with their results, and the searches among them that the holds need.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use portolan_core::internal::Pool;
use portolan_core::{Name, Snapshot, TypeUrl};

use super::contents::Contents;
use super::inclusions::{Inclusion, Inclusions};
use super::piece_log::PieceLog;
use super::unpublished::UnpublishedParts;
use crate::resource_types::Types;
use crate::tracked::graph::run::Run;
use crate::tracked::graph::{Instance, InstanceId};
use crate::tracked::{Key, PartError, key_of};

pub(crate) struct GroupParts {
    /// The function of the group.
    pub(crate) root: Arc<Instance>,
    pub(crate) inclusions: Inclusions,
    pub(crate) contents: Contents,
    pub(crate) unpublished: UnpublishedParts,
    pub(crate) log: Arc<PieceLog>,
}

impl GroupParts {
    pub(crate) fn new(root: Arc<Instance>, pool: &Arc<Pool>) -> Self {
        Self {
            root,
            inclusions: Inclusions::default(),
            contents: Contents::new(pool),
            unpublished: UnpublishedParts::default(),
            log: Arc::default(),
        }
    }

    /// The resources of all included parts that have succeeded, without any hold.
    pub(crate) fn built(&self) -> &Snapshot {
        self.contents.snapshot()
    }

    pub(crate) fn root_run(&self) -> Option<&Arc<Run>> {
        Some(&self.inclusions.get(self.root.id())?.run)
    }

    /// The error of the group's own function.
    pub(crate) fn function_error(&self) -> Option<&PartError> {
        self.root_run()?.error()
    }

    /// The parts that add these resources, sorted by resource. Costs a comparison for each inclusion.
    pub(crate) fn adders<'k>(
        &self,
        keys: impl IntoIterator<Item = &'k Key>,
    ) -> Vec<(Key, &Inclusion)> {
        let keys = HashSet::<_, foldhash::fast::RandomState>::from_iter(keys);
        if keys.is_empty() {
            return Vec::new();
        }
        let types = Types::of_all(keys.iter().map(|(url, _)| url));
        let mut adders = Vec::new();
        for inclusion in self.inclusions.iter() {
            let Some(run) = inclusion.included_run() else {
                continue;
            };
            if !run.types.intersects(types) {
                continue;
            }
            for key in run.resources.iter().map(key_of) {
                if keys.contains(&key) {
                    adders.push((key, inclusion));
                }
            }
        }
        // The inclusions come from a hash map, and the first adder of a resource supplies the error that others show.
        adders.sort_by(|(a, first), (b, second)| (a, first.order).cmp(&(b, second.order)));
        adders
    }

    /// The parts that name the virtual hosts or filter chains in the result of `top`, by these names. `url` selects the kind.
    pub(crate) fn owners<'a>(
        &'a self,
        top: &'a Inclusion,
        url: &TypeUrl,
    ) -> BTreeMap<Name, Vec<&'a Inclusion>> {
        let mut owners = BTreeMap::<_, Vec<_>>::new();
        let inclusions = &self.inclusions;
        for inclusion in
            inclusions.reachable([top.id()], |inclusion| self.values_with_names(inclusion))
        {
            for name in inclusion.run.names_in(url) {
                owners.entry(name.clone()).or_default().push(inclusion);
            }
        }
        owners
    }

    /// The parts whose values an inclusion has read, as far as their names can apply to the inclusion's result.
    fn values_with_names(&self, inclusion: &Inclusion) -> Vec<InstanceId> {
        let mut parts = Vec::new();
        // A repeated last good run has copied its own names. The failed part below it may name other pieces.
        if !self.log.has_names() || inclusion.run.fallback_cause.is_some() {
            return parts;
        }
        for (part, seen) in inclusion.run.values() {
            // A part whose error the inclusion has handled yields no piece.
            if seen.0.is_ok() {
                parts.push(part.id());
            }
        }
        parts
    }

    /// The first error among the included parts that a part uses, directly or not.
    pub(crate) fn failure_below(&self, top: &Inclusion) -> Option<&PartError> {
        let below = self
            .inclusions
            .reachable([top.id()], Inclusion::used)
            .into_iter();
        let included = below.filter(|inclusion| inclusion.reach.is_included);
        included.filter_map(|inclusion| inclusion.run.error()).min()
    }
}
