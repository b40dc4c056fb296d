//! Runs a [search](Probe) on the streams that NACK.
//!
//! A client has ACKed `v1`, and NACKs the routes of `v2`, in which the virtual hosts `a` and `b` have changed. `v1` is its *fallback*.
//!
//! | probe | answer | result |
//! |---|---|---|
//! | the old `a` and `b` | ACK | the client does not NACK regardless of the change |
//! | the new `a` and `b` | NACK | one of them is invalid |
//! | the new `a`, the old `b` | ACK | `a` is valid |
//! | the new `a` and `b` | NACK | `b` is invalid |
//!
//! After the ACK of a last probe without `b`, the client [votes](super::votes) against `b`, and proposes the `b` of its fallback.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::well_known::LISTENER;
use portolan_core::{Snapshot, TypeUrl};

use super::probing::{Fallback, Probing, with_acks};
use super::votes;
use crate::archive::Archive;
use crate::configuration::{STEERED, set_of};
use crate::group::choices::arrivals::Arrivals;
use crate::group::choices::assigned_variant;
use crate::group::state::GroupState;
use crate::group::state::variants::Variant;
use crate::group::stream::Stream;
use crate::group::stream::answer::Answer;
use crate::quarantine::{Probe, SearchState, StoredPiece};
use crate::settings::Settings;

/// How long a vote waits for the other nodes, from the start of its search. Their ACKs limit the quarantine to some client versions.
const OTHER_ANSWERS: Duration = Duration::from_secs(2);

enum Progress {
    AwaitsAnswer,
    Found { began: Duration },
}

/// Continues and starts searches. Returns the voters that are still searching.
pub(crate) fn advance_all(
    state: &mut GroupState,
    arrivals: &mut Arrivals,
    now: Duration,
) -> BTreeSet<String> {
    let mut searching = BTreeSet::new();
    let ids = state.streams.open_ids();
    for &id in &ids {
        if continue_search(state, arrivals, id, now) {
            searching.insert(state.streams[id].voter.clone());
        } else {
            state.streams[id].probing = None;
        }
    }
    // During a rollout, NACKs first cause a rollback, see `second_try.rs`.
    if state.decisions().rollout().is_some() {
        return searching;
    }
    for id in ids {
        // Each probe is encoded for one stream, so at most twice the quorum search at a time.
        let has_room = searching.len() / 2 < state.settings.quorum;
        if !has_room || searching.contains(&state.streams[id].voter) {
            continue;
        }
        if start_search(state, arrivals, id, now) && continue_search(state, arrivals, id, now) {
            searching.insert(state.streams[id].voter.clone());
        }
    }
    searching
}

/// Returns whether the stream has started a search.
fn start_search(state: &mut GroupState, arrivals: &mut Arrivals, id: u64, now: Duration) -> bool {
    // The stream of a polling client ends after one response.
    if state.streams[id].is_poll || !state.streams[id].is_nacking() {
        return false;
    }
    let Some(assigned) = assigned_variant(state, arrivals, id) else {
        return false;
    };
    let stream = &state.streams[id];
    if stream.searched == Some(assigned.content) {
        return false;
    }
    let Some(answer) = stream.answer_to(&assigned) else {
        return false;
    };
    // The NACK of a delayed type concerns an intermediate set of a transition.
    let mut nacked = answer.nacked.iter();
    let Some(url) = nacked.find(|url| STEERED.contains(url) && !answer.delayed.contains(url))
    else {
        return false;
    };
    if !stream.types.contains_key(url) {
        return false;
    }
    let probing = plan_search(state, stream, &assigned, answer, url, now);
    let stream = &mut state.streams[id];
    // This also applies if no search is possible, so that later passes do not plan it again.
    stream.searched = Some(assigned.content);
    let Some(probing) = probing else {
        if uses_unknown_resources(stream) {
            stream.unsearchable_since.get_or_insert(now);
        }
        return false;
    };
    stream.probing = Some(Box::new(probing));
    true
}

