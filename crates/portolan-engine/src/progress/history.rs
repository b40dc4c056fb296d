//! Applies each turn to the progress of one origin. A type is *open* while the delivery record lists it as unanswered. A *substitute* is a
//! snapshot that steering serves in place of the group's latest one, the *model*.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use portolan_core::internal::{
    Checkpoint, ClientProgress, Delays, DeliveryRecord, Origin, Substitute, SubstituteTurn,
    TypeNack, TypeProgress, ViewKey, WaitingHosts,
};
use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE, SECRET, VIRTUAL_HOST};
use portolan_core::{Generation, Name, Resource, Snapshot, TypeUrl};

use super::nacks::{update_nacked, update_rejected};
use super::sent_turns::{SentTurn, SentTurns};
use super::turn::{EndedTurn, Step};
use crate::client::{Client, Reopened, TypeState};

/// The client chooses the names. The part of a further secret waits for the answer to its cluster.
const MAX_REQUESTED_SECRETS: usize = 256;

/// If a name matches more resources than this, its request reopens their whole type.
const MAX_MATCHES: usize = 256;

/// While a NACK lasts, a client ACKs no whole snapshot, and each edit can add a substitute.
const MAX_SUBSTITUTES: usize = 8;

#[derive(Debug)]
pub(super) struct History {
    /// The sinks keep the last value, so each turn changes a copy.
    pub(super) progress: Arc<ClientProgress>,
    /// For each of `progress.types`.
    sent: Vec<SentTurns>,
    turns: u64,
}

impl History {
    /// The history of a client that has ACKed all of this publication, or has not settled yet.
    pub(super) fn after(view: ViewKey, settled: Option<Generation>) -> Self {
        let progress = ClientProgress {
            view,
            model_turn: settled.map(|generation| Checkpoint {
                turn: 0,
                generation,
            }),
            ..ClientProgress::default()
        };
        Self {
            progress: Arc::new(progress),
            sent: Vec::new(),
            turns: 0,
        }
    }

    /// Call this before the first [`apply`](Self::apply), which reopens the types that the client has requested since.
    pub(super) fn add_first_send(&mut self, client: &Client, turn: SentTurn) {
        for state in &client.types {
            self.add_type(state.url());
        }
        for sent in &mut self.sent {
            sent.push(turn);
        }
    }

    pub(super) fn apply(
        &mut self,
        turn: &EndedTurn<'_>,
        origin: &Origin,
        record: &DeliveryRecord,
    ) -> Arc<ClientProgress> {
        self.add_types(turn, record);
        self.turns += 1;
        let checkpoint = Checkpoint {
            turn: self.turns,
            generation: origin.generation,
        };
        let step = Step {
            turn,
            record,
            origin,
            checkpoint,
        };
        let progress = Arc::make_mut(&mut self.progress);
        // A stream that skips from publication 4 to 7 cannot tell which of 5, 6 and 7 made a change.
        let first_unseen = progress.loaded().map(Generation::next).unwrap_or_default();
        let new_delays_since = first_unseen.min(origin.generation);

        let mut has_setback = step.lacks_model();
        for (of_type, sent) in progress.types.iter_mut().zip(&mut self.sent) {
            let state = turn.client.state(&of_type.url);
            of_type.is_foreign = origin.is_foreign(&of_type.url);
            of_type.has_acked = state.is_some_and(|state| state.activity.has_acked);
            let has_new_nack = state.is_some_and(|state| state.activity.new_nack().is_some());
            if !of_type.is_foreign {
                progress.has_own_nack |= has_new_nack;
                // This comes first, because a new NACK needs the last turn that the client answered before it.
                has_setback |= update_nacked(of_type, &step) || has_new_nack;
            }
            update_type(of_type, sent, state, &step, new_delays_since);
        }
        progress.setbacks += u64::from(has_setback);
        if step.lacks_model() {
            note_substitute(progress, &step);
        } else {
            note_model(progress, &step);
        }
        Arc::clone(&self.progress)
    }

