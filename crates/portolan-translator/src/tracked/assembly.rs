//! The parts of one group. The job of the group owns the assembly, so it needs no lock.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use portolan_core::internal::lock;
use portolan_core::{Generation, Resource};

use super::contents::Contents;
use super::evaluation::Evaluation;
use super::graph::{Graph, Instance, InstanceId};
use super::holds::Holds;
use super::run::{Run, Types};
use super::status::{Held, Stage, Standing};
use super::walk::{self, Member};
use super::{Key, Map, PartError, Tables, key_of};

pub(crate) struct Assembly {
    pub(super) number: u64,
    graph: Arc<Graph>,
    pub(super) root: Arc<Instance>,
    pub(super) members: Vec<Member>,
    /// The positions of the included members that failed.
    pub(super) failed: Vec<usize>,
    /// The errors of the other members, which a function has handled or passed on.
    pub(super) seen_errors: BTreeSet<PartError>,
    pub(super) contents: Contents,
    /// The parts whose present result the group has not published.
    pub(super) unpublished: Map<InstanceId, Unpublished>,
    /// The resources that the checks denied, with the findings.
    pub(super) denied: BTreeMap<Key, String>,
    /// The resources of a snapshot from before this assembly that may belong to a failed part. `None` before the first publication.
    pub(super) orphans: Option<BTreeSet<Key>>,
    /// `None` if they must be determined again.
    pub(super) holds: Option<Holds>,
}

pub(super) struct Unpublished {
    pub(super) part: Arc<Instance>,
    /// The run whose resources the group has published.
    pub(super) before: Option<Arc<Run>>,
}

impl Assembly {
    pub(super) fn new(number: u64, graph: &Arc<Graph>, root: Arc<Instance>) -> Self {
        Self {
            number,
            graph: Arc::clone(graph),
            root,
            members: Vec::new(),
            failed: Vec::new(),
            seen_errors: BTreeSet::new(),
            contents: Contents::new(&graph.pool),
            unpublished: Map::default(),
            denied: BTreeMap::new(),
            orphans: None,
            holds: None,
        }
    }

