//! Finds the commands that have waited for the store for too long.
//!
//! Replica B loses the store at 10:00. At 10:05, an operator rolls back on A and on B. At 10:20, the operator releases a correction on
//! A. When B reaches the store again, its rollback would take the correction from all nodes. B therefore stores an event instead.

use std::time::SystemTime;

use super::{DecisionChange, Decisions, Until};

/// The replacement of a change that was proposed on the basis of `known`, if it is a command that `stored` has outdated.
pub(super) fn replacement(
    change: &DecisionChange,
    proposed: SystemTime,
    known: &Decisions,
    stored: &Decisions,
) -> Option<DecisionChange> {
    let given = change.time_of_command(proposed)?;
    // A command that this replica had read is earlier, whatever the clocks show.
    let has_later_command = stored.commanded != known.commanded && stored.commanded > Some(given);
    let has_left = |model| {
        stored.model != known.model && stored.model != Some(model) && stored.history.has_had(model)
    };
    let mut order = None;
    let (command, has_later_model) = match change.bare() {
        DecisionChange::Rollback {
            from, to, until, ..
        } => {
            let would_have_ended = *until == Until::ModelChanges && has_left(*from);
            (format!("the rollback to {to}"), would_have_ended)
        }
        DecisionChange::Release(model) => {
            (format!("the release of {}", model.id), has_left(model.id))
        }
        DecisionChange::FleetRollback { order: taken, .. } => {
            if stored.order().is_some_and(|last| last.id >= taken.id) {
                return None;
            }
            order = Some(taken.clone());
            ("the rollback of all groups".to_owned(), false)
        }
        DecisionChange::Rollout(to, _) => (format!("the end of the rollout of {to}"), false),
        DecisionChange::Quarantine(_) => ("the release of a quarantine".to_owned(), false),
        // The release of the fleet names its order, so it cannot end a later rollback.
        _ => return None,
    };
    let reason = if has_later_command {
        "an operator has decided about the group"
    } else if has_later_model {
        "the group has got a newer model"
    } else {
        return None;
    };
    let text = format!("{command} was dropped: it waited for the store, and {reason} since");
    Some(DecisionChange::Dropped { text, order })
}
