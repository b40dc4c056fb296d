//! Distinguishes a replica that lags from a revert that waits for its release.
//!
//! A replica only knows that its group has gone on to another model. If all replicas report the same, they do not differ, and waiting
//! does not help: replicas with empty stores have brought a revert, or the only replica with the newer model has stopped.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use portolan_steering::HoldCause;

use super::Fleet;
use crate::api::ProblemJson;
use crate::diagnoses::{Diagnosis, DiagnosisKind};

const DIFFER: &str = "Replicas have different models";
const AGREE: &str = "All running replicas have an earlier model";
const RELEASE: &str = "If you have reverted the source, run `portolan release` for the group: a revert by replicas with empty stores starts no rollout. Otherwise bring the sources up to date.";

/// Adds a hash of all groups and their models to the problem of this replica, which only lists the first ones.
pub(super) fn identify(own_problems: &mut [ProblemJson], diagnoses: &[Diagnosis]) {
    let Some(problem) = own_problems.iter_mut().find(|problem| is_lag(problem)) else {
        return;
    };
    let mut groups = Vec::new();
    for diagnosis in diagnoses {
        if diagnosis.kind == DiagnosisKind::ReplicasDiffer {
            // The reason names the model.
            groups.push((&diagnosis.group, &diagnosis.reason));
        }
    }
    groups.sort_unstable();
    let mut hasher = DefaultHasher::new();
    groups.hash(&mut hasher);
    problem.models = Some(format!("{:016x}", hasher.finish()));
}

/// Compares the problems of this replica and of `others` further ones, which include the unreachable ones.
pub(super) fn compare(problems: &mut Vec<ProblemJson>, fleet: &Fleet, others: usize) {
    let lags = problems.iter_mut().filter(|problem| is_lag(problem));
    let models = Vec::from_iter(lags.map(|problem| problem.models.take()));
    let do_all_agree = models.len() == others + 1
        && models.iter().all(|other| *other == models[0])
        && fleet.knows_replicas();
    if do_all_agree {
        problems.retain(|problem| !is_lag(problem) || problem.replica.is_none());
    }
    for problem in problems.iter_mut().filter(|problem| is_lag(problem)) {
        if do_all_agree {
            AGREE.clone_into(&mut problem.title);
            RELEASE.clone_into(&mut problem.next_step);
            continue;
        }
        if others > 0 {
            DIFFER.clone_into(&mut problem.title);
        }
        // Only the problems of other replicas have a name. Behind a load balancer, the reader cannot know which replica has answered.
        if problem.replica.is_none()
            && let Some(name) = fleet.own_name()
        {
            problem.reason += &format!("; this replica is {name}");
        }
    }
}

fn is_lag(problem: &ProblemJson) -> bool {
    problem.cause == HoldCause::ReplicasDiffer.name()
}
