//! The parts that a group has, and how a new model changes them.
//!
//! Each member knows the members that use it, so an update starts at the outdated runs and costs only what changes:
//!
//! - A changed value outdates its readers. An equal one ends the search upwards.
//! - A new use only adds to the [`Reach`] of the parts below it.
//! - After a lost use, the parts below it are derived again from their other users. Counting the users would not be enough, because
//!   parts can include each other.

use std::collections::BTreeSet;
use std::collections::hash_map::Entry;
use std::ops::BitOr;
use std::rc::Rc;
use std::sync::Arc;

use super::assembly::Unpublished;
use super::evaluation::Evaluation;
use super::graph::{Instance, InstanceId};
use super::run::{Run, Types};
use super::{Map, PartError};

/// Ends a translator whose parts include ever new keys.
const MAX_PARTS: usize = 1_000_000;

#[derive(Default)]
pub(super) struct Members {
    all: Map<InstanceId, Member>,
    /// The revision in which all runs are valid.
    revision: u64,
    last_order: u64,
}

/// A part in a group.
pub(super) struct Member {
    pub(super) run: Arc<Run>,
    /// The sum of the uses.
    pub(super) reach: Reach,
    /// Greater than that of the user through which the group got the part. Zero while an update has not reached it.
    pub(super) order: u64,
    /// At or below a failed part: the published run, whose resources can still need the parts that it used.
    kept: Option<Arc<Run>>,
    /// Sorted. The function of the group has none.
    users: Vec<(InstanceId, Reach)>,
}

/// The needs of a group for one part.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Reach {
    /// Otherwise the group only depends on its outcome: a function has handled its failure, or a failed one has read its value.
    pub(super) is_included: bool,
    /// The types of the resources that its value can be in.
    pub(super) consumers: Types,
    is_read: bool,
    /// Whether a failed part leads here.
    is_kept: bool,
}

/// The run of a member, and whether the group includes it.
#[derive(Clone)]
pub(super) struct Share {
    pub(super) run: Arc<Run>,
    pub(super) is_included: bool,
}

struct Visit {
    part: Arc<Instance>,
    /// `None` if the member already has the use.
    user: Option<InstanceId>,
    reach: Reach,
}

struct Update<'a> {
    members: &'a mut Members,
    evaluation: &'a Rc<Evaluation>,
    root: &'a Instance,
    unpublished: &'a Map<InstanceId, Unpublished>,
    /// The former state of each part that the update may have changed.
    before: Map<InstanceId, Option<Share>>,
    /// The members whose runs may be outdated. Users come first, so that a part does not run for an object that was just removed.
    queue: BTreeSet<(u64, InstanceId)>,
}

impl Members {
    /// Brings the members up to date with a model. Returns the former state of the parts that may have changed.
    pub(super) fn update(
        &mut self,
        evaluation: &Rc<Evaluation>,
        root: &Arc<Instance>,
        unpublished: &Map<InstanceId, Unpublished>,
    ) -> Result<Map<InstanceId, Option<Share>>, PartError> {
        let suspects = (evaluation.graph).outdated_since(self.revision, self.all.len());
        let suspects = suspects.unwrap_or_else(|| self.all.keys().copied().collect());
        let suspects = suspects.into_iter().filter_map(|id| self.all.get(&id));
        let outdated = suspects.filter(|it| it.run.expiry.has_passed(evaluation.revision));
        let mut update = Update {
            queue: outdated.map(|member| (member.order, member.id())).collect(),
            members: self,
            evaluation,
            root,
            unpublished,
            before: Map::default(),
        };
        let is_first = update.members.all.is_empty();
        if is_first {
            let reach = Reach {
                is_included: true,
                ..Reach::default()
            };
            let part = Arc::clone(root);
            update.spread(vec![Visit {
                part,
                user: None,
                reach,
            }])?;
        }
        while let Some((order, id)) = update.queue.pop_first() {
            match update.members.get(id).map(|member| member.order) {
                Some(now) if now > order => _ = update.queue.insert((now, id)),
                Some(_) => update.refresh(id)?,
                None => {}
            }
        }
        let before = update.before;
        self.revision = evaluation.revision;
        if self.all.capacity() > 4 * self.all.len() {
            self.all.shrink_to_fit();
        }
        Ok(before)
    }

