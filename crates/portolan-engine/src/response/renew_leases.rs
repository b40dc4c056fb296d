//! Re-sends the load assignments with `endpoint_stale_after` before Envoy discards their endpoints. Like the refresh of a TTL, a
//! renewal is neither a change nor a reply, and delays neither.

use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::well_known::ENDPOINT;
use portolan_core::{Name, References, Resource, ResourceSet, Selection};

use super::Payload;
use super::turn::Turn;
use crate::client::{Client, TypeState};
use crate::message::Response;

impl Turn {
    /// The next response with renewals.
    pub(super) fn send_renewals(&self, client: &mut Client, now: Duration) -> Option<Response> {
        let at = client.position(&ENDPOINT)?;
        let set = self.snapshot.set(&ENDPOINT)?;
        let max = client.max_payload(at);
        let encoding = client.stream.encoding();
        let references = client.stream.config.references();
        let state = &mut client.types[at];
        if state.is_resumed && !state.leases.includes_resumed && !state.is_whole() {
            state.schedule_resumed_leases(set, references);
        }
        let mut resources = Vec::new();
        let mut len = 0;
        for name in state.leases.take_due(now) {
            let Some(resource) = state.renewable(set, &name).cloned() else {
                continue;
            };
            if resource.facts(references).lease().is_none() {
                // A later version has dropped the lease.
                continue;
            }
            len += encoding.entry_len(&resource);
            if len > max && !resources.is_empty() {
                // The next response of this turn renews the rest.
                state.leases.renew_now(&name);
            } else {
                resources.push(resource);
            }
        }
        if resources.is_empty() {
            return None;
        }
        Some(client.send(at, Payload::refresh(resources, Vec::new()), self, now))
    }
}

impl Client {
    /// Schedules the renewals for the resources of a response.
    pub(super) fn note_leases(&mut self, at: usize, sent: &Selection, now: Duration) {
        let state = &mut self.types[at];
        // A response that must hold every resource cannot renew single ones.
        if *state.url() != ENDPOINT || state.is_whole() {
            return;
        }
        let references = self.stream.config.references();
        for resource in sent.iter_referring_or_empty(references) {
            if let Some(lease) = resource.facts(references).lease() {
                state.leases.start(resource.name(), lease, now);
            }
        }
    }
}

impl TypeState {
    /// The server does not know when an earlier stream renewed the assignments that a delta client resumes, so they are due now.
    fn schedule_resumed_leases(&mut self, set: &ResourceSet, references: &dyn References) {
        self.leases.includes_resumed = true;
        // The selection of a whole set skips the chunks without a lease, but it lacks on-demand resources.
        let candidates = if set.is_all_wildcard() {
            Selection::wildcard(set)
        } else {
            self.subscription.select(set)
        };
        for resource in candidates.iter_referring_or_empty(references) {
            if resource.facts(references).lease().is_some() && self.subscription.covers(resource) {
                self.leases.renew_now(resource.name());
            }
        }
    }

    /// The client's version of an assignment. Returns `None` if its lease must end, as a TTL does: the assignment was removed,
    /// unsubscribed or NACKed.
    fn renewable<'a>(&'a self, set: &'a ResourceSet, name: &Name) -> Option<&'a Resource> {
        let published = set.get(name)?;
        if !self.subscription.covers(published) || self.nacked.contains(name) {
            return None;
        }
        if self.delivered.holds(published, &self.subscription) {
            return Some(published);
        }
        // The change is paced, and the lease of the previous version can end before it.
        let previous = self.delivered.base()?.get(name);
        previous.filter(|previous| self.delivered.holds(previous, &self.subscription))
    }
}
