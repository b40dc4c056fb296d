//! Completes the configurations from which a store has left out resources, such as secrets.

use portolan_core::{Resource, Snapshot};

use super::Archive;
use crate::configuration::stored_ids::fits_id;
use crate::configuration::{Config, ConfigId};

impl Archive {
    /// The snapshot of a configuration. A resource that a store left out is taken from another configuration that has it in the
    /// same version, and otherwise stays pending. Another version may be the very mistake that was rolled back.
    pub(crate) fn filled(&self, id: ConfigId) -> Option<Snapshot> {
        Some(self.fill(self.config(id)?))
    }

    pub(in crate::archive) fn fill(&self, config: &Config) -> Snapshot {
        if !self.types.has_pending(&config.snapshot) {
            return Snapshot::clone(&config.snapshot);
        }
        // The publisher can mark names as pending too. The id then covers these names.
        if config.omitted.is_empty() && fits_id(&config.snapshot, config.id) {
            return Snapshot::clone(&config.snapshot);
        }
        // Without stored versions, only the id of the whole configuration can confirm the newest resources.
        let newest = self.fill_with(config, |_| true);
        if self.types.id(&newest) == config.id {
            return newest;
        }
        self.fill_with(config, |resource| {
            let versions = config.omitted.get(resource.type_url());
            versions.and_then(|versions| versions.get(resource.name())) == Some(resource.version())
        })
    }

    /// Replaces each pending name by the resource of the newest configuration in which it `is_right`.
    fn fill_with(&self, config: &Config, is_right: impl Fn(&Resource) -> bool) -> Snapshot {
        let mut filled_sets = Vec::new();
        for (url, set) in config.snapshot.sets() {
            if !self.types.contains(url) || !set.has_pending() {
                continue;
            }
            let mut filled = set.edit();
            for name in set.pending() {
                let mut found = self
                    .configs()
                    .filter_map(|other| other.snapshot.lookup(url, name).present());
                if let Some(resource) = found.find(|resource| is_right(resource)) {
                    filled.upsert(resource.clone());
                }
            }
            filled_sets.push((url.clone(), filled.finish()));
        }
        config.snapshot.with_sets(filled_sets)
    }
}
