//! The requested names and their results, as a state machine without I/O, clocks and locks.
//!
//! This file has the subscriptions, the queue and the timers. `answers` ends a lookup, `again` repeats one, and `results` has the
//! entries to publish.
//!
//! # Stages
//!
//! Say a client subscribes to `cart`, which is not in its group's base. `subscribe` creates an entry and queues it.
//! `next` sets its deadline and returns `Step::Resolve`, and `answer` stores the result. When the client unsubscribes,
//! `forget` deletes the entry and queues `Step::Release`.
//!
//! | stage | entered in | counted in | its timer is |
//! |---|---|---|---|
//! | `InBase` | `subscribe`, `rebase` | | never set |
//! | `Queued` | `enqueue_without_limit` | `waiting` | the lookup's deadline |
//! | `Running` | `step` | `waiting`, `running` | the same deadline |
//! | `Known` | `end_lookup` | | the result's expiry or the next retry, if any |
//!
//! The stage describes the lookup, not what clients see. A repeated lookup returns from `Known` to `Queued` while the
//! previous result stays published.
//!
//! # Invariants
//!
//! These hold between calls from the store. `tests` checks them after each step of random histories.
//!
//! 1. `tickets` and the groups' `entries` list the same names. No group is empty.
//! 2. A group's `waiting` counts its `Queued` and `Running` entries, and `Names::waiting` is the sum over all groups.
//!    The sum can exceed its limit, which applies only to first lookups.
//! 3. `running` counts the `Running` entries, and never exceeds the concurrency limit.
//! 4. `queue` holds exactly the `Queued` entries.
//! 5. `timers` mirrors the entries' `timer` fields, so change them only through `set_timer`.
//! 6. Every waiting entry has a timer or is in `unstamped`, so every lookup ends. No other entry is in `unstamped`.
//! 7. `idle` holds exactly the entries without subscribers, and never exceeds its limit. An entry is `Known` when it
//!    becomes idle, but `rebase` can then move it to another stage.
//! 8. `outdated.contains` is true only for `Running` and `Known` entries. A `Queued` lookup has yet to read the source.
//!
//! Only `leave` decrements the counters. Call it exactly once before an entry becomes `Known` or `InBase`, or is deleted.

mod again;
mod answers;
mod results;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use portolan_core::{GroupKey, Name, Resource, TypeUrl};

use self::again::Outdated;
use self::results::{Effects, Moment, Results};
use super::failures::Failures;
use super::limits::OnDemandLimits;
use super::queue::Queue;
use super::resolution::{RequestedName, Step, Ticket};

/// All names of a request have their timers at the same moment. After this many, the deadline is still due.
const TIMERS_AT_ONCE: usize = 64;

/// A name of a type.
type Key = (TypeUrl, Name);

/// All names with a subscription or a result to keep.
#[derive(Debug)]
pub(super) struct Names<K: GroupKey> {
    limits: OnDemandLimits,
    groups: BTreeMap<K, GroupNames>,
    tickets: BTreeMap<Ticket, RequestedName<K>>,
    /// The number of the newest ticket. Tickets are never reused.
    given: u64,
    /// Lookups that have not started. The groups take turns.
    queue: Queue,
    /// Queued names whose deadline is not set yet, because the time is only known in the next call.
    unstamped: BTreeSet<Ticket>,
    /// Number of unfinished lookups, including the running ones.
    waiting: usize,
    running: usize,
    timers: BTreeSet<(Duration, Ticket)>,
    /// Results that are kept without a subscription, oldest first.
    idle: Queue,
    outdated: Outdated,
    failures: Failures<K>,
    /// Cancellations and releases. They precede any new lookup, which may have the same ticket or name.
    steps: VecDeque<Step<K>>,
    /// The latest time that a caller passed in. It never decreases.
    now: Duration,
    /// A logical clock that orders lookups and source changes, even if `now` is the same for both.
    moment: Moment,
    /// When the user last reported a change of the source.
    last_change: Moment,
}

#[derive(Debug, Default)]
struct GroupNames {
    entries: BTreeMap<Key, NameEntry>,
    results: Results,
    /// This group's share of `Names::waiting`.
    waiting: usize,
    /// The next round of the queue.
    round: u64,
    /// The next round among the outdated names.
    outdated_round: u64,
}

impl GroupNames {
    fn tickets_of(&self, requested: &[Key]) -> Vec<Ticket> {
        let entries = requested.iter().filter_map(|key| self.entries.get(key));
        entries.map(|entry| entry.ticket).collect()
    }
}