    fn add_types(&mut self, turn: &EndedTurn<'_>, record: &DeliveryRecord) {
        let requested = turn.client.types.iter().map(TypeState::url);
        let delayed = record.delayed_updates.iter().map(|(url, _)| url);
        for url in requested.chain(turn.expected).chain(delayed) {
            self.add_type(url);
        }
        turn.published
            .all_changed_sets(turn.permitted, |url, _, _| {
                self.add_type(url);
                true
            });
    }

    fn add_type(&mut self, url: &TypeUrl) {
        if self.progress.of_type(url).is_some() {
            return;
        }
        let progress = Arc::make_mut(&mut self.progress);
        let new = TypeProgress::new(url.clone(), progress.model_turn);
        progress.types.push(new);
        self.sent.push(SentTurns::default());
    }
}

/// `state` is `None` if the client has not requested the type. The order of the phases keeps an ACK from counting for unsent work:
///
/// 1. Ended delays, replaced NACKs and subscriptions lower `open_since`, also in `sent`, so that older responses do not complete them.
/// 2. This turn joins `sent`. It is not reopened, because it covers that work if it has sent everything. A new NACK is then looked up.
/// 3. The answered turns leave `sent` and raise `open_since`. `advance` derives `answered` and `behind` from those that are complete.
/// 4. New requests lower `answered` and `behind`. This comes last, because `advance` would raise them by answers to older responses.
fn update_type(
    progress: &mut TypeProgress,
    sent: &mut SentTurns,
    state: Option<&TypeState>,
    step: &Step<'_>,
    new_delays_since: Generation,
) {
    let has_replaced_nack = !progress.is_foreign && update_rejected(progress, step);
    if step.lacks_model() {
        // The responses were not built from their publications, so their answers complete none.
        sent.clear();
        progress.open_since = Generation::default();
        progress.delays = None;
        update_last_nack(progress, sent, state, step);
        return;
    }

    let mut reopened_since = update_delays(progress, sent, step, new_delays_since);
    // A resource of any earlier publication can have caused a subscription, or can be in a NACKed response.
    let has_work_of_any_age = has_replaced_nack
        || step.turn.expected.contains(&progress.url)
        || state.is_some_and(|state| state.activity.reopened != Reopened::No);
    if has_work_of_any_age {
        reopened_since = Some(Generation::default());
    }
    if let Some(since) = reopened_since {
        progress.open_since = progress.open_since.min(since);
        sent.reopen(since);
    }

    let is_open = step.is_open(&progress.url);
    if is_open && let Some(state) = state {
        note_responses(sent, state, step);
    }
    if progress.delays.is_some() {
        sent.note_delays(step.generation());
    }
    update_last_nack(progress, sent, state, step);

    let oldest = state.and_then(|state| state.in_flight.oldest_awaited());
    let mut completed = sent.take_answered(oldest, &mut progress.open_since);
    if progress.rejects_existing() {
        completed.clear();
    }
    if !is_open {
        sent.clear();
        progress.open_since = step.generation().next();
    }
    advance(progress, &completed, step);
    reopen_requested(progress, step);
}

fn note_responses(sent: &mut SentTurns, state: &TypeState, step: &Step<'_>) {
    let Some(newest) = state.in_flight.newest() else {
        return;
    };
    let before = step.turn.nonce_at_load;
    if newest > before {
        sent.push(SentTurn::new(step.generation(), before, newest));
    }
    if step.turn.has_sent_all(state) {
        sent.complete(newest, step.checkpoint);
    }
}

/// Must run while `sent` still has the answered turns.
fn update_last_nack(
    progress: &mut TypeProgress,
    sent: &SentTurns,
    state: Option<&TypeState>,
    step: &Step<'_>,
) {
    let Some(activity) = state.map(|state| &state.activity) else {
        return;
    };
    if let Some(nack) = activity.new_nack() {
        let turn = sent.find(nack.nonce);
        progress.last_nack = Some(TypeNack {
            message: Arc::clone(&nack.message),
            sent_in: turn.map_or(step.origin.generation, |turn| turn.generation),
            is_decisive: turn.is_some_and(|turn| !turn.has_delays),
        });
    }
    if let Some(known) = &mut progress.last_nack {
        let nack = activity.last_nack.as_ref();
        let is_last_answer = nack.is_some_and(|nack| nack.is_last_answer);
        known.is_decisive &= is_last_answer && step.is_open(&progress.url) && !step.lacks_model();
    }
}

