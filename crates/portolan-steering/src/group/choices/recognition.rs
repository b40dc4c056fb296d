//! Finds the configuration that a reconnecting client has.
//!
//! The history has `v1` and `v2`, which differ only in their routes. The claim for clusters fits both, so the client counts as having
//! the served one. Its claim for routes arrives next, and fits only `v1`. The client has got no response for routes before this
//! claim, and the clusters are equal, so the first guess has changed nothing.

use portolan_core::well_known::LISTENER;
use portolan_core::{ResourceSet, Snapshot, TypeUrl};

use super::left_out::variant_for_stream;
use crate::archive::Archive;
use crate::configuration::{ConfigId, set_of};
use crate::group::state::GroupState;
use crate::group::stream::claims::Claim;

/// `Arrivals` lets the node keep a `Config`. For the other results, a node that no rollout has reached usually gets no configuration at
/// all, unless the model is untried. A wrong `Config` is the worse error, because the node gets the rest of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recognized {
    Config(ConfigId),
    /// The client has a label that identifies no content, or types from several configurations, as after a NACK.
    Ambiguous,
    /// The client has content that this replica never had.
    Unknown,
}

/// A configuration that the client may have.
struct CandidateConfig {
    id: ConfigId,
    snapshot: Snapshot,
    /// Whether each claim so far fits.
    fits: bool,
    /// The number of types of which the client has exactly the set, and not only a subset (delta). The highest number wins.
    equal_types: usize,
}

/// `None` if the stream has ended.
pub(crate) fn recognize(state: &mut GroupState, id: u64) -> Option<Recognized> {
    let mut candidates = candidates(state, id)?;
    let archive = &state.archive;
    let mut is_ambiguous = false;
    let mut is_guess = false;
    for (url, claim) in state.streams.get(id)?.claims.iter() {
        let by_label;
        let claim = match &sets_with_label(claim, url, archive)[..] {
            [] => claim,
            [set] => {
                by_label = Claim::Set(set.clone());
                &by_label
            }
            // The publisher has used the label for different contents.
            _ => {
                is_ambiguous = true;
                continue;
            }
        };
        let fits_candidate = candidates
            .iter()
            .any(|candidate| fits(claim, &set_of(&candidate.snapshot, url)));
        if fits_candidate {
            for candidate in &mut candidates {
                let set = set_of(&candidate.snapshot, url);
                candidate.fits &= fits(claim, &set) || has_only_leftovers(claim, url, &set);
                candidate.equal_types += usize::from(claim.is_all_of(&set));
            }
        } else if archive.sets(url).any(|sent| fits(claim, sent)) {
            // A transition or a probe of this replica has sent the set, so the other types decide.
            is_guess = true;
        } else if matches!(claim, Claim::Version(_)) && has_labels(archive, url) {
            // An unknown label can belong to a known content.
            is_ambiguous = true;
        } else {
            return Some(Recognized::Unknown);
        }
    }
    // `max_by_key` returns the last one among equals, which is the first candidate after `rev`.
    let fitting = candidates.iter().rev().filter(|candidate| candidate.fits);
    let Some(best) = fitting.max_by_key(|candidate| candidate.equal_types) else {
        return Some(Recognized::Ambiguous);
    };
    // The client gets the rest of the recognised configuration, so a guess must not choose one that is still being tested.
    let may_be_untested = state.rollout_target().is_some() && state.served() != Some(best.id);
    if is_ambiguous || (is_guess && may_be_untested) {
        return Some(Recognized::Ambiguous);
    }
    Some(Recognized::Config(best.id))
}

fn fits(claim: &Claim, set: &ResourceSet) -> bool {
    // A set from a store can lack resources with secrets, and then contradicts no claim.
    set.has_pending() || claim.is_all_of(set) || claim.is_subset_of(set)
}

/// Whether the client has all of the set, and further resources. The routes and clusters of a removed listener stay while it drains.
fn has_only_leftovers(claim: &Claim, url: &TypeUrl, set: &ResourceSet) -> bool {
    let Claim::Set(claimed) = claim else {
        return false;
    };
    *url != LISTENER && set.diff_from(claimed).upserts().is_empty()
}

/// The served configuration, and then the others from the newest to the oldest, as this stream would get them. The list ends with
/// the first exact match, because no later configuration can fit better, and after a restart it would have to be decoded.
fn candidates(state: &mut GroupState, id: u64) -> Option<Vec<CandidateConfig>> {
    let decisions = state.decisions();
    let mut configs = vec![state.served()?];
    configs.extend(state.archive.history.iter().rev().map(|config| config.id));
    if let Some(rollout) = decisions.rollout() {
        configs.extend(rollout.overtaken());
    }
    configs.extend(decisions.base());

    let has_quarantine = state.has_quarantine();
    let mut candidates = Vec::<CandidateConfig>::new();
    for config in configs {
        if candidates.iter().any(|known| known.id == config) {
            continue;
        }
        let snapshot = if has_quarantine {
            variant_for_stream(state, id, config).map(|variant| variant.snapshot)
        } else {
            state.archive.filled(config)
        };
        let Some(snapshot) = snapshot else {
            continue;
        };
        let is_exact_match = state.streams.get(id)?.claims.iter().all(|(url, claim)| {
            matches!(claim, Claim::Set(_)) && claim.is_all_of(&set_of(&snapshot, url))
        });
        candidates.push(CandidateConfig {
            id: config,
            snapshot,
            fits: true,
            equal_types: 0,
        });
        if is_exact_match {
            break;
        }
    }
    Some(candidates)
}

fn has_labels(archive: &Archive, url: &TypeUrl) -> bool {
    let mut configs = archive.configs();
    configs.any(|config| config.snapshot.label(url).is_some())
}

/// The distinct sets of a type that were published with the label that a SotW client claims.
fn sets_with_label(claim: &Claim, url: &TypeUrl, archive: &Archive) -> Vec<ResourceSet> {
    let mut sets = Vec::<ResourceSet>::new();
    let Claim::Version(claimed) = claim else {
        return sets;
    };
    for config in archive.configs() {
        let Some(last_label) = config.snapshot.label(url) else {
            continue;
        };
        let has_label = last_label.as_str() == claimed || config.label.as_ref() == Some(claimed);
        let set = set_of(&config.snapshot, url);
        if has_label && !sets.iter().any(|known| known.same_content(&set)) {
            sets.push(set);
        }
    }
    sets
}
