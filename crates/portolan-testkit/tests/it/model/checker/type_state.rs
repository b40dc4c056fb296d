//! The state of one type on a stream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::Unacked;
use super::suspects::Suspects;
use crate::model::content::{Content, Contents, Quality, of_type};
use crate::model::subscription::Subscription;

/// The state of a name at the client, according to the responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientState {
    Has(Content),
    Removed,
    /// The client has an unknown version.
    Unknown,
}

impl ClientState {
    /// Whether the client knows that there is no resource. An error that it was not found counts as a removal (C-367).
    pub(super) fn is_absent(self) -> bool {
        match self {
            Self::Has(content) => content.quality == Quality::NotFound,
            Self::Removed => true,
            Self::Unknown => false,
        }
    }

    pub(super) fn of(content: Option<Content>) -> Self {
        content.map_or(Self::Removed, Self::Has)
    }
}

/// Why a response must contain a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Required {
    Requested,
    /// The first request of a client that reports its versions subscribes to the name.
    Initial,
    Unsubscribed,
    Resent,
}

/// The names in a response, with their content if the resource exists.
pub(super) type Touched = BTreeMap<usize, Option<Content>>;

#[derive(Debug)]
pub(super) struct Sent {
    pub(super) nonce: u64,
    pub(super) version: String,
    pub(super) touched: Touched,
    /// The response has an ACK or NACK, but an older one has no answer.
    pub(super) acked: bool,
    /// The response only confirms the client's versions. A client may ignore it, so no settlement waits for its answer.
    pub(super) is_optional: bool,
}

/// A NACKed response.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) touched: Touched,
    /// Names that were sent again.
    pub(super) cleared: BTreeSet<usize>,
    /// One of the names changed, and the response with all of them is split.
    pub(super) released: bool,
}

impl Batch {
    pub(super) fn contains(&self, number: usize) -> bool {
        self.touched.contains_key(&number) && !self.cleared.contains(&number)
    }

    pub(super) fn members(&self) -> impl Iterator<Item = usize> + '_ {
        let members = self.touched.keys().copied();
        members.filter(|number| !self.cleared.contains(number))
    }
}

#[derive(Debug, Default)]
pub(super) struct TypeState {
    pub(super) subscription: Subscription,
    pub(super) newest: Option<u64>,
    pub(super) states: BTreeMap<usize, ClientState>,
    /// The newest response with each name.
    pub(super) last_response: BTreeMap<usize, u64>,
    /// Names that were removed without a report, with the generation of that publication. If a later publication has
    /// them, they have returned.
    pub(super) silently_removed: BTreeMap<usize, u64>,
    /// Names that may be sent without a change.
    pub(super) allowed: BTreeSet<usize>,
    pub(super) all_allowed: bool,
    /// The newest response before the client requested all names.
    pub(super) before_request: Option<u64>,
    /// The first request has no response yet. Changes since the last stream are part of it.
    pub(super) begins: bool,
    pub(super) required: BTreeMap<usize, Required>,
    /// A response is required, even if it is empty.
    pub(super) response_required: bool,
    /// The client has requested everything again and has no response yet, and it had resources or a version.
    pub(super) had_resources: bool,
    /// All resources of the client, according to the version in its request.
    pub(super) claimed: Option<Vec<(usize, Content)>>,
    pub(super) in_flight: VecDeque<Sent>,
    pub(super) batches: VecDeque<Batch>,
    pub(super) last_changed: Option<(u64, Duration)>,
    /// That change only removed resources.
    pub(super) last_removed: bool,
    /// A response that the client had not read when the next one was sent. Until the client reads it, later changes
    /// have a shorter delay.
    pub(super) unread: Option<u64>,
    /// The newest change only removed resources, and the one before did not.
    pub(super) removed: bool,
    /// The newest response with resources that refer to others.
    pub(super) newest_references: u64,
    /// Endpoints of clusters that were sent before the endpoints were requested, with the nonces of these clusters.
    pub(super) children: Vec<(usize, u64)>,
    pub(super) unacked: Unacked,
    pub(super) suspects: Suspects,
    /// How often the client was newly sent the cluster to which all resources of this type refer.
    pub(super) new_clusters: usize,
    /// How often each name was sent for no other reason than a new cluster.
    pub(super) repairs: BTreeMap<usize, usize>,
}

impl TypeState {
    pub(super) fn new(unacked: Unacked) -> Self {
        Self {
            unacked,
            ..Self::default()
        }
    }

    pub(super) fn unacked(&self) -> Unacked {
        if self.newest.is_none() {
            return self.unacked.clone();
        }
        let unanswered = self.in_flight.iter().filter(|sent| !sent.acked);
        let unanswered = unanswered.flat_map(|sent| sent.touched.keys().copied());
        let mut unacked = self.unacked.clone();
        unacked.names.extend(unanswered);
        for batch in &self.batches {
            unacked.names.extend(batch.members());
            unacked.more.extend(batch.touched.keys());
        }
        unacked.names.extend(self.suspects.nacked());
        let answered = self.batches.is_empty() && self.suspects.is_empty();
        let newest = self.in_flight.back().filter(|sent| answered && !sent.acked);
        unacked.version = newest.map(|sent| sent.version.clone());
        let is_newest = |number: &usize| !self.is_suspect(*number) && !self.suspects.has(*number);
        let states = self.states.iter().filter(|(number, _)| is_newest(number));
        let newest = states.filter_map(|(number, state)| match state {
            ClientState::Has(content) => Some((*number, *content)),
            _ => None,
        });
        unacked.newest = newest.collect();
        unacked
    }

