//! The streams of one group: a state machine without locks, clocks and tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::{Generation, Settlement, Standing, TurnEnd, TypeUrl, ViewId};

use super::answers::{Answers, Evidence};
use super::nacks::{Nacks, Subject};
use super::wait::PendingGroups;
use super::{NodeOutcome, Rejection};
use crate::tracked::{Key, PartStatus};

/// The maximum number of types for which the NACKs of a stream are kept.
const MAX_NACKS: usize = 8;

/// The message of that NACK may concern another tenant.
const BLOCKED: &str =
    "a node NACKed its route configuration or listener, in which other parts have changed too";

/// A new node gets the secrets of all tenants in one response, and its NACK names none of them.
const NACKED_WITH_OTHERS: &str = "a node NACKed a response with the resources of several parts, and did not name the invalid one";

/// The streams of a group, and the waits for its nodes.
#[derive(Debug, Default)]
pub(super) struct Group {
    views: BTreeMap<ViewId, View>,
    /// The open streams of each node.
    nodes: BTreeMap<Arc<str>, Vec<ViewId>>,
    waits: BTreeMap<u64, GroupWait>,
    /// The waits that are complete for this group and not notified yet.
    complete: Vec<Arc<PendingGroups>>,
}

#[derive(Debug)]
struct View {
    node: Arc<str>,
    settled: Option<Settlement>,
    /// Covers the publications for which the cache did not wake the stream.
    standing: Option<Arc<dyn Standing>>,
    /// The newest NACK of each type, oldest first.
    rejections: Vec<Rejected>,
    nacks: Nacks,
    /// `None` while the settlement contains everything.
    answers: Option<Box<Answers>>,
}

#[derive(Debug)]
struct Rejected {
    rejection: Rejection,
    /// Whether the client ACKed a later response of the type. In SotW such an ACK replaces the NACK. In delta the
    /// rejected resource may still be rejected.
    accepted_since: bool,
}

