//! The tracked state of a publish loop: the graph, and the assembly of each group between its jobs.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};

use portolan_core::internal::{catch_panic, lock};
use portolan_core::{GroupKey, LogLimit, SnapshotBuilder};
use tokio::sync::watch;

use super::graph::{Function, Graph};
use super::piece_log::PieceLog;
use super::watch::Interest;
use super::{Assembly, Map, PartError, Reader, Tables};
use crate::debounce::Lane;
use crate::{BoxError, EndpointLoss, GateError, MassDeletion, Outcome, Revision};

/// The function of a group.
pub(super) type Root<G> =
    Arc<dyn Fn(&G, &Reader, &mut SnapshotBuilder) -> Result<(), BoxError> + Send + Sync>;

pub(crate) struct Groups<G> {
    pub(super) graph: Arc<Graph>,
    root: Root<G>,
    settings: Tables,
    slots: Mutex<Slots<G>>,
    pub(super) interests: Mutex<Vec<Weak<Interest>>>,
    /// Notifies the watches of parts. The value counts the events that can change any status.
    pub(super) changes: watch::Sender<u64>,
}

struct Slots<G> {
    by_group: Map<G, Slot>,
    by_number: Map<u64, (G, Arc<PieceLog>)>,
    last_number: u64,
}

struct Slot {
    number: u64,
    name: String,
    /// `None` while a job has it, and if that job has panicked or not returned.
    assembly: Option<Box<Assembly>>,
}

impl<G: GroupKey> Groups<G> {
    pub(super) fn new(root: &Root<G>, settings: &Tables) -> Self {
        Self {
            graph: Arc::default(),
            root: Arc::clone(root),
            settings: settings.clone(),
            slots: Mutex::new(Slots {
                by_group: Map::default(),
                by_number: Map::default(),
                last_number: 0,
            }),
            interests: Mutex::default(),
            changes: watch::Sender::new(0),
        }
    }

    /// Takes a newer model. Returns the groups with a part that has read a changed key, and the lane of the change. Groups with a
    /// running job can be missing, because the job may not have recorded its parts yet.
    pub(super) fn advance(&self, tables: &Tables, revision: Revision) -> (Vec<G>, Lane) {
        let (mut numbers, mut lane) = (BTreeSet::new(), Lane::Config);
        for part in self
            .graph
            .advance(&tables.below(&self.settings), revision.get())
        {
            numbers.extend(lock(&part.groups).keys().copied());
            if part.affects_endpoints() {
                lane = Lane::Endpoints;
            }
        }
        let slots = lock(&self.slots);
        let groups = numbers.iter().filter_map(|n| slots.by_number.get(n));
        (groups.map(|(group, _)| group.clone()).collect(), lane)
    }

    /// Takes the assembly of a group, and brings it up to date. [`conclude`](Self::conclude) returns it.
    pub(super) fn update(
        &self,
        tables: &Tables,
        revision: Revision,
        group: &G,
        name: impl FnOnce() -> String,
    ) -> Result<Box<Assembly>, PartError> {
        let taken = (lock(&self.slots).by_group.get_mut(group)).and_then(|s| s.assembly.take());
        let mut assembly = taken.unwrap_or_else(|| self.start(group, name()));
        assembly.update(&tables.below(&self.settings), revision.get())?;
        Ok(assembly)
    }

    pub(crate) fn conclude(&self, group: &G, mut assembly: Box<Assembly>, outcome: &Outcome) {
        let has_names = assembly.log.has_names();
        let reason = || reason(outcome, has_names);
        assembly.conclude(outcome.generation().ok_or_else(reason));
        self.notify_watches(&mut assembly);
        let mut slots = lock(&self.slots);
        let slot = slots.by_group.get_mut(group);
        if let Some(slot) = slot.filter(|slot| slot.number == assembly.number) {
            slot.assembly = Some(assembly);
        }
    }

