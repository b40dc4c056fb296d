use std::sync::Arc;

use portolan_core::Resource;

use crate::archive::has_inline_secret;
use crate::config::{ConfigId, STEERED, Target, changed, describe, set_of};
use crate::decisions::{Change, Decisions, Until};
use crate::driver::Driver;
use crate::group::Group;
use crate::groups::Groups;
use crate::hold::Hold;
use crate::quarantine::QuarantineChange;
use crate::rollout::RolloutChange;
use crate::status::{GroupStatus, RollbackPreview};
use crate::store_error::StoreError;

/// The number of resources that the warning of a rollback names.
const MAX_NAMED: usize = 3;

/// The commands of an operator, and the status of the groups. Clones share the state.
///
/// The methods take the [name](portolan_cache::SnapshotCache::with_group_names) of a group. A command takes effect on this replica at
/// once, and returns when the [`DecisionStore`](crate::DecisionStore) has it. A release succeeds if there is nothing left to
/// release.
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
        let of_groups = drivers.flat_map(|driver| driver.group().holds(&driver.name));
        self.groups.damage().into_iter().chain(of_groups).collect()
    }

    /// Reports the effects of a [`rollback`](Self::rollback) without changing anything. The time grows with the change.
    ///
    /// # Errors
    /// Returns the error that the rollback would return before it reaches the store.
    pub fn preview_rollback(
        &self,
        group: &str,
        to: ConfigId,
    ) -> Result<RollbackPreview, SteeringError> {
        let driver = self.driver(group)?;
        let (target, model) = {
            let mut state = driver.group();
            let model = state
                .archive
                .model()
                .ok_or_else(|| SteeringError::UnknownGroup(group.to_owned()))?
                .snapshot
                .clone();
            check_rollback(&mut state, to)?;
            (
                state
                    .archive
                    .filled(to)
                    .ok_or(SteeringError::UnknownConfig(to))?,
                model,
            )
        };
        let restored = changed(&target, &model);
        let name = |resource: &Resource| describe(resource.type_url().as_str(), resource.name());
        let removed = STEERED.iter().flat_map(|url| {
            let diff = set_of(&target, url).diff_from(&set_of(&model, url));
            Vec::from_iter(
                diff.removals()
                    .iter()
                    .map(|name| describe(url.as_str(), name)),
            )
        });
        Ok(RollbackPreview {
            restored: restored.iter().map(name).collect(),
            removed: removed.collect(),
            inline_credentials: restored
                .iter()
                .filter(|resource| has_inline_secret(resource))
                .map(name)
                .collect(),
        })
    }

    /// Sends a configuration from the [history](GroupStatus::history) to all nodes of a group, and ends its rollout.
    ///
    /// If a later model returns to the configuration of the current one, the nodes do not get it. A group remembers 64 such
    /// configurations. To freeze a group, roll it back to its model until it is released.
    ///
    /// A configuration with an inline credential that the model no longer has is sent nevertheless. The log and the reason of the
    /// rollback then have a warning, and [`preview_rollback`](Self::preview_rollback) reports it beforehand.
    ///
    /// # Errors
    /// The group or the configuration is unknown, the configuration needs a missing secret, or the store failed.
    pub async fn rollback(
        &self,
        group: &str,
        to: ConfigId,
        until: Until,
    ) -> Result<(), SteeringError> {
        let credentials = self.preview_rollback(group, to)?.inline_credentials;
        let warning = (!credentials.is_empty()).then(|| {
            let mut named = credentials[..credentials.len().min(MAX_NAMED)].join(", ");
            named.extend((credentials.len() > MAX_NAMED).then_some(" and others"));
            format!("warning: it brings back inline credentials, which may be revoked, in {named}")
        });
        self.command(group, |state, model| {
            check_rollback(state, to)?;
            Ok(vec![Change::Rollback {
                from: model.id,
                to,
                until,
                warning,
            }])
        })
        .await
    }

    /// Ends a rollback. The nodes get the model of this replica **even if it was rolled back**, in steps if there is a plan.
    ///
    /// It also ends the wait of reconnected nodes on a replica that cannot read the decisions, or has no model from its source.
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
    /// The group is unknown or has no rollout, another replica has completed it, or the store failed.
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
    /// The group is unknown or has no rollout, this replica does not have the configuration yet, another replica has
    /// stopped the rollout, or the store failed.
    pub async fn complete_rollout(&self, group: &str) -> Result<(), SteeringError> {
        self.end_rollout(group, RolloutChange::Complete).await
    }

    /// Sends the quarantined resources of a group again, for example after a missing file was installed on the nodes. Also ends
    /// the searches on this replica.
    ///
    /// # Errors
    /// The group is unknown, or the store failed.
    pub async fn release_quarantine(&self, group: &str) -> Result<(), SteeringError> {
        // Another replica may have added a suspect. If the store fails, the command reports it.
        let driver = self.driver(group)?;
        if driver.group().store_error.is_none() {
            let _ = self.sync(driver).await;
        }
        self.command(group, |state, _| {
            state.end_searches();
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
        let (completes, mut ended) = (matches!(change, RolloutChange::Complete), None);
        self.command(group, |state, _| {
            let to = state
                .decisions()
                .rollout()
                .ok_or(SteeringError::NoRollout)?
                .to;
            if completes && state.archive.config(to).is_none() {
                return Err(SteeringError::UnknownConfig(to));
            }
            ended = Some(to);
            Ok(vec![Change::Rollout(to, change)])
        })
        .await?;
        // The change has no effect if the rollout ended on another replica first.
        let has_effect = |decisions: &Decisions, to| match completes {
            true => decisions.base() == Some(to),
            false => decisions.denied.contains(&to),
        };
        let driver = self.driver(group)?;
        let has_effect = ended.is_some_and(|to| has_effect(driver.group().decisions(), to));
        has_effect.then_some(()).ok_or(SteeringError::RolloutEnded)
    }

    async fn command(
        &self,
        name: &str,
        changes: impl FnOnce(&mut Group, Target) -> Result<Vec<Change>, SteeringError>,
    ) -> Result<(), SteeringError> {
        let driver = self.driver(name)?;
        driver.change(|group| {
            let target = group
                .target()
                .ok_or_else(|| SteeringError::UnknownGroup(name.to_owned()))?;
            changes(group, target)?
                .into_iter()
                .for_each(|change| group.command(change));
            Ok(())
        })?;
        self.sync(driver).await.map_err(SteeringError::NotStored)
    }

    async fn sync(&self, driver: Arc<Driver>) -> Result<(), StoreError> {
        // A caller that drops this future must not interrupt a write.
        let stored = self
            .groups
            .runtime
            .spawn(async move { driver.sync().await })
            .await;
        stored.unwrap_or_else(|error| Err(StoreError::new(error)))
    }

    fn driver(&self, name: &str) -> Result<Arc<Driver>, SteeringError> {
        self.groups
            .get(name)
            .ok_or_else(|| SteeringError::UnknownGroup(name.to_owned()))
    }
}

fn check_rollback(group: &mut Group, to: ConfigId) -> Result<(), SteeringError> {
    group
        .archive
        .config(to)
        .ok_or(SteeringError::UnknownConfig(to))?;
    group
        .missing_secret(to)
        .map_or(Ok(()), |reason| Err(SteeringError::MissingSecret(reason)))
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
    /// The caller named a configuration that needs a secret which the model has removed, or which a store left out. Nothing changed.
    #[error("cannot roll back: {0}")]
    MissingSecret(String),
    /// Another replica ended or replaced the rollout first, so the command had no effect.
    #[error("the rollout ended before the command was stored; check the status of the group")]
    RolloutEnded,
}