fn note_substitute(progress: &mut ClientProgress, step: &Step<'_>) {
    let is_acked = step.turn.has_acked_all(step.origin);
    let newest = SubstituteTurn {
        turn: step.checkpoint.turn,
        snapshot: step.turn.permitted.clone(),
    };
    // After its ACK of everything, the client has exactly this snapshot, whatever it got before.
    let Some(substitute) = progress.substitute.as_mut().filter(|_| !is_acked) else {
        progress.substitute = Some(Substitute {
            turns: Vec::from([newest]),
            is_current: true,
            is_acked,
        });
        return;
    };
    substitute.is_current = true;
    // While responses are in flight, the last ACKed snapshot still counts.
    substitute.is_acked &= step.turn.nacked.is_none();
    let turns = &mut substitute.turns;
    // Endpoints follow the model during a rollback, so their changes take nothing from a client, and must not fill the list. The first
    // snapshot stays as it is, because `is_acked` describes it.
    let is_first = turns.len() == 1;
    turns.pop_if(|last| {
        if is_first {
            return last.snapshot.same_content(&newest.snapshot);
        }
        last.snapshot
            .all_changed_sets(&newest.snapshot, |url, one, other| {
                *url == ENDPOINT || one.same_content(other)
            })
    });
    if turns.len() == MAX_SUBSTITUTES {
        // The forgotten snapshot can have lacked any resource, so its successor must excuse none.
        turns.remove(1);
        turns[1].snapshot = Snapshot::empty();
    }
    turns.push(newest);
}

fn note_model(progress: &mut ClientProgress, step: &Step<'_>) {
    progress.model_turn = Some(step.checkpoint);
    progress.is_answered = step.record.is_answered;
    progress.is_stalled = step.record.missing_resource.is_some();

    if step.is_open(&CLUSTER) {
        for (url, name) in step.turn.requested_names() {
            if *url == SECRET && progress.requested_secrets.len() < MAX_REQUESTED_SECRETS {
                progress.requested_secrets.insert(name.clone());
            }
        }
    } else {
        progress.requested_secrets.clear();
    }

    // The settlement would end the history, but a delayed removal can postpone it for minutes.
    let has_nacked = progress.has_nacked();
    if step.turn.has_acked_all(step.origin) && !has_nacked {
        progress.has_own_nack = false;
    }
    let has_waiting_hosts = progress.types.iter().any(|of| !of.waiting_hosts.is_empty());
    if progress.is_complete() && !has_nacked && !has_waiting_hosts {
        progress.substitute = None;
    } else if let Some(substitute) = &mut progress.substitute {
        substitute.is_current = false;
        substitute.is_acked = false;
    }
}

/// Tags new delays with `new_since`. Returns the oldest tag of the delays that have ended.
fn update_delays(
    progress: &mut TypeProgress,
    sent: &mut SentTurns,
    step: &Step<'_>,
    new_since: Generation,
) -> Option<Generation> {
    let published = step.turn.published.set(&progress.url)?;
    let permitted = step.turn.permitted.set(&progress.url)?;
    // A gateway can have thousands of delayed removals, so an unchanged list must cost nothing.
    let is_unchanged = |delays: &Arc<Delays>| {
        delays.published.same_content(published) && delays.permitted.same_content(permitted)
    };
    if progress.delays.as_ref().is_some_and(is_unchanged) {
        return None;
    }

    let earlier = progress.delays.take();
    let mut since = BTreeMap::new();
    if published.id() != permitted.id() {
        for name in published.diff_from(permitted).names() {
            let known = earlier.as_ref().and_then(|delays| delays.since.get(name));
            if known.is_none() {
                sent.note_new_delay();
            }
            since.insert(name.clone(), known.copied().unwrap_or(new_since));
        }
    }
    let earlier = earlier.iter().flat_map(|delays| &delays.since);
    let ended = earlier.filter(|(name, _)| !since.contains_key(*name));
    let oldest_ended = ended.map(|(_, since)| *since).min();
    if !since.is_empty() {
        progress.delays = Some(Arc::new(Delays {
            since,
            published: published.clone(),
            permitted: permitted.clone(),
        }));
    }
    oldest_ended
}

