//! Extends TTLs in time, so that clients keep resources that do not change (C-292). A refresh is neither a change nor a reply,
//! and delays neither.

use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{MissingName, Name, Resource, ResourceSet, Selection};

use super::turn::Turn;
use super::{Encoding, Payload};
use crate::client::{Client, ResponseNames, Ttl, TypeState};
use crate::message::{Heartbeat, Response};
use crate::{Reason, Variant};

/// Most resources that one response refreshes. The next response refreshes the others.
const MAX_PER_RESPONSE: usize = 1_000;

/// The length of a heartbeat besides its name: version, TTL, and their messages.
const HEARTBEAT: usize = 160;

/// A resource with a TTL, compared with the published one.
enum Published<'a> {
    /// The client deletes the resource: it was removed, unsubscribed or NACKed.
    No,
    /// The resource changed, and the new version is not sent yet.
    Changed,
    Unchanged(&'a Resource),
}

/// How a due TTL is extended.
enum Extension<'a> {
    Heartbeat(Duration),
    Body(&'a Resource),
    /// The body of a changed resource must not overtake its change, which brings a new TTL anyway.
    Postponed,
}

impl Turn {
    /// The next refresh of TTLs or renewal of leases, after everything else of the turn.
    pub(super) fn send_refresh(&self, client: &mut Client, now: Duration) -> Option<Response> {
        let encoding = client.stream.encoding();
        let accepts_heartbeats =
            client.stream.variant == Variant::Delta || client.stream.features.sotw_heartbeats();
        for at in 0..client.types.len() {
            let state = &client.types[at];
            if !state.ttls.is_due(now) || state.is_whole() {
                continue;
            }
            let Some(set) = self.snapshot.set(state.url()) else {
                continue;
            };
            let max = client.max_payload(at);
            if let Some(payload) =
                client.types[at].refresh(set, accepts_heartbeats, (encoding, max), now)
            {
                return Some(client.send(at, payload, self, now));
            }
        }
        self.send_renewals(client, now)
    }
}

impl Payload {
    pub(super) fn refresh(mut resources: Vec<Resource>, mut heartbeats: Vec<Heartbeat>) -> Self {
        resources.sort_unstable_by(|a, b| a.name().cmp(b.name()));
        heartbeats.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let names = resources.iter().map(|r| r.name().clone()).collect();
        Self {
            heartbeats,
            names: ResponseNames::Names(names),
            fresh: Selection::none(),
            ..Self::new(Reason::Refresh, Selection::of(resources))
        }
    }
}

impl TypeState {
    /// Refreshes the resources whose refresh is due, in a response of at most `max` bytes.
    fn refresh(
        &mut self,
        set: &ResourceSet,
        accepts_heartbeats: bool,
        (encoding, max): (Encoding, usize),
        now: Duration,
    ) -> Option<Payload> {
        let until = now.saturating_add(self.ttls.slack());
        let accepts_heartbeats = accepts_heartbeats && !self.needs_bodies();
        let mut resources = Vec::new();
        let mut heartbeats = Vec::new();
        // They are put back at the end, or the loop would find them again.
        let mut kept = Vec::new();
        let mut len = 0;
        while resources.len() + kept.len() < MAX_PER_RESPONSE {
            let Some((name, entry)) = self.ttls.pop(until) else {
                break;
            };
            let accepts_heartbeat =
                accepts_heartbeats && entry.accepts_heartbeat(now) && !self.awaits_answer(&name);
            let extension = match self.published(set, &name, &entry) {
                Published::No => continue,
                Published::Changed if accepts_heartbeat => Extension::Heartbeat(entry.ttl),
                Published::Changed => Extension::Postponed,
                Published::Unchanged(resource) => match resource.ttl() {
                    Some(ttl) if accepts_heartbeat => Extension::Heartbeat(ttl),
                    _ => Extension::Body(resource),
                },
            };
            let more = match extension {
                Extension::Heartbeat(_) => name.len() + HEARTBEAT,
                Extension::Body(resource) => encoding.len(&Selection::of([resource.clone()])),
                Extension::Postponed => 0,
            };
            if len > 0 && len + more > max {
                self.ttls.put(&name, entry);
                break;
            }
            len += more;
            match extension {
                Extension::Heartbeat(ttl) => {
                    heartbeats.push(Heartbeat::new(name.clone(), entry.version.clone(), ttl));
                    kept.push((name, entry, Some(ttl)));
                }
                Extension::Body(resource) => resources.push(resource.clone()),
                Extension::Postponed => kept.push((name, entry, None)),
            }
        }
        for (name, entry, ttl) in kept {
            match ttl {
                Some(ttl) => self.ttls.extend(&name, entry, ttl, now),
                None => self.ttls.postpone(&name, entry, now),
            }
        }
        if resources.is_empty() && heartbeats.is_empty() {
            return None;
        }
        Some(Payload::refresh(resources, heartbeats))
    }

