//! Chooses the model that a release sends to the groups whose record has another model than this replica.
//!
//! It concerns the groups that a rollback of the fleet or a failed shared rollout holds. Such a group usually gets the model of its record.
//! But say the record has `v2`, which was rolled back, and this replica has `v1`:
//!
//! | the other replicas | meaning | the group gets |
//! |---|---|---|
//! | one has `v2` | this replica lags | `v2` |
//! | none has `v2`, and the nodes have `v1` | replicas with empty stores have brought a revert | `v1` |
//! | none has `v2`, and the nodes lack `v1` | either, because a stopped replica is not listed | `release --all` refuses |
//! | the model of one is unknown | either | `release --all` refuses |

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::iter;
use portolan_core::LogLimit;
use portolan_steering::{ConfigId, GroupStatus, Resumption, Steering};
use tokio::time::{Instant, timeout_at};

use super::Desk;
use super::plan::{MAX_PARALLEL, all_succeeded, problem};
use super::request::Arguments;
use crate::api::SteeredGroupJson;
use crate::replica::{Replica, Scope};
use crate::reply::Problem;

/// The time for reading the models of all groups from the other replicas.
const MAX_SURVEY: Duration = Duration::from_secs(20);

#[derive(Clone, Debug, Default)]
pub(super) struct Resumed {
    /// The groups that get the model of their record, by name.
    with_recorded_model: BTreeMap<String, Resumption>,
    /// The groups whose recorded model no replica has, by name.
    reverted: BTreeMap<String, Resumption>,
}

impl Desk {
    /// Sends no request if this replica has the models of the records.
    pub(super) async fn survey_release(&self, arguments: &Arguments) -> Result<Resumed, Problem> {
        let steering = self.steering()?;
        let named = arguments.group.clone();
        let find = move || resumed_by(&steering, named.as_deref());
        let resumptions = self.histories.blocking.run(find).await;
        let deadline = Instant::now() + MAX_SURVEY;
        let surveys = iter(resumptions).map(|resumption| async move {
            let is_reverted = self.is_reverted(&resumption, deadline).await;
            (resumption, is_reverted)
        });
        let mut surveys = surveys.buffered(MAX_PARALLEL);
        let mut resumed = Resumed::default();
        while let Some((resumption, is_reverted)) = surveys.next().await {
            let groups = match is_reverted {
                Ok(true) => &mut resumed.reverted,
                Err(reason) if arguments.all => return Err(refusal(&resumption, &reason)),
                // The refusal names the release of one group as the way out, so that command must work.
                Ok(false) | Err(_) => &mut resumed.with_recorded_model,
            };
            groups.insert(resumption.group.clone(), resumption);
        }
        Ok(resumed)
    }

    /// Whether the model of the record has left all sources, or the reason why that is unknown.
    async fn is_reverted(
        &self,
        resumption: &Resumption,
        deadline: Instant,
    ) -> Result<bool, String> {
        // A model from the disk is no evidence of a revert.
        if resumption.own_model.is_none() {
            return Ok(false);
        }
        // The model can be the correction, whose replica is restarting.
        if !resumption.is_denied {
            return Ok(false);
        }
        if !self.fleet.knows_replicas() {
            return Err("this replica has no list of the replicas".to_owned());
        }
        let others = self.fleet.others(Scope::Fleet);
        let requests = others
            .iter()
            .map(|replica| model_on(replica, &resumption.group));
        let Ok(models) = timeout_at(deadline, join_all(requests)).await else {
            return Err("the other replicas did not answer in time".to_owned());
        };
        if models.contains(&Ok(resumption.model)) {
            return Ok(false);
        }
        for (replica, model) in others.iter().zip(models) {
            model.map_err(|reason| format!("replica {}: {reason}", replica.name()))?;
        }
        // If this replica lags after all, its model must not take the nodes further back.
        if self.served_by(&resumption.group) != resumption.own_model {
            return Err("no running replica has it, but a stopped one may".to_owned());
        }
        Ok(true)
    }

    fn served_by(&self, group: &str) -> Option<ConfigId> {
        let placement = self.steering().ok()?.placement(group)?;
        Some(placement.served)
    }
}

impl Resumed {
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
        self.with_recorded_model.contains_key(group) || self.reverted.contains_key(group)
    }

    /// The warning if this replica has another model than the record.
    pub(super) fn warning(&self, steering: &Steering, status: &GroupStatus) -> Option<String> {
        let GroupStatus { name, model, .. } = status;
        let other = steering.placement(name)?.other_model?;
        Some(if self.with_recorded_model.contains_key(name) {
            format!(
                "this replica lags: group {name:?} gets {other}, and not the model {model} of this replica; read the preview on a replica with {other}"
            )
        } else if self.reverted.contains_key(name) {
            format!(
                "group {name:?} had gone on to {other}, which no running replica has, so the release sends {model}"
            )
        } else {
            format!(
                "group {name:?} has gone on to {other}, but the release sends the earlier model {model} of this replica to the nodes of all replicas"
            )
        })
    }

    /// Must succeed before the release of the fleet or of a shared rollout, which would send these groups the reverted model.
    /// Returns whether there are such groups.
    pub(super) async fn release_reverted(&self, steering: &Steering) -> Result<bool, Problem> {
        let reverted = Vec::from_iter(self.reverted.values().cloned());
        let releases = iter(reverted).map(|resumption| async move {
            let result = steering.release_instead_of(&resumption).await;
            (resumption.group, result.map_err(problem))
        });
        all_succeeded(releases.buffer_unordered(MAX_PARALLEL).collect().await)?;
        Ok(!self.reverted.is_empty())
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

/// Earlier releases have this route too.
async fn model_on(replica: &Replica, group: &str) -> Result<ConfigId, String> {
    let name: String = form_urlencoded::byte_serialize(group.as_bytes()).collect();
    let path = format!("/api/v1/steering/{}", name.replace('+', "%20"));
    let body = replica.get(&path).await?;
    let group: SteeredGroupJson =
        serde_json::from_slice(&body).map_err(|error| error.to_string())?;
    if group.restored {
        return Err("it has no model of the group from its source".to_owned());
    }
    Ok(group.model)
}

fn refusal(resumption: &Resumption, reason: &str) -> Problem {
    let Resumption { group, model, .. } = resumption;
    let reason = LogLimit::cut(reason);
    Problem::conflict(format!(
        "nothing happened, because group {group:?} would get {model}, which this replica does not have, and the models of the others are unknown ({reason}). To send the model of this replica, run `portolan release` for that group first. To send {model}, run this command on a replica that has it"
    ))
}
