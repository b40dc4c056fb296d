//! Answers for the virtual hosts of a route configuration that is new to the client.
//!
//! Envoy has one subscription for the virtual hosts of all route configurations, and sends no request for a further one. It
//! ignores hosts that arrive before their route configuration, and its listener warms until a response names the prefix.

use alloc::vec::Vec;

use portolan_core::{MissingName, Reference, Selection};

use crate::client::{Client, ReplyReason};

impl Client {
    /// Call this before the `fresh` resources of `self.types[at]` are noted as delivered.
    pub(super) fn resend_hosts(&mut self, at: usize, fresh: &Selection) {
        let (parents, later) = self.types.split_at_mut(at + 1);
        let mut later = later.iter_mut();
        let Some(hosts) =
            later.find(|state| state.resource_type.missing_name() == MissingName::EmptyResource)
        else {
            return;
        };
        if !self.stream.config.resends() || !hosts.subscription.is_wildcard() {
            return;
        }
        let references = self.stream.config.references();
        let state = &parents[at];
        let mut prefixes = Vec::new();
        for parent in fresh.iter() {
            // A client that NACKed the route configuration may have none of its prefixes.
            let mut known_references: &[Reference] = &[];
            if state
                .delivered
                .holds_name(parent.name(), &state.subscription)
                && !state.nacked.contains(parent.name())
                && let Some(sent) = state.delivered.base()
                && let Some(former) = sent.get(parent.name())
            {
                known_references = former.facts(references).references();
            }
            for reference in parent.facts(references).references() {
                let is_on_this_stream =
                    reference.target() == hosts.url() && !reference.is_on_own_stream();
                if is_on_this_stream && !known_references.contains(reference) {
                    prefixes.push(reference.name().clone());
                }
            }
        }
        for prefix in prefixes {
            hosts.replies.add(prefix, ReplyReason::NewPrefix);
        }
    }
}