/// Advances a type to this turn or, if it is open, to the newest of the `completed` turns. Its delayed resources stay behind.
fn advance(progress: &mut TypeProgress, completed: &[Checkpoint], step: &Step<'_>) {
    let record = step.record;
    let url = &progress.url;
    let is_open = step.is_open(url);
    let acked = completed.last().copied();
    let mut answered = Some(step.checkpoint);
    let mut behind = BTreeMap::new();
    if is_open {
        answered = progress.answered.max(acked);
        // A resource that was delayed or newly requested is in an unanswered response, so it stays behind the rest of its type.
        for name in progress.behind.keys() {
            let mut last = progress.answered_resource(name);
            // The other hosts of a mix first go out in the response after the whole delay has become a mix. No delay ends then, so
            // nothing reopens `sent`, and `acked` can be an older response. These hosts stay behind while the type is open and mixed.
            if !record.is_mixed(url, name) {
                last = last.max(acked);
            }
            if last < answered {
                behind.insert(name.clone(), last);
            }
        }
    }
    for (of, name) in &record.delayed_updates {
        if of != url || record.is_mixed(url, name) {
            continue;
        }
        // On a busy listener, the next delay begins before the client has answered the previous version.
        let since = progress.delays.as_ref().and_then(|all| all.since.get(name));
        let is_before_delay = |turn: &&Checkpoint| Some(&turn.generation) < since;
        let acked = completed.iter().rfind(is_before_delay).copied();
        behind.insert(name.clone(), progress.answered_resource(name).max(acked));
    }

    if *url == ROUTE {
        // A host whose wait has ended stays behind until the client has answered its route configuration.
        let mut waiting = progress.waiting_hosts.clone();
        waiting.retain(|name, _| is_open || behind.contains_key(name));
        for host in &record.waiting_hosts {
            let last = progress.answered_piece(&host.route_configuration, Some(&host.name));
            let entry = waiting.entry(host.route_configuration.clone());
            let hosts: &mut WaitingHosts = entry.or_default();
            hosts.insert(host.name.clone(), last);
        }
        progress.waiting_hosts = waiting;
    }
    progress.is_open = is_open;
    progress.answered = answered;
    progress.behind = behind;
}

/// Reopens the resources that the client has just requested. It has answered no version of them, whatever it has answered of their
/// type.
fn reopen_requested(progress: &mut TypeProgress, step: &Step<'_>) {
    // Each new stream has answered nothing, and needs no entry for each of its names.
    if !progress.is_open || progress.answered.is_none() {
        return;
    }
    let published = step.turn.published.set(&progress.url);
    for (url, name) in step.turn.requested_names() {
        if *url == progress.url && name.as_str() == "*" {
            progress.answered = None;
        }
        let Some(set) = published else {
            continue;
        };
        if *url == progress.url {
            reopen(progress, set.identified_by(name));
        } else if *url == ROUTE && progress.url == VIRTUAL_HOST && step.is_open(&ROUTE) {
            // Envoy has ACKed and ignored the hosts that arrived before their route configuration, so the session re-sends them.
            reopen(progress, set.starting_with(&format!("{name}/")));
        }
    }
}

fn reopen<'a>(progress: &mut TypeProgress, resources: impl Iterator<Item = &'a Resource>) {
    for (count, resource) in resources.enumerate() {
        if count == MAX_MATCHES || progress.answered.is_none() {
            progress.answered = None;
            return;
        }
        progress.behind.insert(Name::clone(resource.name()), None);
    }
}
