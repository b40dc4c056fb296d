//! The command that ends a problem, for the page and for `portolan status`.

use portolan_steering::{Hold, HoldCause};
use portolan_translator::Problem;
use serde::{Deserialize, Serialize};

/// A subcommand of `portolan` with its arguments.
#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Remedy {
    command: String,
    /// `None` for all groups.
    group: Option<String>,
    /// The id of a deletion.
    id: Option<String>,
}

impl Remedy {
    pub(super) fn for_problem(problem: &Problem) -> Option<Self> {
        Some(Self {
            command: "confirm".to_owned(),
            group: Some(problem.name.to_string()),
            id: Some(problem.deletion?.to_string()),
        })
    }

    /// Each group gets its own line unless one decision holds them all, because another team may have rolled a group back.
    pub(super) fn for_hold(hold: &Hold, is_fleet_rolled_back: bool) -> Option<Self> {
        let (command, is_for_all) = Self::command(hold.cause, &hold.reason, is_fleet_rolled_back)?;
        Some(Self {
            command: command.to_owned(),
            group: (!is_for_all).then(|| hold.group.clone()),
            id: None,
        })
    }

    /// The command for a hold, and whether it is for all groups.
    fn command(
        cause: HoldCause,
        reason: &str,
        is_fleet_rolled_back: bool,
    ) -> Option<(&'static str, bool)> {
        // The correction ends such a rollback. A release would send the bad model again.
        let terms = reason.split(':').next().unwrap_or_default();
        let ends_by_itself = terms.ends_with("until the model changes");
        Some(match cause {
            HoldCause::Rollback if ends_by_itself => return None,
            // Without a rollback of the fleet, a failed rollout holds the group. A release would repeat it in all its groups.
            HoldCause::NoEarlierConfig if !is_fleet_rolled_back => return None,
            HoldCause::Rollback | HoldCause::NoEarlierConfig => ("release", is_fleet_rolled_back),
            HoldCause::Quarantine => ("release-quarantine", false),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_is_not_advised_after_a_failed_rollout() {
        let (waits, rollback) = (HoldCause::NoEarlierConfig, HoldCause::Rollback);
        for (cause, reason, is_fleet_rolled_back, expected) in [
            (
                rollback,
                "to 1 until the model changes: failed",
                false,
                None,
            ),
            (waits, "new nodes wait: failed", false, None),
            (
                rollback,
                "to 1 until it is released: by ana",
                false,
                Some(("release", false)),
            ),
            (
                waits,
                "new nodes wait: all groups",
                true,
                Some(("release", true)),
            ),
        ] {
            assert_eq!(
                Remedy::command(cause, reason, is_fleet_rolled_back),
                expected
            );
        }
    }
}
