//! Recognizes the change of a failed cohort in a group that starts later. Such a group can have a configuration of its own.

use std::collections::BTreeSet;

use portolan_core::{Resource, Snapshot, TypeUrl, Version};

use super::state::FleetState;
use crate::configuration::{Config, ConfigId};

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Withheld {
    /// Changes with the groups that failed cohorts hold.
    pub(crate) key: u64,
    /// The changed resources that no group is served, each with its cohort.
    pub(crate) resources: Vec<(Changed, ConfigId)>,
    /// The configurations of failed cohorts that other groups are served.
    pub(crate) served: BTreeSet<ConfigId>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Changed(TypeUrl, String, Version);

impl Withheld {
    /// The cohort that a group follows if this is its first model.
    pub(crate) fn cohort_of(&self, model: &Config, state: &FleetState) -> Option<ConfigId> {
        let listed = state.cohort_of(model.id).filter(|cohort| {
            cohort.verdict.is_none()
                || (cohort.failure().is_some() && !self.served.contains(&model.id))
        });
        listed.map(|cohort| cohort.id).or_else(|| {
            let mut resources = self.resources.iter();
            Some(
                resources
                    .find(|(changed, _)| changed.is_in(&model.snapshot))?
                    .1,
            )
        })
    }
}

impl Changed {
    pub(crate) fn of(resource: &Resource) -> Self {
        Self(
            resource.type_url().clone(),
            resource.name().to_string(),
            resource.version().clone(),
        )
    }

    pub(crate) fn is_in(&self, snapshot: &Snapshot) -> bool {
        let found = snapshot.lookup(&self.0, &self.1).present();
        found.is_some_and(|resource| *resource.version() == self.2)
    }
}