    pub(super) fn get(&self, part: InstanceId) -> Option<&Member> {
        self.all.get(&part)
    }

    /// In no particular order.
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.all.values()
    }

    /// The members among `starts`, and all that `next` leads to from them. Each occurs once.
    pub(super) fn closure<'a, I: IntoIterator<Item = InstanceId>>(
        &'a self,
        starts: impl IntoIterator<Item = InstanceId>,
        next: impl Fn(&'a Member) -> I,
    ) -> Vec<&'a Member> {
        let (mut ahead, mut visited) = (Vec::from_iter(starts), BTreeSet::new());
        let mut found = Vec::new();
        while let Some(id) = ahead.pop() {
            if let Some(member) = self.get(id).filter(|_| visited.insert(id)) {
                found.push(member);
                ahead.extend(next(member));
            }
        }
        found
    }
}

impl Update<'_> {
    /// Gives a member its run for the model.
    fn refresh(&mut self, id: InstanceId) -> Result<(), PartError> {
        let member = &self.members.all[&id];
        let run = self.evaluation.run_of(&member.run.part);
        if Arc::ptr_eq(&run, &member.run) {
            return Ok(());
        }
        if !run.outcome.equals(&member.run.outcome) {
            let readers = member.readers().filter_map(|id| self.members.get(id));
            self.queue.extend(readers.map(|it| (it.order, it.id())));
        }
        let old = sums(&member.visits());
        self.touch(id);
        let published = self.published(id);
        let member = self.member(id);
        member.run = run;
        member.kept = published.filter(|_| member.is_kept());
        let mut visits = member.visits();
        let new = sums(&visits);
        visits.retain(|visit| old.get(&visit.part.id()) != new.get(&visit.part.id()));
        let is_lost = |(part, reach): &(InstanceId, Reach)| {
            new.get(part).is_none_or(|now| *now | *reach != *now)
        };
        let lost = Vec::from_iter(old.into_iter().filter(is_lost).map(|(part, _)| part));
        for part in &lost {
            self.member(*part).users.retain(|(user, _)| *user != id);
        }
        let below = self.members.closure(lost, Member::used);
        let below = BTreeSet::from_iter(below.into_iter().map(Member::id));
        if below.contains(&id) {
            // The member is in a cycle, and may have lost its own last user.
            visits.clear();
        }
        visits.extend(self.detach(&below));
        self.spread(visits)?;
        for part in below {
            if self.member(part).order == 0 {
                self.members.all.remove(&part);
            }
        }
        Ok(())
    }

    /// Removes the uses among these members, which include all that they use. Returns the uses from outside.
    fn detach(&mut self, parts: &BTreeSet<InstanceId>) -> Vec<Visit> {
        let mut outside = Vec::new();
        for id in parts {
            self.touch(*id);
            let member = self.member(*id);
            member.users.retain(|(user, _)| !parts.contains(user));
            if let Some(reach) = member.users.iter().map(|it| it.1).reduce(BitOr::bitor) {
                let part = Arc::clone(&member.run.part);
                outside.push((
                    member.order,
                    Visit {
                        part,
                        user: None,
                        reach,
                    },
                ));
            }
            (member.order, member.reach, member.kept) = (0, Reach::default(), None);
        }
        outside.sort_unstable_by_key(|(order, _)| std::cmp::Reverse(*order));
        outside.into_iter().map(|(_, visit)| visit).collect()
    }

    /// Adds uses, the last one first, and the parts that they lead to.
    fn spread(&mut self, mut ahead: Vec<Visit>) -> Result<(), PartError> {
        while let Some(visit) = ahead.pop() {
            let id = visit.part.id();
            self.touch(id);
            let published = self.published(id);
            let is_full = self.members.all.len() == MAX_PARTS;
            let member = match self.members.all.entry(id) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(_) if is_full => {
                    let message = format!("it has more than {MAX_PARTS} parts");
                    return Err(self.root.error(message));
                }
                Entry::Vacant(new) => new.insert(Member::new(self.evaluation.run_of(&visit.part))),
            };
            if let Some(user) = visit.user {
                member.add_user(user, visit.reach);
            }
            // A part is visited again only if the visit adds something, which can happen a few times at most.
            if member.order == 0 {
                self.members.last_order += 1;
                member.order = self.members.last_order;
            } else if member.reach | visit.reach == member.reach {
                continue;
            }
            member.reach = member.reach | visit.reach;
            if member.kept.is_none() && member.is_kept() {
                member.kept = published;
            }
            ahead.extend(member.visits());
        }
        Ok(())
    }

    fn touch(&mut self, part: InstanceId) {
        let share = || self.members.get(part).map(Member::share);
        self.before.entry(part).or_insert_with(share);
    }

    /// The run of a touched part whose resources the group has published.
    fn published(&self, part: InstanceId) -> Option<Arc<Run>> {
        match self.unpublished.get(&part) {
            Some(unpublished) => unpublished.before.clone(),
            None => self.before.get(&part)?.as_ref()?.contribution().cloned(),
        }
    }

    fn member(&mut self, part: InstanceId) -> &mut Member {
        let member = self.members.all.get_mut(&part);
        member.expect("each part that a member uses is a member")
    }
}

