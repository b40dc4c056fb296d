//! The handle through which operators read the status and give commands. This file has the commands for one group.

mod fleet;
mod inspection;
pub(crate) mod loads;
pub(crate) mod release;

use std::sync::Arc;

use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT, SECRET};
use portolan_core::{Resource, Snapshot, TypeUrl};

use crate::archive::has_inline_secret;
use crate::configuration::{ConfigId, Target, describe, set_of};
use crate::decisions::{DecisionChange, Until};
use crate::driver::Driver;
use crate::fleet::Outage;
use crate::fleet::order::Revision;
use crate::group::Group;
use crate::quarantine::QuarantineChange;
use crate::registry::Groups;
use crate::rollout::RolloutChange;
use crate::status::hold::{Hold, HoldCause};
use crate::status::{GroupStatus, RollbackPreview};
use crate::store::StoreError;

/// The number of resources that the warning of a rollback names.
const MAX_NAMED: usize = 3;
const MAX_REQUESTER: usize = 640;

/// The commands of an operator, and the status of the groups. Clones share the state.
///
/// The methods take the [name](portolan_cache::SnapshotCache::with_group_names) of a group. A command takes effect on this replica at
/// once, and returns when the [`DecisionStore`](crate::DecisionStore) has it. The release of a group succeeds if there is nothing left to
/// release.
///
/// If the group [shares](crate::Sharing) its rollout, a command that cancels, completes or repeats the rollout applies to all its groups.
#[derive(Clone, Debug)]
pub struct Steering {
    pub(crate) groups: Arc<Groups>,
    /// The author and the reason of the commands.
    pub(crate) requester: Option<Arc<str>>,
    /// The only configuration that a release or the completion of a rollout may send.
    expected: Option<ConfigId>,
}

impl Steering {
    pub(crate) fn new(groups: Arc<Groups>) -> Self {
        Self {
            groups,
            requester: None,
            expected: None,
        }
    }

    /// Returns a handle whose commands record their author and reason in the [events](GroupStatus::events), and in the reason of a
    /// rollback. Both texts together are cut after 640 characters, and control characters become spaces.
    #[must_use]
    pub fn on_behalf_of(&self, author: &str, reason: &str) -> Self {
        let separator = if reason.is_empty() { "" } else { ": " };
        let text = [author, separator, reason].into_iter().flat_map(str::chars);
        let text = text
            .take(MAX_REQUESTER)
            .map(|c| if c.is_control() { ' ' } else { c });
        Self {
            requester: Some(text.collect::<String>().into()),
            ..self.clone()
        }
    }

    /// Returns a handle on which the release of a group and the completion of its rollout fail unless they send this configuration.
    #[doc(hidden)]
    #[must_use]
    pub fn expecting(&self, config: ConfigId) -> Self {
        Self {
            expected: Some(config),
            ..self.clone()
        }
    }

    /// A configuration from the [history](GroupStatus::history) of a group, in the last snapshot that had it. The snapshot can
    /// contain secrets.
    #[must_use]
    pub fn configuration(&self, group: &str, id: ConfigId) -> Option<Snapshot> {
        self.groups.get(group)?.group().archive.filled(id)
    }