    /// Whether a full response is needed to extend TTLs, because a response with single resources would delete or lack the
    /// others (C-295).
    pub(super) fn needs_full_refresh(&mut self, set: &ResourceSet, now: Duration) -> bool {
        let mut due = Vec::new();
        while let Some((name, entry)) = self.ttls.pop(now) {
            let is_published = !matches!(self.published(set, &name, &entry), Published::No);
            // A full-state response would repeat the NACKed resources. A complete one has their last ACKed versions instead.
            if is_published && (self.nacked.is_empty() || self.is_complete()) {
                due.push((name, entry));
            }
        }
        let is_due = !due.is_empty();
        for (name, entry) in due {
            self.ttls.postpone(&name, entry, now);
        }
        is_due
    }

    /// Schedules refreshes for resources that are not in a response: their TTL changed, or the client has them from an earlier
    /// stream. Call this before the response is noted as delivered.
    pub(super) fn update_ttls(&mut self, set: &ResourceSet, sent: &Selection, now: Duration) {
        if !set.is_timed() && self.ttls.is_empty() {
            return;
        }
        let delivered = &self.delivered;
        let is_unsent = |resource: &&Resource| {
            self.subscription.covers(resource) && sent.get(resource.name()).is_none()
        };
        let resumed = delivered.exceptions().filter_map(|name| set.entry(name));
        let diff = delivered.base().map(|_| delivered.diff_to(set));
        let changed = diff.iter().flat_map(|diff| diff.retimed());
        for resource in resumed.filter(is_unsent) {
            self.ttls.update(resource, now, true);
        }
        for resource in changed.filter(is_unsent) {
            self.ttls.update(resource, now, false);
        }
    }

    fn published<'a>(&self, set: &'a ResourceSet, name: &Name, entry: &Ttl) -> Published<'a> {
        let published = set.entry(name).filter(|r| self.subscription.covers(r));
        match published.filter(|_| !self.nacked.contains(name)) {
            None => Published::No,
            Some(resource) if *resource.version() != entry.version => Published::Changed,
            Some(resource) => Published::Unchanged(resource),
        }
    }

    /// Whether heartbeats do not suffice. A SotW client may lack resources while a response is unanswered or NACKed.
    fn needs_bodies(&self) -> bool {
        // For a virtual host, a resource without a body would report that the host does not exist.
        let is_unsure = self.subscription.variant() == Variant::Sotw
            && (!self.in_flight.is_settled() || !self.nacked.is_empty());
        is_unsure || self.resource_type.missing_name() == MissingName::EmptyResource
    }

    /// Whether a delta client has neither ACKed nor NACKed a response with the name.
    fn awaits_answer(&self, name: &Name) -> bool {
        let mut awaited = self.in_flight.awaited();
        self.subscription.variant() == Variant::Delta && awaited.any(|names| names.contains(name))
    }
}
