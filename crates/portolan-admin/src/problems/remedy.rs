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
        // The correction ends such a rollback. A release would send the bad model again.
        let terms = hold.reason.split(':').next().unwrap_or_default();
        let ends_by_itself = terms.ends_with("until the model changes");
        let (command, is_for_all) = match hold.cause {
            HoldCause::Rollback if ends_by_itself => return None,
            HoldCause::Rollback | HoldCause::NoEarlierConfig => ("release", is_fleet_rolled_back),
            HoldCause::Quarantine => ("release-quarantine", false),
            _ => return None,
        };
        Some(Self {
            command: command.to_owned(),
            group: (!is_for_all).then(|| hold.group.clone()),
            id: None,
        })
    }
}
