//! Re-sends NACKed resources once, when a change of another resource may have removed the cause of their NACK.
//!
//! A change normally carries the other resources of its NACKed [batch](super::NackedBatches). It cannot do so in these cases:
//!
//! | the client NACKs | because of | the server re-sends |
//! |---|---|---|
//! | the clusters `a` and `b`, without naming one | `b`, whose next version is already in flight | `a`, when the NACK arrives |
//! | the listener `l` | its secret, whose NACKed content Envoy keeps | `l`, when the client ACKs another version of the secret |
//! | the listener `l`, or a route configuration | a cluster that it does not have | `l`, when the client accepts the cluster |
//! | the discovered host `b` | the host `a`, which has its domain | `b`, after a change that takes the domain from `a` |
//!
//! Each repair needs a new cluster, the change of a NACKed resource, or a freed domain. The NACK of a repair therefore causes no
//! further one, and neither does the edit of a cluster or the rotation of a valid secret.
//!
//! A secret or cluster can arrive on another stream of the node. The driver then passes the [`Arrival`] on.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use portolan_core::internal::nack_text::NackText;
use portolan_core::internal::protobuf;
use portolan_core::well_known::{CLUSTER, VIRTUAL_HOST};
use portolan_core::{Name, Reference, References, Resource, ResourceSet, Selection, Snapshot};

use super::corrections::{Arrival, Correction};
use super::suspects::UNCHANGED;
use super::{Client, ReplyReason, ResponseNames, TypeState};
use crate::{ErrorDetail, Nonce};

/// Envoy's errors for a domain that two hosts have (`RouteMatcher::RouteMatcher`).
const DUPLICATE_DOMAIN: &str = "Duplicate entry of domain ";
const DUPLICATE_WILDCARD: &str = "Only a single wildcard domain is permitted";

/// The field `domains` of a virtual host.
const DOMAINS: u32 = 2;

impl Client {
    /// Passes the resources that arrive with an answer to the other types. Must run before the answer changes the state of its type.
    pub(crate) fn note_arrivals(&mut self, at: usize, nonce: Nonce, error: Option<&ErrorDetail>) {
        let state = &mut self.types[at];
        if *state.url() == CLUSTER {
            let names = self.take_accepted_clusters(at, nonce, error);
            // A cluster can be unknown to the client until its answer, whenever it was sent.
            self.announce(Arrival::new(&CLUSTER, names), self.read_progress.newest());
        } else if let (Some(false_acks), None) = (&mut state.nacked.false_acks, error) {
            let names = false_acks.take_corrected(nonce, state.delivered.base());
            if !names.is_empty() {
                let names = vec![ResponseNames::Names(names.into_iter().collect())];
                let arrival = Arrival::new(state.url(), names);
                self.announce(arrival, nonce);
            }
        }
    }

    /// Whether the client's ACK of the permitted version of a resource, which is unsent or in flight, can be an [`Arrival`].
    pub(crate) fn will_arrive(&self, reference: &Reference, permitted: &Snapshot) -> bool {
        let name = reference.name();
        let resource = permitted.lookup(reference.target(), name).present();
        let (Some(state), Some(resource)) = (self.state(reference.target()), resource) else {
            return false;
        };
        let subscription = &state.subscription;
        if !subscription.covers(resource) {
            return false;
        }
        let is_on_its_way = !state.delivered.holds(resource, subscription)
            || state.in_flight.awaits_name(name, None);
        if let Some(false_acks) = &state.nacked.false_acks {
            return is_on_its_way && false_acks.is_correction(resource);
        }
        // Only the first version of a cluster that the client accepts is an arrival.
        let unaccepted = &self.unaccepted_clusters;
        let is_new = unaccepted.contains(name) || !state.delivered.holds_name(name, subscription);
        *state.url() == CLUSTER && is_new && (is_on_its_way || unaccepted.has_unsent_parts)
    }

    /// Notes the new and changed resources of a response from `set`. Must run before they count as delivered.
    pub(crate) fn prepare_repairs(
        &mut self,
        at: usize,
        set: &ResourceSet,
        fresh: &Selection,
        has_all_changes: bool,
    ) {
        let state = &mut self.types[at];
        if *state.url() == CLUSTER {
            self.unaccepted_clusters.note_response(state, fresh);
        } else if *state.url() == VIRTUAL_HOST && has_all_changes && !state.nacked.is_empty() {
            state.repair_rivals(set);
        }
    }

    /// For the first request for clusters. The client may have accepted those whose answers were lost with its previous stream.
    pub(crate) fn note_lost_cluster_answers(&mut self) {
        let mut previous = self.unacked.iter();
        let Some(unacked) = previous.find(|unacked| *unacked.type_url() == CLUSTER) else {
            return;
        };
        let names = ResponseNames::Names(unacked.unanswered().cloned().collect());
        let arrival = Arrival::new(&CLUSTER, vec![names]);
        self.announce(arrival, self.read_progress.newest());
    }

