//! Lets the preview of a release name the right model for the groups whose record has another one than this replica.
//!
//! It concerns the groups that a rollback of the fleet or a failed shared rollout holds. Say the record has `v2`, and this replica `v1`.
//! The release of the fleet then sends `v2`. Only a release that names the group sends `v1`.

use std::collections::BTreeMap;

use portolan_steering::internal::Resumption;
use portolan_steering::{ConfigId, GroupStatus, Steering};

#[derive(Clone, Debug, Default)]
pub(super) struct Resumed {
    /// The groups that get the model of their record, by name.
    with_recorded_model: BTreeMap<String, Resumption>,
}

impl Resumed {
    /// For the release of the named group, or else of the fleet.
    pub(super) fn by_release(steering: &Steering, named: Option<&str>) -> Self {
        let mut with_recorded_model = BTreeMap::new();
        for resumption in resumed_by(steering, named) {
            with_recorded_model.insert(resumption.group.clone(), resumption);
        }
        Self {
            with_recorded_model,
        }
    }

    /// The model that the release sends to a group.
    pub(super) fn model_for(&self, status: &GroupStatus) -> ConfigId {
        let recorded = self.with_recorded_model.get(&status.name);
        recorded.map_or(status.model, |resumption| resumption.model)
    }

    /// Whether that model was rolled back.
    pub(super) fn is_denied(&self, status: &GroupStatus) -> bool {
        match self.with_recorded_model.get(&status.name) {
            Some(resumption) => resumption.is_denied,
            None => status.history.first().is_some_and(|model| model.is_denied),
        }
    }

    pub(super) fn includes(&self, group: &str) -> bool {
        self.with_recorded_model.contains_key(group)
    }

    /// The warning if this replica has another model than the record.
    pub(super) fn warning(&self, steering: &Steering, status: &GroupStatus) -> Option<String> {
        let GroupStatus { name, model, .. } = status;
        let other = steering.placement(name)?.other_model?;
        Some(if self.with_recorded_model.contains_key(name) {
            format!(
                "group {name:?} gets {other}, and not the model {model} of this replica. If you have reverted the source, run `portolan release` for that group first. Otherwise this replica lags; read the preview on a replica with {other}"
            )
        } else {
            format!(
                "group {name:?} has gone on to {other}, but the release sends the earlier model {model} of this replica to the nodes of all replicas"
            )
        })
    }
}

/// The release of one group sends that group the model of this replica, and resumes the other groups of its failed rollout.
fn resumed_by(steering: &Steering, named: Option<&str>) -> Vec<Resumption> {
    let Some(named) = named else {
        return steering.resumptions();
    };
    let Some(cohort) = steering
        .status(named)
        .and_then(|status| status.rollback?.shared)
    else {
        return Vec::new();
    };
    let mut resumptions = steering.resumptions();
    resumptions.retain(|other| other.cohort == Some(cohort) && other.group != named);
    resumptions
}
