//! The parts that a group has, and how a new model changes them.
//!
//! Each member knows the members that use it, so an update starts at the outdated runs and costs only what changes. For example, the
//! part `routes` reads the value of `rule`, which includes `cluster old`. An edit points the rule to another cluster:
//!
//! 1. `rule` has read the edited key, so it runs again. Its value has changed, so its reader `routes` joins the queue.
//! 2. `rule` has lost its use of `cluster old`. That part and all below it are derived again from their other users, and leave the group
//!    if they have none. Counting the users would not be enough, because parts can include each other.
//! 3. The new use of `cluster new` only adds to the [`Reach`] of that part and of those below it. A part that is new in the group runs.
//! 4. `routes` runs again. Its value is equal, so the update ends there.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::collections::hash_map::Entry;
use std::ops::BitOr;
use std::rc::Rc;
use std::sync::Arc;

use super::unpublished::UnpublishedParts;
use crate::tracked::graph::evaluation::Evaluation;
use crate::tracked::graph::run::Run;
use crate::tracked::graph::{Instance, InstanceId};
use crate::tracked::type_set::Types;
use crate::tracked::{Map, PartError};

/// Ends a translator whose parts include ever new keys.
const MAX_PARTS: usize = 1_000_000;

/// The [order](Member::order) of a member that no use has reached yet.
const UNREACHED: u64 = 0;

#[derive(Default)]
pub(crate) struct Members {
    all: Map<InstanceId, Member>,
    /// The members that have failed, or that repeat the last good run of a failed one.
    with_errors: BTreeSet<InstanceId>,
    /// The revision in which all runs are valid.
    revision: u64,
    last_order: u64,
}

impl Members {
    /// Brings the members up to date with a model. Returns the former state of the parts that may have changed, which is `None` for a
    /// part that was no member.
    pub(crate) fn update(
        &mut self,
        evaluation: &Rc<Evaluation>,
        root: &Arc<Instance>,
        unpublished: &UnpublishedParts,
    ) -> Result<Map<InstanceId, Option<Membership>>, PartError> {
        let is_first_update = self.all.is_empty();
        let mut update = Update {
            queue: self.outdated(evaluation),
            members: self,
            evaluation,
            root,
            unpublished,
            former: Map::default(),
        };
        if is_first_update {
            update.spread(vec![Visit::of_root(root)])?;
        }
        update.refresh_queued()?;
        let former = update.former;
        self.revision = evaluation.revision;
        if self.all.capacity() > 4 * self.all.len() {
            self.all.shrink_to_fit();
        }
        Ok(former)
    }

    pub(crate) fn get(&self, part: InstanceId) -> Option<&Member> {
        self.all.get(&part)
    }

    /// The members among these parts.
    pub(crate) fn get_all(
        &self,
        parts: impl IntoIterator<Item = InstanceId>,
    ) -> impl Iterator<Item = &Member> {
        parts.into_iter().filter_map(|part| self.get(part))
    }

    /// In no particular order.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.all.values()
    }

    /// The members that have failed, included or not, and those that repeat the last good run of a failed one.
    pub(crate) fn with_errors(&self) -> impl Iterator<Item = &Member> {
        self.get_all(self.with_errors.iter().copied())
    }

    /// The included members that have failed, sorted by their errors.
    pub(crate) fn failed(&self) -> Vec<(&PartError, &Member)> {
        let mut failed = Vec::new();
        for member in self.with_errors() {
            if member.reach.is_included
                && let Some(error) = member.run.error()
            {
                failed.push((error, member));
            }
        }
        failed.sort_by_key(|(error, member)| (*error, member.order));
        failed
    }

    /// The included members that repeat the last good run of a failed part, each with the error of that part.
    pub(crate) fn fallbacks(&self) -> impl Iterator<Item = (&Member, &PartError)> {
        self.with_errors().filter_map(|member| {
            let cause = member.included_run()?.fallback_cause.as_deref()?;
            Some((member, cause))
        })
    }

    /// The members among `starts`, and all that repeated steps of `next` reach from them. Each occurs once.
    pub(crate) fn reachable<'a, I: IntoIterator<Item = InstanceId>>(
        &'a self,
        starts: impl IntoIterator<Item = InstanceId>,
        next: impl Fn(&'a Member) -> I,
    ) -> Vec<&'a Member> {
        let mut ahead = Vec::from_iter(starts);
        let mut visited = BTreeSet::new();
        let mut found = Vec::new();
        while let Some(id) = ahead.pop() {
            if let Some(member) = self.get(id)
                && visited.insert(id)
            {
                found.push(member);
                ahead.extend(next(member));
            }
        }
        found
    }

    /// The members that have read a key which has changed since the last update, as entries for the queue of an update.
    fn outdated(&self, evaluation: &Evaluation) -> BTreeSet<(u64, InstanceId)> {
        let graph = &evaluation.graph;
        let candidates = match graph.outdated_since(self.revision, self.all.len()) {
            Some(outdated_in_any_group) => outdated_in_any_group,
            None => self.all.keys().copied().collect(),
        };
        let mut outdated = BTreeSet::new();
        for member in self.get_all(candidates) {
            if member.run.expiry.has_passed(evaluation.revision) {
                outdated.insert((member.order, member.id()));
            }
        }
        outdated
    }
}