#[derive(Debug)]
struct NameEntry {
    ticket: Ticket,
    subscribers: usize,
    stage: Stage,
    /// The start of the last lookup. Of two results for one resource, `Results` keeps the one with the later start.
    started: Moment,
    timer: Option<Duration>,
    /// Whether a resolution was started. The resolver then gets one `Step::Release` when the entry is deleted or moves to `InBase`.
    begun: bool,
    /// Whether the result is kept without a subscription.
    kept: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The base of the group contains the name.
    InBase,
    /// The lookup is waiting for a free slot.
    Queued,
    /// The resolver has the ticket. Its answer is ignored in any other stage.
    Running,
    /// The last lookup ended with an answer or a failure, or the user set a result.
    Known,
}

impl<K: GroupKey> Names<K> {
    pub(super) fn new(limits: OnDemandLimits) -> Self {
        Self {
            limits,
            groups: BTreeMap::new(),
            tickets: BTreeMap::new(),
            given: 0,
            queue: Queue::default(),
            unstamped: BTreeSet::new(),
            waiting: 0,
            running: 0,
            timers: BTreeSet::new(),
            idle: Queue::default(),
            outdated: Outdated::default(),
            failures: Failures::default(),
            steps: VecDeque::new(),
            now: Duration::ZERO,
            moment: Moment::default(),
            last_change: Moment::default(),
        }
    }

    /// Adds a subscription to a name. Returns the names to publish before the subscriber loads the snapshot.
    pub(super) fn subscribe(&mut self, requested: RequestedName<K>, in_base: bool) -> Vec<Key> {
        let key = requested.key();
        let group = self.groups.entry(requested.group.clone()).or_default();
        if let Some(entry) = group.entries.get_mut(&key) {
            entry.subscribers += 1;
            if entry.subscribers == 1 {
                self.idle.remove(entry.ticket);
            }
            // The thread that changed the entry may not have published it yet.
            let results = &group.results;
            let has_entry = results.at(&key).is_some() || !results.held_by(&key).is_empty();
            return Vec::from_iter(has_entry.then_some(key));
        }
        self.given += 1;
        let ticket = Ticket(self.given);
        let entry = NameEntry {
            ticket,
            subscribers: 1,
            stage: Stage::InBase,
            started: Moment::default(),
            timer: None,
            begun: false,
            kept: false,
        };
        group.entries.insert(key, entry);
        self.tickets.insert(ticket, requested);
        if in_base {
            Vec::new()
        } else {
            self.enqueue(ticket)
        }
    }

    /// Removes a subscription to a name. Returns the published names that change, and their group.
    ///
    /// All groups share the limit on kept results, so keeping this result can evict one of another group.
    pub(super) fn unsubscribe(&mut self, requested: &RequestedName<K>) -> Option<(K, Vec<Key>)> {
        let group = self.groups.get_mut(&requested.group)?;
        let entry = group.entries.get_mut(&requested.key())?;
        entry.subscribers = entry.subscribers.saturating_sub(1);
        let ticket = entry.ticket;
        if entry.subscribers > 0 {
            return None;
        }
        let is_kept = entry.kept && entry.stage == Stage::Known;
        if !is_kept || self.outdated.contains(ticket) {
            return Some((requested.group.clone(), self.forget(ticket)));
        }
        self.idle.push(ticket, 0);
        if self.idle.len() <= self.limits.kept() {
            return None;
        }
        let oldest = self.idle.first()?;
        let group = self.tickets.get(&oldest)?.group.clone();
        Some((group, self.forget(oldest)))
    }

    /// Updates the names of a group after its base changed.
    pub(super) fn rebase(&mut self, group: &K, in_base: impl Fn(&TypeUrl, &Name) -> bool) {
        let Some(names) = self.groups.get(group) else {
            return;
        };
        let entries = names.entries.iter();
        let moved = entries
            .filter(|((url, name), entry)| in_base(url, name) != (entry.stage == Stage::InBase));
        let moved: Vec<_> = moved
            .map(|(_, entry)| (entry.ticket, entry.stage))
            .collect();
        for (ticket, stage) in moved {
            if stage == Stage::InBase {
                self.enqueue(ticket);
                continue;
            }
            self.leave(ticket);
            self.remove_result(ticket);
            let ended = self.entry(ticket).is_some_and(|entry| {
                entry.stage = Stage::InBase;
                std::mem::take(&mut entry.begun)
            });
            self.end(ticket, ended);
        }
    }

    /// The entry that is published for a name in addition to the base.
    pub(super) fn at(&self, group: &K, url: &TypeUrl, name: &Name) -> Option<&Resource> {
        self.groups
            .get(group)?
            .results
            .at(&(url.clone(), name.clone()))
    }