    pub(super) fn is_suspect(&self, number: usize) -> bool {
        let mut suspects = self.suspects.nacked();
        self.batches.iter().any(|batch| batch.contains(number)) || suspects.any(|n| n == number)
    }

    /// Records the NACK of a response with `all` names. Those in `rest` are in no later response. A name that the
    /// client has unsubscribed is not a suspect when it is subscribed again.
    pub(super) fn isolate(&mut self, rest: &Touched, all: usize) {
        self.suspects.nack(rest, all);
        let subscription = &self.subscription;
        self.suspects
            .retain(|number, _| subscription.covers_name(number));
    }

    /// Forgets suspects that the subscription does not cover any more. Under a wildcard, removed names would have no limit.
    pub(super) fn forget_uncovered_suspects(&mut self, at: usize, contents: &Contents) {
        let subscription = &self.subscription;
        self.suspects
            .retain(|number, is_due| match contents.get(&(at, number)) {
                Some(content) if subscription.covers(at, number, *content) => true,
                _ => subscription.names.contains(&number) || (is_due && subscription.wildcard),
            });
    }

    /// A later response may have replaced the invalid resource of a NACKed one, so the client needs the rest again (C-197).
    pub(super) fn require_rest(&mut self, rest: &Touched) {
        for number in rest.keys() {
            if self.subscription.covers_name(*number) {
                self.allowed.insert(*number);
                self.required.entry(*number).or_insert(Required::Resent);
            }
        }
    }

    pub(super) fn reject(&mut self, touched: Touched, max: usize) {
        if !touched.is_empty() {
            let cleared = BTreeSet::new();
            self.batches.push_back(Batch {
                touched,
                cleared,
                released: false,
            });
        }
        while self.batches.len() > max {
            self.batches.pop_front();
        }
    }

    /// Records that names were sent again.
    pub(super) fn clear(&mut self, touched: &Touched) {
        for batch in &mut self.batches {
            let members = touched.keys().filter(|n| batch.touched.contains_key(*n));
            batch.cleared.extend(members);
        }
        self.batches
            .retain(|batch| batch.cleared.len() < batch.touched.len());
    }

    /// Drops the oldest response, which the session assumes to be ACKed. This is correct only if there are too many.
    pub(super) fn assume(&mut self, nonce: u64, max: usize) -> Result<(), String> {
        self.suspects.ack(|sent| sent == nonce);
        let oldest = self.in_flight.pop_front();
        let too_many = self.in_flight.len() >= max;
        self.drop_acked();
        match oldest {
            Some(oldest) if oldest.nonce == nonce && too_many => Ok(()),
            _ => Err(format!("{nonce} is assumed to be ACKed too early")),
        }
    }

    /// Drops ACKed responses, except those after a response without an answer.
    pub(super) fn drop_acked(&mut self) {
        while self.in_flight.front().is_some_and(|sent| sent.acked) {
            self.in_flight.pop_front();
        }
    }

    /// Whether the client reports that it has all of `contents`.
    pub(super) fn claims_all(&self, at: usize, contents: &Contents) -> bool {
        let all = || of_type(contents, at);
        let claimed = self.claimed.as_ref();
        claimed.is_some_and(|claimed| all().eq(claimed.iter().copied()))
    }

    /// Whether a name of this publication was removed before.
    pub(super) fn has_returned(&self, number: &usize, generation: u64) -> bool {
        let removed_in = self.silently_removed.get(number);
        removed_in.is_some_and(|removed_in| *removed_in < generation)
    }

    /// Drops the state of names that are not subscribed any more.
    pub(super) fn prune(&mut self, at: usize) {
        let subscription = &self.subscription;
        self.states.retain(|number, state| match state {
            ClientState::Has(content) => subscription.covers(at, *number, *content),
            _ => subscription.covers_name(*number),
        });
        self.suspects
            .retain(|number, _| subscription.covers_name(number));
        let states = &self.states;
        self.silently_removed
            .retain(|number, _| states.contains_key(number));
    }

    /// Whether a response may contain a name although it did not change.
    pub(super) fn allows(&self, number: usize, content: Option<Content>) -> bool {
        let is_missing = self.required.get(&number) == Some(&Required::Initial);
        // A client may have kept a resource whose removal it NACKed (C-198), or that was only reported as missing.
        let is_kept = self.suspects.has(number) || self.silently_removed.contains_key(&number);
        self.all_allowed
            || self.allowed.contains(&number)
            || self.suspects.is_due(number)
            || (content.is_none() && (is_missing || is_kept))
    }

    /// A NACKed resource may be sent again once for each arrival of its cluster (C-196).
    pub(super) fn may_repair(&self, number: usize) -> bool {
        let repairs = self.repairs.get(&number).copied().unwrap_or(0);
        self.suspects.has(number) && repairs < self.new_clusters
    }

    /// Allows all names in the next response.
    pub(super) fn allow_all(&mut self) {
        self.all_allowed = true;
        self.before_request = self.newest;
    }

    /// Records that suspects must be sent after the other resources if the client requested everything since it was sent
    /// them.
    pub(super) fn require_suspects(&mut self, at: usize, contents: &Contents) {
        if !self.all_allowed {
            return;
        }
        let requested = self.last_response.iter();
        let requested = requested.filter(|(_, nonce)| Some(**nonce) <= self.before_request);
        requested.for_each(|(number, _)| self.suspects.set_due(at, *number, contents));
    }

    /// Records that the response must contain all these names, whatever the client has.
    pub(super) fn answer_all(&mut self, names: impl Iterator<Item = usize>) {
        self.allow_all();
        self.required
            .extend(names.map(|number| (number, Required::Requested)));
    }
}
