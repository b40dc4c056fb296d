//! Resolves names again after their source has changed.
//!
//! Say the cache has 50,000 results, and the user marks all as outdated. In the queue of resolutions they would exceed its limit and
//! its deadline, and a client's new name would be reported as missing. So they wait in a list of their own, and only a few at a
//! time enter that queue.

use std::collections::BTreeSet;
use std::ops::Bound;

use portolan_core::{FailureCode, GroupKey};

use super::{Key, Names, Stage, is_answer};
use crate::on_demand_cache::queue::Queue;
use crate::on_demand_cache::resolution::{Found, RequestedName};
use crate::on_demand_cache::step::Ticket;

/// The names whose results may differ from their source.
#[derive(Debug, Default)]
pub(super) struct Outdated {
    /// Names with a result, oldest first.
    known: Queue,
    /// Names whose running resolution may have read the source before it changed.
    running: BTreeSet<Ticket>,
    /// The former members of `known` whose new resolution is queued or running.
    renewing: BTreeSet<Ticket>,
}

impl Outdated {
    /// Whether the name needs a resolution that has not been queued yet.
    pub(super) fn contains(&self, ticket: Ticket) -> bool {
        self.known.contains(ticket) || self.running.contains(&ticket)
    }

    pub(super) fn remove(&mut self, ticket: Ticket) {
        self.known.remove(ticket);
        self.running.remove(&ticket);
        self.renewing.remove(&ticket);
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty() && self.running.is_empty() && self.renewing.is_empty()
    }
}

impl<K: GroupKey> Names<K> {
    /// The ticket of the newest name. Later names have higher ones.
    pub(in crate::on_demand_cache) fn newest_ticket(&self) -> Ticket {
        Ticket(self.given)
    }

    /// The names with a ticket in this range, in the order of their tickets.
    pub(in crate::on_demand_cache) fn requested(
        &self,
        tickets: (Bound<Ticket>, Bound<Ticket>),
    ) -> impl Iterator<Item = (Ticket, RequestedName<K>)> {
        let range = self.tickets.range(tickets);
        range.map(|(ticket, requested)| (*ticket, requested.clone()))
    }

    /// Notes that the source of a name has changed. Returns the published names that change.
    pub(in crate::on_demand_cache) fn mark_outdated(&mut self, ticket: Ticket) -> Vec<Key> {
        // A name keeps its place. Otherwise frequent changes would keep the last names from being resolved.
        if self.outdated.contains(ticket) {
            return Vec::new();
        }
        let Some(entry) = self.entry(ticket) else {
            return Vec::new();
        };
        match entry.stage {
            // A queued resolution has not read the source yet.
            Stage::InBase | Stage::Queued => {}
            // The resolution is not cancelled, or none would end while the source keeps changing.
            Stage::Running => {
                self.outdated.running.insert(ticket);
            }
            Stage::Known if entry.subscribers == 0 => return self.forget(ticket),
            Stage::Known => {
                self.outdated.known.push(ticket, 0);
            }
        }
        Vec::new()
    }

    /// Outdated names get half of the concurrent resolutions. Requests wait for new names, which get the rest.
    pub(super) fn can_queue_outdated(&self) -> bool {
        let share = self.limits.at_once().div_ceil(2);
        !self.outdated.known.is_empty() && self.outdated.renewing.len() < share
    }

    pub(super) fn queue_outdated(&mut self) {
        while self.can_queue_outdated()
            && let Some(ticket) = self.outdated.known.pop()
        {
            // The name has a result, which stays published.
            self.enqueue_without_limit(ticket);
            self.outdated.renewing.insert(ticket);
        }
    }

    /// The previous result of a name, if a failure must not replace it.
    pub(super) fn previous_answer(&mut self, ticket: Ticket) -> Option<Found> {
        match &self.entry(ticket)?.shown {
            None => Some(Found::Absent),
            Some(resource) if resource.is_resource() => Some(Found::Resource(resource.clone())),
            // The name is pending, or its previous resolution has failed too.
            Some(_) => None,
        }
    }
}

/// Whether the result of a resolver says nothing about the requested name.
pub(super) fn has_failed<K>(requested: &RequestedName<K>, found: &Found) -> bool {
    match found {
        Found::Resource(resource) => !is_answer(requested, resource),
        Found::Absent => false,
        // These two codes are answers of the source: a client must lose a resource that was deleted or revoked.
        Found::Failed(failure) => !matches!(
            failure.code(),
            FailureCode::NotFound | FailureCode::PermissionDenied
        ),
    }
}