/// A part in a group.
pub(crate) struct Member {
    pub(crate) run: Arc<Run>,
    /// The union of all uses of the part.
    pub(crate) reach: Reach,
    /// Greater than that of the user through which the group got the part.
    pub(crate) order: u64,
    /// At or below a failed part: the published run. The group may keep its resources, which still need the parts that it used.
    kept_run: Option<Arc<Run>>,
    /// Sorted. The function of the group has none.
    users: Vec<(InstanceId, Reach)>,
}

impl Member {
    fn new(run: Arc<Run>) -> Self {
        Self {
            run,
            reach: Reach::default(),
            order: UNREACHED,
            kept_run: None,
            users: Vec::new(),
        }
    }

    pub(crate) fn id(&self) -> InstanceId {
        self.run.part.id()
    }

    pub(crate) fn membership(&self) -> Membership {
        Membership {
            run: Arc::clone(&self.run),
            is_included: self.reach.is_included,
        }
    }

    /// The run, if it has succeeded and the group includes its resources.
    pub(crate) fn included_run(&self) -> Option<&Arc<Run>> {
        (self.reach.is_included && self.run.error().is_none()).then_some(&self.run)
    }

    /// The members that include this one or read its value.
    pub(crate) fn users(&self) -> impl Iterator<Item = InstanceId> {
        self.users.iter().map(|(user, _)| *user)
    }

    /// The users that read its value.
    pub(crate) fn readers(&self) -> impl Iterator<Item = InstanceId> {
        let readers = self.users.iter().filter(|(_, reach)| reach.is_read);
        readers.map(|(user, _)| *user)
    }

    /// The members that this one includes or whose values it reads, in its present run or in its kept run.
    pub(crate) fn used(&self) -> Vec<InstanceId> {
        self.visits().iter().map(|visit| visit.part.id()).collect()
    }

    fn is_at_or_below_failure(&self) -> bool {
        let has_failed = self.reach.is_included && self.run.error().is_some();
        has_failed || self.reach.is_below_failure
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

    /// The uses of its kept run and of its present run. The first call comes last, because the visits form a stack.
    fn visits(&self) -> Vec<Visit> {
        let mut visits = Vec::new();
        for run in self.kept_run.iter().chain([&self.run]) {
            let has_resources = self.reach.is_included && run.error().is_none();
            for used in run.uses.iter().rev() {
                let is_read = used.seen.is_some();
                let is_included = has_resources && used.includes();
                if !is_read && !is_included {
                    // The group has no resources of this run, so it needs none of the parts that the run includes.
                    continue;
                }
                let consumers = if is_read {
                    self.reach.consumers | run.types
                } else {
                    Types::default()
                };
                visits.push(Visit {
                    part: Arc::clone(&used.part),
                    user: Some(self.id()),
                    reach: Reach {
                        is_included,
                        consumers,
                        is_read,
                        is_below_failure: is_included && self.is_at_or_below_failure(),
                    },
                });
            }
        }
        visits
    }
}

/// The ways in which a group needs a part.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Reach {
    /// Otherwise the group only depends on its outcome: a function has handled its failure, or a failed one has read its value.
    pub(crate) is_included: bool,
    /// The types of the resources that its value can be in.
    pub(crate) consumers: Types,
    /// Whether a function reads its value.
    is_read: bool,
    /// Whether the kept run of a failed part includes it, directly or not. Only `detach` clears the flag.
    is_below_failure: bool,
}

