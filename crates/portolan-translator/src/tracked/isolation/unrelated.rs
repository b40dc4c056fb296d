//! Recognizes the edits that leave the holds as they are.
//!
//! Finding the holds costs the size of the group and of its listeners, and a further round of the checks. In a busy fleet some piece
//! is always held, so the frequent edits must avoid that: those of endpoints, and those of routes that no hold involves. An edit counts
//! as related unless these functions prove the opposite.
//!
//! For example, the group holds the host `shop`, and the host `mail` gets a new rule in a route configuration of its own. The edit is
//! unrelated if the new values pass [`is_unrelated_value`], the route configuration passes [`is_unrelated_replacement`], and its clusters
//! pass [`have_unrelated_targets`]. While the function of the group fails, each edit of a route configuration is related.

use portolan_analysis::pieces::{Piece, Pieces, ReadMode};
use portolan_core::well_known::ROUTE;
use portolan_core::{Resource, Snapshot};

use super::holds::Holds;
use crate::resource_types::Types;
use crate::tracked::assembly::contents::target_exists;
use crate::tracked::assembly::inclusions::{InclusionState, Inclusions};
use crate::tracked::graph::InstanceId;
use crate::tracked::key_of;

/// Whether a part that has joined, left or changed its value is in no held piece, and has not failed. Its resources do not count here.
pub(crate) fn is_unrelated_value(
    holds: &Holds,
    inclusions: &Inclusions,
    part: InstanceId,
    old: Option<&InclusionState>,
) -> bool {
    let new = inclusions.get(part);
    // The names decide which part gets an error, and which pieces are siblings.
    let old_names = old.map_or(&[][..], |old| &old.run.names);
    let new_names = new.map_or(&[][..], |new| &new.run.names);
    if old_names != new_names {
        return false;
    }
    if let Some(old) = old
        && !is_healthy(holds, old)
    {
        // The edit may be the correction.
        return false;
    }
    let Some(new) = new else {
        return true;
    };
    if !is_healthy(holds, &new.state()) {
        return false;
    }
    // The new value of a rule must wait if its host does, although the rule itself has never been held.
    let mut users = inclusions.get_all(new.users());
    users.all(|user| is_healthy(holds, &user.state()))
}

/// Whether the group publishes the result of a part, and this is no last good result.
fn is_healthy(holds: &Holds, state: &InclusionState) -> bool {
    let Some(run) = state.included_run() else {
        return false;
    };
    run.fallback_cause.is_none() && !holds.parts.contains_key(&run.part.id())
}

/// Whether a part only replaces endpoints and route configurations that no hold involves. Both lists are sorted.
/// [`have_unrelated_targets`] must confirm the result for the route configurations.
pub(crate) fn is_unrelated_replacement(
    holds: &Holds,
    removed: &[&Resource],
    added: &[&Resource],
) -> bool {
    // An added resource can be the one that a held piece waits for, and a held piece can need a removed one.
    if removed.len() != added.len() {
        return false;
    }
    for (old, new) in removed.iter().zip(added) {
        let key = key_of(new);
        if key_of(old) != key {
            return false;
        }
        let is_unrelated = if *new.type_url() == ROUTE {
            !holds.involves(&key)
        } else {
            // A held route configuration does not hold the endpoints below it, so they only count as related if the holds decide their
            // own version. The references of endpoints, for example to an internal listener, are not compared.
            // A secret must count as related. If the function of the group has failed, `hold_private_keys` holds a renewed key, and it
            // only runs in a new search for holds.
            Types::ENDPOINTS.contains(new.type_url()) && !holds.overrides(&key)
        };
        if !is_unrelated {
            return false;
        }
    }
    true
}

/// Whether these route configurations refer only to resources that exist in `built`, and that no hold involves.
pub(crate) fn have_unrelated_targets(
    holds: &Holds,
    routes: &[Piece],
    previous: &Snapshot,
    built: &Snapshot,
    references: ReadMode<'_>,
) -> bool {
    let change = Pieces::in_mode(previous, built, references);
    for route in routes {
        let backends = change.with_backends(route);
        for target in backends.into_iter().chain(change.new_needs(route)) {
            if !target_exists(built, &target) || holds.involves(&target.key()) {
                return false;
            }
        }
    }
    true
}
