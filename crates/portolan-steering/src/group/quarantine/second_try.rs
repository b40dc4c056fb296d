//! Connects rollouts with the quarantine.
//!
//! Two labelled canaries NACK `v2`, so the group is rolled back. The two canaries keep `v2` for a search, and vote against one of its
//! pieces. They are fewer than the quorum, but they sufficed to stop the change, so they also suffice to quarantine the piece. After
//! 5 s, the rollout of `v2` is repeated without it.
//!
//! No search starts during a rollout, because the ACK of a probe would pass the step for nodes that get the whole change.

use std::time::Duration;

use crate::configuration::ConfigId;
use crate::decisions::{DecisionChange, Nacked};
use crate::group::state::GroupState;
use crate::group::stream::Stream;
use crate::quarantine::{QuarantineChange, Suspect, Vote};

/// The least time of the rollback. The searches on all replicas can end meanwhile, so that one repetition suffices.
const PAUSE: Duration = Duration::from_secs(5);

/// The rolled-back configuration, if this stream keeps it for a search.
pub(crate) fn config_to_search(state: &GroupState, stream: &Stream) -> Option<ConfigId> {
    let to = nacked_rollout(state)?.rollout.to;
    let loaded = stream.loaded.as_ref()?;
    if loaded.origin != to {
        return None;
    }
    let may_start = stream.searched != Some(loaded.content) && stream.nacks(to);
    if stream.probing.is_some() || may_start {
        return Some(to);
    }
    None
}

/// Rolls the canaries back that got no place for a search, and uses the results of the others.
pub(crate) fn advance(state: &mut GroupState) {
    let Some(nacked) = nacked_rollout(state) else {
        return;
    };
    let to = nacked.rollout.to;
    for stream in state.streams.iter_mut() {
        if stream.probing.is_none()
            && let Some(loaded) = &stream.loaded
            && loaded.origin == to
        {
            stream.searched = Some(loaded.content);
        }
    }
    // Only a failure is certain without the newest decisions.
    if state.is_isolated() || state.has_pending_decisions() {
        return;
    }
    // A quorum from the votes below causes a repetition in a later pass.
    let suspects = state.decisions().quarantine.0.clone();
    let mut votes = Vec::new();
    for suspect in &suspects {
        votes.extend(vote_with_lower_quorum(state, suspect));
    }
    for vote in votes {
        state.decide_on_quarantine(QuarantineChange::Vote(Box::new(vote)));
    }

    let Some(&Nacked { began, .. }) = state.decisions().nacked() else {
        return;
    };
    let is_searching = state.streams.iter().any(|stream| stream.probing.is_some());
    let has_paused = rollback_age(state).is_some_and(|age| age >= PAUSE);
    if is_searching || !has_paused || !state.can_judge_alone() {
        return;
    }
    for suspect in &suspects {
        // An older quarantine did not prevent the NACKs, so each quarantine causes at most one repetition.
        if suspect.since > began && changes_config_for_voters(state, suspect, to) {
            let replica = state.settings.replica;
            state.decide(DecisionChange::Repeat { began, replica });
            return;
        }
    }
}

/// Whether the rollout may be repeated without a further event. The driver keeps running passes meanwhile, so it must outlast `PAUSE`.
pub(crate) fn may_repeat_soon(state: &GroupState) -> bool {
    nacked_rollout(state).is_some() && rollback_age(state).is_some_and(|age| age < 2 * PAUSE)
}

/// Repeats a vote with a lower quorum, if the voters of a suspect are as many as stopped the change.
fn vote_with_lower_quorum(state: &GroupState, suspect: &Suspect) -> Option<Vote> {
    let suffices = match state.decisions().nacked()?.voters {
        Some(voters) => suspect.voters.len() >= voters,
        // The group had no judge of its own that counted them.
        None => have_all_labelled_voted(state, suspect),
    };
    if !suffices || !suspect.awaits_quorum() {
        return None;
    }
    // Only the replica of the first voter has the replacement.
    let fallback = suspect.proposed?;
    state.archive.config(fallback)?;
    let finding = &suspect.finding;
    let model = &state.archive.model()?.snapshot;
    if finding.piece.version(model) != Some(finding.version) {
        return None;
    }
    let (voter, client) = suspect.voters.first_key_value()?;
    Some(Vote {
        finding: finding.clone(),
        voter: voter.clone(),
        client: client.clone(),
        error: suspect.error.clone(),
        tied_to: suspect.tied_to.clone(),
        fallback,
        quorum: suspect.voters.len(),
    })
}

/// `false` if the group has no labelled node.
fn have_all_labelled_voted(state: &GroupState, suspect: &Suspect) -> bool {
    let mut has_labelled = false;
    for stream in state.streams.iter() {
        if stream.chosen_in.is_some() {
            if !suspect.voters.contains_key(&stream.voter) {
                return false;
            }
            has_labelled = true;
        }
    }
    has_labelled
}

/// Whether some voter would get less than the whole configuration. Otherwise a repetition would fail again.
fn changes_config_for_voters(state: &mut GroupState, suspect: &Suspect, config: ConfigId) -> bool {
    suspect.voters.values().any(|client| {
        let variant = state.variant_for_client(config, client);
        variant.is_some_and(|variant| variant.content != variant.origin)
    })
}

/// The rollout of the model, if NACKs have rolled it back and the quarantine is on.
fn nacked_rollout(state: &GroupState) -> Option<&Nacked> {
    let nacked = state.decisions().nacked()?;
    let can_search = state.settings.quarantines && state.is_up_to_date();
    if can_search && state.model_id() == Some(nacked.rollout.to) {
        return Some(nacked);
    }
    None
}

fn rollback_age(state: &GroupState) -> Option<Duration> {
    let since = state.decisions().since()?;
    let now = state.settings.clock.time();
    Some(now.duration_since(since).unwrap_or_default())
}