    /// The own names of the resources that are published because of a requested name.
    pub(super) fn held_by(&self, group: &K, requested: &Key) -> &[Name] {
        match self.groups.get(group) {
            Some(names) => names.results.held_by(requested),
            None => &[],
        }
    }

    /// All entries that are published for a group in addition to its base.
    pub(super) fn all(&self, group: &K) -> impl Iterator<Item = &Resource> {
        let names = self.groups.get(group);
        names.into_iter().flat_map(|names| names.results.all())
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        let idle = self.queue.is_empty() && self.timers.is_empty() && self.idle.is_empty();
        idle && self.groups.is_empty()
            && self.outdated.is_empty()
            && self.tickets.is_empty()
            && self.waiting + self.running == 0
    }

    pub(super) fn set_now(&mut self, now: Duration) {
        self.now = self.now.max(now);
    }

    pub(super) fn group_of(&self, ticket: Ticket) -> Option<&K> {
        self.tickets.get(&ticket).map(|requested| &requested.group)
    }

    /// Processes timers, and returns the next step and the names of each group whose published entries may have changed.
    /// Call it until there is no step.
    pub(super) fn next(&mut self, now: Duration) -> (Option<Step<K>>, BTreeMap<K, Vec<Key>>) {
        self.set_now(now);
        for ticket in std::mem::take(&mut self.unstamped) {
            let deadline = self.now.saturating_add(self.limits.deadline());
            self.set_timer(ticket, Some(deadline));
        }
        let mut changed: BTreeMap<K, Vec<Key>> = BTreeMap::new();
        // Otherwise a new name would wait for a batch of timers with each of these steps.
        if !self.steps.is_empty() {
            return (self.step(), changed);
        }
        for _ in 0..TIMERS_AT_ONCE {
            let Some(&(_, ticket)) = self.timers.first().filter(|(at, _)| *at <= self.now) else {
                break;
            };
            let group = self.group_of(ticket).cloned();
            let keys = self.process_timer(ticket);
            if let Some(group) = group {
                changed.entry(group).or_default().extend(keys);
            }
        }
        (self.step(), changed)
    }

    /// The time of the next timer.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Whether there is a step to take immediately.
    pub(super) fn is_ready(&self) -> bool {
        !self.steps.is_empty()
            || !self.unstamped.is_empty()
            || !self.failures.is_empty()
            || self.can_queue_outdated()
            || (self.running < self.limits.at_once() && !self.queue.is_empty())
    }

    pub(super) fn take_failures(&mut self) -> Failures<K> {
        std::mem::take(&mut self.failures)
    }

    /// Takes at most `max` of the cancellations and releases that precede the next resolution.
    pub(super) fn take_endings(&mut self, max: usize) -> Vec<Step<K>> {
        self.steps.drain(..max.min(self.steps.len())).collect()
    }

    fn step(&mut self) -> Option<Step<K>> {
        if let Some(step) = self.steps.pop_front() {
            return Some(step);
        }
        self.queue_outdated();
        while self.running < self.limits.at_once() {
            let ticket = self.queue.pop()?;
            let started = self.moment.advance();
            let Some(entry) = self.entry(ticket).filter(|e| e.stage == Stage::Queued) else {
                continue;
            };
            entry.stage = Stage::Running;
            entry.started = started;
            entry.begun = true;
            self.running += 1;
            let requested = self.tickets.get(&ticket)?.clone();
            return Some(Step::Resolve(ticket, requested));
        }
        None
    }

    fn process_timer(&mut self, ticket: Ticket) -> Vec<Key> {
        self.set_timer(ticket, None);
        let Some(entry) = self.entry(ticket) else {
            return Vec::new();
        };
        match entry.stage {
            Stage::Queued | Stage::Running => {
                if entry.stage == Stage::Running {
                    self.steps.push_back(Step::Cancel(ticket));
                }
                self.fail_with(ticket, "the name was not resolved in time")
            }
            // A retry is due, or the result has expired.
            Stage::Known => self.mark_outdated(ticket),
            Stage::InBase => Vec::new(),
        }
    }

