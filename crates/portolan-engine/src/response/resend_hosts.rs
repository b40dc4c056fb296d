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
            later.find(|of| of.resource_type.missing_name() == MissingName::EmptyResource)
        else {
            return;
        };
        if !self.stream.config.resends() || !hosts.subscription.is_wildcard() {
            return;
        }
        let (references, state) = (self.stream.config.references(), &parents[at]);
        let is_here = |of: &&Reference| of.target() == hosts.url() && !of.is_on_own_stream();
        let mut prefixes = Vec::new();
        for parent in fresh.iter() {
            let has_any = state
                .delivered
                .holds_name(parent.name(), &state.subscription);
            let former = state
                .delivered
                .base()
                .and_then(|set| set.get(parent.name()));
            let former = former.filter(|_| has_any && !state.nacked.contains(parent.name()));
            let had = former.map_or(&[][..], |of| of.facts(references).references());
            let all = parent.facts(references).references().iter();
            let new = all.filter(is_here).filter(|of| !had.contains(of));
            prefixes.extend(new.map(|of| of.name().clone()));
        }
        for prefix in prefixes {
            hosts.replies.add(prefix, ReplyReason::NewPrefix);
        }
    }
}
