use portolan_core::{ResourceSet, Selection};

use super::{Outcome, Payload, ResponseContext, full_state, partial, report_missing};
use crate::Reason;
use crate::client::TypeState;

/// Composes the response for a type.
pub(super) fn compose(
    state: &TypeState,
    set: &ResourceSet,
    context: &ResponseContext<'_>,
) -> Outcome {
    if state.is_full_state() {
        return full_state::compose(state, set, context);
    }
    let mut outcome = partial::compose(state, set, context);
    if state.is_complete() && state.replies.refresh() && outcome.payload.is_none() {
        outcome.payload = Some(Payload::new(Reason::Refresh, Selection::none()));
    }
    if let Some(payload) = &mut outcome.payload {
        report_missing(payload, state);
    }
    outcome
}
