//! The parts of one group. The job of the group owns the assembly, so it needs no lock.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use portolan_core::internal::lock;
use portolan_core::well_known::ROUTE;
use portolan_core::{Generation, Resource, Snapshot};
use portolan_references::pieces::Piece;

use super::contents::Contents;
use super::denials::Denial;
use super::evaluation::Evaluation;
use super::graph::{Graph, Instance, InstanceId};
use super::holds::Holds;
use super::members::{Member, Members, Share};
use super::piece_log::PieceLog;
use super::run::Run;
use super::standing::{Held, Stage, Standing};
use super::{Key, Map, PartError, Tables};

/// The status of a part with more readers counts whole types, so that its cost has a limit.
const MAX_READERS: usize = 64;

pub(crate) struct Assembly {
    pub(super) number: u64,
    graph: Arc<Graph>,
    pub(super) root: Arc<Instance>,
    pub(super) members: Members,
    /// The members that failed, or that repeat the last good run of a failed one.
    pub(super) troubled: BTreeSet<InstanceId>,
    pub(super) contents: Contents,
    /// The parts whose present result the group has not published.
    pub(super) unpublished: Map<InstanceId, Unpublished>,
    /// The parts whose standing has changed since the last conclusion.
    pub(super) touched: Vec<Arc<Instance>>,
    /// The pieces that the checks denied.
    pub(super) denied: BTreeMap<Piece, Denial>,
    /// The pieces of failed parts that keep their stored version, each with the error of its part.
    pub(super) kept: BTreeMap<Piece, PartError>,
    /// The pieces that each publication of this assembly has `kept`. `None` before the first publication.
    pub(super) inherited: Option<BTreeSet<Piece>>,
    /// The resources of a snapshot from before this assembly that may belong to a failed part. `None` before the first publication.
    pub(super) orphans: Option<BTreeSet<Key>>,
    /// `None` if they must be determined again.
    pub(super) holds: Option<Holds>,
    /// The route configurations that have changed beside `holds` since the last snapshot.
    pub(super) edited_routes: Vec<Piece>,
    /// The result of all parts at the last publication, and the pieces that were held then. `None` if there were none.
    pub(super) last_held: Option<(Snapshot, BTreeSet<Piece>)>,
    pub(super) log: Arc<PieceLog>,
    /// The pieces that the last snapshot changes, for the log. `None` if they are unknown.
    pub(super) changed: Option<Vec<Piece>>,
}

pub(super) struct Unpublished {
    pub(super) part: Arc<Instance>,
    /// The run whose resources the group has published.
    pub(super) before: Option<Arc<Run>>,
    /// Whether a publication has gone out without the result.
    pub(super) was_held: bool,
}

impl Assembly {
    pub(super) fn new(number: u64, graph: &Arc<Graph>, root: Arc<Instance>) -> Self {
        Self {
            number,
            graph: Arc::clone(graph),
            root,
            members: Members::default(),
            troubled: BTreeSet::new(),
            contents: Contents::new(&graph.pool),
            unpublished: Map::default(),
            touched: Vec::new(),
            denied: BTreeMap::new(),
            kept: BTreeMap::new(),
            inherited: None,
            orphans: None,
            holds: None,
            edited_routes: Vec::new(),
            last_held: None,
            log: Arc::default(),
            changed: None,
        }
    }

    /// Brings the parts up to date with a model. After an error the assembly is unusable.
    pub(super) fn update(&mut self, tables: &Tables, revision: u64) -> Result<(), PartError> {
        let evaluation = Evaluation::new(&self.graph, tables, revision, &self.root);
        let updated = (self.members).update(&evaluation, &self.root, &self.unpublished);
        for (part, old) in updated? {
            self.replace(part, old.as_ref());
        }
        if self.contents.finish() {
            self.reconsider();
        }
        Ok(())
    }

    /// Forgets the holds and the findings, because their conditions may have changed.
    pub(crate) fn reconsider(&mut self) {
        self.holds = None;
        self.denied.clear();
        self.kept.clear();
    }

    pub(super) fn root_run(&self) -> Option<&Arc<Run>> {
        Some(&self.members.get(self.root.id())?.run)
    }

    /// The error of the group's own function.
    pub(crate) fn function_error(&self) -> Option<&PartError> {
        self.root_run()?.error()
    }

    pub(crate) fn has_published(&self) -> bool {
        self.inherited.is_some()
    }

    /// Records the publication of the last snapshot, or the reason why there is none.
    pub(super) fn conclude(&mut self, result: Result<Generation, Arc<str>>) {
        // A status that has the new generation must find it in the log.
        if let Ok(generation) = result {
            self.log.add(generation, self.changed.take());
        }
        let (holds, number) = (self.holds.as_ref(), self.number);
        self.unpublished.retain(|id, unpublished| {
            let held = holds.and_then(|holds| holds.parts.get(id));
            let stage = match (held, &result) {
                (Some(held), _) => Stage::Held(Arc::clone(held)),
                (None, Ok(generation)) => Stage::Published(*generation),
                (None, Err(reason)) => Stage::Held(Held::because(reason, &unpublished.before)),
            };
            self.touched.push(Arc::clone(&unpublished.part));
            let run = unpublished.set_stage(number, stage);
            if let Some(run) = run.filter(|_| held.is_some() && result.is_ok()) {
                let is_divided = holds.is_some_and(|holds| holds.divided.contains(id));
                unpublished.note_held(run, is_divided);
            }
            held.is_some() || result.is_err()
        });
        self.unpublished.shrink_to_fit();
        if result.is_err() {
            return self.reconsider();
        }
        self.inherited = Some(self.kept.keys().cloned().collect());
        self.orphans = holds.map(|holds| holds.orphans.clone());
        let held = holds.filter(|holds| !holds.pieces.is_empty());
        let held = held.map(|holds| holds.pieces.keys().cloned().collect());
        self.last_held = held.map(|pieces| (self.contents.snapshot.clone(), pieces));
    }

