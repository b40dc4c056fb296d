//! Recognizes the change of a failed cohort in a group that starts later. Such a group can have a configuration of its own.
//! `coordinator/withheld.rs` collects the changes.

use std::collections::BTreeSet;

use portolan_core::{Name, Resource, Snapshot, TypeUrl, Version};

use super::state::FleetState;
use crate::configuration::{Config, ConfigId};

#[derive(Debug, Default, PartialEq)]
pub(crate) struct WithheldChanges {
    /// Changes with the groups that failed cohorts have rolled back.
    pub(crate) key: u64,
    /// The changed resources that no group is served.
    resources: Vec<Changed>,
    /// The configurations of failed cohorts that other groups are served.
    served: BTreeSet<ConfigId>,
}

/// A version of a resource, and the cohort that failed with it.
#[derive(Debug, PartialEq)]
struct Changed {
    type_url: TypeUrl,
    name: Name,
    version: Version,
    cohort: ConfigId,
}

impl WithheldChanges {
    pub(crate) fn new(key: u64) -> Self {
        Self {
            key,
            ..Self::default()
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.resources.len()
    }

    /// Of several cohorts with one version, the first one counts.
    pub(crate) fn add(&mut self, resource: &Resource, cohort: ConfigId) {
        if self.resources.iter().any(|known| known.is(resource)) {
            return;
        }
        self.resources.push(Changed {
            type_url: resource.type_url().clone(),
            name: resource.name().clone(),
            version: resource.version().clone(),
            cohort,
        });
    }

    /// Some group serves this configuration, so a new group may have it and its resources too.
    pub(crate) fn exempt(&mut self, served: &Config, state: &FleetState) {
        self.resources
            .retain(|changed| !changed.is_in(&served.snapshot));
        if state.failed().any(|cohort| cohort.has(served.id)) {
            self.served.insert(served.id);
        }
    }

    /// The cohort that a group follows if this is its first model.
    pub(crate) fn cohort_of(&self, model: &Config, state: &FleetState) -> Option<ConfigId> {
        if let Some(cohort) = state.cohort_of(model.id) {
            let is_withheld = cohort.has_failed() && !self.served.contains(&model.id);
            if cohort.is_running() || is_withheld {
                return Some(cohort.id);
            }
        }
        for changed in &self.resources {
            if changed.is_in(&model.snapshot) {
                return Some(changed.cohort);
            }
        }
        None
    }
}

impl Changed {
    fn is(&self, resource: &Resource) -> bool {
        self.type_url == *resource.type_url()
            && self.name == *resource.name()
            && self.version == *resource.version()
    }

    fn is_in(&self, snapshot: &Snapshot) -> bool {
        match snapshot
            .lookup(&self.type_url, self.name.as_str())
            .present()
        {
            Some(resource) => *resource.version() == self.version,
            None => false,
        }
    }
}
