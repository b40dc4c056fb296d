use alloc::vec::Vec;

use portolan_core::{MissingName, Name, Resource, Selection};

use super::{Payload, reports_removals};
use crate::client::TypeState;

/// Reports resources with errors to delta clients that ignore `resource_errors`: a resource that does not exist is also listed
/// as removed (C-366). A client that requested a virtual host waits for a resource without a body, which replaces the error,
/// because no name is reported twice (C-359).
pub(super) fn report_missing(payload: &mut Payload, state: &TypeState) {
    let errors = payload.resources.clone().take_failed();
    if errors.is_empty() || !reports_removals(state) {
        return;
    }
    let needs_resource = |entry: &Resource| {
        let is_requested = |name: &str| state.replies.is_subscribed(name);
        let is_requested =
            state.replies.is_initial() || state.subscription.names_any(entry, is_requested);
        state.resource_type.missing_name() == MissingName::EmptyResource && is_requested
    };
    let (missing, errors): (Vec<_>, Vec<_>) = errors.into_iter().partition(needs_resource);
    let is_not_found = |entry: &&Resource| entry.failure().is_some_and(|f| f.is_not_found());
    add_names(&mut payload.removed, errors.iter().filter(is_not_found));
    if !missing.is_empty() {
        let is_missing = |entry: &&Resource| needs_resource(entry) && entry.failure().is_some();
        let rest = payload.resources.iter().filter(|entry| !is_missing(entry));
        payload.resources = Selection::of(rest.cloned().collect::<Vec<_>>());
        add_names(&mut payload.missing, missing.iter());
    }
}

/// Adds names to a sorted list.
fn add_names<'a>(names: &mut Vec<Name>, entries: impl Iterator<Item = &'a Resource>) {
    names.extend(entries.map(|entry| entry.name().clone()));
    names.sort_unstable();
    names.dedup();
}
