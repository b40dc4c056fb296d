//! Ends a lookup: with an answer of the resolver, with a failure, or with a result that the user sets.

use portolan_core::{GroupKey, Resource, ResourceFailure};

use super::results::{Moment, failed, is_transient};
use super::{Key, Names, Stage};
use crate::on_demand_cache::resolution::{Found, Keep, RequestedName, Resolution, Step, Ticket};

const WRONG_RESOURCE: &str = "the resource has neither the requested name nor this alias";

impl<K: GroupKey> Names<K> {
    /// Stores the result of a resolution, unless it was cancelled. Returns the published names that may change.
    pub(in crate::on_demand_cache) fn answer(
        &mut self,
        ticket: Ticket,
        resolution: Resolution,
    ) -> Vec<Key> {
        let Some((requested, started)) = self.running_lookup(ticket) else {
            return Vec::new();
        };
        let mut is_outdated = self.outdated.contains(ticket);
        match &resolution.found {
            Found::Resource(resource) if !is_answer(&requested, resource) => {
                return self.fail_with(ticket, WRONG_RESOURCE);
            }
            Found::Failed(error) if is_transient(error) => {
                let reason = "the resolver returned an error";
                self.failures
                    .add(reason, &requested, Some(error.to_string()));
                return self.retry_later(ticket, error.clone(), resolution.keep);
            }
            Found::Resource(resource) => {
                // A change that the user reported by the resource's own name could not select this alias yet.
                let held = self.held_by(&requested.group, &requested.key());
                let is_new_alias =
                    *resource.name() != requested.name && !held.contains(resource.name());
                is_outdated |= is_new_alias && started < self.last_change;
            }
            Found::Failed(_) | Found::Absent => {}
        }
        let mut changed = self.settle(ticket, resolution, started);
        if is_outdated {
            changed.extend(self.mark_outdated(ticket));
        }
        changed
    }

    /// Marks a resolution as failed, unless it was cancelled.
    pub(in crate::on_demand_cache) fn fail(&mut self, ticket: Ticket) -> Vec<Key> {
        if self.running_lookup(ticket).is_none() {
            return Vec::new();
        }
        self.fail_with(ticket, "the resolver panicked")
    }

    /// Changes the result for a name. Returns `None` if neither the name nor an alias of its resource is requested.
    pub(in crate::on_demand_cache) fn revise(
        &mut self,
        requested: &RequestedName<K>,
        resolution: Resolution,
    ) -> Option<Vec<Key>> {
        let moment = self.note_change();
        let key = requested.key();
        let group = self.groups.get(&requested.group)?;
        let found = resolution.found.clone();
        let mut changed = match group.entries.get(&key) {
            Some(entry) if entry.stage == Stage::InBase => return None,
            Some(entry) => self.revise_entry(entry.ticket, requested, resolution, moment),
            None if group.results.at(&key).is_none() => return None,
            None => Vec::new(),
        };
        // Aliases may hold the resource of this name.
        match found {
            Found::Resource(resource)
                if resource.is_resource() && is_answer(requested, &resource) =>
            {
                changed.extend(self.change_results(&requested.group, |results, effects| {
                    results.revise(resource.without_wildcard(), moment, effects);
                }));
            }
            Found::Resource(_) => {}
            Found::Failed(error) if is_transient(&error) => {}
            Found::Failed(_) | Found::Absent => changed.extend(self.delete(requested)),
        }
        Some(changed)
    }

    /// Ends a lookup that the resolver has not answered. The name counts as unavailable, because a reconnecting client would delete
    /// a resource that is reported as missing. An earlier error remains, because it can have the resolver's own text.
    pub(super) fn fail_with(&mut self, ticket: Ticket, why: &'static str) -> Vec<Key> {
        let Some(requested) = self.tickets.get(&ticket) else {
            return Vec::new();
        };
        self.failures.add(why, requested, None);
        let earlier = self
            .placeholder(requested)
            .and_then(Resource::failure)
            .cloned();
        let error = earlier.unwrap_or_else(|| ResourceFailure::unavailable(why));
        self.retry_later(ticket, error, Keep::default())
    }

