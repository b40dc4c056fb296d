//! Finds the configuration that a reconnecting client has.
//!
//! The history has `v1` and `v2`, which differ only in their routes. The claim for clusters fits both, so the client counts as having
//! the served one. Its claim for routes arrives next, and fits only `v1`. The client has got no response for routes before this
//! claim, and the clusters are equal, so the first guess has changed nothing.

use portolan_core::{ResourceSet, Snapshot, TypeUrl};

use super::claims::Claim;
use super::state::Group;
use crate::archive::Archive;
use crate::config::{ConfigId, set_of};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recognized {
    Config(ConfigId),
    /// The client has a label that identifies no content, or types from several configurations, as after a NACK.
    Ambiguous,
    /// The client has content that this replica never had.
    Unknown,
}

/// A configuration that the client may have.
struct Candidate {
    id: ConfigId,
    snapshot: Snapshot,
    /// Whether each claim so far fits.
    fits: bool,
    /// The number of types of which the client has exactly the set. A delta client can also have a part of a larger one.
    equal_types: usize,
}

impl Group {
    /// `None` if the stream has ended.
    pub(super) fn recognize(&mut self, id: u64) -> Option<Recognized> {
        let mut candidates = self.candidates(id)?;
        let mut is_ambiguous = false;
        for (url, claim) in self.streams.get(&id)?.claims.iter() {
            let labelled = sets_with_label(claim, url, &self.archive);
            let by_label;
            let claim = match &labelled[..] {
                [] => claim,
                [set] => {
                    by_label = Claim::Set(set.clone());
                    &by_label
                }
                _ => {
                    is_ambiguous = true;
                    continue;
                }
            };
            // A set from a store can lack resources with secrets, and then contradicts no claim.
            let fits = |set: &ResourceSet| {
                set.has_pending() || claim.is_all_of(set) || claim.is_part_of(set)
            };
            let mut sets = candidates
                .iter()
                .map(|candidate| set_of(&candidate.snapshot, url));
            if sets.any(|set| fits(&set)) {
                for candidate in &mut candidates {
                    let set = set_of(&candidate.snapshot, url);
                    candidate.fits &= fits(&set);
                    candidate.equal_types += usize::from(claim.is_all_of(&set));
                }
            } else if self.archive.sets(url).iter().any(fits) {
                // A transition or a probe of this replica has sent the set, so the other types decide.
            } else if matches!(claim, Claim::Version(_)) && self.has_labels(url) {
                is_ambiguous = true;
            } else {
                return Some(Recognized::Unknown);
            }
        }
        // The first one wins among equals.
        let fitting = candidates.iter().rev().filter(|candidate| candidate.fits);
        match fitting.max_by_key(|candidate| candidate.equal_types) {
            Some(candidate) if !is_ambiguous => Some(Recognized::Config(candidate.id)),
            _ => Some(Recognized::Ambiguous),
        }
    }

    /// The served configuration, and then the others from the newest to the oldest, as this stream would get them.
    fn candidates(&mut self, id: u64) -> Option<Vec<Candidate>> {
        let decisions = self.decisions();
        let has_quarantine = decisions.quarantine.fallbacks().next().is_some();
        let mut configs = vec![self.served()?];
        configs.extend(self.archive.history.iter().rev().map(|config| config.id));
        if let Some(rollout) = decisions.rollout() {
            configs.extend(rollout.overtaken());
        }
        configs.extend(decisions.base());
        let mut candidates = Vec::<Candidate>::new();
        for config in configs {
            if candidates.iter().any(|known| known.id == config) {
                continue;
            }
            let snapshot = if has_quarantine {
                let variant = self.variant_for_stream(id, config);
                variant.map(|variant| variant.snapshot)
            } else {
                self.archive.filled(config)
            };
            if let Some(snapshot) = snapshot {
                candidates.push(Candidate {
                    id: config,
                    snapshot,
                    fits: true,
                    equal_types: 0,
                });
            }
        }
        Some(candidates)
    }

    fn has_labels(&self, url: &TypeUrl) -> bool {
        let mut configs = self.archive.configs();
        configs.any(|config| config.snapshot.label(url).is_some())
    }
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
