//! Ends a quarantine when the models of all replicas are corrected.
//!
//! No replica knows the others, so none can wait for them. A replica whose model lacks an invalid piece *retires* the suspect. A
//! replica that still has the piece finds the suspect among the retired ones, and *restores* it before any stream loads again. The
//! last replica that gets the correction therefore ends the quarantine. An operator's release leaves nothing to restore.

use crate::decisions::{DecisionChange, Decisions};
use crate::group::state::GroupState;
use crate::quarantine::{Finding, QuarantineChange, Suspect, Units};

/// Retires the suspects that are not in use, and those that only other replicas needed before this change.
pub(crate) fn retire_unused(state: &mut GroupState, corrected_before: &[Finding]) {
    let has_other_replicas = state.settings.is_shared && !state.archive.ledger.is_local();
    for suspect in state.decisions().quarantine.0.clone() {
        // The replica that restored a suspect may have stopped. If the piece then returns, its old replacement must not.
        let was_corrected = corrected_before.contains(&suspect.finding);
        if !was_corrected && is_in_use(state, &suspect) {
            continue;
        }
        if has_other_replicas {
            state.decide(DecisionChange::Retire(suspect.finding));
        } else {
            state.decide_on_quarantine(QuarantineChange::Release(suspect.finding));
        }
    }
}

/// The quarantined suspects that another replica has retired in `stored`, although this one still withholds them.
pub(crate) fn retired_too_early(state: &GroupState, stored: Option<&Decisions>) -> Vec<Suspect> {
    let mut needed = Vec::new();
    // The decisions from the disk can have any age, so only a suspect that this process has read counts.
    if let Some(stored) = stored
        && state.revision.is_some()
    {
        for suspect in &state.decisions().quarantine.0 {
            let is_retired = stored.retired.contains(&suspect.finding);
            let has_replacement = suspect
                .fallback
                .is_some_and(|id| state.archive.config(id).is_some());
            if is_retired && has_replacement && is_in_use(state, suspect) {
                needed.push(suspect.clone());
            }
        }
    }
    needed
}

/// Whether the quarantine of a suspect applies to the model or to the served configuration. The conditions must agree with `build` in
/// `state/variants.rs`. A wrong `false` ends the quarantine, and the nodes NACK again.
pub(crate) fn is_in_use(state: &GroupState, suspect: &Suspect) -> bool {
    let (Some(model), Some(served)) = (state.archive.model(), state.served()) else {
        return false;
    };
    let fallback = suspect.fallback.and_then(|id| state.archive.filled(id));
    let finding = &suspect.finding;
    let piece = &finding.piece;
    for id in [model.id, served] {
        let Some(config) = state.archive.filled(id) else {
            continue;
        };
        if piece.version(&config) != Some(finding.version) {
            continue;
        }
        // Without the replacement, this replica cannot show that the quarantine has become useless.
        let Some(fallback) = &fallback else {
            return true;
        };
        let units = Units::new(&config, fallback, &*state.settings.references);
        let is_unit_of_votes = match (finding.unit, units.fingerprint(piece)) {
            (Some(voted), Some(unit)) => voted == unit,
            _ => true,
        };
        if is_unit_of_votes && !units.reaches_empty_backend(piece, &model.snapshot) {
            return true;
        }
    }
    false
}