/// The streams that NACK, and that cannot search because they have reconnected with resources that this replica does not know.
pub(in crate::group) fn unsearchable(state: &GroupState) -> Vec<&Stream> {
    let mut streams = Vec::new();
    if !state.settings.quarantines {
        return streams;
    }
    for stream in state.streams.open() {
        let has_tried = stream.unsearchable_since.is_some();
        if has_tried && stream.is_nacking() && uses_unknown_resources(stream) {
            streams.push(stream);
        }
    }
    streams
}

/// Whether the client has a type from an earlier stream, and has not ACKed a configuration with that type on this one.
fn uses_unknown_resources(stream: &Stream) -> bool {
    let Some(acked) = stream.acks.last() else {
        return stream.is_resumed;
    };
    let mut claims = stream.claims.iter();
    claims.any(|(url, _)| !acked.subscriptions.has_type(url))
}

/// A search among the changed pieces of the type `url`. `None` without a safe fallback, or without such pieces.
fn plan_search(
    state: &GroupState,
    stream: &Stream,
    assigned: &Variant,
    answer: &Answer,
    url: &TypeUrl,
    now: Duration,
) -> Option<Probing> {
    let fallback = fallback(state, stream, assigned, url)?;
    let acked = with_acks(&fallback.snapshot, url, answer, &stream.subscriptions);
    let changed = changed_pieces(stream, url, &assigned.snapshot, &acked);
    if changed.is_empty() {
        return None;
    }
    // A search covers one type. The probes leave out the likely causes of the other NACKs.
    let mut postponed = Vec::new();
    for other in &answer.nacked {
        if other != url && STEERED.contains(other) {
            postponed.extend(likely_invalid(stream, other, &assigned.snapshot, &acked));
        }
    }
    let error = stream.types.get(url)?;
    let suspects = &state.decisions().quarantine.0;
    let is_likely = |piece: &StoredPiece| {
        piece.is_named_in(error) || suspects.iter().any(|known| known.finding.piece == *piece)
    };
    let probe = Probe::new(url.clone(), acked, changed, is_likely, postponed, now);
    Some(Probing::new(probe, fallback, assigned.clone()))
}

/// The origin of the pieces that replace withheld ones: the configuration that this client ACKed, or nothing for a new client.
/// The configurations of other nodes and of the history may lack a protection that the nodes have had for long.
fn fallback(
    state: &GroupState,
    stream: &Stream,
    nacked: &Variant,
    url: &TypeUrl,
) -> Option<Fallback> {
    // If a store left resources out, a fallback cannot distinguish a resource that the client lacks from one that this replica lacks.
    let config = state.archive.filled(nacked.origin)?;
    if state.settings.types.id(&config) != nacked.origin {
        return None;
    }
    // The client may still have pieces of a rolled-back configuration. As replacements, those pieces would reach all nodes.
    if stream.has_rolled_back_pieces {
        return None;
    }
    if let Some(acked) = stream.acks.last() {
        // A reconnected client ACKs its clusters before it requests its listeners. That ACK proves nothing about them.
        if uses_unknown_resources(stream) {
            return None;
        }
        // The client may have resources of a type that the ACKed snapshot did not have.
        let lacks_type = STEERED
            .iter()
            .any(|url| nacked.snapshot.set(url).is_some() && acked.snapshot.set(url).is_none());
        if lacks_type {
            return None;
        }
        return Some(Fallback {
            snapshot: acked.snapshot.clone(),
            received: Arc::clone(&acked.subscriptions),
        });
    }
    // Leaving a piece out would delete a valid version that the client uses.
    if stream.may_use_unknown() {
        return None;
    }
    // If an equal client ACKs the same pieces, the cause is local.
    for other in state.streams.iter() {
        let is_alike = other.client == stream.client && other.subscriptions.has_type(url);
        let acks_type = other
            .answer_to(nacked)
            .is_some_and(|answer| !answer.nacked.contains(url));
        // The old process of a hot restart ACKs listeners without loading them.
        let may_be_old_process = *url == LISTENER && other.node == stream.node;
        if is_alike && acks_type && !may_be_old_process {
            let pieces = changed_pieces(stream, url, &nacked.snapshot, &Snapshot::empty());
            let mut pieces = pieces.iter();
            if pieces.all(|piece| other.subscribes_to(piece, &nacked.snapshot)) {
                return None;
            }
        }
    }
    Some(Fallback {
        snapshot: Snapshot::empty(),
        received: Arc::default(),
    })
}

