//! Decides which resources of a group keep their published version because of a failure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::{Resource, Snapshot};

use super::assembly::{Assembly, Unpublished};
use super::contents::{Contents, entry};
use super::graph::InstanceId;
use super::run::{Run, Types};
use super::status::Held;
use super::walk::Member;
use super::{Key, Map, PartError, key_of, units};
use crate::Names;

/// The number of failures in a report.
const MAX_REPORTED: usize = 100;

#[derive(Default)]
pub(super) struct Holds {
    /// The resources that keep their published version, or stay out if they have none, each with the cause.
    pub(super) resources: BTreeMap<Key, PartError>,
    /// The last good resources of failed or denied parts that the group never had.
    pub(super) spares: BTreeMap<Key, Resource>,
    /// The parts whose results are not published completely.
    pub(super) parts: Map<InstanceId, Arc<Held>>,
    /// The held resources that no part is known to have added.
    pub(super) orphans: BTreeSet<Key>,
    failures: BTreeSet<PartError>,
    /// The reason why the group publishes no first snapshot.
    fatal: Option<PartError>,
}

impl Assembly {
    /// The snapshot to publish after `previous`.
    ///
    /// # Errors
    /// The group has no good result to keep.
    pub(crate) fn snapshot(&mut self, previous: Option<&Snapshot>) -> Result<Snapshot, PartError> {
        let holds = self.holds.take();
        let holds = holds.unwrap_or_else(|| self.find_holds(previous));
        let root = self.members.first().and_then(|root| root.run.error());
        let fatal = root.filter(|_| self.published(self.root.id()).is_none());
        let fatal = fatal.or(holds.fatal.as_ref());
        let result = match fatal {
            Some(error) => Err(error.clone()),
            None => Ok(holds.apply(&self.contents, previous)),
        };
        self.holds = Some(holds);
        result
    }

    /// Holds resources that the checks denied. Returns whether one of them is new.
    pub(crate) fn deny(&mut self, findings: Vec<(Key, String)>) -> bool {
        let before = self.denied.len();
        for (key, finding) in findings {
            self.denied.entry(key).or_insert(finding);
        }
        self.holds = None;
        self.denied.len() > before
    }

    /// The first failures behind the last snapshot.
    pub(crate) fn failures(&self) -> Vec<PartError> {
        let all = self.holds.iter().flat_map(|holds| &holds.failures);
        all.take(MAX_REPORTED).cloned().collect()
    }

    /// The first failures that a function has handled.
    pub(crate) fn omissions(&self) -> Vec<PartError> {
        let failures = self.holds.as_ref().map(|holds| &holds.failures);
        let is_handled = |error: &&PartError| failures.is_some_and(|all| !all.contains(*error));
        let handled = self.seen_errors.iter().filter(is_handled);
        handled.take(MAX_REPORTED).cloned().collect()
    }

    /// Whether the last snapshot has a published listener or route that the group could not build again.
    pub(crate) fn keeps_unit(&self) -> bool {
        let held = self.holds.iter().flat_map(|holds| holds.parts.values());
        let mut kept = held.filter_map(|held| held.kept.as_ref());
        kept.any(|run| run.types.intersects(Types::OF_UNITS))
    }

    /// The assignments and secrets that do not follow the model.
    pub(crate) fn frozen(&self, limit: usize) -> Names {
        let held = self.holds.iter();
        let held = held.flat_map(|holds| holds.resources.keys().chain(holds.spares.keys()));
        let frozen = held.filter(|(url, _)| Types::ENDPOINTS_AND_SECRETS.contains(url));
        let names: BTreeSet<_> = frozen.map(|(_, name)| name).collect();
        Names::of(names.len(), names.into_iter().take(limit))
    }

    /// The published run of a part that has changed since.
    fn published(&self, part: InstanceId) -> Option<&Arc<Run>> {
        self.unpublished.get(&part)?.before.as_ref()
    }

    fn find_holds(&mut self, previous: Option<&Snapshot>) -> Holds {
        let mut holds = Holds::default();
        let unknown = self.hold_failed(previous, &mut holds);
        self.hold_orphans(previous, unknown, &mut holds);
        if self.failed.is_empty() && self.denied.is_empty() && self.contents.conflicts.is_empty() {
            return holds;
        }
        let failure = holds.failures.first().cloned();
        self.hold_denied(previous, &mut holds);
        let next = &self.contents.snapshot;
        match previous {
            Some(previous) => units::extend(previous, next, failure.as_ref(), &mut holds),
            None => {
                units::extend_first(next, &mut holds);
                holds.fatal = self.needed_unit(&holds);
            }
        }
        self.hold_parts(&mut holds);
        holds
    }

    /// Returns the error of a failed part whose published resources are unknown.
    fn hold_failed(&self, previous: Option<&Snapshot>, holds: &mut Holds) -> Option<PartError> {
        let mut unknown = None;
        for member in self.failed.iter().map(|at| &self.members[*at]) {
            let (error, published) = (member.run.error()?, self.published(member.id()));
            holds.failures.insert(error.clone());
            let held = Held::failed(error, published.or(member.run.spare.as_ref()));
            for resource in held.kept.iter().flat_map(|run| run.resources.iter()) {
                let key = key_of(resource);
                let is_published = previous.is_some_and(|previous| entry(previous, &key).is_some());
                if entry(&self.contents.snapshot, &key).is_some() {
                    // Another part adds the resource too.
                } else if published.is_some() || is_published {
                    holds.resources.insert(key, error.clone());
                } else if !self.denied.contains_key(&key) {
                    holds.spares.insert(key, resource.clone());
                }
            }
            holds.parts.insert(member.id(), held);
            unknown = unknown.or_else(|| published.is_none().then(|| error.clone()));
        }
        unknown
    }

