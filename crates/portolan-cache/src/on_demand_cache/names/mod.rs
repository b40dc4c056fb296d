//! The requested names and their results, as a state machine without I/O, clocks and locks.

mod again;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use portolan_core::{GroupKey, Name, Resource, ResourceFailure, TypeUrl};

use self::again::{Outdated, has_failed};
use super::failures::Failures;
use super::limits::OnDemandLimits;
use super::queue::Queue;
use super::resolution::{Found, Keep, RequestedName, Resolution};
use super::step::{Step, Ticket};

/// All names of a request have their timers at the same moment. After this many, the deadline is still due.
const TIMERS_AT_ONCE: usize = 64;

const WRONG_RESOURCE: &str = "the resource has neither the requested name nor this alias";

/// A name of a type.
type Key = (TypeUrl, Name);

/// All names with a subscription or a result to keep.
#[derive(Debug)]
pub(super) struct Names<K: GroupKey> {
    limits: OnDemandLimits,
    groups: BTreeMap<K, GroupNames>,
    tickets: BTreeMap<Ticket, RequestedName<K>>,
    given: u64,
    queue: Queue,
    /// Queued names whose deadline is not set yet, because the time is only known in the next call.
    unstamped: BTreeSet<Ticket>,
    waiting: usize,
    running: usize,
    timers: BTreeSet<(Duration, Ticket)>,
    /// Results that are kept without a subscription, oldest first.
    idle: Queue,
    outdated: Outdated,
    failures: Failures<K>,
    steps: VecDeque<Step<K>>,
    now: Duration,
}

#[derive(Debug, Default)]
struct GroupNames {
    entries: BTreeMap<Key, Entry>,
    /// The requested names that resulted in each published name.
    placed: BTreeMap<Key, BTreeSet<Name>>,
    /// Number of names that wait for a resolution.
    waiting: usize,
    /// The next round of the queue.
    round: u64,
}

