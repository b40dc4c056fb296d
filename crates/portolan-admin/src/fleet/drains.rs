//! The listeners whose connections drain.
//!
//! Say a publication at 10:00 changes the RBAC filter of the listener `in`. Envoy ACKs it at once, but its open connections keep the old
//! filter until they close. No client reports the end of that, so the group has a note until the drain time has passed, at 10:10.
//! While a transition delays the change for all nodes, nothing drains yet, and the note waits too.
//!
//! The server finds drains when an operator reads the status, so it misses those from before a restart, those that eight further
//! configurations have followed, and those of a rollout that starts and fails between two readings.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use portolan_cache::PastPublication;
use portolan_core::internal::lock;
use portolan_core::well_known::{FILTER_CHAIN, LISTENER};
use portolan_core::{Generation, LogLimit, ResourceSet, Snapshot, Version};
use portolan_steering::{ConfigId, Steering};

use super::notes::Note;
use crate::diagnoses::{Diagnosis, DiagnosisKind, Origins};
use crate::history::drained_listeners;

/// The number of listeners that a note names.
const MAX_NAMED: usize = 3;

/// By group. A drain stays known after the cache has forgotten its publication, and each change is decoded once.
#[derive(Debug, Default)]
pub(crate) struct Drains(Mutex<BTreeMap<String, GroupDrains>>);

#[derive(Debug, Default)]
struct GroupDrains {
    /// The newest publication that was compared with the one before it.
    examined: Generation,
    /// The target of a running rollout, and the listeners that it drains on the canaries.
    rollout: Option<(ConfigId, Vec<String>)>,
    /// One more than a note names shows that there are others.
    listeners: BTreeMap<String, Drain>,
    /// When the entry is of no use any more.
    expires: Option<SystemTime>,
}

/// The drains of one listener.
#[derive(Clone, Copy, Debug)]
struct Drain {
    /// The end of the drain for its newest change.
    until: SystemTime,
    /// The same for the change before that.
    earlier_until: Option<SystemTime>,
}

/// The groups with connected nodes, each with the listeners whose change is delayed for all of these nodes.
#[derive(Debug, Default)]
pub(crate) struct ConnectedGroups(HashMap<String, Vec<String>>);

impl ConnectedGroups {
    pub(crate) fn add_node(&mut self, group: &str, delayed_listeners: &[String]) {
        if let Some(common) = self.0.get_mut(group) {
            common.retain(|listener| delayed_listeners.contains(listener));
        } else {
            self.0.insert(group.to_owned(), delayed_listeners.to_vec());
        }
    }
}

/// The results for the changes in one call. Many groups have the same listeners.
#[derive(Default)]
struct Comparisons(HashMap<[Option<Version>; 4], Vec<String>>);

impl Drains {
    /// The note of each group with a drain. Without connected nodes, a group has none.
    pub(crate) fn notes(
        &self,
        origins: &Origins,
        diagnoses: &[Diagnosis],
        connected: &ConnectedGroups,
        now: SystemTime,
    ) -> Vec<(String, Note)> {
        let drain_time = origins.xds.drain_time();
        let mut groups = lock(&self.0);
        let mut comparisons = Comparisons::default();
        let since = now.checked_sub(drain_time);
        if let Some(store) = &origins.groups {
            for (name, publications) in store.configured_since(since) {
                if connected.0.contains_key(&name) {
                    let group = groups.entry(name).or_default();
                    group.examine(&publications, drain_time, &mut comparisons);
                }
            }
        }

        // The cache has no publication for the canaries.
        if let Some(steering) = &origins.steering {
            let mut rolling_out = BTreeSet::new();
            for diagnosis in diagnoses
                .iter()
                .filter(|diagnosis| diagnosis.kind == DiagnosisKind::Progress)
            {
                rolling_out.extend(diagnosis.group.clone());
            }
            for (name, group) in groups.iter() {
                // This rollout may have ended since the last call.
                if group.rollout.is_some() {
                    rolling_out.insert(name.clone());
                }
            }
            for name in rolling_out {
                let group = groups.entry(name.clone()).or_default();
                group.follow_rollout(steering, &name, end_of(now, drain_time), &mut comparisons);
            }
        }

        let mut notes = Vec::new();
        for (name, group) in groups.iter_mut() {
            let Some(delayed) = connected.0.get(name) else {
                continue;
            };
            group.postpone(delayed, end_of(now, drain_time));
            if let Some(note) = group.note(delayed, now) {
                notes.push((name.clone(), note));
            }
        }
        groups.retain(|_, group| {
            group.listeners.retain(|_, drain| drain.until > now);
            group.rollout.is_some() || group.expires > Some(now)
        });
        notes
    }
}

