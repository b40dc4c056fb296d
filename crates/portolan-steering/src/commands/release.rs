//! The releases of a group and of the fleet, and the models that they send.
//!
//! The release of a group sends the model of this replica. The release of the fleet or of a failed cohort is one decision for many groups,
//! and each group then *resumes* with the model of its record, because the replica that follows first may lag.
//!
//! After a revert by replicas with empty disks, no replica has the model of the record. The store does not show that, so the admin service
//! reads the models of the other replicas. It releases each such group by itself, before the decision that would resume the group.

use super::{Steering, SteeringError};
use crate::configuration::ConfigId;
use crate::decisions::DecisionChange;
use crate::fleet::{FleetChange, Unreadable};
use crate::group::Group;

/// A group that would resume with another model than that of this replica.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Resumption {
    /// The name of the group.
    pub group: String,
    /// The model of the record.
    pub model: ConfigId,
    /// Whether that model was rolled back.
    pub is_denied: bool,
    /// The model of this replica, unless it is from the disk.
    pub own_model: Option<ConfigId>,
    /// The failed cohort that holds the group.
    pub cohort: Option<ConfigId>,
}

impl Steering {
    /// Ends the rollback of all groups, and repeats the shared rollouts that failed. The nodes get the model **even if it was rolled
    /// back**, in steps if there is a plan. A group that had its own rollback until it is released stays rolled back.
    ///
    /// It also discards the stored decisions of the fleet if they cannot be read.
    ///
    /// # Errors
    /// There is nothing to release, or the store failed. Or a group would get a rolled-back model, and this replica has
    /// [another one](SteeringError::OtherModel).
    pub async fn release_fleet(&self) -> Result<(), SteeringError> {
        self.read_fleet().await;
        for resumption in self.resumptions() {
            if resumption.is_denied && resumption.own_model.is_some() {
                return Err(SteeringError::OtherModel(resumption.group));
            }
        }
        self.decide_release_of_fleet().await
    }

    /// Like [`release_fleet`](Self::release_fleet), for a caller that has checked the [`resumptions`](Self::resumptions).
    #[doc(hidden)]
    pub async fn resume_fleet(&self) -> Result<(), SteeringError> {
        self.read_fleet().await;
        self.decide_release_of_fleet().await
    }

    /// Sorted by group.
    #[doc(hidden)]
    #[must_use]
    pub fn resumptions(&self) -> Vec<Resumption> {
        let drivers = self.groups.all().into_iter();
        drivers
            .filter_map(|driver| resumption(&driver.name, &driver.group()))
            .collect()
    }

    /// Releases a group with the model of this replica, and leaves its cohort alone. Fails if either model has changed.
    #[doc(hidden)]
    pub async fn release_instead_of(&self, checked: &Resumption) -> Result<(), SteeringError> {
        self.command(&checked.group, |group, model| {
            let previewed = checked.own_model.unwrap_or(checked.model);
            self.expecting(previewed)
                .check_expected(group, Some(model.id))?;
            if group
                .model_of_other_replicas()
                .is_some_and(|other| other != checked.model)
            {
                return Err(SteeringError::Outdated(checked.model));
            }
            Ok(vec![DecisionChange::Release(model)])
        })
        .await
    }

    /// Returns whether there was anything to release.
    pub(super) async fn release_now(&self, name: &str) -> Result<bool, SteeringError> {
        let driver = self.driver(name)?;
        let (has_effect, cohort, lags) = {
            let group = driver.group();
            self.check_expected(&group, group.target().map(|model| model.id))?;
            let lags = group.model_of_other_replicas().is_some();
            (group.is_releasable(), failed_cohort(&group), lags)
        };
        let retry = async {
            match cohort {
                Some(cohort) if has_effect => self.retry_cohort(cohort).await,
                _ => Ok(()),
            }
        };
        let release = self.command(name, |group, model| {
            self.check_expected(group, Some(model.id))?;
            Ok(vec![DecisionChange::Release(model)])
        });
        if lags {
            // An earlier retry would resume the group with the model of its record.
            let released = release.await;
            if matches!(released, Ok(()) | Err(SteeringError::NotStored(_))) {
                retry.await?;
            }
            released?;
        } else {
            let retried = retry.await;
            release.await?;
            retried?;
        }
        Ok(has_effect)
    }

    async fn decide_release_of_fleet(&self) -> Result<(), SteeringError> {
        let fleet = &self.groups.fleet;
        let state = fleet.state();
        let release = state
            .rollback
            .iter()
            .map(|order| FleetChange::Release(order.id));
        let retries = state.failed().map(|cohort| FleetChange::Retry(cohort.id));
        let changes: Vec<_> = retries.chain(release).collect();
        if changes.is_empty() && fleet.outage().is_none() {
            return Err(SteeringError::NothingToRelease);
        }
        self.command_fleet(changes, Unreadable::IsDiscarded).await
    }
}

fn resumption(name: &str, group: &Group) -> Option<Resumption> {
    let model = group.model_of_other_replicas()?;
    let decisions = group.decisions();
    let view = group.fleet.view();
    let has_failed = |id: &ConfigId| view.state.failed().any(|cohort| cohort.id == *id);
    let cohort = decisions.failed_in().filter(has_failed);
    let follows_order = decisions.is_held_by_fleet() && view.state.rollback.is_some();
    if cohort.is_none() && !follows_order {
        return None;
    }
    Some(Resumption {
        group: name.to_owned(),
        model,
        is_denied: decisions.denied.contains(&model),
        own_model: group.is_live().then_some(group.target()?.id),
        cohort,
    })
}

/// The cohort that holds a group, or whose verdict on the model the group would take again.
fn failed_cohort(group: &Group) -> Option<ConfigId> {
    if let Some(cohort) = group.decisions().failed_in() {
        return Some(cohort);
    }
    let view = group.fleet.view();
    let cohort = view.state.cohort_of(group.target()?.id)?;
    if cohort.failure().is_some() && group.would_share() {
        return Some(cohort.id);
    }
    None
}