#[derive(Debug)]
struct Entry {
    ticket: Ticket,
    subscribers: usize,
    stage: Stage,
    /// The published entry for the name, if any.
    shown: Option<Resource>,
    timer: Option<Duration>,
    /// Whether a resolution was started, so that its end must be reported.
    begun: bool,
    /// Whether the result is kept without a subscription.
    kept: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The base of the group contains the name.
    InBase,
    Queued,
    Running,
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
        }
    }

    /// Adds a subscription to a name. Returns the names to publish before the subscriber loads the snapshot.
    pub(super) fn subscribe(&mut self, requested: RequestedName<K>, in_base: bool) -> Vec<Key> {
        let key = (requested.type_url.clone(), requested.name.clone());
        let group = self.groups.entry(requested.group.clone()).or_default();
        if let Some(entry) = group.entries.get_mut(&key) {
            entry.subscribers += 1;
            if entry.subscribers == 1 {
                self.idle.remove(entry.ticket);
            }
            // The thread that changed the entry may not have published it yet.
            return Vec::from_iter(entry.shown.is_some().then_some(key));
        }
        self.given += 1;
        let ticket = Ticket(self.given);
        let entry = Entry {
            ticket,
            subscribers: 1,
            stage: Stage::InBase,
            shown: None,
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

    /// Removes a subscription to a name. Returns the published names that change.
    pub(super) fn unsubscribe(&mut self, requested: &RequestedName<K>) -> Vec<Key> {
        let key = (requested.type_url.clone(), requested.name.clone());
        let group = self.groups.get_mut(&requested.group);
        let Some(entry) = group.and_then(|group| group.entries.get_mut(&key)) else {
            return Vec::new();
        };
        entry.subscribers = entry.subscribers.saturating_sub(1);
        let ticket = entry.ticket;
        if entry.subscribers > 0 {
            return Vec::new();
        }
        let is_kept = entry.kept && entry.stage == Stage::Known;
        if !is_kept || self.outdated.contains(ticket) {
            return self.forget(ticket);
        }
        self.idle.push(ticket, 0);
        match self.idle.first() {
            Some(oldest) if self.idle.len() > self.limits.kept() => self.forget(oldest),
            _ => Vec::new(),
        }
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
            self.show(ticket, None);
            let ended = self.entry(ticket).is_some_and(|entry| {
                entry.stage = Stage::InBase;
                std::mem::take(&mut entry.begun)
            });
            self.end(ticket, ended);
        }
    }

    /// The entry that is published for a name in addition to the base.
    pub(super) fn at(&self, group: &K, url: &TypeUrl, name: &Name) -> Option<&Resource> {
        let names = self.groups.get(group)?;
        let requested_names = names.placed.get(&(url.clone(), name.clone()))?;
        let shown = |requested_name: &Name| {
            let entry = names.entries.get(&(url.clone(), requested_name.clone()))?;
            entry.shown.as_ref()
        };
        let mut all = requested_names.iter().filter_map(shown);
        // The same resource may have been requested by name and by alias.
        all.clone().find(|r| r.is_resource()).or_else(|| all.next())
    }

    /// The name of the resource that a requested name is an alias of.
    pub(super) fn aliased(&self, group: &K, url: &TypeUrl, name: &Name) -> Option<&Name> {
        let entries = &self.groups.get(group)?.entries;
        let shown = entries.get(&(url.clone(), name.clone()))?.shown.as_ref()?;
        Some(shown.name()).filter(|shown| *shown != name)
    }

    /// All entries that are published for a group in addition to its base.
    pub(super) fn all(&self, group: &K) -> impl Iterator<Item = &Resource> {
        let names = self.groups.get(group);
        let placed = names.into_iter().flat_map(|names| names.placed.keys());
        placed.filter_map(|(url, name)| self.at(group, url, name))
    }

    /// Stores the result of a resolution, unless it was cancelled.
    pub(super) fn answer(&mut self, ticket: Ticket, resolution: Resolution) -> Vec<Key> {
        if !self.is_running(ticket) {
            return Vec::new();
        }
        let is_outdated = self.outdated.contains(ticket);
        let mut previous = None;
        if let Some(requested) = self.tickets.get(&ticket)
            && has_failed(requested, &resolution.found)
        {
            let (reason, error) = match &resolution.found {
                Found::Failed(error) => ("the resolver returned an error", Some(error.to_string())),
                _ => (WRONG_RESOURCE, None),
            };
            self.failures.add(reason, requested, error);
            previous = self.previous_answer(ticket);
        }
        let changed = match previous {
            Some(found) => self.retry_later(ticket, found, resolution.keep),
            None => self.settle(ticket, resolution),
        };
        if is_outdated {
            self.mark_outdated(ticket);
        }
        changed
    }

    /// Marks a resolution as failed, unless it was cancelled.
    pub(super) fn fail(&mut self, ticket: Ticket) -> Vec<Key> {
        if self.is_running(ticket) {
            self.fail_with(ticket, "the resolver panicked")
        } else {
            Vec::new()
        }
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

    fn is_running(&mut self, ticket: Ticket) -> bool {
        let entry = self.entry(ticket);
        entry.is_some_and(|entry| entry.stage == Stage::Running)
    }

    /// Changes the result for a name. Returns `None` if there is no subscription to it.
    pub(super) fn revise(
        &mut self,
        requested: &RequestedName<K>,
        resolution: Resolution,
    ) -> Option<Vec<Key>> {
        let key = (requested.type_url.clone(), requested.name.clone());
        let entry = self.groups.get(&requested.group)?.entries.get(&key)?;
        let ticket = entry.ticket;
        let stage = entry.stage;
        let kept = entry.kept;
        if stage == Stage::InBase {
            return None;
        }
        if stage == Stage::Running {
            self.steps.push_back(Step::Cancel(ticket));
        }
        let left = self.entry(ticket).and_then(|entry| entry.timer);
        let left = left.filter(|_| kept && stage == Stage::Known);
        let keep = left.map_or(resolution.keep, |at| Keep::For(at.saturating_sub(self.now)));
        Some(self.settle(ticket, resolution.keep(keep)))
    }

    /// Processes timers, and returns the next step and the names of each group whose published entries may have changed.
    /// Call it until there is no step.
    pub(super) fn next(&mut self, now: Duration) -> (Option<Step<K>>, BTreeMap<K, Vec<Key>>) {
        self.now = self.now.max(now);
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
            let group = self
                .tickets
                .get(&ticket)
                .map(|requested| requested.group.clone());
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
            let Some(entry) = self.entry(ticket).filter(|e| e.stage == Stage::Queued) else {
                continue;
            };
            entry.stage = Stage::Running;
            entry.begun = true;
            self.running += 1;
            let requested = self.tickets.get(&ticket)?.clone();
            return Some(Step::Resolve(ticket, requested));
        }
        None
    }

    /// Processes the timer of an entry.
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
            Stage::Known if entry.subscribers == 0 => self.forget(ticket),
            Stage::Known => self.enqueue(ticket),
            Stage::InBase => Vec::new(),
        }
    }

    /// Queues a name for its first or another resolution. The previous result remains published until then.
    fn enqueue(&mut self, ticket: Ticket) -> Vec<Key> {
        let free = self.limits.waiting().saturating_sub(self.waiting);
        let Some(group) = self.group(ticket) else {
            return Vec::new();
        };
        if group.waiting >= free {
            return self.fail_with(ticket, "too many names are being resolved");
        }
        self.enqueue_without_limit(ticket)
    }

    fn enqueue_without_limit(&mut self, ticket: Ticket) -> Vec<Key> {
        self.outdated.remove(ticket);
        let Some(group) = self.group(ticket) else {
            return Vec::new();
        };
        group.waiting += 1;
        let round = group.round;
        let next = self.queue.push(ticket, round);
        if let Some(group) = self.group(ticket) {
            group.round = next;
        }
        self.waiting += 1;
        let Some(entry) = self.entry(ticket) else {
            return Vec::new();
        };
        let is_first = entry.stage == Stage::InBase;
        entry.stage = Stage::Queued;
        self.unstamped.insert(ticket);
        let requested = self.tickets.get(&ticket).filter(|_| is_first).cloned();
        let pending = requested.map(|w| Resource::pending(w.type_url, w.name));
        match pending {
            // The name is invalid, so no resource can have it.
            Some(Err(_)) => self.fail_with(ticket, "no resource can have the name"),
            Some(Ok(pending)) => self.show(ticket, Some(pending)),
            None => Vec::new(),
        }
    }

    /// Ends a failed resolution. An existing resource or error remains published. Otherwise, the name is reported as missing,
    /// because only this answer makes all clients continue.
    fn fail_with(&mut self, ticket: Ticket, why: &'static str) -> Vec<Key> {
        if let Some(requested) = self.tickets.get(&ticket) {
            self.failures.add(why, requested, None);
        }
        let is_outdated = self.outdated.contains(ticket);
        let shown = self.entry(ticket).and_then(|entry| entry.shown.clone());
        let error = shown.as_ref().and_then(Resource::failure);
        let error = error.filter(|error| !error.is_not_found()).cloned();
        let found = match shown.filter(Resource::is_resource) {
            Some(resource) => Found::Resource(resource),
            None => Found::Failed(error.unwrap_or_else(|| ResourceFailure::not_found(why))),
        };
        let changed = self.retry_later(ticket, found, Keep::default());
        if is_outdated {
            self.mark_outdated(ticket);
        }
        changed
    }

    /// Publishes `found` until the next attempt. `keep` is the validity of the failure.
    fn retry_later(&mut self, ticket: Ticket, found: Found, keep: Keep) -> Vec<Key> {
        let keep = match keep {
            Keep::WhileSubscribed => Keep::For(self.limits.retry_after()),
            Keep::For(_) => keep,
        };
        let changed = self.settle(ticket, Resolution { found, keep });
        if let Some(entry) = self.entry(ticket) {
            entry.kept = false;
        }
        changed
    }

    fn settle(&mut self, ticket: Ticket, resolution: Resolution) -> Vec<Key> {
        let Some(requested) = self.tickets.get(&ticket).cloned() else {
            return Vec::new();
        };
        self.leave(ticket);
        let retry = self.limits.retry_after();
        let (shown, hold) = match (resolution.found, resolution.keep) {
            (Found::Resource(resource), keep) if is_answer(&requested, &resource) => {
                (Some(resource.without_wildcard()), keep)
            }
            (Found::Resource(_), _) => {
                let failure = ResourceFailure::not_found(WRONG_RESOURCE);
                (failed(&requested, failure), Keep::For(retry))
            }
            (Found::Failed(failure), Keep::WhileSubscribed) if !failure.is_not_found() => {
                (failed(&requested, failure), Keep::For(retry))
            }
            (Found::Failed(failure), keep) => (failed(&requested, failure), keep),
            (Found::Absent, keep) => (None, keep),
        };
        let timer = match hold {
            Keep::WhileSubscribed => None,
            Keep::For(time) => Some(self.now.saturating_add(time)),
        };
        self.set_timer(ticket, timer);
        if let Some(entry) = self.entry(ticket) {
            entry.stage = Stage::Known;
            entry.kept = resolution.keep != Keep::WhileSubscribed;
        }
        self.show(ticket, shown)
    }

    /// Removes an entry from the queue and cancels its timer.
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

    fn forget(&mut self, ticket: Ticket) -> Vec<Key> {
        self.leave(ticket);
        let changed = self.show(ticket, None);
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

    fn end(&mut self, ticket: Ticket, begun: bool) {
        if let Some(requested) = self.tickets.get(&ticket).filter(|_| begun) {
            self.steps
                .push_back(Step::Release(ticket, requested.clone()));
        }
    }

    /// Changes the published entry for a name. Returns the published names that may change.
    fn show(&mut self, ticket: Ticket, shown: Option<Resource>) -> Vec<Key> {
        let Some(request) = self.tickets.get(&ticket) else {
            return Vec::new();
        };
        let url = &request.type_url;
        let requested = &request.name;
        let Some(group) = self.groups.get_mut(&request.group) else {
            return Vec::new();
        };
        let Some(entry) = group.entries.get_mut(&(url.clone(), requested.clone())) else {
            return Vec::new();
        };
        let former = std::mem::replace(&mut entry.shown, shown);
        let mut changed = Vec::new();
        if let Some(former) = former {
            let place = (url.clone(), former.name().clone());
            if let Some(requested_names) = group.placed.get_mut(&place) {
                requested_names.remove(requested);
                if requested_names.is_empty() {
                    group.placed.remove(&place);
                }
            }
            changed.push(place);
        }
        if let Some(shown) = &entry.shown {
            let place = (url.clone(), shown.name().clone());
            let requested_names = group.placed.entry(place.clone()).or_default();
            requested_names.insert(requested.clone());
            changed.push(place);
        }
        changed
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

    fn entry(&mut self, ticket: Ticket) -> Option<&mut Entry> {
        let requested = self.tickets.get(&ticket)?;
        let group = self.groups.get_mut(&requested.group)?;
        let key = (requested.type_url.clone(), requested.name.clone());
        group.entries.get_mut(&key)
    }
}

fn is_answer<K>(requested: &RequestedName<K>, resource: &Resource) -> bool {
    let name = &requested.name;
    *resource.type_url() == requested.type_url
        && (resource.name() == name || resource.aliases().contains(name))
}

fn failed<K>(requested: &RequestedName<K>, failure: ResourceFailure) -> Option<Resource> {
    let (url, name) = (requested.type_url.clone(), requested.name.clone());
    Resource::failed(url, name, failure).ok()
}