    /// The name and the start of a lookup that was not cancelled.
    fn running_lookup(&mut self, ticket: Ticket) -> Option<(RequestedName<K>, Moment)> {
        let entry = self
            .entry(ticket)
            .filter(|entry| entry.stage == Stage::Running)?;
        let started = entry.started;
        Some((self.tickets.get(&ticket)?.clone(), started))
    }

    fn revise_entry(
        &mut self,
        ticket: Ticket,
        requested: &RequestedName<K>,
        mut resolution: Resolution,
        moment: Moment,
    ) -> Vec<Key> {
        let now = self.now;
        let Some(entry) = self.entry(ticket) else {
            return Vec::new();
        };
        if entry.kept
            && entry.stage == Stage::Known
            && let Some(expiry) = entry.timer
        {
            resolution.keep = Keep::For(expiry.saturating_sub(now));
        }
        if entry.stage == Stage::Running {
            self.steps.push_back(Step::Cancel(ticket));
        }
        match &resolution.found {
            Found::Resource(resource) if !is_answer(requested, resource) => {
                self.fail_with(ticket, WRONG_RESOURCE)
            }
            _ => self.settle(ticket, resolution, moment),
        }
    }

    /// Deletes the resource with this name. A running lookup of an alias is cancelled, because it could restore the resource.
    fn delete(&mut self, deleted: &RequestedName<K>) -> Vec<Key> {
        let key = deleted.key();
        let Some(group) = self.groups.get(&deleted.group) else {
            return Vec::new();
        };
        for ticket in group.tickets_of(&group.results.holders(&key)) {
            if self.running_lookup(ticket).is_some() {
                self.steps.push_back(Step::Cancel(ticket));
                self.end_lookup(ticket, Keep::WhileSubscribed);
            }
        }
        self.change_results(&deleted.group, |results, effects| {
            results.delete(&key, effects)
        })
    }

    /// Ends a failed lookup. `keep` is the validity of the error.
    fn retry_later(&mut self, ticket: Ticket, error: ResourceFailure, keep: Keep) -> Vec<Key> {
        let Some(requested) = self.tickets.get(&ticket).cloned() else {
            return Vec::new();
        };
        let is_outdated = self.outdated.contains(ticket);
        self.end_lookup(ticket, self.validity_of_error(keep));
        let mut changed = self.change_results(&requested.group, |results, effects| {
            results.fail(&requested.key(), error, effects);
        });
        if is_outdated {
            changed.extend(self.mark_outdated(ticket));
        }
        changed
    }

    /// Stores an answer that reflects the source at `read_at` or later.
    fn settle(&mut self, ticket: Ticket, resolution: Resolution, read_at: Moment) -> Vec<Key> {
        let Some(requested) = self.tickets.get(&ticket).cloned() else {
            return Vec::new();
        };
        let key = requested.key();
        let keep = resolution.keep;
        let (answer, validity) = match resolution.found {
            Found::Resource(resource) => (Some(resource.without_wildcard()), keep),
            Found::Absent => (None, keep),
            Found::Failed(error) if error.is_not_found() => (failed(&key, error), keep),
            Found::Failed(error) => (failed(&key, error), self.validity_of_error(keep)),
        };
        self.end_lookup(ticket, validity);
        if let Some(entry) = self.entry(ticket) {
            entry.kept = keep != Keep::WhileSubscribed;
        }
        self.change_results(&requested.group, |results, effects| {
            results.answer(&key, answer, read_at, effects);
        })
    }

    fn validity_of_error(&self, keep: Keep) -> Keep {
        match keep {
            Keep::WhileSubscribed => Keep::For(self.limits.retry_after()),
            Keep::For(_) => keep,
        }
    }

    /// Frees the slot of a lookup, and sets the timer for the next one.
    fn end_lookup(&mut self, ticket: Ticket, validity: Keep) {
        self.leave(ticket);
        if let Keep::For(time) = validity {
            self.set_timer(ticket, Some(self.now.saturating_add(time)));
        }
        if let Some(entry) = self.entry(ticket) {
            entry.stage = Stage::Known;
            entry.kept = false;
        }
    }
}

fn is_answer<K>(requested: &RequestedName<K>, resource: &Resource) -> bool {
    let name = &requested.name;
    *resource.type_url() == requested.type_url
        && (resource.name() == name || resource.aliases().contains(name))
}
