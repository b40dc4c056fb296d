//! The listeners whose connections drain.
//!
//! Say a publication at 10:00 changes the RBAC filter of the listener `in`. Envoy ACKs it at once, but its open connections keep the old
//! filter until they close. No client reports the end of that, so the group has a note until the drain time has passed, at 10:10.
//! While a transition delays the change for all nodes, nothing drains yet, and the note waits too. The same applies while all
//! nodes NACK the change, and reverting such a change drains nothing either.
//!
//! The server finds drains when an operator reads the status, so it misses those from before a restart, those that eight further
//! configurations have followed, and those of a rollout that starts and fails between two readings.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use portolan_cache::PastPublication;
use portolan_core::internal::{LogLimit, lock};
use portolan_core::well_known::{FILTER_CHAIN, LISTENER};
use portolan_core::{Generation, Resource, ResourceSet, Snapshot, Version};
use portolan_steering::{ConfigId, Steering};

use super::ListenerNack;
use super::notes::Note;
use crate::diagnoses::{Diagnosis, DiagnosisKind, Origins};
use crate::history::{DrainedListener, drained_listeners};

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
    rollout: Option<(ConfigId, Vec<DrainedListener>)>,
    /// One more than a note names shows that there are others.
    listeners: BTreeMap<String, Drain>,
    /// When the entry is of no use any more.
    expires: Option<SystemTime>,
}

/// The drains of one listener.
#[derive(Debug)]
struct Drain {
    /// The end of the drain for its newest change.
    until: Option<SystemTime>,
    /// The same for the change before that.
    earlier_until: Option<SystemTime>,
    /// The version that the nodes had before the newest change, and the time of that change.
    replaced: Resource,
    changed: SystemTime,
    /// Whether the newest change only reverts a NACKed one.
    is_revert: bool,
    /// Whether all nodes NACKed the newest change at the last reading.
    is_nacked: bool,
}

/// The groups with connected nodes.
#[derive(Debug, Default)]
pub(crate) struct ConnectedGroups(HashMap<String, ConnectedGroup>);

#[derive(Debug)]
struct ConnectedGroup {
    /// The listeners whose change is delayed for all nodes.
    delayed: Vec<String>,
    /// The LDS NACK of each node. Empty unless all nodes have one.
    nacks: Vec<ListenerNack>,
}

impl ConnectedGroups {
    pub(crate) fn add_node(
        &mut self,
        group: &str,
        delayed: &[String],
        nack: Option<&ListenerNack>,
    ) {
        let Some(common) = self.0.get_mut(group) else {
            let first = ConnectedGroup {
                delayed: delayed.to_vec(),
                nacks: Vec::from_iter(nack.cloned()),
            };
            self.0.insert(group.to_owned(), first);
            return;
        };
        common.delayed.retain(|listener| delayed.contains(listener));
        match nack {
            Some(nack) if !common.nacks.is_empty() => common.nacks.push(nack.clone()),
            _ => common.nacks.clear(),
        }
    }
}

