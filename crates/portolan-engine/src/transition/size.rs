//! Checks the size of intermediate sets.

use portolan_core::{Snapshot, SotwMode};

use super::ClientState;
use super::context::Context;
use crate::Variant;

/// Whether a response that cannot be split exceeds the size limit only because of resources that the transition keeps.
pub(super) fn is_oversized(cx: &Context<'_>, permitted: &Snapshot) -> bool {
    !permitted.all_changed_sets(cx.target, |url, published, kept| {
        let is_whole = |client: &&dyn ClientState| {
            client.subscription().variant() == Variant::Sotw
                && client.resource_type().sotw_mode() != SotwMode::Partial
        };
        cx.requested(url).filter(is_whole).is_none_or(|client| {
            let len = |set| {
                client
                    .subscription()
                    .select(set)
                    .encoded_len(Variant::Sotw.entry_form())
            };
            let max = cx.config.max_payload(url);
            len(kept) <= max || len(published) > max
        })
    })
}
