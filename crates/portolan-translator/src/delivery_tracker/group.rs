//! The streams of one group: a state machine without locks, clocks and tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::{DeliveryRecord, Generation, Settlement, Standing, TurnEnd, TypeUrl, ViewId};

use super::answers::{Answers, Evidence, Report};
use super::nacks::Subject;
use super::reply::{Reply, StreamState};
use super::wait::PendingGroups;
use super::{NodeOutcome, Rejection};
use crate::tracked::PartStatus;

/// The maximum number of types for which the NACKs of a stream are kept.
const MAX_NACKS: usize = 8;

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
    state: StreamState,
    /// The newest NACK of each type, oldest first. A wait reports them.
    rejections: Vec<Rejected>,
}

#[derive(Debug)]
struct Rejected {
    rejection: Rejection,
    /// Whether the client ACKed a later response of the type. In SotW such an ACK replaces the NACK. In delta the
    /// rejected resource may still be rejected.
    accepted_since: bool,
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
            state: StreamState::new(node),
            rejections: Vec::new(),
        };
        self.views.insert(view, view_of);
    }

    pub(super) fn set_standing(&mut self, view: ViewId, standing: Arc<dyn Standing>) {
        if let Some(view) = self.views.get_mut(&view) {
            view.state.standing = Some(standing);
        }
    }

    /// Returns the state of the stream if it was the last one of its node.
    pub(super) fn closed(&mut self, view: ViewId) -> Option<StreamState> {
        let mut state = self.views.remove(&view)?.state;
        let node = Arc::clone(&state.node);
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
        if self.nodes.contains_key(&node) {
            return None;
        }
        state.close();
        Some(state)
    }

    pub(super) fn rejected(&mut self, view: ViewId, rejection: Rejection, generation: Generation) {
        let Some(view) = self.views.get_mut(&view) else {
            return;
        };
        let settled = view.state.settled.map(Settlement::generation);
        view.state
            .nacks
            .nacked(rejection.clone(), generation, settled);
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
        view.state.nacks.acked(type_url);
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
        record: &DeliveryRecord,
    ) -> bool {
        let Some(View { state, .. }) = self.views.get_mut(&id) else {
            return false;
        };
        let reached = state.settled.map(Settlement::generation);
        let answers = state.answers.get_or_insert_with(|| {
            let mut answers = Box::<Answers>::default();
            answers.settled(reached);
            answers
        });
        let is_new = answers.answered(&Report {
            generation,
            turn,
            record,
            acked_types: state.nacks.acked_types(),
        });
        if !turn.lacks_model && turn.nacked.is_some_and(<[_]>::is_empty) {
            state.nacks.clear();
        }
        is_new
    }

    /// Returns whether the stream has begun or ceased to reject a resource.
    pub(super) fn settled(&mut self, id: ViewId, settlement: Settlement) -> bool {
        let Some(view) = self.views.get_mut(&id) else {
            return false;
        };
        let state = &mut view.state;
        let previous = state.settled.replace(settlement);
        let was_rejecting = previous.is_some_and(Settlement::is_rejecting);
        if !settlement.is_rejecting() {
            view.rejections.clear();
            state.answers = None;
        }
        if let Some(answers) = &mut state.answers {
            answers.settled(Some(settlement.generation()));
        }
        state.nacks.settled(settlement);
        let node = Arc::clone(&state.node);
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
            let replies = views.map(|view| view.state.reply(subjects, evidence));
            match replies.max_by_key(Reply::rank) {
                Some(Reply::Acked) => status.acked += usize::from(!evidence.is_withheld_from(node)),
                Some(Reply::Blocked(why)) => {
                    status.withheld.get_or_insert_with(|| why.into());
                }
                Some(Reply::Nacked(rejection)) => {
                    status.nacked += 1;
                    status.rejection.get_or_insert_with(|| rejection.clone());
                }
                Some(Reply::Pending) | None => {}
            }
        }
    }

    pub(super) fn has_node(&self, node: &str) -> bool {
        self.nodes.contains_key(node)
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
            && let Some(NodeWait::Open(outcomes)) = self.nodes.get_mut(&view.state.node)
            && let Some(settled) = view.state.settled_on(target)
        {
            outcomes
                .entry(id)
                .or_insert_with(|| view.outcome(target, settled));
        }
    }
}

impl View {
    fn outcome(&self, target: Generation, settled: Settlement) -> NodeOutcome {
        let mut rejections = Vec::new();
        if settled.is_rejecting() {
            rejections = self.standing_rejections();
        }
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
