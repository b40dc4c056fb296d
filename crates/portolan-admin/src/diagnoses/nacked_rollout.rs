//! A rollout that has completed although nodes NACK it.
//!
//! The last step does not soak. If only the nodes of that step NACK, the rollout ends before an operator can see its own warning.

use portolan_steering::EventKind;

use super::{Diagnosis, DiagnosisKind, Origins};

/// Call it only for a group in which a node NACKs now.
pub(crate) fn diagnosis(origins: &Origins, group: &str) -> Option<Diagnosis> {
    let steering = origins.steering.as_ref()?;
    let placement = steering.placement(group)?;
    if placement.canaries.is_some() || placement.until.is_some() {
        return None;
    }
    // Otherwise the NACK is for endpoints or secrets.
    let mut ack_statuses = steering.ack_statuses(group).into_iter();
    ack_statuses.find(|past| past.id == placement.served && past.has_nack)?;
    let served = placement.served.to_string();
    let events = steering.status(group)?.events.into_iter();
    let completed = events
        .filter(|event| event.kind == EventKind::RolloutCompleted && event.text.contains(&served))
        .map(|event| event.at)
        .max()?;
    let quorum = steering.quorum();
    let reason =
        format!("nodes NACK {served}, but its rollout did not reach the quorum of {quorum} NACKs");
    let kind = DiagnosisKind::NackedRollout;
    // It has no command: the previous configuration can have the same fault, and only the history traces the NACK.
    let diagnosis = Diagnosis::new(kind, "nacked_rollout", &reason, completed);
    Some(diagnosis.in_group(group))
}