    /// A snapshot from a store does not record which part has added a resource. While a part fails that has not succeeded since,
    /// each resource that no other part adds can be one of its own.
    fn hold_orphans(
        &self,
        previous: Option<&Snapshot>,
        unknown: Option<PartError>,
        holds: &mut Holds,
    ) {
        let (Some(previous), Some(error)) = (previous, unknown) else {
            return;
        };
        let is_orphan = |key: &Key| entry(&self.contents.snapshot, key).is_none();
        let mut orphans = self.orphans.clone().unwrap_or_else(|| {
            let all = previous.sets().flat_map(|(_, set)| set.iter());
            all.map(key_of).collect()
        });
        orphans.retain(is_orphan);
        for key in &orphans {
            holds
                .resources
                .entry(key.clone())
                .or_insert_with(|| error.clone());
        }
        holds.orphans = orphans;
    }

    /// The cause of a held unit without which a group must not publish its first snapshot. A proxy may have a working version from
    /// before a restart, unless other groups already run without the unit.
    fn needed_unit(&self, holds: &Holds) -> Option<PartError> {
        let runs = self.members.iter().filter_map(Member::contribution);
        let needed = runs.filter(|run| !matches!(run.instead.get(), Some(None)));
        let keys = needed.flat_map(|run| run.resources.iter().map(key_of));
        let mut of_units = keys.filter(|(url, _)| Types::OF_UNITS.contains(url));
        of_units.find_map(|key| holds.resources.get(&key)).cloned()
    }

    /// Blames the parts that add a denied resource, or different resources with one name.
    fn hold_denied(&self, previous: Option<&Snapshot>, holds: &mut Holds) {
        for run in self.members.iter().filter_map(Member::contribution) {
            for key in run.resources.iter().map(key_of) {
                let error = if self.contents.conflicts.contains(&key) {
                    let (kind, name) = (key.0.message_name(), &key.1);
                    (run.part).error(format!("another part adds a different {kind} {name:?}"))
                } else if let Some(finding) = self.denied.get(&key) {
                    run.part.error(finding)
                } else {
                    continue;
                };
                let held = Held::failed(&error, self.published(run.part.id()));
                holds.parts.entry(run.part.id()).or_insert(held);
                holds.failures.insert(error.clone());
                holds.borrow_from_other_groups(run, previous);
                if !holds.spares.contains_key(&key) {
                    holds.resources.entry(key).or_insert(error);
                }
            }
        }
    }

    /// Marks the parts whose resources are held, and the changed parts whose values are in held resources.
    fn hold_parts(&mut self, holds: &mut Holds) {
        let runs: Map<_, _> = self.members.iter().map(|m| (m.id(), &m.run)).collect();
        let mut ahead = Vec::new();
        for member in self.members.iter().filter(|member| member.is_included) {
            let (run, mut keys) = (&member.run, member.run.resources.iter().map(key_of));
            let cause = run
                .error()
                .or_else(|| keys.find_map(|key| holds.resources.get(&key)));
            let Some(cause) = cause else {
                continue;
            };
            let unchanged = || Unpublished {
                part: Arc::clone(&run.part),
                before: Some(Arc::clone(run)),
            };
            self.unpublished
                .entry(member.id())
                .or_insert_with(unchanged);
            ahead.push((member.id(), Arc::<str>::from(cause.to_string())));
        }
        let mut visited = BTreeSet::new();
        while let Some((part, reason)) = ahead.pop() {
            if !visited.insert(part) {
                continue;
            }
            if let Some(unpublished) = self.unpublished.get(&part) {
                let held = || Held::because(&reason, &unpublished.before);
                holds.parts.entry(part).or_insert_with(held);
            }
            let both = runs
                .get(&part)
                .copied()
                .into_iter()
                .chain(self.published(part));
            let values = both.flat_map(|run| run.values());
            ahead.extend(values.map(|(part, _)| (part.id(), Arc::clone(&reason))));
        }
    }
}

impl Holds {
    /// A group that never had a denied part takes the resources that other groups keep, if they belong to no unit.
    fn borrow_from_other_groups(&mut self, denied: &Run, previous: Option<&Snapshot>) {
        let kept = denied.instead.get().and_then(Option::as_ref);
        let kept = kept.filter(|kept| !(kept.types | denied.types).intersects(Types::OF_UNITS));
        for resource in kept.iter().flat_map(|kept| kept.resources.iter()) {
            let key = key_of(resource);
            if previous.is_none_or(|previous| entry(previous, &key).is_none()) {
                self.spares.insert(key, resource.clone());
            }
        }
    }

    fn apply(&self, contents: &Contents, previous: Option<&Snapshot>) -> Snapshot {
        let built = &contents.snapshot;
        if self.resources.is_empty() && self.spares.is_empty() {
            return built.clone();
        }
        // The result takes over the index of references from the snapshot that it starts with.
        let mut out = Snapshot::builder_from(previous.unwrap_or(built)).with_pool(&contents.pool);
        out.copy_settings(built);
        for (url, set) in built.sets() {
            let put = out.put_set(url, set.clone());
            put.expect("the set comes from a snapshot with this type");
        }
        for key in self.resources.keys() {
            match previous.and_then(|previous| entry(previous, key)) {
                Some(published) => out.put_entry(published.clone()),
                None => _ = out.remove(&key.0, &key.1),
            }
        }
        self.spares
            .values()
            .for_each(|spare| out.put_entry(spare.clone()));
        out.build()
    }
}