fn sums(visits: &[Visit]) -> Map<InstanceId, Reach> {
    let mut sums = Map::<_, Reach>::default();
    for visit in visits {
        let sum = sums.entry(visit.part.id()).or_default();
        *sum = *sum | visit.reach;
    }
    sums
}

impl Member {
    fn new(run: Arc<Run>) -> Self {
        Self {
            run,
            reach: Reach::default(),
            order: 0,
            kept: None,
            users: Vec::new(),
        }
    }

    pub(super) fn id(&self) -> InstanceId {
        self.run.part.id()
    }

    pub(super) fn share(&self) -> Share {
        Share {
            run: Arc::clone(&self.run),
            is_included: self.reach.is_included,
        }
    }

    /// The run, if the group has its resources.
    pub(super) fn contribution(&self) -> Option<&Arc<Run>> {
        (self.reach.is_included && self.run.error().is_none()).then_some(&self.run)
    }

    pub(super) fn users(&self) -> impl Iterator<Item = InstanceId> {
        self.users.iter().map(|(user, _)| *user)
    }

    /// The users that read its value.
    pub(super) fn readers(&self) -> impl Iterator<Item = InstanceId> {
        let readers = self.users.iter().filter(|(_, reach)| reach.is_read);
        readers.map(|(user, _)| *user)
    }

    pub(super) fn used(&self) -> Vec<InstanceId> {
        self.visits().iter().map(|visit| visit.part.id()).collect()
    }

    fn is_kept(&self) -> bool {
        self.reach.is_kept || (self.reach.is_included && self.run.error().is_some())
    }

    fn add_user(&mut self, user: InstanceId, reach: Reach) {
        // Most parts have one user, and a fleet can have millions of members.
        if self.users.is_empty() {
            self.users.reserve_exact(1);
        }
        match self.users.binary_search_by_key(&user, |(known, _)| *known) {
            Ok(at) => self.users[at].1 = self.users[at].1 | reach,
            Err(at) => self.users.insert(at, (user, reach)),
        }
    }

    /// Its uses, with the first call of its run last.
    fn visits(&self) -> Vec<Visit> {
        let mut visits = Vec::new();
        for run in self.kept.iter().chain([&self.run]) {
            let has_resources = self.reach.is_included && run.error().is_none();
            for used in run.uses.iter().rev() {
                let (is_read, is_included) =
                    (used.seen.is_some(), has_resources && used.includes());
                let reach = Reach {
                    is_included,
                    consumers: match is_read {
                        true => self.reach.consumers | run.types,
                        false => Types::default(),
                    },
                    is_read,
                    is_kept: is_included && self.is_kept(),
                };
                if is_read || is_included {
                    let (part, user) = (Arc::clone(&used.part), Some(self.id()));
                    visits.push(Visit { part, user, reach });
                }
            }
        }
        visits
    }
}

impl Share {
    /// The run, if the group has its resources.
    pub(super) fn contribution(&self) -> Option<&Arc<Run>> {
        (self.is_included && self.run.error().is_none()).then_some(&self.run)
    }
}

impl BitOr for Reach {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self {
            is_included: self.is_included | other.is_included,
            consumers: self.consumers | other.consumers,
            is_read: self.is_read | other.is_read,
            is_kept: self.is_kept | other.is_kept,
        }
    }
}
