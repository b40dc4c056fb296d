//! Finds the load assignments that this replica only has from the shared store.
//!
//! The store gets a configuration with the endpoints of that moment, and no later changes of them. A replica whose source has never
//! had one of its clusters knows no newer endpoints for that cluster.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::ENDPOINT;
use portolan_core::{Name, Resource, Snapshot};

use super::GroupState;
use crate::configuration::{Config, ConfigId, set_of};

/// The versions of each assignment. The store has several configurations, and their endpoints can differ.
pub(crate) type RecordedEndpoints = BTreeMap<Name, Vec<Resource>>;

impl GroupState {
    pub(in crate::group) fn recorded_endpoints(&self) -> RecordedEndpoints {
        let mut recorded = RecordedEndpoints::new();
        let Some(model) = self.archive.model().filter(|_| self.settings.is_shared) else {
            return recorded;
        };
        let (own, downloaded): (Vec<_>, Vec<_>) = self
            .archive
            .configs()
            .partition(|config| self.was_model(config));
        let of_model = set_of(&model.snapshot, &ENDPOINT);
        let mut candidates = Vec::from_iter(self.borrowed_endpoints.values().cloned());
        for config in downloaded {
            let diff = set_of(&config.snapshot, &ENDPOINT).diff_from(&of_model);
            candidates.extend_from_slice(diff.upserts());
        }
        for assignment in candidates {
            let name = assignment.name();
            if !own.iter().any(|config| self.has_from_source(config, name)) {
                recorded.entry(name.clone()).or_default().push(assignment);
            }
        }
        recorded
    }

    /// Whether a model of this replica has an assignment, and has got it from the source.
    pub(in crate::group) fn has_from_source(&self, model: &Config, name: &Name) -> bool {
        let Some(assignment) = model.snapshot.lookup(&ENDPOINT, name).present() else {
            return false;
        };
        let borrowed = self.borrowed_endpoints.get(name);
        !borrowed.is_some_and(|borrowed| borrowed.same_content(assignment))
    }

    /// The served configuration `base` is about to become the model, in place of one that deletes too much.
    pub(in crate::group) fn borrow_endpoints(&mut self, base: &Snapshot, denied: &Snapshot) {
        let diff = set_of(base, &ENDPOINT).diff_from(&set_of(denied, &ENDPOINT));
        for assignment in diff.upserts() {
            let name = assignment.name();
            let mut models = self.archive.history.iter();
            if !models.any(|model| self.has_from_source(model, name)) {
                self.borrowed_endpoints
                    .insert(name.clone(), assignment.clone());
            }
        }
    }

    /// The clusters that get recorded endpoints with this configuration.
    pub(crate) fn clusters_with_recorded_endpoints(&mut self, config: ConfigId) -> BTreeSet<Name> {
        let mut clusters = BTreeSet::new();
        let recorded = self.recorded_endpoints();
        if recorded.is_empty() {
            return clusters;
        }
        let Some(variant) = self.default_variant(config) else {
            return clusters;
        };
        let snapshot = &variant.snapshot;
        for name in recorded.keys() {
            if snapshot.lookup(&ENDPOINT, name).present().is_some() {
                let users = snapshot.referrers(&*self.settings.references, &ENDPOINT, name);
                clusters.extend(users.map(|cluster| cluster.name().clone()));
            }
        }
        clusters
    }

    /// The answers to a model outlast its place in the history.
    fn was_model(&self, config: &Config) -> bool {
        let mut history = self.archive.history.iter();
        history.any(|model| model.id == config.id) || self.archive.answers_to(config.id).is_some()
    }
}