    pub(crate) fn forget(&self, group: &G) {
        let mut slots = lock(&self.slots);
        let slot = slots.by_group.remove(group);
        if let Some(slot) = &slot {
            slots.by_number.remove(&slot.number);
        }
        drop(slots);
        self.changes
            .send_modify(|count| *count += u64::from(slot.is_some()));
    }

    pub(super) fn group(&self, number: u64) -> Option<(G, Arc<PieceLog>)> {
        lock(&self.slots).by_number.get(&number).cloned()
    }

    pub(super) fn number(&self, name: &str) -> Option<u64> {
        let slots = lock(&self.slots);
        let mut all = slots.by_group.values();
        all.find(|slot| slot.name == name).map(|slot| slot.number)
    }

    /// The new assembly has a new number, because a job that has passed its deadline can still have the old one.
    fn start(&self, group: &G, name: String) -> Box<Assembly> {
        let (root, key) = (Arc::clone(&self.root), group.clone());
        let function = Function::new("group", move |_, reader, out| {
            root(&key, reader, out)?;
            Ok(Box::new(()))
        });
        let root = function.instance(&name);
        self.forget(group);
        let mut slots = lock(&self.slots);
        slots.last_number += 1;
        let number = slots.last_number;
        let slot = Slot {
            number,
            name,
            assembly: None,
        };
        slots.by_group.insert(group.clone(), slot);
        let assembly = Box::new(Assembly::new(number, &self.graph, root));
        let log = Arc::clone(&assembly.log);
        slots.by_number.insert(number, (group.clone(), log));
        assembly
    }
}

/// The text for each changed part if the group publishes nothing. If parts name their pieces, tenants read it, and the message of
/// the error can name the objects of any of them.
fn reason(outcome: &Outcome, has_names: bool) -> Arc<str> {
    let is_deletion = |error: &GateError| {
        error.reason().is::<MassDeletion>() || error.reason().is::<EndpointLoss>()
    };
    match outcome {
        Outcome::Denied(error) if has_names && is_deletion(error) => {
            "the mass deletion guard has denied the whole model".into()
        }
        Outcome::Denied(_) if has_names => "a gate has denied the whole model".into(),
        Outcome::TranslateFailed(_) | Outcome::Panicked { .. } if has_names => {
            "the translation of the whole model has failed".into()
        }
        _ => {
            // The message of an error is user code, and this runs in the task of the loop.
            let text = catch_panic(|| LogLimit::cut(outcome));
            text.unwrap_or_else(|panic| panic).into()
        }
    }
}

impl<G> fmt::Debug for Groups<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Groups").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use portolan_core::{Generation, NoReferences};

    use super::*;
    use crate::tracked::{Part, Table};

    const NEXT: Table<&str> = Table::new("next");
    const LINK: Part = Part::new("link", link);

    fn link(key: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<(), BoxError> {
        model.include(LINK, model.get(NEXT, key).ok_or("no successor")?);
        Ok(())
    }

    #[test]
    fn parts_and_their_reads_are_freed_with_the_last_group_even_in_a_cycle() {
        let root: Root<u8> = Arc::new(|_, model, _| {
            model.include(LINK, "a");
            Ok(())
        });
        let (groups, mut tables, mut revision) = (
            Groups::new(&root, &Tables::new()),
            Tables::new(),
            Revision::NONE,
        );
        let generation = Generation::default();
        for (links, parts) in [
            (&[("a", "b"), ("b", "c"), ("c", "a")][..], 3),
            (&[("a", "b"), ("b", "a")], 2),
            (&[("a", "b")], 2),
        ] {
            tables.replace(NEXT, links.iter().copied());
            revision = revision.next();
            groups.advance(&tables, revision);
            for group in [1, 2] {
                let mut assembly = groups
                    .update(&tables, revision, &group, String::new)
                    .unwrap();
                assembly.snapshot(None, &NoReferences::default()).unwrap();
                groups.conclude(&group, assembly, &Outcome::Published { generation });
            }
            assert_eq!(groups.graph.parts().len(), parts);
        }
        groups.forget(&1);
        assert!(!groups.graph.is_empty());
        groups.forget(&2);
        assert!(groups.graph.is_empty());
    }
}
