//! Repeats lookups: after a change of the source, after a failure, and when a result expires.
//!
//! Say the cache has 50,000 results, and the user marks all as outdated. In the queue of resolutions they would exceed its limit and
//! its deadline, and a client's new name would fail. So they wait in a list of their own, and only a few at a time enter that queue.

use std::collections::BTreeSet;
use std::ops::Bound;

use portolan_core::GroupKey;

use super::results::Moment;
use super::{Key, Names, Stage};
use crate::on_demand_cache::queue::Queue;
use crate::on_demand_cache::resolution::{RequestedName, Ticket};

/// The names whose results may differ from their source.
#[derive(Debug, Default)]
pub(super) struct Outdated {
    /// Names with a result or an error, oldest first. The groups take turns.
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
    /// Notes a change of the source, and returns the ticket of the newest name. Later names have higher ones.
    pub(in crate::on_demand_cache) fn begin_change(&mut self) -> Ticket {
        self.note_change();
        Ticket(self.given)
    }

    pub(super) fn note_change(&mut self) -> Moment {
        self.last_change = self.moment.advance();
        self.last_change
    }

    /// The tickets in this range in their order, each with the names that select it: the requested one, and for an alias the
    /// resource's own name.
    pub(in crate::on_demand_cache) fn requested(
        &self,
        tickets: (Bound<Ticket>, Bound<Ticket>),
    ) -> impl Iterator<Item = (Ticket, Vec<RequestedName<K>>)> {
        self.tickets.range(tickets).map(|(ticket, requested)| {
            let mut names = vec![requested.clone()];
            for name in self.held_by(&requested.group, &requested.key()) {
                if *name != requested.name {
                    names.push(RequestedName {
                        name: name.clone(),
                        ..requested.clone()
                    });
                }
            }
            (*ticket, names)
        })
    }

    /// Notes that a name needs another lookup. Returns the published names that change.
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
                let round = self.group(ticket).map_or(0, |group| group.outdated_round);
                let next = self.outdated.known.push(ticket, round);
                if let Some(group) = self.group(ticket) {
                    group.outdated_round = next;
                }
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
}
