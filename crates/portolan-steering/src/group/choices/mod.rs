//! Chooses the snapshot of each stream.
//!
//! | state of the replica | a new node gets | a node that has resources gets |
//! |---|---|---|
//! | the model is from the disk | the stored variant, unless its translation is due | nothing; after a rollback, its configuration |
//! | only endpoints and secrets have passed the gates | its variant | endpoints, secrets and runtime layers |
//! | the decisions are being read | nothing | nothing |
//! | the decisions cannot be read | the model | endpoints, secrets and runtime layers |
//! | it lacks a configuration or a secret | as much as possible; in a rollout, its target | the same |
//! | the model has not passed a rollout | its variant | the configuration that it [arrived with](self::arrivals), until a rollout reaches it |
//! | otherwise | its variant | its variant |
//!
//! The rows follow one rule: a running node may have something newer than this replica knows of, and is better off with that. A new
//! node has nothing to lose.

pub(super) mod arrivals;
mod catch_up;
pub(super) mod left_out;
pub(super) mod recognition;
pub(super) mod waking;

use std::time::Duration;

use portolan_core::Snapshot;

use self::arrivals::Arrivals;
use self::left_out::variant_for_stream;
use super::quarantine::second_try;
use super::state::variants::Variant;
use super::state::{GroupState, Origin};
use super::stream::Kept;
use crate::configuration::ConfigId;

/// Nodes have had the time to get an older rollback, and may have newer endpoints than the disk.
const RECENT_ROLLBACK: Duration = Duration::from_mins(1);

pub(crate) enum SnapshotChoice {
    /// Only the answers to this choice count for rollouts and searches.
    Whole(Variant),
    /// The client may have newer resources of the types that it has not requested yet, so it only gets the requested ones.
    Provisional(Snapshot),
    /// The client keeps its resources of some types. As a canary, it counts as one that has not answered.
    Partial(Snapshot),
}

impl SnapshotChoice {
    pub(crate) fn snapshot(&self) -> &Snapshot {
        match self {
            Self::Whole(variant) => &variant.snapshot,
            Self::Provisional(snapshot) | Self::Partial(snapshot) => snapshot,
        }
    }
}

/// The choice for a stream, which is a probe during a search. `None` if the stream must wait.
pub(crate) fn choose_snapshot(
    state: &mut GroupState,
    arrivals: &mut Arrivals,
    id: u64,
) -> Option<SnapshotChoice> {
    let choice = choose_without_probe(state, arrivals, id)?;
    if let SnapshotChoice::Whole(assigned) = &choice
        && let Some(probing) = &mut state.streams.get_mut(id)?.probing
        && let Some(probe) = probing.variant(assigned, &state.archive, &state.settings)
    {
        return Some(SnapshotChoice::Whole(probe));
    }
    Some(choice)
}

/// The variant that the decisions assign to a stream, if the stream gets all of it.
pub(crate) fn assigned_variant(
    state: &mut GroupState,
    arrivals: &mut Arrivals,
    id: u64,
) -> Option<Variant> {
    match choose_without_probe(state, arrivals, id)? {
        SnapshotChoice::Whole(variant) => Some(variant),
        SnapshotChoice::Provisional(_) | SnapshotChoice::Partial(_) => None,
    }
}

fn choose_without_probe(
    state: &mut GroupState,
    arrivals: &mut Arrivals,
    id: u64,
) -> Option<SnapshotChoice> {
    let stream = state.streams.get(id)?;
    let is_resumed = stream.is_resumed;
    if let Some(rolled_back) = second_try::config_to_search(state, stream)
        && let Some(variant) = harmless_variant(state, id, rolled_back)
    {
        return Some(SnapshotChoice::Whole(variant));
    }
    if !state.is_live() {
        return choose_from_disk(state, arrivals, id);
    }

    // The gates have denied each model since the restart. The node may have a newer configuration from another replica, which only a
    // command or a rollback may take from it.
    let is_overruled = state.is_commanded || state.decisions().rollback().is_some();
    if state.has_stored_config && is_resumed && !is_overruled {
        return without_config(state);
    }
    let knows_decisions = state.knows_decisions();
    // The model may be rolled back, so it waits for the first attempt to read the decisions.
    if !knows_decisions && state.store_error.is_none() {
        return None;
    }
    match choose_variant(state, arrivals, id) {
        Some(variant) if knows_decisions => Some(SnapshotChoice::Whole(variant)),
        // The store fails. A model that may be rolled back is still better than no configuration.
        Some(variant) if !is_resumed => Some(SnapshotChoice::Provisional(variant.snapshot)),
        _ => without_config(state),
    }
}