    /// Replaces the resources and the standing of one part.
    fn replace(&mut self, id: InstanceId, old: Option<&Share>) {
        let new = self.members.get(id).map(Member::share);
        let Some(part) = new.as_ref().or(old).map(|share| &share.run.part) else {
            return;
        };
        let both = old.zip(new.as_ref());
        let both = both.filter(|(a, b)| a.is_included == b.is_included);
        let keeps_value = both.is_some_and(|(a, b)| a.run.outcome.equals(&b.run.outcome));
        let keeps_names = both.is_some_and(|(a, b)| {
            a.run.names == b.run.names && a.run.stands_in_for == b.run.stands_in_for
        });
        if !(keeps_value && keeps_names || self.is_unrelated_value(id, old)) {
            self.reconsider();
        }
        let [before, after] = [old, new.as_ref()].map(|it| it.and_then(Share::contribution));
        let is_changed = both.is_none_or(|(a, b)| !a.run.has_result_of(&b.run));
        if is_changed {
            self.replace_resources(before, after);
            let first_change = || Unpublished::new(part, before);
            self.unpublished.entry(id).or_insert_with(first_change);
        }
        if let Some(after) = after.filter(|_| Arc::ptr_eq(part, &self.root))
            && (after.settings.is_some() || before.is_none_or(|run| run.settings.is_some()))
        {
            self.contents.set_settings(after.settings.as_ref());
        }
        let run = new.as_ref().map(|share| &share.run);
        match run.is_some_and(|run| run.error().is_some() || run.stands_in_for.is_some()) {
            true => self.troubled.insert(id),
            false => self.troubled.remove(&id),
        };
        if run.is_some_and(|run| !run.names.is_empty()) {
            self.log.note_names();
        }
        self.touched.push(Arc::clone(part));
        self.replace_standing(part, is_changed, keeps_value);
    }

    fn replace_standing(&self, part: &Instance, is_changed: bool, keeps_value: bool) {
        let new = self.members.get(part.id()).map(|member| {
            let readers = member.readers().filter_map(|id| self.members.get(id));
            let readers = readers.map(|reader| Arc::clone(&reader.run.part));
            let readers = Vec::from_iter(readers.take(MAX_READERS + 1));
            Standing {
                run: Arc::clone(&member.run),
                consumers: member.reach.consumers,
                readers: (readers.len() <= MAX_READERS).then(|| readers.into()),
                stage: match member.reach.is_included {
                    true => Stage::Waiting,
                    false => Stage::Unused,
                },
                value_since: None,
            }
        });
        let mut groups = lock(&part.groups);
        let replaced = groups.remove(&self.number);
        if let Some(mut new) = new {
            if let Some(old) = &replaced {
                new.value_since = old.value_since.filter(|_| keeps_value);
                if !is_changed {
                    new.stage = old.stage.clone();
                }
            }
            groups.insert(self.number, new);
        }
        drop(groups);
    }

    fn replace_resources(&mut self, before: Option<&Arc<Run>>, after: Option<&Arc<Run>>) {
        let (removed, added) = (only_in(before, after), only_in(after, before));
        if self.is_unrelated_change(&removed, &added) {
            let routes = added.iter().filter(|it| *it.type_url() == ROUTE);
            self.edited_routes.extend(routes.map(|it| Piece::of(it)));
        } else {
            self.reconsider();
        }
        removed.into_iter().for_each(|r| self.contents.remove(r));
        added.into_iter().for_each(|r| self.contents.add(r));
    }
}

impl Unpublished {
    pub(super) fn new(part: &Arc<Instance>, before: Option<&Arc<Run>>) -> Self {
        Self {
            part: Arc::clone(part),
            before: before.cloned(),
            was_held: false,
        }
    }

    /// Returns the run of the part, unless the group does not include it.
    fn set_stage(&self, number: u64, stage: Stage) -> Option<Arc<Run>> {
        let mut groups = lock(&self.part.groups);
        let standing = groups.get_mut(&number);
        let standing = standing.filter(|standing| !matches!(standing.stage, Stage::Unused))?;
        if let Stage::Published(generation) = stage {
            standing.value_since.get_or_insert(generation);
        }
        let run = Arc::clone(&standing.run);
        let replaced = std::mem::replace(&mut standing.stage, stage);
        drop(groups);
        drop(replaced);
        Some(run)
    }

    /// `is_divided` is set if the group has published all resources of the run, except for some of their pieces.
    fn note_held(&mut self, run: Arc<Run>, is_divided: bool) {
        self.was_held = true;
        if is_divided {
            self.before = Some(run);
        } else if (self.before.as_ref()).is_none_or(|before| before.made_at < run.made_at) {
            // A run that referred to itself would never be freed.
            run.instead.get_or_init(|| self.before.clone());
        }
    }
}

fn only_in<'a>(run: Option<&'a Arc<Run>>, other: Option<&Arc<Run>>) -> Vec<&'a Resource> {
    let all = run.into_iter().flat_map(|run| run.resources.iter());
    all.filter(|resource| other.is_none_or(|other| !other.has(resource)))
        .collect()
}

impl Drop for Assembly {
    /// A standing has a run, which has its part. So the parts are freed only after this.
    fn drop(&mut self) {
        for member in self.members.iter() {
            let standing = lock(&member.run.part.groups).remove(&self.number);
            drop(standing);
        }
    }
}

impl fmt::Debug for Assembly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Assembly")
            .field("parts", &self.members.iter().len())
            .finish_non_exhaustive()
    }
}