    /// The id of the configuration in a snapshot, with the [declared](crate::SteeringBuilder::with_configuration_type) types.
    #[must_use]
    pub fn config_id(&self, snapshot: &Snapshot) -> ConfigId {
        self.groups.settings.types.id(snapshot)
    }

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
        let mut of_groups = Vec::new();
        for driver in self.groups.all() {
            of_groups.extend(driver.group().holds(&driver.name));
        }
        let mut holds = Vec::new();
        let is_reported = of_groups
            .iter()
            .any(|hold| hold.cause == HoldCause::StoreFailed);
        if !is_reported && let Some(Outage { reason, since }) = self.groups.fleet.outage() {
            holds.push(Hold::of_replica(HoldCause::StoreFailed, (reason, since)));
        }
        holds.extend(self.groups.hold_of_slow_store());
        holds.extend(self.groups.holds_of_disk());
        holds.append(&mut of_groups);
        holds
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
            let to = state.sent_instead_of(to).unwrap_or(to);
            let model = state.archive.model().map(|model| model.snapshot.clone());
            let model = model.ok_or_else(|| SteeringError::UnknownGroup(group.to_owned()))?;
            check_rollback(&mut state, to)?;
            let target = state.archive.filled(to);
            (target.ok_or(SteeringError::UnknownConfig(to))?, model)
        };
        let types = &self.groups.settings.types;
        let restored = types.changed(&target, &model);
        let name = |resource: &Resource| describe(resource.type_url().as_str(), resource.name());
        let mut removed = Vec::new();
        for url in types.iter() {
            let diff = set_of(&target, url).diff_from(&set_of(&model, url));
            for name in diff.removals() {
                removed.push(describe(url.as_str(), name));
            }
        }
        Ok(RollbackPreview {
            restored: restored.iter().map(name).collect(),
            removed,
            left_alone: types.others_changed(&model, &target),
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
    /// If the nodes had the configuration without parts whose quarantine has ended since, they get back what they had. The
    /// [served](GroupStatus::served) configuration then has another id than `to`.
    ///
    /// A configuration with an inline credential that the model no longer has is sent nevertheless. The log and the reason of the
    /// rollback then have a warning, and [`preview_rollback`](Self::preview_rollback) reports it beforehand. The same
    /// holds for changed runtime layers and undeclared types, which the rollback [leaves alone](RollbackPreview::left_alone).
    ///
    /// # Errors
    /// The group or the configuration is unknown, the configuration needs a missing secret or would trust no authority of a
    /// bundle, or the store failed.
    pub async fn rollback(
        &self,
        group: &str,
        to: ConfigId,
        until: Until,
    ) -> Result<(), SteeringError> {
        let sent_instead = self.driver(group)?.group().sent_instead_of(to);
        let to = sent_instead.unwrap_or(to);
        let preview = self.preview_rollback(group, to)?;
        let credentials = preview.inline_credentials;
        let warning = (!credentials.is_empty()).then(|| {
            let mut named = credentials[..credentials.len().min(MAX_NAMED)].join(", ");
            named.extend((credentials.len() > MAX_NAMED).then_some(" and others"));
            format!("warning: it brings back inline credentials, which may be revoked, in {named}")
        });
        // Endpoints and secrets change all the time, and no operator expects their rollback.
        let mut alone = preview.left_alone;
        alone.retain(|url| ![ENDPOINT, LOCALITY_ENDPOINT, SECRET].contains(url));
        let alone = (!alone.is_empty()).then(|| {
            let names = Vec::from_iter(alone.iter().take(MAX_NAMED).map(TypeUrl::as_str));
            format!(
                "warning: it does not restore the changed {}",
                names.join(", ")
            )
        });
        let warning = [warning, alone]
            .into_iter()
            .flatten()
            .reduce(|a, b| format!("{a}; {b}"));
        self.command(group, |state, model| {
            check_rollback(state, to)?;
            Ok(vec![DecisionChange::Rollback {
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
    /// On a replica that [lags](HoldCause::ReplicasDiffer), this sends its older model to the nodes of all replicas.
    ///
    /// It also ends the wait of reconnected nodes on a replica that cannot read the decisions, or has no model from its model source.
    ///
    /// # Errors
    /// The group is unknown, or the store failed.
    pub async fn release(&self, group: &str) -> Result<(), SteeringError> {
        self.release_now(group).await.map(drop)
    }

    /// Like [`release`](Self::release), but returns whether there was anything to release.
    ///
    /// # Errors
    /// The group is unknown, or the store failed.
    pub async fn try_release(&self, group: &str) -> Result<bool, SteeringError> {
        self.read(group).await?;
        self.release_now(group).await
    }

    /// Stops a rollout, and rolls the canaries back until the model changes.
    ///
    /// # Errors
    /// The group is unknown or has no rollout, another replica has completed it, or the store failed.
    pub async fn cancel_rollout(&self, group: &str) -> Result<(), SteeringError> {
        self.end_rollout(group, RolloutChange::Fail(self.cancellation()))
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
        self.try_release_quarantine(group).await.map(drop)
    }

    /// Like [`release_quarantine`](Self::release_quarantine), but returns whether the group had a quarantine or a search.
    ///
    /// # Errors
    /// The group is unknown, or the store failed.
    pub async fn try_release_quarantine(&self, group: &str) -> Result<bool, SteeringError> {
        self.read(group).await?;
        let mut has_effect = false;
        self.command(group, |state, _| {
            let mut holds = state.holds(group).into_iter();
            let suspects = &state.decisions().quarantine.0;
            has_effect = suspects.iter().any(|suspect| suspect.is_restored)
                || holds.any(|it| matches!(it.cause, HoldCause::Quarantine | HoldCause::Probing));
            state.end_searches();
            // Another replica may be about to restore a retired suspect.
            let decisions = state.decisions();
            let findings = decisions.quarantine.0.iter().map(|it| &it.finding);
            Ok(findings
                .chain(&decisions.retired)
                .cloned()
                .map(QuarantineChange::Release)
                .map(DecisionChange::Quarantine)
                .collect())
        })
        .await?;
        Ok(has_effect)
    }

    pub(crate) fn cancellation(&self) -> String {
        format!(
            "cancelled by {}",
            self.requester.as_deref().unwrap_or("an operator")
        )
    }

    /// Reads the decisions of other replicas. If the store fails, the command reports it.
    async fn read(&self, group: &str) -> Result<(), SteeringError> {
        let driver = self.driver(group)?;
        if driver.group().store_error.is_none() {
            let _ = self.sync(driver).await;
        }
        Ok(())
    }

    /// A model that waits for the disk is about to replace the configuration that the command would send.
    fn check_expected(&self, group: &Group, sent: Option<ConfigId>) -> Result<(), SteeringError> {
        let [newest, adopted] =
            [group.newest_model(), group.archive.model()].map(|it| Some(it?.id));
        match self.expected {
            Some(id) if sent != Some(id) || newest != adopted => Err(SteeringError::Outdated(id)),
            _ => Ok(()),
        }
    }

    /// The running cohort of a group's rollout. A shared rollout that has yet to join one does so now.
    async fn cohort(&self, driver: &Driver) -> Option<ConfigId> {
        let find = || {
            let view = self.groups.fleet.view();
            let group = driver.group();
            let to = group
                .rollout_target()
                .filter(|_| group.shares_rollout(&view))?;
            let cohort = view
                .state
                .cohort_of(to)
                .filter(|cohort| cohort.verdict.is_none());
            Some(cohort.map(|cohort| cohort.id))
        };
        if find()?.is_none() {
            self.join_cohorts().await;
        }
        find()?
    }

    async fn end_rollout(&self, group: &str, change: RolloutChange) -> Result<(), SteeringError> {
        let completes = matches!(change, RolloutChange::Complete);
        let driver = self.driver(group)?;
        if let Some(cohort) = self.cohort(&driver).await {
            let target = driver.change(|state| {
                let target = state.rollout_target();
                self.check_expected(state, target)?;
                state.note_command();
                Ok::<_, SteeringError>(target)
            })?;
            if completes {
                self.complete_shared_rollout(cohort).await?;
            } else {
                self.cancel_shared_rollout(cohort).await?;
            }
            let stored = self.sync(Arc::clone(&driver)).await;
            stored.map_err(SteeringError::NotStored)?;
            // The command can be the first to read that the group has a quorum with the nodes of other replicas. The group then leaves
            // the cohort without its verdict, and needs the command itself.
            let view = self.groups.fleet.view();
            let state = driver.group();
            let running = state.rollout_target();
            let has_left_cohort =
                running.is_some() && running == target && !state.shares_rollout(&view);
            if !has_left_cohort {
                return Ok(());
            }
        }
        let mut ended = None;
        self.command(group, |state, _| {
            let to = state.rollout_target().ok_or(SteeringError::NoRollout)?;
            self.check_expected(state, Some(to))?;
            if completes && state.archive.config(to).is_none() {
                return Err(SteeringError::UnknownConfig(to));
            }
            ended = Some(to);
            Ok(vec![DecisionChange::Rollout(to, change)])
        })
        .await?;
        // The change has no effect if the rollout ended on another replica first.
        let has_effect = ended.is_some_and(|to| {
            if completes {
                driver.group().decisions().base() == Some(to)
            } else {
                driver.group().decisions().denied.contains(&to)
            }
        });
        has_effect.then_some(()).ok_or(SteeringError::RolloutEnded)
    }

    /// Applies the changes on this replica, and then stores them. `changes` runs under the group's lock; after its error, none is applied.
    async fn command(
        &self,
        name: &str,
        changes: impl FnOnce(&mut Group, Target) -> Result<Vec<DecisionChange>, SteeringError>,
    ) -> Result<(), SteeringError> {
        let driver = self.driver(name)?;
        let given = self.groups.settings.clock.time();
        driver.change(|group| {
            let target = group
                .target_of_release()
                .ok_or_else(|| SteeringError::UnknownGroup(name.to_owned()))?;
            for change in changes(group, target)? {
                group.command(match &self.requester {
                    Some(requester) => {
                        DecisionChange::Requested(requester.to_string(), Box::new(change))
                    }
                    None => change,
                });
            }
            Ok(())
        })?;
        self.sync(Arc::clone(&driver))
            .await
            .map_err(SteeringError::NotStored)?;
        if driver.group().archive.ledger.has_dropped_since(given) {
            return Err(SteeringError::Overruled);
        }
        Ok(())
    }

    async fn sync(&self, driver: Arc<Driver>) -> Result<(), StoreError> {
        driver.expect_record();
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
        .rollback_obstacle(to)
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
    /// The store failed. This replica obeys the command, and retries the write. It drops the command if an operator
    /// decides about the group on another replica first.
    #[error("only this replica obeys the command until it can be stored: {0}")]
    NotStored(#[source] StoreError),
    /// The caller named a configuration that needs a secret which the model has removed, or which a store left out. Or a trust
    /// bundle would keep no authority with that configuration. Nothing changed.
    #[error("cannot roll back: {0}")]
    MissingSecret(String),
    /// Another replica ended or replaced the rollout first, so the command had no effect.
    #[error("the rollout ended before the command was stored; check the status of the group")]
    RolloutEnded,
    /// The caller named a label or a time for which this replica has no configuration of any group. Nothing changed.
    #[error(
        "no group on this replica has a configuration for {0}; choose a label or a past time from the history of a group, or use a replica that was running at that time"
    )]
    UnknownRevision(Revision),
    /// The caller tried to release the fleet or its quarantine, but neither withholds anything.
    #[error("there is nothing to release")]
    NothingToRelease,
    /// Another replica stored a later command or model, so the command had no effect.
    #[error("another replica stored a later command; check the status of the fleet")]
    Overruled,
    /// The command of an operator was meant for this configuration, but the group has a newer one. Nothing changed.
    #[error("a newer configuration has replaced {0}")]
    Outdated(ConfigId),
}
