//! Checks the size of intermediate sets. If one is too large, the planner ends all delays.

use portolan_core::{ResourceSet, Snapshot, SotwMode, TypeUrl};

use super::client_state::ClientState;
use super::context::Context;
use crate::Variant;

/// Whether a response that cannot be split exceeds the size limit only because of resources that the transition keeps.
pub(super) fn is_oversized(cx: &Context<'_>, permitted: &Snapshot) -> bool {
    !permitted.all_changed_sets(cx.target, |url, published, permitted| {
        may_replace(cx, url, published, permitted)
    })
}

/// Whether the size allows the stream to send the `permitted` set of a type in place of the `published` one.
fn may_replace(
    cx: &Context<'_>,
    url: &TypeUrl,
    published: &ResourceSet,
    permitted: &ResourceSet,
) -> bool {
    let Some(client) = cx.requested(url) else {
        return true;
    };
    let can_be_split = client.subscription().variant() != Variant::Sotw
        || client.resource_type().sotw_mode() == SotwMode::Partial;
    if can_be_split {
        return true;
    }
    let max = cx.config.max_payload(url);
    // If the publication alone is too large, the end of the delays would not help.
    response_len(client, permitted) <= max || response_len(client, published) > max
}

fn response_len(client: &dyn ClientState, set: &ResourceSet) -> usize {
    let subscribed = client.subscription().select(set);
    subscribed.encoded_len(Variant::Sotw.entry_form())
}