impl Reach {
    fn covers(self, other: Self) -> bool {
        self | other == self
    }
}

impl BitOr for Reach {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self {
            is_included: self.is_included | other.is_included,
            consumers: self.consumers | other.consumers,
            is_read: self.is_read | other.is_read,
            is_below_failure: self.is_below_failure | other.is_below_failure,
        }
    }
}

/// The run of a member at one time, and whether the group included it.
#[derive(Clone)]
pub(crate) struct Membership {
    pub(crate) run: Arc<Run>,
    pub(crate) is_included: bool,
}

impl Membership {
    /// The run, if it has succeeded and the group includes its resources.
    pub(crate) fn included_run(&self) -> Option<&Arc<Run>> {
        (self.is_included && self.run.error().is_none()).then_some(&self.run)
    }
}

/// A use of a part that an update has yet to apply.
struct Visit {
    part: Arc<Instance>,
    /// `None` if there is no user to record: the part is the function of the group, or it has this user already.
    user: Option<InstanceId>,
    reach: Reach,
}

impl Visit {
    fn of_root(root: &Arc<Instance>) -> Self {
        Self {
            part: Arc::clone(root),
            user: None,
            reach: Reach {
                is_included: true,
                ..Reach::default()
            },
        }
    }
}

/// One call of [`Members::update`].
struct Update<'a> {
    members: &'a mut Members,
    evaluation: &'a Rc<Evaluation>,
    root: &'a Instance,
    unpublished: &'a UnpublishedParts,
    /// The former state of each part that the update may have changed.
    former: Map<InstanceId, Option<Membership>>,
    /// The members whose runs may be outdated, by their order. Users come first, so that a part does not run for an object that was just
    /// removed.
    queue: BTreeSet<(u64, InstanceId)>,
}