    /// Brings the parts up to date with a model. After an error the assembly is unusable.
    pub(super) fn update(&mut self, tables: &Tables, revision: u64) -> Result<(), PartError> {
        let evaluation = Evaluation::new(&self.graph, tables, revision, &self.root);
        match self.runs_in_place(&evaluation) {
            Some(runs) => {
                for (at, run) in runs {
                    let old = self.members[at].clone();
                    self.members[at].run = run;
                    self.replace(Some(&old), Some(&self.members[at].clone()));
                }
            }
            None => self.walk(&evaluation)?,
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
    }

    /// Records the publication of the last snapshot, or the reason why there is none.
    pub(super) fn conclude(&mut self, result: Result<Generation, Arc<str>>) {
        let holds = self.holds.as_ref();
        let number = self.number;
        self.unpublished.retain(|id, unpublished| {
            let held = holds.and_then(|holds| holds.parts.get(id));
            let stage = match (held, &result) {
                (Some(held), _) => Stage::Held(Arc::clone(held)),
                (None, Ok(generation)) => Stage::Published(*generation),
                (None, Err(reason)) => Stage::Held(Held::because(reason, &unpublished.before)),
            };
            let mut groups = lock(&unpublished.part.groups);
            let standing = groups.get_mut(&number);
            let standing = standing.filter(|standing| !matches!(standing.stage, Stage::Unused));
            if let Some(standing) = standing
                .as_ref()
                .filter(|_| held.is_some() && result.is_ok())
            {
                let before = &unpublished.before;
                // A run that referred to itself would never be freed.
                if before
                    .as_ref()
                    .is_none_or(|before| before.made_at < standing.run.made_at)
                {
                    standing.run.instead.get_or_init(|| before.clone());
                }
            }
            let replaced = standing.map(|standing| std::mem::replace(&mut standing.stage, stage));
            drop(groups);
            drop(replaced);
            held.is_some() || result.is_err()
        });
        self.unpublished.shrink_to_fit();
        match result {
            Ok(_) => self.orphans = holds.map(|holds| holds.orphans.clone()),
            Err(_) => self.reconsider(),
        }
    }

    /// The new runs of the outdated members, if the group keeps the same parts and no function has another outcome. The other
    /// members then cost one comparison each.
    fn runs_in_place(&self, evaluation: &Rc<Evaluation>) -> Option<Vec<(usize, Arc<Run>)>> {
        let mut runs = Vec::new();
        for (at, member) in self.members.iter().enumerate() {
            if member.run.expiry.has_passed(evaluation.revision) {
                let run = evaluation.run_of(&member.run.part);
                if !run.has_shape_of(&member.run) {
                    return None;
                }
                runs.push((at, run));
            }
        }
        (!self.members.is_empty()).then_some(runs)
    }

    fn walk(&mut self, evaluation: &Rc<Evaluation>) -> Result<(), PartError> {
        let by_id = |member: &Member| (member.id(), member.clone());
        let mut old: Map<_, _> = self.members.iter().map(by_id).collect();
        let published = walk::published(&old, &self.unpublished);
        let mut members = walk::members(evaluation, &self.root, published)?;
        members.shrink_to_fit();
        self.reconsider();
        for member in &members {
            self.replace(old.remove(&member.id()).as_ref(), Some(member));
        }
        for removed in old.values() {
            self.replace(Some(removed), None);
        }
        let has_failed =
            |at: &usize| members[*at].is_included && members[*at].run.error().is_some();
        self.failed = (0..members.len()).filter(has_failed).collect();
        let others = members.iter().filter(|member| !member.is_included);
        self.seen_errors = others.filter_map(|m| m.run.error()).cloned().collect();
        self.members = members;
        Ok(())
    }

    /// Replaces the resources and the standing of one part.
    fn replace(&mut self, old: Option<&Member>, new: Option<&Member>) {
        let Some(part) = new.or(old).map(|member| &member.run.part) else {
            return;
        };
        let both = old.zip(new).filter(|(a, b)| a.is_included == b.is_included);
        if both.is_some_and(|(a, b)| Arc::ptr_eq(&a.run, &b.run) && a.consumers == b.consumers) {
            return;
        }
        let [before, after] = [old, new].map(|member| member.and_then(Member::contribution));
        let is_changed = both.is_none_or(|(a, b)| !a.run.has_result_of(&b.run));
        if is_changed {
            self.replace_resources(before, after);
            let first_change = || Unpublished {
                part: Arc::clone(part),
                before: before.cloned(),
            };
            self.unpublished
                .entry(part.id())
                .or_insert_with(first_change);
        }
        if let Some(after) = after.filter(|_| Arc::ptr_eq(part, &self.root))
            && (after.settings.is_some() || before.is_none_or(|run| run.settings.is_some()))
        {
            self.contents.set_settings(after.settings.as_ref());
        }
        let mut groups = lock(&part.groups);
        let replaced = groups.remove(&self.number);
        if let Some(new) = new {
            let stage = match &replaced {
                _ if !new.is_included => Stage::Unused,
                Some(standing) if !is_changed => standing.stage.clone(),
                _ => Stage::Waiting,
            };
            let standing = Standing {
                run: Arc::clone(&new.run),
                consumers: new.consumers,
                stage,
            };
            groups.insert(self.number, standing);
        }
        drop(groups);
    }

    fn replace_resources(&mut self, before: Option<&Arc<Run>>, after: Option<&Arc<Run>>) {
        let (removed, added) = (only_in(before, after), only_in(after, before));
        // New endpoints under the same names change no reference, so the holds stay as they are.
        let is_routine = |(old, new): (&&Resource, &&Resource)| {
            let is_free = |holds: &Holds| !holds.resources.contains_key(&key_of(new));
            (old.type_url(), old.name()) == (new.type_url(), new.name())
                && Types::ENDPOINTS.contains(new.type_url())
                && self.holds.as_ref().is_some_and(is_free)
        };
        if removed.len() != added.len() || !removed.iter().zip(&added).all(is_routine) {
            self.reconsider();
        }
        removed.into_iter().for_each(|r| self.contents.remove(r));
        added.into_iter().for_each(|r| self.contents.add(r));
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
        for member in &self.members {
            let standing = lock(&member.run.part.groups).remove(&self.number);
            drop(standing);
        }
    }
}

impl fmt::Debug for Assembly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Assembly")
            .field("parts", &self.members.len())
            .finish_non_exhaustive()
    }
}