/// The choice before the first model of this process.
fn choose_from_disk(
    state: &mut GroupState,
    arrivals: &mut Arrivals,
    id: u64,
) -> Option<SnapshotChoice> {
    let stream = state.streams.get(id)?;
    let is_resumed = stream.is_resumed;
    if !state.is_commanded {
        // The translation may show that the group no longer exists.
        if state.origin == Origin::DiskUntilTranslated && stream.chosen.is_none() {
            return None;
        }
        // The disk can have any age, so a running node only gets a rollback that it may have missed.
        if is_resumed && !was_rolled_back_around_start(state) {
            return None;
        }
    }
    let variant = choose_variant(state, arrivals, id)?;
    if !is_resumed {
        return Some(SnapshotChoice::Provisional(variant.snapshot));
    }
    let model = &state.archive.model()?.snapshot;
    let snapshot = variant.without_stored_endpoints(model, &state.settings);
    Some(SnapshotChoice::Partial(snapshot))
}

/// Whether a rollback began shortly before the start of this process, or later.
fn was_rolled_back_around_start(state: &GroupState) -> bool {
    let decisions = state.decisions();
    if !state.knows_decisions() || decisions.rollback().is_none() {
        return false;
    }
    let started = state.settings.clock.time_at(Duration::ZERO);
    let is_recent = |since| started.duration_since(since).unwrap_or_default() < RECENT_ROLLBACK;
    decisions.since().is_some_and(is_recent)
}

/// Only endpoints, secrets and runtime layers.
fn without_config(state: &mut GroupState) -> Option<SnapshotChoice> {
    // The node most likely has the served configuration, although this replica cannot send it.
    if let Some(served) = state.served()
        && let Some(variant) = state.default_variant(served)
        && !variant.waiting_trust.is_empty()
    {
        return Some(SnapshotChoice::Partial(
            variant.without_configuration(&state.settings),
        ));
    }
    let snapshot = state.variants.unsteered_types(&state.archive)?;
    Some(SnapshotChoice::Partial(snapshot))
}

/// `None` if the node must keep its configuration.
fn choose_variant(state: &mut GroupState, arrivals: &mut Arrivals, id: u64) -> Option<Variant> {
    let Kept::Config(config) = arrivals.config_for(state, id)? else {
        return None;
    };
    if state.streams.get(id)?.has_resources {
        choose_for_running_node(state, id, config)
    } else {
        choose_for_new_node(state, id, config)
    }
}

fn choose_for_running_node(state: &mut GroupState, id: u64, config: ConfigId) -> Option<Variant> {
    if let Some(variant) = harmless_variant(state, id, config) {
        return Some(variant);
    }
    // A canary whose target this replica lacks, and an additional canary, stay with their configuration.
    let loaded = state.streams.get(id)?.loaded_config()?;
    let decisions = state.decisions();
    if decisions.rollout().is_none() || decisions.denied.contains(&loaded) {
        return None;
    }
    harmless_variant(state, id, loaded)
}

fn choose_for_new_node(state: &mut GroupState, id: u64, config: ConfigId) -> Option<Variant> {
    let served = state.served()?;
    let variant =
        variant_for_stream(state, id, config).or_else(|| variant_for_stream(state, id, served));
    let is_complete = variant
        .as_ref()
        .is_some_and(|variant| variant.missing_secret.is_none());
    // A node that has waited since a rollback also waits for its step, because the next model can have the same mistake.
    let has_waited = served == ConfigId::UNKNOWN && !state.decisions().denied.is_empty();
    if is_complete || has_waited {
        return variant;
    }
    // A new node is better off as an additional canary than without a listener.
    if let Some(target) = state.rollout_target()
        && let Some(of_canaries) = variant_for_stream(state, id, target)
    {
        return Some(of_canaries);
    }
    variant
}

/// The variant of a configuration, unless it would break a running node because this replica lacks a secret.
fn harmless_variant(state: &mut GroupState, id: u64, config: ConfigId) -> Option<Variant> {
    variant_for_stream(state, id, config)?.for_running_node()
}