impl Update<'_> {
    fn refresh_queued(&mut self) -> Result<(), PartError> {
        while let Some((queued_order, id)) = self.queue.pop_first() {
            let Some(member) = self.members.get(id) else {
                // The part has left the group with an earlier refresh.
                continue;
            };
            if member.order > queued_order {
                // The part was derived again from another user, which may still be in the queue and must come first.
                self.queue.insert((member.order, id));
            } else {
                self.refresh(id)?;
            }
        }
        Ok(())
    }

    /// Gives a member its run for the model, and applies the uses that it gains and loses.
    fn refresh(&mut self, id: InstanceId) -> Result<(), PartError> {
        let member = &self.members.all[&id];
        let run = self.evaluation.run_of(&member.run.part);
        if Arc::ptr_eq(&run, &member.run) {
            return Ok(());
        }
        if !run.outcome.equals(&member.run.outcome) {
            for reader in self.members.get_all(member.readers()) {
                self.queue.insert((reader.order, reader.id()));
            }
        }
        let old_uses = reach_by_part(&member.visits());
        self.replace_run(id, run);
        let mut visits = self.member(id).visits();
        let new_uses = reach_by_part(&visits);
        visits.retain(|visit| old_uses.get(&visit.part.id()) != new_uses.get(&visit.part.id()));

        // A visit can only add to a reach. So a weaker use counts as lost too, such as `include` in place of `include_value`.
        let mut lost = Vec::new();
        for (part, old) in old_uses {
            let remains = new_uses.get(&part).is_some_and(|new| new.covers(old));
            if !remains {
                self.member(part).users.retain(|(user, _)| *user != id);
                lost.push(part);
            }
        }
        let member = &self.members.all[&id];
        if member.reach.is_below_failure {
            // In a cycle, the flag may come only from the member's own kept run. Deriving the member again ends both.
            let below = self.members.reachable(member.used(), Member::used);
            if below.iter().any(|used| used.id() == id) {
                lost.push(id);
            }
        }
        let below_lost = self.members.reachable(lost, Member::used);
        let below_lost = BTreeSet::from_iter(below_lost.into_iter().map(Member::id));
        if below_lost.contains(&id) {
            // The member is in a cycle, so it is derived again too, and may have lost its own last user. If it stays, `spread` finds
            // its uses with its new reach.
            visits.clear();
        }
        visits.extend(self.detach(&below_lost));
        self.spread(visits)?;
        for part in below_lost {
            if self.member(part).order == UNREACHED {
                self.members.all.remove(&part);
                self.members.with_errors.remove(&part);
            }
        }
        Ok(())
    }

    fn replace_run(&mut self, id: InstanceId, run: Arc<Run>) {
        self.remember(id);
        if run.has_error_or_repeats_last_good() {
            self.members.with_errors.insert(id);
        } else {
            self.members.with_errors.remove(&id);
        }
        let published_run = self.published_run(id);
        let member = self.member(id);
        member.run = run;
        member.kept_run = if member.is_at_or_below_failure() {
            published_run
        } else {
            None
        };
    }

    /// Resets these members, and removes their uses of each other. They must contain all parts that they use. Returns a visit for each
    /// member that still has a user outside.
    fn detach(&mut self, parts: &BTreeSet<InstanceId>) -> Vec<Visit> {
        let mut from_outside = Vec::new();
        for id in parts {
            self.remember(*id);
            let member = self.member(*id);
            member.users.retain(|(user, _)| !parts.contains(user));
            let remaining_uses = member.users.iter().map(|(_, reach)| *reach);
            if let Some(reach) = remaining_uses.reduce(BitOr::bitor) {
                let visit = Visit {
                    part: Arc::clone(&member.run.part),
                    user: None,
                    reach,
                };
                from_outside.push((member.order, visit));
            }
            member.order = UNREACHED;
            member.reach = Reach::default();
            member.kept_run = None;
        }
        // The visits form a stack, so the member with the lowest order is reached first again.
        from_outside.sort_unstable_by_key(|(order, _)| Reverse(*order));
        from_outside.into_iter().map(|(_, visit)| visit).collect()
    }

    /// Applies the visits, the last one first, and then the uses of each part whose reach grows.
    fn spread(&mut self, mut ahead: Vec<Visit>) -> Result<(), PartError> {
        while let Some(visit) = ahead.pop() {
            let id = visit.part.id();
            self.remember(id);
            let published_run = self.published_run(id);
            let is_full = self.members.all.len() == MAX_PARTS;
            let member = match self.members.all.entry(id) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(_) if is_full => {
                    let message = format!("it has more than {MAX_PARTS} parts");
                    return Err(self.root.error(message));
                }
                Entry::Vacant(new) => {
                    let run = self.evaluation.run_of(&visit.part);
                    if run.has_error_or_repeats_last_good() {
                        self.members.with_errors.insert(id);
                    }
                    new.insert(Member::new(run))
                }
            };
            if let Some(user) = visit.user {
                member.add_user(user, visit.reach);
            }
            if member.order == UNREACHED {
                self.members.last_order += 1;
                member.order = self.members.last_order;
            } else if member.reach.covers(visit.reach) {
                // The parts below gain nothing either. A reach can grow only a few times, so this also ends the walk in a cycle.
                continue;
            }
            member.reach = member.reach | visit.reach;
            if member.kept_run.is_none() && member.is_at_or_below_failure() {
                member.kept_run = published_run;
            }
            ahead.extend(member.visits());
        }
        Ok(())
    }

    /// Records the state of a part before its first change in this update.
    fn remember(&mut self, part: InstanceId) {
        if let Entry::Vacant(entry) = self.former.entry(part) {
            entry.insert(self.members.get(part).map(Member::membership));
        }
    }

    /// The run of a [remembered](Self::remember) part whose resources the group has published.
    fn published_run(&self, part: InstanceId) -> Option<Arc<Run>> {
        if let Some(unpublished) = self.unpublished.get(part) {
            return unpublished.published_run().cloned();
        }
        let former = self.former.get(&part)?.as_ref()?;
        former.included_run().cloned()
    }

    fn member(&mut self, part: InstanceId) -> &mut Member {
        let member = self.members.all.get_mut(&part);
        member.expect("each part that a member uses is a member")
    }
}

/// Unites the visits of each part, because a function can use a part several times.
fn reach_by_part(visits: &[Visit]) -> Map<InstanceId, Reach> {
    let mut by_part = Map::<_, Reach>::default();
    for visit in visits {
        let reach = by_part.entry(visit.part.id()).or_default();
        *reach = *reach | visit.reach;
    }
    by_part
}