/// The answer of a stream to the results of a status.
enum Reply<'a> {
    Acked,
    Pending,
    /// A result is in a rejected resource or response, and is not known to be the cause.
    Blocked(&'static str),
    Nacked(&'a Rejection),
}

/// The part of a wait that concerns the nodes of this group.
#[derive(Debug)]
struct GroupWait {
    /// The publication; `None` until it is set.
    target: Option<Generation>,
    /// Whether the streams were checked after the cache had woken those that the publication affects.
    is_announced: bool,
    nodes: BTreeMap<Arc<str>, NodeWait>,
    /// The number of nodes without an outcome.
    open: usize,
    pending: Arc<PendingGroups>,
}

#[derive(Debug)]
enum NodeWait {
    /// The outcomes of the streams that have settled on the publication or a newer one.
    Open(BTreeMap<ViewId, NodeOutcome>),
    Done(NodeOutcome),
}

impl Group {
    pub(super) fn opened(&mut self, view: ViewId, node: &str) {
        let node = match self.nodes.get_key_value(node) {
            Some((known, _)) => Arc::clone(known),
            None => Arc::from(node),
        };
        self.nodes.entry(Arc::clone(&node)).or_default().push(view);
        let view_of = View {
            node,
            settled: None,
            standing: None,
            rejections: Vec::new(),
            nacks: Nacks::default(),
            answers: None,
        };
        self.views.insert(view, view_of);
    }

    pub(super) fn set_standing(&mut self, view: ViewId, standing: Arc<dyn Standing>) {
        if let Some(view) = self.views.get_mut(&view) {
            view.standing = Some(standing);
        }
    }

    pub(super) fn closed(&mut self, view: ViewId) {
        let Some(View { node, .. }) = self.views.remove(&view) else {
            return;
        };
        if let Some(views) = self.nodes.get_mut(&node) {
            views.retain(|open| *open != view);
            if views.is_empty() {
                self.nodes.remove(&node);
            }
        }
        for wait in self.waits.values_mut() {
            if let Some(NodeWait::Open(settled)) = wait.nodes.get_mut(&node) {
                settled.remove(&view);
            }
        }
        self.conclude(&node);
    }

    pub(super) fn rejected(&mut self, view: ViewId, rejection: Rejection, generation: Generation) {
        let Some(view) = self.views.get_mut(&view) else {
            return;
        };
        let settled = view.settled.map(Settlement::generation);
        view.nacks.nacked(rejection.clone(), generation, settled);
        let rejections = &mut view.rejections;
        rejections.retain(|known| known.rejection.type_url() != rejection.type_url());
        if rejections.len() == MAX_NACKS {
            rejections.remove(0);
        }
        rejections.push(Rejected {
            rejection,
            accepted_since: false,
        });
    }

    pub(super) fn accepted(&mut self, view: ViewId, type_url: &TypeUrl) {
        let Some(view) = self.views.get_mut(&view) else {
            return;
        };
        view.nacks.acked(type_url);
        let rejections = view.rejections.iter_mut();
        for known in rejections.filter(|known| known.rejection.type_url() == type_url) {
            known.accepted_since = true;
        }
    }

    /// Returns whether the answer can change the status of a part that all nodes had ACKed.
    pub(super) fn answered(
        &mut self,
        id: ViewId,
        generation: Generation,
        turn: &TurnEnd<'_>,
        delayed: Vec<Key>,
    ) -> bool {
        let Some(view) = self.views.get_mut(&id) else {
            return false;
        };
        let reached = view.settled.map(Settlement::generation);
        let answers = view.answers.get_or_insert_with(|| {
            let mut answers = Box::<Answers>::default();
            answers.settled(reached);
            answers
        });
        let is_new = answers.answered(generation, turn, delayed, &view.nacks);
        if !turn.lacks_model && turn.nacked.is_some_and(<[_]>::is_empty) {
            view.nacks.clear();
        }
        is_new
    }

    /// Returns whether the stream has begun or ceased to reject a resource.
    pub(super) fn settled(&mut self, id: ViewId, settlement: Settlement) -> bool {
        let Some(view) = self.views.get_mut(&id) else {
            return false;
        };
        let was_rejecting = view
            .settled
            .replace(settlement)
            .is_some_and(Settlement::is_rejecting);
        if !settlement.is_rejecting() {
            view.rejections.clear();
            view.answers = None;
        }
        if let Some(answers) = &mut view.answers {
            answers.settled(Some(settlement.generation()));
        }
        view.nacks.settled(settlement);
        let node = Arc::clone(&view.node);
        for wait in self.waits.values_mut() {
            wait.note(id, view);
        }
        self.conclude(&node);
        was_rejecting != settlement.is_rejecting()
    }

    pub(super) fn count(
        &self,
        subjects: Option<&[Subject<'_>]>,
        evidence: &dyn Evidence,
        status: &mut PartStatus,
    ) {
        status.nodes += self.nodes.len();
        let Some(subjects) = subjects else {
            return;
        };
        for (node, views) in &self.nodes {
            let views = views.iter().filter_map(|view| self.views.get(view));
            let replies = views.map(|view| view.reply(subjects, evidence));
            match replies.max_by_key(Reply::rank) {
                Some(Reply::Acked) => status.acked += usize::from(!evidence.is_withheld_from(node)),
                Some(Reply::Blocked(why)) => _ = status.withheld.get_or_insert_with(|| why.into()),
                Some(Reply::Nacked(rejection)) => {
                    status.nacked += 1;
                    status.rejection.get_or_insert_with(|| rejection.clone());
                }
                Some(Reply::Pending) | None => {}
            }
        }
    }

    /// Starts a wait for the connected nodes, or for those with the given ids. Returns whether there are any.
    pub(super) fn begin_wait(
        &mut self,
        number: u64,
        ids: Option<&BTreeSet<String>>,
        pending: &Arc<PendingGroups>,
    ) -> bool {
        let is_meant = |node: &&Arc<str>| ids.is_none_or(|ids| ids.contains(&***node));
        let nodes = self.nodes.keys().filter(is_meant);
        let nodes: BTreeMap<_, _> = nodes
            .map(|node| (Arc::clone(node), NodeWait::Open(BTreeMap::new())))
            .collect();
        if nodes.is_empty() {
            return false;
        }
        pending.add_group();
        let wait = GroupWait {
            target: None,
            is_announced: false,
            open: nodes.len(),
            nodes,
            pending: Arc::clone(pending),
        };
        self.waits.insert(number, wait);
        true
    }

    /// Sets the publication of a wait.
    pub(super) fn set_target(&mut self, number: u64, target: Generation) {
        let Some(wait) = self.waits.get_mut(&number) else {
            return;
        };
        wait.target = Some(target);
        self.review(number);
    }

    /// The streams that were not woken for the publications up to `through` will not settle on them.
    pub(super) fn announced(&mut self, through: Generation) {
        let mut due = Vec::new();
        for (number, wait) in &mut self.waits {
            if !wait.is_announced && wait.target.is_some_and(|target| target <= through) {
                wait.is_announced = true;
                due.push(*number);
            }
        }
        due.into_iter().for_each(|number| self.review(number));
    }

    /// Checks the streams of all nodes of a wait that have no outcome.
    fn review(&mut self, number: u64) {
        let Some(wait) = self.waits.get_mut(&number) else {
            return;
        };
        let open = wait.nodes.iter();
        let open = open.filter(|(_, state)| matches!(state, NodeWait::Open(_)));
        let nodes: Vec<_> = open.map(|(node, _)| Arc::clone(node)).collect();
        for id in nodes
            .iter()
            .filter_map(|node| self.nodes.get(node))
            .flatten()
        {
            wait.note(*id, &self.views[id]);
        }
        nodes.iter().for_each(|node| self.conclude(node));
    }

    /// Ends a wait, and returns the outcome for each of its nodes.
    pub(super) fn end_wait(&mut self, number: u64) -> BTreeMap<Arc<str>, NodeOutcome> {
        let Some(wait) = self.waits.remove(&number) else {
            return BTreeMap::new();
        };
        if wait.open > 0 {
            self.complete.push(wait.pending);
        }
        let outcome = |(node, state): (Arc<str>, NodeWait)| {
            let outcome = match state {
                NodeWait::Done(outcome) => outcome,
                NodeWait::Open(_) if self.nodes.contains_key(&node) => NodeOutcome::Pending,
                NodeWait::Open(_) => NodeOutcome::Disconnected,
            };
            (node, outcome)
        };
        wait.nodes.into_iter().map(outcome).collect()
    }

    /// Sets the outcome of a node in every wait for which all streams of the node have settled.
    fn conclude(&mut self, node: &Arc<str>) {
        let Some(views) = self.nodes.get(node) else {
            return;
        };
        for wait in self.waits.values_mut() {
            let Some(state) = wait.nodes.get_mut(node) else {
                continue;
            };
            let NodeWait::Open(outcomes) = state else {
                continue;
            };
            if !views.iter().all(|view| outcomes.contains_key(view)) {
                continue;
            }
            let outcomes = std::mem::take(outcomes).into_values();
            if let Some(outcome) = outcomes.reduce(NodeOutcome::and) {
                *state = NodeWait::Done(outcome);
                wait.open -= 1;
                if wait.open == 0 {
                    self.complete.push(Arc::clone(&wait.pending));
                }
            }
        }
    }

    /// Returns the waits that are complete for this group, so that the caller notifies them.
    pub(super) fn take_complete(&mut self) -> Vec<Arc<PendingGroups>> {
        std::mem::take(&mut self.complete)
    }

    /// Whether the group has neither streams nor waits.
    pub(super) fn is_empty(&self) -> bool {
        self.views.is_empty() && self.waits.is_empty()
    }
}

impl GroupWait {
    /// Records the outcome of a stream the first time that it settles on the publication or a newer one.
    fn note(&mut self, id: ViewId, view: &View) {
        if let Some(target) = self.target
            && let Some(NodeWait::Open(outcomes)) = self.nodes.get_mut(&view.node)
            && let Some(settled) = view.settled_on(target)
        {
            outcomes
                .entry(id)
                .or_insert_with(|| view.outcome(target, settled));
        }
    }
}

impl Reply<'_> {
    /// The stream with the highest rank decides for its node.
    fn rank(&self) -> u8 {
        match self {
            Self::Acked => 0,
            Self::Pending => 1,
            Self::Blocked(_) => 2,
            Self::Nacked(_) => 3,
        }
    }
}

impl View {
    fn reply(&self, subjects: &[Subject<'_>], evidence: &dyn Evidence) -> Reply<'_> {
        let answers = self.answers.as_deref();
        if answers
            .and_then(|it| it.steered.as_ref())
            .is_some_and(|it| evidence.is_in(it))
        {
            return Reply::Acked;
        }
        let may_reject = |url: &_, name: &_| answers.is_none_or(|it| it.may_reject(url, name));
        let mut is_suspect = false;
        for subject in subjects {
            let Some(newest) = self.nacks.of(subject, may_reject) else {
                continue;
            };
            let own = match evidence.has_names() {
                true => self.own_rejection(subject, newest),
                false => Some(newest),
            };
            if let Some(rejection) = own {
                return Reply::Nacked(rejection);
            }
            is_suspect = true;
        }
        let places = subjects.iter().flat_map(|it| it.places.iter().flatten());
        let members = places.filter(|place| place.piece.member.is_some());
        let causes = members.filter_map(|place| answers?.cause_for(place, evidence));
        match causes.max_by_key(Option::is_some) {
            Some(Some(rejection)) => Reply::Nacked(rejection),
            Some(None) => Reply::Blocked(BLOCKED),
            None if is_suspect => Reply::Blocked(NACKED_WITH_OTHERS),
            None if subjects.iter().all(|it| self.has_answered(it)) => Reply::Acked,
            None => Reply::Pending,
        }
    }

    /// A NACK that a resource of the subject is known to have caused. `newest` is the last one that it may have caused.
    fn own_rejection<'a>(
        &'a self,
        subject: &Subject<'_>,
        newest: &'a Rejection,
    ) -> Option<&'a Rejection> {
        let resources = subject.whole_resources();
        let mut of_type = resources.filter(|(url, _)| url == newest.type_url());
        of_type.find_map(|key| match newest.lists(&key.1) {
            true => Some(newest),
            false => self.answers.as_ref()?.own_rejection(&key),
        })
    }

    fn has_answered(&self, subject: &Subject<'_>) -> bool {
        let answers = self.answers.as_deref();
        // After a reconnect, a stream can reject a resource without a known NACK. It could be any one.
        let is_rejecting = answers.map_or_else(
            || self.settled.is_some_and(Settlement::is_rejecting),
            Answers::is_rejecting,
        );
        !(is_rejecting && self.nacks.is_empty())
            && (self.settled_on(subject.since).is_some()
                || answers.is_some_and(|it| it.cover(subject, |url| self.nacks.has_acked(url))))
    }

    /// The settlement on `target` or a newer publication. An older one counts if nothing has affected the stream since.
    fn settled_on(&self, target: Generation) -> Option<Settlement> {
        let own = self.settled?;
        if own.generation() >= target {
            return Some(own);
        }
        // Steering withholds a settlement while the stream lacks the model, so the tracker must have seen this one.
        let (since, reaching) = self.standing.as_ref()?.settled()?;
        (since == own.generation() && reaching.generation() >= target)
            .then(|| Settlement::new(target, own.is_rejecting()))
    }

    fn outcome(&self, target: Generation, settled: Settlement) -> NodeOutcome {
        let rejections = match settled.is_rejecting() {
            true => self.standing_rejections(),
            false => Vec::new(),
        };
        match settled.generation() {
            by if by > target => NodeOutcome::Superseded { by, rejections },
            _ if settled.is_rejecting() => NodeOutcome::Nacked { rejections },
            _ => NodeOutcome::Acked,
        }
    }

    /// The NACKs that may still apply: those without a later ACK of the type, or all if each type had a later ACK.
    fn standing_rejections(&self) -> Vec<Rejection> {
        let all_accepted = self.rejections.iter().all(|known| known.accepted_since);
        let standing = self.rejections.iter();
        let standing = standing.filter(|known| all_accepted || !known.accepted_since);
        standing.map(|known| known.rejection.clone()).collect()
    }
}
