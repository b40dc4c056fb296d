//! The resources that a reconnecting client keeps until the source has looked up the client's names.
//!
//! A restarted on-demand cache knows no name. A name is *undecided* while it is pending, or has a transient error. Delta reports no
//! removal of such a name. But a SotW response deletes each listener or cluster that it omits, and a delta client claims a resource
//! by its own name even if it has subscribed to an alias.

use alloc::vec::Vec;

use portolan_core::{FailureCode, MissingName, Name, Resource, ResourceSet};

use super::TypeState;

impl TypeState {
    /// Whether a reply would delete resources that the client has from an earlier stream, because their lookup has no answer.
    pub(crate) fn would_delete_undecided(&self, set: &ResourceSet) -> bool {
        if !self.is_full_state() || !self.replies.resumes() {
            return false;
        }
        let names = self.subscription.names();
        // An error can last. A proxy's callers choose its on-demand names, so one of these must not stop a whole wildcard.
        let waits_for_retries = self.has_lookups && !self.subscription.is_wildcard();
        set.pending().any(|name| names.contains(name))
            || (waits_for_retries && self.has_undecided_name(set))
    }

    /// The sorted names of the claimed resources that the set lacks, and to which an undecided alias may still belong.
    pub(crate) fn undecided_claims(&self, set: &ResourceSet) -> Vec<Name> {
        let subscription = &self.subscription;
        // Other wildcards rarely have aliases beside them, and their removals must not wait for unrelated lookups.
        let expects_aliases = self.is_virtual_hosts() || !subscription.is_wildcard();
        if !self.has_lookups || !expects_aliases || !self.delivered.claims_anything() {
            return Vec::new();
        }
        let claimed = self.delivered.claimed_names();
        let unmatched =
            claimed.filter(|name| !subscription.names_name(name) && !set.contains(name));
        let mut unmatched = unmatched.peekable();
        if unmatched.peek().is_none() || !self.has_undecided_name(set) {
            return Vec::new();
        }
        unmatched.cloned().collect()
    }

    /// Whether the client was sent a resource by an alias that no longer finds it. If the name is pending, that is the lookup of
    /// another client, whose end does not wake this stream.
    pub(crate) fn has_lost_alias(&self, name: &Name, set: &ResourceSet) -> bool {
        self.has_lookups
            && !self.subscription.covers_name(name)
            && !self.delivered.claims(name)
            && self.delivered.holds_name(name, &self.subscription)
            && !self.has_undecided_name(set)
    }

    pub(crate) fn is_virtual_hosts(&self) -> bool {
        self.resource_type.missing_name() == MissingName::EmptyResource
    }

    fn has_undecided_name(&self, set: &ResourceSet) -> bool {
        let mut names = self.subscription.names().iter();
        names.any(|name| set.held(name).is_some_and(is_undecided))
    }
}

fn is_undecided(entry: &Resource) -> bool {
    match entry.failure() {
        Some(error) => !matches!(
            error.code(),
            FailureCode::NotFound | FailureCode::PermissionDenied
        ),
        None => entry.is_pending(),
    }
}
