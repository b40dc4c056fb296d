//! The release of a group, and the models that releases send.
//!
//! The release of a group sends the model of this replica. The release of the fleet or of a failed cohort is one decision for many groups,
//! and each group then *resumes* with the model of its record, because the replica that follows first may lag.

use super::{Steering, SteeringError};
use crate::configuration::ConfigId;
use crate::decisions::DecisionChange;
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
    /// The failed cohort that holds the group.
    pub cohort: Option<ConfigId>,
}

impl Steering {
    /// For the preview of a release. Sorted by group.
    #[doc(hidden)]
    #[must_use]
    pub fn resumptions(&self) -> Vec<Resumption> {
        let drivers = self.groups.all().into_iter();
        drivers
            .filter_map(|driver| resumption(&driver.name, &driver.group()))
            .collect()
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