    fn take_accepted_clusters(
        &mut self,
        at: usize,
        nonce: Nonce,
        error: Option<&ErrorDetail>,
    ) -> Vec<ResponseNames> {
        let state = &self.types[at];
        let unaccepted = &mut self.unaccepted_clusters;
        let response = state.in_flight.back_from(nonce).next();
        let Some(sent) = response.and_then(|response| response.resources()) else {
            return Vec::new();
        };
        if unaccepted.is_empty() {
            return Vec::new();
        }
        let Some(error) = error else {
            // Most ACKs answer the only response, and need no look at each name.
            let is_only_response = state.in_flight.resources().nth(1).is_none();
            if is_only_response && state.nacked.is_empty() && !unaccepted.has_unsent_parts {
                return unaccepted.take_all();
            }
            return unaccepted.take_if(|name| sent.get(name).is_some());
        };
        // Only a complete list of the rejected clusters proves that the client has accepted the others.
        let message = String::from_utf8_lossy(error.original());
        let text = NackText::read(&message);
        unaccepted
            .take_if(|name| text.is_complete() && sent.get(name).is_some() && !text.lists(name))
    }

    /// Passes an arrival to this stream's types, and keeps it for the node's other streams.
    fn announce(&mut self, arrival: Option<Arrival>, nonce: Nonce) {
        if let Some(arrival) = arrival {
            self.add_correction(&arrival, nonce);
            self.last_arrival = Some(arrival);
        }
    }

    /// Notes an arrival for each type that has NACKed a response up to `nonce`, or still can.
    pub(crate) fn add_correction(&mut self, arrival: &Arrival, nonce: Nonce) {
        for user in &mut self.types {
            let skips_repeats = user.nacked.false_acks.is_some();
            let has_acked_all = user.nacked.is_empty() && user.in_flight.is_settled();
            if skips_repeats || has_acked_all || user.url() == arrival.type_url() {
                continue;
            }
            let corrections = user.nacked.corrections.get_or_insert_default();
            let arrival = arrival.clone();
            corrections.push_back(Correction { arrival, nonce });
            if corrections.len() > user.in_flight.max_responses() {
                corrections.pop_front();
            }
            self.needs_turn = true;
        }
    }
}

impl TypeState {
    /// Whether the client's answer to this type can be an [`Arrival`].
    pub(crate) fn has_arrivals(&self) -> bool {
        *self.url() == CLUSTER || self.nacked.false_acks.is_some()
    }

    pub(crate) fn repair<'a>(&mut self, names: impl IntoIterator<Item = &'a Name>) {
        for name in names {
            self.replies.add(name.clone(), ReplyReason::Repair);
        }
    }

    /// The number of resources that the next response repairs.
    pub(crate) fn count_repairs(&self) -> usize {
        if self.nacked.is_empty() {
            return 0;
        }
        let reasons = self.replies.names().values();
        reasons
            .filter(|reason| **reason == ReplyReason::Repair)
            .count()
    }

    /// Whether a resource has arrived, and the repair of its users is not due yet.
    pub(crate) fn has_correction(&self, reference: &Reference) -> bool {
        let mut corrections = self.nacked.corrections.iter().flat_map(|all| all.iter());
        corrections.any(|correction| correction.arrival.concerns(reference))
    }

    /// Repairs the NACKed resources of `set` that use an arrived one.
    pub(crate) fn repair_users(&mut self, set: &ResourceSet, references: &dyn References) {
        while let Some(correction) = self.take_due_correction() {
            let mut users = self.nacked.names();
            users.retain(|name| {
                set.get(name).is_some_and(|resource| {
                    let mut used = resource.facts(references).references().iter();
                    used.any(|reference| correction.arrival.concerns(reference))
                })
            });
            // The other resources of their responses count as NACKed too, until the client ACKs them.
            let neighbours = self.nacked.batches.batches_of(users.iter());
            self.repair(users.iter().chain(&neighbours));
        }
    }

    /// Re-sends the discovered hosts that the client NACKed for a domain which the change to `set` takes from another host. They
    /// follow the change. Must run before `set` counts as delivered.
    fn repair_rivals(&mut self, set: &ResourceSet) {
        let Some(before) = self.delivered.base() else {
            return;
        };
        let changes = set.diff_from(before);
        let mut rivals = self.nacked.names();
        rivals.retain(|rival| {
            let (_, message) = self.nacked.causes.of(rival);
            let Some(domain) = message.as_deref().and_then(duplicate_domain) else {
                return false;
            };
            let gives_up_domain = |name: &Name| {
                name != rival
                    && has_domain(before.get(name), domain)
                    && !has_domain(set.get(name), domain)
            };
            changes.names().any(gives_up_domain)
        });
        let rivals = rivals.into_iter().collect();
        self.nacked.suspects.queue_again(rivals, UNCHANGED);
    }

    /// A correction is due when the client has answered all earlier responses. Envoy withholds its NACK of clusters while one warms.
    fn take_due_correction(&mut self) -> Option<Correction> {
        let corrections = self.nacked.corrections.as_mut()?;
        let oldest = corrections.front()?.nonce;
        let awaited = self.in_flight.oldest_awaited();
        if awaited.is_some_and(|awaited| awaited <= oldest) {
            return None;
        }
        let due = corrections.pop_front();
        if corrections.is_empty() {
            // The queue would be a large part of an idle stream's memory.
            self.nacked.corrections = None;
        }
        due
    }
}

/// The domain because of which Envoy has NACKed a host.
fn duplicate_domain(message: &str) -> Option<&str> {
    if message.contains(DUPLICATE_WILDCARD) {
        return Some("*");
    }
    let (_, rest) = message.split_once(DUPLICATE_DOMAIN)?;
    rest.split(' ').next()
}

fn has_domain(host: Option<&Resource>, domain: &str) -> bool {
    let body = host.map(Resource::body).unwrap_or_default();
    let mut domains = protobuf::repeated(&body, DOMAINS);
    domains.any(|own| own.eq_ignore_ascii_case(domain.as_bytes()))
}