/// Returns whether the stream is still searching. After `false`, `advance_all` drops a remaining search, and no further vote follows.
fn continue_search(
    state: &mut GroupState,
    arrivals: &mut Arrivals,
    id: u64,
    now: Duration,
) -> bool {
    let Some(probing) = &mut state.streams[id].probing else {
        return false;
    };
    probing.probe.time_passed(now);
    let Some(assigned) = assigned_variant(state, arrivals, id) else {
        return false;
    };
    let stream = &mut state.streams[id];
    let began = match use_answers(stream, &assigned, &state.archive, &state.settings) {
        Some(Progress::Found { began }) => began,
        Some(Progress::AwaitsAnswer) => return true,
        None => return false,
    };
    let may_wait = now.saturating_sub(began) < OTHER_ANSWERS;
    let mut others = state.streams.steered();
    if may_wait && others.any(|other| other.answer.is_none() && other.searched.is_none()) {
        return true;
    }
    drop(others);
    if let Some(probing) = state.streams[id].probing.take() {
        votes::cast(state, id, &probing, assigned.origin);
    }
    false
}

/// Passes the answer of the stream to its search. `None` if the search has failed.
fn use_answers(
    stream: &mut Stream,
    assigned: &Variant,
    archive: &Archive,
    settings: &Settings,
) -> Option<Progress> {
    // Two probes in a row can have the same content, and therefore the same answer.
    loop {
        let probing = stream.probing.as_mut()?;
        let sent = probing.variant(assigned, archive, settings)?;
        if probing.probe.state() == SearchState::Found {
            let began = probing.probe.began;
            return Some(Progress::Found { began });
        }
        let url = probing.probe.url.clone();
        let answer = match stream.answer_to(&sent) {
            Some(answer) if !answer.delayed.contains(&url) => answer,
            _ => return Some(Progress::AwaitsAnswer),
        };
        let mut error = None;
        if answer.nacked.contains(&url) {
            // The NACK may concern a withheld resource whose removal is delayed.
            let to_come = set_of(&sent.snapshot, &url).diff_from(&set_of(&answer.permitted, &url));
            let mut removals = to_come.removals().iter();
            if removals.any(|name| assigned.snapshot.lookup(&url, name).present().is_some()) {
                return Some(Progress::AwaitsAnswer);
            }
            error = Some(stream.error(&url));
        }
        let answer = answer.clone();
        let probing = stream.probing.as_mut()?;
        probing.answered(&answer, error.as_deref(), &stream.subscriptions);
    }
}

/// The changed pieces of a type to which a client subscribes.
fn changed_pieces(
    stream: &Stream,
    url: &TypeUrl,
    nacked: &Snapshot,
    fallback: &Snapshot,
) -> Vec<StoredPiece> {
    let mut changed = StoredPiece::changed(&set_of(nacked, url), &set_of(fallback, url));
    changed.retain(|piece| stream.subscribes_to(piece, nacked));
    changed
}

/// The changed pieces of a type that the last NACK names, or else all changed pieces.
fn likely_invalid(
    stream: &Stream,
    url: &TypeUrl,
    nacked: &Snapshot,
    fallback: &Snapshot,
) -> Vec<StoredPiece> {
    let changed = changed_pieces(stream, url, nacked, fallback).into_iter();
    let error = stream.types.get(url).map_or("", String::as_str);
    let (named, others): (Vec<_>, Vec<_>) = changed.partition(|piece| piece.is_named_in(error));
    if named.is_empty() { others } else { named }
}