impl GroupDrains {
    /// Compares the new publications, which are ordered oldest first, with their predecessors.
    fn examine(
        &mut self,
        publications: &[PastPublication],
        drain_time: Duration,
        comparisons: &mut Comparisons,
    ) {
        for pair in publications.windows(2) {
            let [old, new] = pair else {
                continue;
            };
            if let Some(published) = new.published()
                && new.generation() > self.examined
            {
                self.examined = new.generation();
                let drained = comparisons.drained(old.snapshot(), new.snapshot());
                self.add(&drained, end_of(published, drain_time));
            }
        }
    }

    /// Canaries drain when a rollout reaches them, and again when it fails or gets another target.
    fn follow_rollout(
        &mut self,
        steering: &Steering,
        name: &str,
        until: SystemTime,
        comparisons: &mut Comparisons,
    ) {
        let placement = steering.placement(name);
        let target = placement.and_then(|placement| placement.canaries);
        if target == self.rollout.as_ref().map(|(known, _)| *known) {
            return;
        }
        if let Some((_, drained)) = self.rollout.take() {
            self.add(&drained, until);
        }
        if let Some((placement, target)) = placement.zip(target)
            && let Some(old) = steering.configuration(name, placement.served)
            && let Some(new) = steering.configuration(name, target)
        {
            let drained = comparisons.drained(&old, &new);
            self.add(&drained, until);
            self.rollout = Some((target, drained));
        }
    }

    fn add(&mut self, drained: &[String], until: SystemTime) {
        self.expires = self.expires.max(Some(until));
        for listener in drained {
            let earlier_until = self.listeners.get(listener).map(|drain| drain.until);
            let drain = Drain {
                until: earlier_until.map_or(until, |earlier| earlier.max(until)),
                earlier_until,
            };
            self.listeners.insert(listener.clone(), drain);
        }
        while self.listeners.len() > MAX_NAMED + 1
            && let Some((first_to_end, _)) =
                self.listeners.iter().min_by_key(|(_, drain)| drain.until)
        {
            let first_to_end = first_to_end.clone();
            self.listeners.remove(&first_to_end);
        }
    }

    /// The drain of a delayed listener has not begun, so it cannot end before `until`.
    fn postpone(&mut self, delayed: &[String], until: SystemTime) {
        for listener in delayed {
            if let Some(drain) = self.listeners.get_mut(listener) {
                drain.until = until;
                self.expires = self.expires.max(Some(until));
            }
        }
    }

    fn note(&self, delayed: &[String], now: SystemTime) -> Option<Note> {
        let mut draining = Vec::new();
        let mut last_end = None;
        for (listener, drain) in &self.listeners {
            let end = if delayed.contains(listener) {
                drain.earlier_until
            } else {
                Some(drain.until)
            };
            if end > Some(now) {
                draining.push(listener.as_str());
                last_end = last_end.max(end);
            }
        }
        let until = last_end?;
        let mut names = draining[..draining.len().min(MAX_NAMED)].join(", ");
        if draining.len() > MAX_NAMED {
            names += " and others";
        }
        Some(Note {
            kind: "drain",
            text: LogLimit::cut(format_args!(
                "open connections of {names} drain with the old rules"
            )),
            until: Some(until),
        })
    }
}

impl Comparisons {
    fn drained(&mut self, old: &Snapshot, new: &Snapshot) -> Vec<String> {
        let sets = [
            old.set(&LISTENER),
            old.set(&FILTER_CHAIN),
            new.set(&LISTENER),
            new.set(&FILTER_CHAIN),
        ];
        let versions = sets.map(|set| set.map(ResourceSet::version).cloned());
        let compare = || drained_listeners(old, new, MAX_NAMED + 1);
        self.0.entry(versions).or_insert_with(compare).clone()
    }
}

/// A drain time can be `Duration::MAX`, and a year fits into each clock.
fn end_of(start: SystemTime, drain_time: Duration) -> SystemTime {
    start + drain_time.min(Duration::from_secs(365 * 86_400))
}
