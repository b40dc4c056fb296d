//! Re-sends the resources of a NACKed response in ever smaller ones, until the invalid resource is alone.

use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, Resource, ResourceSet, Selection};

use super::resend_members::Attempt;
use super::sotw_secrets::complete;
use super::turn::Turn;
use super::{Payload, report_missing, reports_removals};
use crate::client::{Client, ResponseNames, TypeState};
use crate::message::Response;
use crate::{Reason, Variant};

/// The current state of these names only, which are sorted.
fn payload(state: &TypeState, set: &ResourceSet, names: &[Name], reason: Reason) -> Payload {
    let subscription = &state.subscription;
    let mut resources = Vec::new();
    let mut removed = Vec::new();
    for name in names {
        match set.entry(name).filter(|entry| subscription.covers(entry)) {
            Some(entry) => resources.push(entry.clone()),
            None if set.is_pending(name) || !subscription.covers_name(name) => {}
            None if reports_removals(state) => removed.push(name.clone()),
            None => {}
        }
    }
    let mut payload = Payload {
        removed,
        ..Payload::new(reason, Selection::of(resources))
    };
    report_missing(&mut payload, state);
    payload
}

impl Turn {
    /// The next response with suspects, after everything else of the turn.
    pub(super) fn send_suspects(&self, client: &mut Client, now: Duration) -> Option<Response> {
        (0..client.types.len()).find_map(|at| {
            let suspects = self.send_group(client, at, now);
            suspects.or_else(|| self.send_mark(client, at, now))
        })
    }

    fn send_group(&self, client: &mut Client, at: usize, now: Duration) -> Option<Response> {
        let wait = client.stream.config.unread_after();
        let max = client.max_payload(at);
        let encoding = client.stream.encoding();
        let state = &mut client.types[at];
        // The replies of the next turn may hold the same resources.
        let is_requested = client.needs_turn && !state.replies.is_empty();
        if is_requested || !state.has_suspects_to_send() || self.delays(state) {
            return None;
        }
        let set = self.snapshot.set(state.url())?;
        // A SotW client may answer only the newest of several responses.
        let is_answered = client.stream.variant == Variant::Delta || state.in_flight.is_settled();
        if !is_answered && !state.nacked.suspects.wait(now, wait) {
            return None;
        }
        state.forget_unsubscribed_suspects(set);
        let fits = |payload: &Payload| payload.encoded_len(encoding) <= max;
        let (names, payload) = state.next_group(set, fits)?;
        state.in_flight.begin_parts();
        client.resend_members(at, &payload.resources, Attempt::AfterNack);
        let response = client.send(at, payload, self, now);
        let suspects = &mut client.types[at].nacked.suspects;
        suspects.sent(&names, response.nonce);
        Some(response)
    }
}

impl TypeState {
    pub(super) fn has_suspects_to_send(&self) -> bool {
        self.nacked.suspects.is_queued() || self.nacked.last_acked.must_restore()
    }

    /// The next response with suspects, and their names.
    fn next_group(
        &mut self,
        set: &ResourceSet,
        fits: impl Fn(&Payload) -> bool,
    ) -> Option<(Vec<Name>, Payload)> {
        while let Some((names, reason)) = self.nacked.suspects.next() {
            let mut payload = payload(self, set, &names, reason);
            let is_sent = |name: &Name| {
                payload.resources.get(name).is_some() || payload.removed.contains(name)
            };
            let (mut names, unsent): (Vec<_>, Vec<_>) = names.into_iter().partition(is_sent);
            payload.names = ResponseNames::Names(names.clone());
            self.nacked.suspects.forget(&unsent);
            if names.is_empty() {
                continue;
            }
            let changed = self.undelivered(&payload);
            if self.is_complete() {
                complete(&mut payload, self, set);
                if self.is_lacking(&payload) {
                    // The client would NACK the group for the lacking resource, which says nothing about the group.
                    self.nacked.suspects.put_back(names);
                    return Some((Vec::new(), self.last_acked_alone(set)));
                }
            } else if names.len() > 1 && !fits(&payload) {
                // Newer content may be larger than the NACKed one.
                let second = names.split_off(names.len() / 2);
                self.nacked.suspects.put_back(second);
                self.nacked.suspects.put_back(names);
                continue;
            }
            changed.iter().for_each(|r| self.delivered.insert(r));
            for name in &payload.removed {
                if self.delivered.holds_name(name, &self.subscription) {
                    self.delivered.remove(name);
                }
            }
            // A removal is never invalid, so the resource is like any other when it returns.
            self.nacked.suspects.forget(&payload.removed);
            return Some((names, payload));
        }
        if !self.nacked.last_acked.must_restore() {
            return None;
        }
        Some((Vec::new(), self.last_acked_alone(set)))
    }