/// The results for the changes in one call. Many groups have the same listeners.
#[derive(Default)]
struct Comparisons(HashMap<[Option<Version>; 4], Vec<DrainedListener>>);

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
            let rollouts = diagnoses
                .iter()
                .filter(|diagnosis| diagnosis.kind == DiagnosisKind::Progress);
            let mut rolling_out =
                BTreeSet::from_iter(rollouts.filter_map(|rollout| rollout.group.clone()));
            for (name, group) in groups.iter() {
                // This rollout may have ended since the last call.
                if group.rollout.is_some() {
                    rolling_out.insert(name.clone());
                }
            }
            for name in rolling_out {
                let group = groups.entry(name.clone()).or_default();
                group.follow_rollout(steering, &name, now, drain_time, &mut comparisons);
            }
        }

        let mut notes = Vec::new();
        for (name, group) in groups.iter_mut() {
            let Some(nodes) = connected.0.get(name) else {
                continue;
            };
            group.postpone(nodes, end_of(now, drain_time));
            if let Some(note) = group.note(&nodes.delayed, now) {
                notes.push((name.clone(), note));
            }
        }
        groups.retain(|_, group| {
            group.listeners.retain(|_, drain| drain.until > Some(now));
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
        for [old, new] in publications.array_windows() {
            if let Some(published) = new.published()
                && new.generation() > self.examined
            {
                self.examined = new.generation();
                let drained = comparisons.drained(old.snapshot(), new.snapshot());
                self.add(&drained, published, drain_time);
            }
        }
    }

    /// Canaries drain when a rollout reaches them, and again when it fails or gets another target.
    fn follow_rollout(
        &mut self,
        steering: &Steering,
        name: &str,
        now: SystemTime,
        drain_time: Duration,
        comparisons: &mut Comparisons,
    ) {
        let placement = steering.placement(name);
        let target = placement.and_then(|placement| placement.canaries);
        if target == self.rollout.as_ref().map(|(known, _)| *known) {
            return;
        }
        if let Some((_, drained)) = self.rollout.take() {
            self.add(&drained, now, drain_time);
        }
        if let Some((placement, target)) = placement.zip(target)
            && let Some(old) = steering.configuration(name, placement.served)
            && let Some(new) = steering.configuration(name, target)
        {
            let drained = comparisons.drained(&old, &new);
            self.add(&drained, now, drain_time);
            self.rollout = Some((target, drained));
        }
    }

    fn add(&mut self, drained: &[DrainedListener], changed: SystemTime, drain_time: Duration) {
        let until = Some(end_of(changed, drain_time));
        self.expires = self.expires.max(until);
        for listener in drained {
            let (replaced, earlier_until) = match self.listeners.remove(&listener.phrase) {
                // The nodes never applied that change, so this one replaces the same version.
                Some(last) if last.is_nacked => (last.replaced, last.earlier_until),
                last => (listener.before.clone(), last.and_then(|last| last.until)),
            };
            let after = listener.after.as_ref();
            let is_revert = after.is_some_and(|after| after.same_content(&replaced));
            let drain = Drain {
                until: if is_revert {
                    earlier_until
                } else {
                    earlier_until.max(until)
                },
                earlier_until,
                replaced,
                changed,
                is_revert,
                is_nacked: false,
            };
            self.listeners.insert(listener.phrase.clone(), drain);
        }
        while self.listeners.len() > MAX_NAMED + 1
            && let Some((first_to_end, _)) =
                self.listeners.iter().min_by_key(|(_, drain)| drain.until)
        {
            let first_to_end = first_to_end.clone();
            self.listeners.remove(&first_to_end);
        }
    }

    /// The drain of a delayed or NACKed listener has not begun, so it cannot end before `until`.
    fn postpone(&mut self, nodes: &ConnectedGroup, until: SystemTime) {
        for (listener, drain) in &mut self.listeners {
            if drain.is_revert {
                continue;
            }
            let keeps_old = |nack: &ListenerNack| nack.keeps(&drain.replaced, drain.changed);
            drain.is_nacked = !nodes.nacks.is_empty() && nodes.nacks.iter().all(keeps_old);
            if drain.is_nacked || nodes.delayed.contains(listener) {
                drain.until = Some(until);
                self.expires = self.expires.max(Some(until));
            }
        }
    }

    fn note(&self, delayed: &[String], now: SystemTime) -> Option<Note> {
        let mut draining = Vec::new();
        let mut last_end = None;
        for (listener, drain) in &self.listeners {
            let end = if drain.is_nacked || delayed.contains(listener) {
                drain.earlier_until
            } else {
                drain.until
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
    fn drained(&mut self, old: &Snapshot, new: &Snapshot) -> Vec<DrainedListener> {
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
    start + drain_time.min(Duration::from_hours(365 * 24))
}
