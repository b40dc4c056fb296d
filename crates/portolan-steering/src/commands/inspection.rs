//! The facts about groups that only the crates of the project read, mostly for the fleet page.

use std::collections::BTreeMap;
use std::time::SystemTime;

use portolan_core::{Name, Snapshot, TypeUrl};

use super::Steering;
use crate::archive::{ModelChange, PastUpdate};
use crate::configuration::ConfigId;
use crate::group::{ConfigAckStatus, Group, KeepingNode, PlacedNode, Placement, PlannedStep};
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
            // Only the causes are used, so the holds need no copy of the name.
            let holds = group.holds("");
            // A first model that still waits for the disk can have a hold, but the group has no status to list yet.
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

    /// Cheaper than [`status`](Self::status).
    #[must_use]
    pub fn placement(&self, group: &str) -> Option<Placement> {
        self.groups.get(group)?.group().placement()
    }

    /// The nodes of a group on this replica during a rollout.
    #[must_use]
    pub fn placed_nodes(&self, group: &str) -> Vec<PlacedNode> {
        self.inspect(group, |group| group.placed_nodes())
    }

    /// Counts the streams of a group by the configuration that they have unless a rollout reaches them. `None` is a configuration
    /// that this replica does not know or cannot send. The result is empty while all nodes must have the served configuration.
    #[must_use]
    pub fn kept_configs(&self, group: &str) -> BTreeMap<Option<ConfigId>, usize> {
        self.inspect(group, |group| group.kept_configs())
    }

    /// The nodes of a group on this replica that keep the configuration that they connected with.
    #[must_use]
    pub fn keeping_nodes(&self, group: &str) -> Vec<KeepingNode> {
        self.inspect(group, |group| group.keeping_nodes())
    }

    /// Whether a group has had a node within the time for which it keeps its history.
    #[must_use]
    pub fn was_used_recently(&self, group: &str) -> bool {
        self.inspect(group, |group| group.was_used_recently())
    }

    /// Empty without a rollout plan.
    #[must_use]
    pub fn planned_steps(&self) -> Vec<PlannedStep> {
        let plan = self.groups.settings.plan.iter();
        plan.flat_map(|plan| &plan.steps)
            .map(PlannedStep::of)
            .collect()
    }

    /// The number of NACKing nodes that stops a rollout.
    #[must_use]
    pub fn quorum(&self) -> usize {
        self.groups.settings.quorum
    }

    /// The configurations that a group has assigned to all nodes except canaries, each with the start of its period. Oldest first.
    #[must_use]
    pub fn served_periods(&self, group: &str) -> Vec<(ConfigId, SystemTime)> {
        self.inspect(group, |group| group.served_periods())
    }

    /// An entry for each configuration in the history of a group.
    #[must_use]
    pub fn ack_statuses(&self, group: &str) -> Vec<ConfigAckStatus> {
        self.inspect(group, |group| group.ack_statuses())
    }

    /// Whether rollouts and rollbacks cover the resources of this type.
    #[must_use]
    pub fn steers(&self, type_url: &TypeUrl) -> bool {
        self.groups.settings.types.contains(type_url)
    }

    /// The changes of a group's configuration in its source, oldest first.
    #[must_use]
    pub fn model_changes(&self, group: &str) -> Vec<ModelChange> {
        self.inspect(group, |group| group.archive.model_changes.0.clone())
    }

    /// The changes of the types that are no part of a configuration, oldest first.
    #[must_use]
    pub fn updates(&self, group: &str) -> Vec<PastUpdate> {
        self.inspect(group, |group| group.archive.updates.0.clone())
    }

    /// The clusters of a configuration whose endpoints this replica only has from the shared store, sorted.
    #[must_use]
    pub fn clusters_with_recorded_endpoints(&self, group: &str, id: ConfigId) -> Vec<Name> {
        let clusters = self.inspect(group, |group| group.clusters_with_recorded_endpoints(id));
        clusters.into_iter().collect()
    }

    /// A configuration as the nodes would get it now, if a quarantine withholds parts of it from all of them.
    #[must_use]
    pub fn without_quarantined(&self, group: &str, id: ConfigId) -> Option<Snapshot> {
        self.groups.get(group)?.group().without_quarantined(id)
    }

    /// The default for an unknown group.
    fn inspect<T: Default>(&self, group: &str, read: impl FnOnce(&mut Group) -> T) -> T {
        let driver = self.groups.get(group);
        driver.map_or_else(T::default, |driver| read(&mut driver.group()))
    }
}