    /// The resources of which the client has another version, or none.
    fn undelivered(&self, payload: &Payload) -> Vec<Resource> {
        let resources = payload.resources.iter();
        let changed = resources.filter(|r| !self.delivered.holds(r, &self.subscription));
        changed.cloned().collect()
    }

    /// A reply can have the correction of a suspect too. It counts as delivered from now on, although it is sent later.
    pub(super) fn note_changed_suspects(&mut self, payload: Option<&Payload>) {
        let Some(payload) = payload.filter(|_| !self.nacked.suspects.is_empty()) else {
            return;
        };
        for resource in self.undelivered(payload) {
            self.nacked.suspects.note_change(resource.name());
        }
    }

    /// The resources that the client ACKed, in a response of their own.
    fn last_acked_alone(&self, set: &ResourceSet) -> Payload {
        let mut payload = Payload::new(Reason::Reply, Selection::none());
        complete(&mut payload, self, set);
        payload
    }

    fn is_lacking(&self, payload: &Payload) -> bool {
        let is_subscribed = |name: &Name| self.subscription.covers_name(name);
        let last_acked = &self.nacked.last_acked;
        last_acked.is_lacking(&payload.resources, is_subscribed)
    }

    fn forget_unsubscribed_suspects(&mut self, set: &ResourceSet) {
        let subscription = &self.subscription;
        let suspects = &mut self.nacked.suspects;
        suspects.retain(|name, is_queued| {
            set.entry(name)
                .is_some_and(|entry| subscription.covers(entry))
                || subscription.names_name(name)
                || (is_queued && subscription.is_wildcard())
        });
    }

    /// Takes suspects out of a response, to send them apart from it. Returns the rest, if there is any.
    pub(super) fn without_suspects(
        &mut self,
        mut payload: Payload,
        set: &ResourceSet,
    ) -> Option<Payload> {
        if !self.isolates_nacked() {
            return Some(payload);
        }
        self.forget_unsubscribed_suspects(set);
        let had_resources = !payload.resources.is_empty();
        let is_searching = self.nacked.suspects.is_searching();
        self.set_suspects_apart(&mut payload);
        if had_resources && payload.is_empty() {
            return None;
        }
        if self.is_complete() {
            let is_change = payload.reason == Reason::Changed;
            let names = payload.resources.iter().map(|r| r.name().clone());
            let names: Vec<_> = names.collect();
            complete(&mut payload, self, set);
            if is_searching || self.is_lacking(&payload) {
                self.nacked.suspects.queue_behind_search(names, is_change);
                return None;
            }
        }
        Some(payload)
    }

    fn set_suspects_apart(&mut self, payload: &mut Payload) {
        let suspects = &mut self.nacked.suspects;
        if suspects.is_empty() {
            return;
        }
        // A removal is never invalid.
        suspects.forget(&payload.removed);
        suspects.forget(&payload.missing);
        let names = payload.resources.iter().map(Resource::name);
        let apart: Vec<_> = names.filter(|name| suspects.has(name)).cloned().collect();
        if apart.is_empty() {
            return;
        }
        let rest = |selection: &Selection| {
            let rest = selection.iter().filter(|r| !suspects.has(r.name()));
            Selection::of(rest.cloned())
        };
        payload.resources = rest(&payload.resources);
        payload.fresh = rest(&payload.fresh);
        let names = payload.names.names().into_iter();
        let names = names.filter(|name| !suspects.has(name) || payload.removed.contains(name));
        payload.names = ResponseNames::Names(names.cloned().collect());
        suspects.queue_again(apart, payload.reason == Reason::Changed);
    }
}
