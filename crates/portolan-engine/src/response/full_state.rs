use alloc::collections::BTreeSet;

use portolan_core::{Name, ResourceSet, Selection};

use super::{Changes, Outcome, Payload, ResponseContext};
use crate::Reason;
use crate::client::{ReplyReason, ResponseNames, TypeState};

/// A full-state type in SotW: each response holds everything that the client subscribes to (C-068, C-130), including resources
/// that the client NACKed (C-107).
pub(super) fn compose(
    state: &TypeState,
    set: &ResourceSet,
    context: &ResponseContext<'_>,
) -> Outcome {
    let changes = Changes::between(state, set);
    let replies = &state.replies;
    let has_changed = !changes.is_empty();
    let sends_changes = has_changed && !context.is_paced;
    let needs_reply = needs_reply(state, set);
    // Each response carries all changes. A refresh therefore waits with paced ones, whereas a reply takes them along.
    let refreshes = replies.refresh() && (sends_changes || !has_changed);
    if !needs_reply && !refreshes && !sends_changes {
        return Outcome::new(None, !has_changed, &changes);
    }
    let is_first = replies.wildcard() || replies.is_initial();
    // A difference that only consists of requested names is a reply.
    let is_requested = |name: &Name| state.has_reply_for(name);
    let is_change = !is_first && sends_changes && !changes.names().all(is_requested);
    let resources = state.subscription.select(set);
    let reason = if is_change {
        Reason::Changed
    } else if needs_reply || has_changed {
        Reason::Reply
    } else {
        Reason::Refresh
    };
    Outcome::complete(Payload {
        fresh: fresh(state, &changes, &resources),
        // A NACK of the first response concerns all its resources, and a later one only those that may be new to the client.
        names: if is_first {
            ResponseNames::Selected(resources.clone())
        } else {
            names(state, &changes)
        },
        ..Payload::new(reason, resources)
    })
}

/// The new and changed resources. Those that the client NACKed may be new to it.
fn fresh(state: &TypeState, changes: &Changes, resources: &Selection) -> Selection {
    if state.nacked.is_empty() {
        return changes.selection();
    }
    let nacked = state.nacked.names();
    let is_fresh = |name| changes.upserts_name(name) || nacked.contains(name);
    let fresh = resources.iter().filter(|r| is_fresh(r.name())).cloned();
    Selection::of(fresh)
}

/// The names that a NACK concerns, besides those of unanswered responses.
fn names(state: &TypeState, changes: &Changes) -> ResponseNames {
    if state.nacked.is_empty() {
        return changes.response_names();
    }
    let nacked = state.nacked.names();
    let names: BTreeSet<_> = changes.names().chain(&nacked).collect();
    ResponseNames::Names(names.into_iter().cloned().collect())
}

/// Whether the client waits for a reply. A wildcard gets one even if nothing exists, and so do the first names of a client that
/// resumes, because that deletes the resources which it has (C-126). Other names get one only if a resource or an error
/// exists (C-368).
fn needs_reply(state: &TypeState, set: &ResourceSet) -> bool {
    let replies = &state.replies;
    let names = state.subscription.names();
    let exists = |name: &Name| state.subscription.resolve(set, name).next().is_some();
    let is_due = |reason| {
        matches!(
            reason,
            ReplyReason::Subscribed
                | ReplyReason::Delayed
                | ReplyReason::NackRetry
                | ReplyReason::Repair
        )
    };
    let mut due = replies.names().iter().filter(|(_, why)| is_due(**why));
    replies.wildcard()
        || (replies.is_initial()
            && ((replies.resumes() && !names.is_empty()) || names.iter().any(exists)))
        || due.any(|(name, _)| exists(name))
}
