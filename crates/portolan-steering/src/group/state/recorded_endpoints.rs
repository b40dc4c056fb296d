//! Finds the load assignments that this replica only has from the shared store, so that a preview can warn of them.
//!
//! The store gets a configuration with the endpoints of that moment, and no later changes of them. A replica whose source has never
//! had one of its clusters knows no newer endpoints for that cluster. It still sends them, because a node's own can be even older.

use std::collections::BTreeSet;

use portolan_core::Name;
use portolan_core::well_known::ENDPOINT;

use super::GroupState;
use crate::configuration::{Config, ConfigId, set_of};

impl GroupState {
    /// The clusters that get such endpoints with this configuration.
    pub(crate) fn clusters_with_recorded_endpoints(&mut self, config: ConfigId) -> BTreeSet<Name> {
        let mut clusters = BTreeSet::new();
        let recorded = self.recorded_assignments();
        if recorded.is_empty() {
            return clusters;
        }
        let Some(variant) = self.default_variant(config) else {
            return clusters;
        };
        let snapshot = &variant.snapshot;
        for name in &recorded {
            if snapshot.lookup(&ENDPOINT, name).present().is_some() {
                let users = snapshot.referrers(&*self.settings.references, &ENDPOINT, name);
                clusters.extend(users.map(|cluster| cluster.name().clone()));
            }
        }
        clusters
    }

    fn recorded_assignments(&self) -> BTreeSet<Name> {
        let mut recorded = BTreeSet::new();
        let Some(model) = self.archive.model().filter(|_| self.settings.is_shared) else {
            return recorded;
        };
        let (own, downloaded): (Vec<_>, Vec<_>) = self
            .archive
            .configs()
            .partition(|config| self.was_model(config));
        let of_model = set_of(&model.snapshot, &ENDPOINT);
        for config in downloaded {
            let diff = set_of(&config.snapshot, &ENDPOINT).diff_from(&of_model);
            for assignment in diff.upserts() {
                let name = assignment.name();
                let was_in_source = own
                    .iter()
                    .any(|model| model.snapshot.lookup(&ENDPOINT, name).present().is_some());
                if !was_in_source {
                    recorded.insert(name.clone());
                }
            }
        }
        recorded
    }

    /// The answers to a model outlast its place in the history.
    fn was_model(&self, config: &Config) -> bool {
        let mut history = self.archive.history.iter();
        history.any(|model| model.id == config.id) || self.archive.answers_to(config.id).is_some()
    }
}
