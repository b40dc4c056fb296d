//! Estimates how much of an edit is in a snapshot, so that a verdict can tell whether a rejected edit is partly applied.
//!
//! Say an edit changes the backend of a host, and gives it an invalid regex. The host's part fails and keeps its last result, but the part
//! of the backend has run in the same revision, and is published. Nodes then serve the old routes with the new backend.

use std::collections::BTreeSet;

use super::part_state::StateInGroup;
use super::part_states::PartStates;
use super::sources::error_of;

/// The count for a value with too many places to list. A verdict only tells none, one and several apart.
const SEVERAL: usize = 2;

/// An upper limit of the resources and named pieces that the last edit of these parts has changed in the snapshot.
///
/// `covered` starts with the edited part.
pub(super) fn published_pieces(covered: &[StateInGroup], group: &PartStates) -> usize {
    let Some(edited) = covered.first() else {
        return 0;
    };
    let failed = covered.iter().filter(|state| error_of(state).is_some());
    let first_failure = failed.map(|state| state.run.made_at).min();
    let revision = first_failure.unwrap_or(edited.run.made_at);
    let has_new_result = |state: &StateInGroup| {
        state.run.made_at >= revision && !state.run.has_error_or_repeats_last_good()
    };

    // The parts that a last good result includes stay up to date.
    let mut kept = Vec::new();
    for run in covered
        .iter()
        .filter_map(|state| state.run.last_good.as_ref())
    {
        for state in run.uses.iter().filter_map(|used| group.get(used.part.id())) {
            kept.extend(state.with_parts_below(group));
        }
    }

    let mut pieces = 0;
    for state in covered.iter().chain(&kept) {
        if has_new_result(state) {
            pieces += state.run.resources.len();
        }
    }
    if has_new_result(edited) && error_of(edited).is_none() {
        let places = edited.pieces_with_any_value(group);
        pieces += places.map_or(SEVERAL, |places| BTreeSet::from_iter(places).len());
    }
    pieces
}