    /// Queues a name for its first resolution. The name is pending until that ends.
    fn enqueue(&mut self, ticket: Ticket) -> Vec<Key> {
        let Some(requested) = self.tickets.get(&ticket).cloned() else {
            return Vec::new();
        };
        let changed = self.change_results(&requested.group, |results, effects| {
            results.add(&requested.key(), effects);
        });
        // `add` has created a pending entry, unless the name is invalid.
        let is_invalid = self.placeholder(&requested).is_none();
        if is_invalid {
            return self.fail_with(ticket, "no resource can have the name");
        }
        // A group gets another place only while it has fewer than are free, which leaves room for other groups.
        let free = self.limits.waiting().saturating_sub(self.waiting);
        if self
            .group(ticket)
            .is_some_and(|group| group.waiting >= free)
        {
            return self.fail_with(ticket, "too many names are being resolved");
        }
        self.enqueue_without_limit(ticket);
        changed
    }

    fn enqueue_without_limit(&mut self, ticket: Ticket) {
        let Some(group) = self.group(ticket) else {
            return;
        };
        group.waiting += 1;
        let round = group.round;
        let next = self.queue.push(ticket, round);
        if let Some(group) = self.group(ticket) {
            group.round = next;
        }
        self.waiting += 1;
        if let Some(entry) = self.entry(ticket) {
            entry.stage = Stage::Queued;
        }
        self.unstamped.insert(ticket);
    }

    /// Removes an entry from the counters, the queue, the timers and `outdated`. The caller must then change its stage or
    /// delete it, or a second call would decrement the counters again.
    fn leave(&mut self, ticket: Ticket) {
        self.set_timer(ticket, None);
        let stage = self.entry(ticket).map(|entry| entry.stage);
        if matches!(stage, Some(Stage::Queued | Stage::Running)) {
            self.waiting -= 1;
            if let Some(group) = self.group(ticket) {
                group.waiting -= 1;
            }
        }
        self.running -= usize::from(stage == Some(Stage::Running));
        if stage == Some(Stage::Queued) {
            self.queue.remove(ticket);
        }
        self.unstamped.remove(&ticket);
        self.outdated.remove(ticket);
    }

    /// Deletes an entry and its result. Returns the published names that change in the entry's group.
    fn forget(&mut self, ticket: Ticket) -> Vec<Key> {
        self.leave(ticket);
        let changed = self.remove_result(ticket);
        self.idle.remove(ticket);
        let begun = self.entry(ticket).is_some_and(|entry| entry.begun);
        self.end(ticket, begun);
        if let Some(requested) = self.tickets.remove(&ticket)
            && let Some(group) = self.groups.get_mut(&requested.group)
        {
            group.entries.remove(&(requested.type_url, requested.name));
            if group.entries.is_empty() {
                self.groups.remove(&requested.group);
            }
        }
        changed
    }

    /// Queues the release of a name, if the resolver has seen it.
    fn end(&mut self, ticket: Ticket, begun: bool) {
        if let Some(requested) = self.tickets.get(&ticket).filter(|_| begun) {
            self.steps
                .push_back(Step::Release(ticket, requested.clone()));
        }
    }

    fn remove_result(&mut self, ticket: Ticket) -> Vec<Key> {
        let Some(requested) = self.tickets.get(&ticket).cloned() else {
            return Vec::new();
        };
        self.change_results(&requested.group, |results, effects| {
            results.remove(&requested.key(), effects);
        })
    }

    /// Changes the results of a group, and repeats the lookups that this outdates. Returns the published names that may change.
    fn change_results(
        &mut self,
        group: &K,
        change: impl FnOnce(&mut Results, &mut Effects),
    ) -> Vec<Key> {
        let Some(group) = self.groups.get_mut(group) else {
            return Vec::new();
        };
        let mut effects = Effects::default();
        change(&mut group.results, &mut effects);
        for ticket in group.tickets_of(&effects.outdated) {
            effects.changed.extend(self.mark_outdated(ticket));
        }
        effects.changed
    }

    fn placeholder(&self, requested: &RequestedName<K>) -> Option<&Resource> {
        let group = self.groups.get(&requested.group)?;
        group.results.placeholder(&requested.key())
    }

    fn set_timer(&mut self, ticket: Ticket, at: Option<Duration>) {
        let Some(entry) = self.entry(ticket) else {
            return;
        };
        let former = std::mem::replace(&mut entry.timer, at);
        if let Some(former) = former {
            self.timers.remove(&(former, ticket));
        }
        self.timers.extend(at.map(|at| (at, ticket)));
    }

    fn group(&mut self, ticket: Ticket) -> Option<&mut GroupNames> {
        self.groups.get_mut(&self.tickets.get(&ticket)?.group)
    }

    fn entry(&mut self, ticket: Ticket) -> Option<&mut NameEntry> {
        let requested = self.tickets.get(&ticket)?;
        let group = self.groups.get_mut(&requested.group)?;
        let key = requested.key();
        group.entries.get_mut(&key)
    }
}
