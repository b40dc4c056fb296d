//! Moves the rollbacks and quarantines of a replica from its disk to a store that it is about to share with others.
//!
//! Replicas that have judged alone can disagree, and the times of their decisions do not show which one is right: a standby without
//! canaries fails a rollout that has passed elsewhere. So a hold only moves to a group about which no other replica has decided.
//! Other decisions, such as a running rollout, follow from the ledger of the group; see `GroupLedger::set_store`.

use portolan_core::internal::LogLimit;

use super::decision_store::StoreError;
use super::records::Records;
use crate::decisions::Decisions;
use crate::fleet::{FleetState, STATE_KEY};
use crate::quarantine::Suspect;

/// The groups that an error names.
const MAX_NAMED: usize = 5;

/// Changes nothing if the stores disagree. It only uses the shared store if the disk has a hold, and a second call continues an
/// interrupted one.
pub(super) async fn move_decisions(disk: &Records, shared: &Records) -> Result<(), StoreError> {
    let (_, groups) = disk.list().await?;
    let mut conflicts = Vec::new();
    let mut to_copy = Vec::new();
    for group in groups.keys() {
        let own = disk.read(group).await?.1?;
        if !has_hold(&own.decisions) {
            continue;
        }
        let (revision, theirs) = shared.read(group).await?;
        let theirs = theirs?.decisions;
        if theirs.decided().is_none() {
            to_copy.push((group, revision, own));
        } else if !has_holds_of(&theirs, &own.decisions) {
            conflicts.push(format!("{:?}", LogLimit::cut(group)));
        }
    }

    let (fleet_revision, fleet) = disk.value::<FleetState>(STATE_KEY).await?;
    let fleet = fleet.map_err(StoreError::new)?;
    let mut fleet_to_replace = None;
    let has_failed_cohort = fleet
        .cohorts
        .iter()
        .any(|cohort| cohort.failure().is_some());
    if fleet.rollback.is_some() || has_failed_cohort {
        let (revision, theirs) = shared.value::<FleetState>(STATE_KEY).await?;
        let theirs = theirs.map_err(StoreError::new)?;
        if theirs.changed.is_none() {
            fleet_to_replace = Some(revision);
        } else if fleet.rollback.is_some() && theirs.rollback.is_none() {
            conflicts.insert(0, "all groups".to_owned());
        }
    }
    if !conflicts.is_empty() {
        conflicts.truncate(MAX_NAMED);
        return Err(StoreError::new(format!(
            "this replica has a rollback or a quarantine of {}, but the other replicas have decided otherwise",
            conflicts.join(", ")
        )));
    }

    // The disk loses nothing before all copies have succeeded, so a second call can continue.
    let mut is_copied = true;
    for (group, revision, record) in to_copy {
        is_copied &= shared.copy_from(disk, group, revision, record).await?;
    }
    if let Some(revision) = fleet_to_replace {
        is_copied &= shared.set_value(STATE_KEY, revision, Some(&fleet)).await?;
    }
    if !is_copied {
        return Err(StoreError::new(
            "another replica has decided at the same time; try again",
        ));
    }

    // A later start must not bring back a rollback that has been released in the shared store.
    for (group, revision) in &groups {
        disk.delete(group, *revision).await?;
    }
    if fleet_revision > 0 {
        disk.set_value(STATE_KEY, fleet_revision, None::<&FleetState>)
            .await?;
    }
    Ok(())
}

fn has_hold(decisions: &Decisions) -> bool {
    decisions.rollback().is_some() || decisions.quarantine.fallbacks().next().is_some()
}

/// Whether `theirs` withholds all that `own` does, as after an operator has given the same command to both replicas.
fn has_holds_of(theirs: &Decisions, own: &Decisions) -> bool {
    if own.rollback().is_some() && (theirs.rollback().is_none() || theirs.base() != own.base()) {
        return false;
    }
    // Only a suspect with a fallback has a quorum, and is withheld.
    let withheld = |suspect: &&Suspect| suspect.fallback.is_some();
    own.quarantine.0.iter().filter(withheld).all(|suspect| {
        let mut others = theirs.quarantine.0.iter().filter(withheld);
        others.any(|other| other.finding == suspect.finding)
    })
}
