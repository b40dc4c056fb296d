use std::sync::Arc;

use crate::config::{ConfigId, Target};
use crate::decisions::{Change, Until};
use crate::group::Group;
use crate::groups::Groups;
use crate::hold::Hold;
use crate::quarantine::QuarantineChange;
use crate::rollout::RolloutChange;
use crate::status::GroupStatus;
use crate::store_error::StoreError;

/// The commands of an operator, and the status of the groups. Clones share the state.
///
/// The methods take the [name](portolan_core::node_hash::group_name) of a group. A command takes effect on this replica at
/// once, and returns when the [`DecisionStore`](crate::DecisionStore) has it.
#[derive(Clone, Debug)]
pub struct Steering {
    pub(crate) groups: Arc<Groups>,
}

impl Steering {
    /// The status of a group, or `None` if it has no snapshot.
    #[must_use]
    pub fn status(&self, group: &str) -> Option<GroupStatus> {
        self.groups.get(group)?.group().status(group)
    }

    /// The status of all groups with a snapshot, sorted by name.
    pub fn statuses(&self) -> impl Iterator<Item = GroupStatus> + use<> {
        self.groups
            .all()
            .into_iter()
            .filter_map(|driver| driver.group().status(&driver.name))
    }

    /// The reasons why nodes do not get their model, and warnings, sorted by group. This is cheaper than
    /// [`statuses`](Self::statuses).
    #[must_use]
    pub fn holds(&self) -> Vec<Hold> {
        let drivers = self.groups.all().into_iter();
        drivers
            .flat_map(|driver| driver.group().holds(&driver.name))
            .collect()
    }

    /// Sends a configuration from the [history](GroupStatus::history) to all nodes of a group, and ends its rollout.
    ///
    /// If a later model returns to the configuration of the current one, the nodes do not get it. A group remembers 64 such
    /// configurations. To freeze a group, roll it back to its model until it is released.
    ///
    /// # Errors
    /// The group or the configuration is unknown, or the store failed.
    pub async fn rollback(
        &self,
        group: &str,
        to: ConfigId,
        until: Until,
    ) -> Result<(), SteeringError> {
        self.command(group, |state, model| {
            state
                .archive
                .config(to)
                .ok_or(SteeringError::UnknownConfig(to))?;
            Ok(vec![Change::Rollback {
                from: model.id,
                to,
                until,
            }])
        })
        .await
    }

    /// Ends a rollback. The nodes get the model of this replica **even if it was rolled back**, in steps if there is a plan.
    ///
    /// # Errors
    /// The group is unknown, or the store failed.
    pub async fn release(&self, group: &str) -> Result<(), SteeringError> {
        self.command(group, |_, model| Ok(vec![Change::Release(model)]))
            .await
    }

    /// Stops a rollout, and rolls the canaries back until the model changes.
    ///
    /// # Errors
    /// The group is unknown or has no rollout, or the store failed.
    pub async fn cancel_rollout(&self, group: &str) -> Result<(), SteeringError> {
        self.end_rollout(
            group,
            RolloutChange::Fail("cancelled by an operator".to_owned()),
        )
        .await
    }

    /// Skips the remaining steps and checks of a rollout.
    ///
    /// # Errors
    /// The group is unknown or has no rollout, this replica does not have the configuration yet, or the store failed.
    pub async fn complete_rollout(&self, group: &str) -> Result<(), SteeringError> {
        self.end_rollout(group, RolloutChange::Complete).await
    }

    /// Sends the quarantined resources of a group again, for example after a missing file was installed on the nodes.
    ///
    /// # Errors
    /// The group is unknown, or the store failed.
    pub async fn release_quarantine(&self, group: &str) -> Result<(), SteeringError> {
        self.command(group, |state, _| {
            let findings = state
                .decisions()
                .quarantine
                .0
                .iter()
                .map(|suspect| suspect.finding.clone());
            Ok(findings
                .map(QuarantineChange::Release)
                .map(Change::Quarantine)
                .collect())
        })
        .await
    }

    async fn end_rollout(&self, group: &str, change: RolloutChange) -> Result<(), SteeringError> {
        self.command(group, |state, _| {
            let to = state
                .decisions()
                .rollout()
                .ok_or(SteeringError::NoRollout)?
                .to;
            if matches!(change, RolloutChange::Complete) && state.archive.config(to).is_none() {
                return Err(SteeringError::UnknownConfig(to));
            }
            Ok(vec![Change::Rollout(to, change)])
        })
        .await
    }

    async fn command(
        &self,
        name: &str,
        changes: impl FnOnce(&Group, Target) -> Result<Vec<Change>, SteeringError>,
    ) -> Result<(), SteeringError> {
        let unknown = || SteeringError::UnknownGroup(name.to_owned());
        let driver = self.groups.get(name).ok_or_else(unknown)?;
        driver.change(|group| {
            let changes = changes(group, group.target().ok_or_else(unknown)?)?;
            changes.into_iter().for_each(|change| group.decide(change));
            Ok(())
        })?;
        // A caller that drops this future must not interrupt a write.
        let stored = self
            .groups
            .runtime
            .spawn(async move { driver.sync().await })
            .await;
        stored
            .unwrap_or_else(|error| Err(StoreError::new(error)))
            .map_err(SteeringError::NotStored)
    }
}

/// The error of a command of [`Steering`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SteeringError {
    /// The caller named a group without a snapshot.
    #[error("group {0:?} has no snapshot on this replica")]
    UnknownGroup(String),
    /// The caller named a configuration that is not in the history.
    #[error("configuration {0} is not in the history of the group on this replica")]
    UnknownConfig(ConfigId),
    /// The caller tried to end a rollout, but the group has none.
    #[error("the group has no rollout in progress")]
    NoRollout,
    /// The store failed. This replica obeys the command, and retries the write until the process ends.
    #[error("only this replica obeys the command until it can be stored: {0}")]
    NotStored(#[source] StoreError),
}
