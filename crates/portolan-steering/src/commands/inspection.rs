//! The parts of a group's past that only the fleet page reads.

use portolan_core::{Name, Snapshot};

use super::Steering;
use crate::archive::{ModelChange, PastUpdate};
use crate::configuration::ConfigId;
use crate::registry::recorded::RecordedGroup;
use crate::status::hold::HeldGroup;

#[doc(hidden)]
impl Steering {
    /// The names of the groups with a snapshot, also of those that remain without nodes.
    #[must_use]
    pub fn group_names(&self) -> Vec<String> {
        let drivers = self.groups.all().into_iter();
        let drivers = drivers.filter(|driver| driver.group().archive.model().is_some());
        drivers.map(|driver| driver.name.clone()).collect()
    }

    /// The groups that have a record in a shared store, and have had a node on some replica within about a day. `None` without such a
    /// store, and while it does not answer.
    ///
    /// The first call starts a task that keeps reading these records. `has_had_model` is false until the task has read the record.
    #[must_use]
    pub fn recorded_groups(&self, model: ConfigId) -> Option<Vec<RecordedGroup>> {
        self.groups.start_reading_records();
        self.groups.recorded(model)
    }

    /// The groups with a hold, sorted by name.
    #[must_use]
    pub fn held_groups(&self) -> Vec<HeldGroup> {
        let view = self.groups.fleet.view();
        let mut held = Vec::new();
        for driver in self.groups.all() {
            let group = driver.group();
            let holds = group.holds("");
            let Some(model) = group.archive.model() else {
                continue;
            };
            if holds.is_empty() {
                continue;
            }
            let cohort = group
                .rollout_target()
                .and_then(|to| view.state.cohort_of(to));
            let is_in_running_cohort = cohort.is_some_and(|cohort| cohort.verdict.is_none())
                && group.shares_rollout(&view);
            held.push(HeldGroup {
                name: driver.name.clone(),
                model: model.id,
                causes: holds.iter().map(|hold| hold.cause).collect(),
                is_shared: is_in_running_cohort || group.decisions().failed_in().is_some(),
            });
        }
        held
    }

    /// The changes of a group's configuration in its source, oldest first.
    #[must_use]
    pub fn model_changes(&self, group: &str) -> Vec<ModelChange> {
        let driver = self.groups.get(group);
        driver.map_or_else(Vec::new, |driver| {
            driver.group().archive.model_changes.0.clone()
        })
    }

    /// The changes of the types that are no part of a configuration, oldest first.
    #[must_use]
    pub fn updates(&self, group: &str) -> Vec<PastUpdate> {
        let driver = self.groups.get(group);
        driver.map_or_else(Vec::new, |driver| driver.group().archive.updates.0.clone())
    }

    /// The clusters of a configuration whose endpoints this replica only has from the shared store, sorted.
    #[must_use]
    pub fn clusters_with_recorded_endpoints(&self, group: &str, id: ConfigId) -> Vec<Name> {
        let Some(driver) = self.groups.get(group) else {
            return Vec::new();
        };
        let clusters = driver.group().clusters_with_recorded_endpoints(id);
        clusters.into_iter().collect()
    }

    /// A configuration as the nodes would get it now, if a quarantine withholds parts of it from all of them.
    #[must_use]
    pub fn without_quarantined(&self, group: &str, id: ConfigId) -> Option<Snapshot> {
        self.groups.get(group)?.group().without_quarantined(id)
    }
}
