//! Connects rollouts with the quarantine. NACKs roll the whole change back, except on a few canaries, which first search for its
//! invalid parts. When these parts are quarantined, the rollout is repeated without them.

use std::time::Duration;

use super::canaries::outcome;
use super::state::Group;
use super::stream::Stream;
use crate::config::ConfigId;
use crate::decisions::DecisionChange;
use crate::quarantine::{QuarantineChange, Suspect, Vote};
use crate::rollout::Outcome;

/// The least time of the rollback. The searches on all replicas can end meanwhile, so that one repetition suffices.
const PAUSE: Duration = Duration::from_secs(5);

impl Group {
    /// The rolled-back configuration, if this stream keeps it for a search.
    pub(super) fn search_target(&self, id: u64) -> Option<ConfigId> {
        let (stream, to) = (self.streams.get(&id)?, self.nacked_model()?);
        let loaded = stream.loaded.as_ref().filter(|it| it.origin == to)?;
        let may_start = stream.searched != Some(loaded.content)
            && matches!(outcome(stream, to), Outcome::Nacked(_));
        (stream.probing.is_some() || may_start).then_some(to)
    }

    /// Rolls the canaries back that got no place for a search, and uses the results of the others.
    pub(super) fn try_again(&mut self) -> Option<()> {
        let to = self.nacked_model()?;
        for stream in self.streams.values_mut().filter(|it| it.probing.is_none()) {
            if let Some(loaded) = stream.loaded.as_ref().filter(|it| it.origin == to) {
                stream.searched = Some(loaded.content);
            }
        }
        let is_isolated = self.store_error.is_some() && self.settings.is_shared;
        if is_isolated || !self.archive.ledger.pending().is_empty() {
            return None;
        }
        let suspects = self.decisions().quarantine.0.clone();
        let votes = Vec::from_iter(suspects.iter().filter_map(|it| self.deciding_vote(it)));
        for vote in votes {
            self.decide(DecisionChange::Quarantine(QuarantineChange::Vote(
                Box::new(vote),
            )));
        }
        let began = self.decisions().nacked()?.began;
        let is_searching = self.streams.values().any(|it| it.probing.is_some());
        if is_searching || self.rollback_age()? < PAUSE || !self.can_judge() {
            return None;
        }
        // An older quarantine did not prevent the NACKs, so each quarantine causes at most one repetition.
        let newer = suspects.iter().filter(|it| it.since > began);
        newer.flat_map(|it| it.voters.values()).find(|client| {
            let variant = self.variant_of(to, client);
            variant.is_some_and(|it| it.content != it.origin)
        })?;
        let replica = self.settings.replica;
        self.decide(DecisionChange::Repeat { began, replica });
        Some(())
    }

    /// Whether the rollout may be repeated without further news.
    pub(super) fn is_pausing(&self) -> bool {
        self.nacked_model().is_some() && self.rollback_age().is_some_and(|age| age < 2 * PAUSE)
    }

    /// Repeats a vote with a lower quorum: the canaries that sufficed to stop the change also suffice to quarantine its parts.
    fn deciding_vote(&self, suspect: &Suspect) -> Option<Vote> {
        let mut labelled = self
            .streams
            .values()
            .filter(|it| it.chosen_in.is_some())
            .peekable();
        let has_voted = |it: &Stream| suspect.voters.contains_key(&it.voter);
        let suffices = match self.decisions().nacked()?.voters {
            Some(voters) => suspect.voters.len() >= voters,
            None => labelled.peek().is_some() && labelled.all(has_voted),
        };
        let fallback = suspect
            .proposed
            .filter(|_| suffices && suspect.awaits_quorum())?;
        self.archive.config(fallback)?;
        let (part, model) = (&suspect.finding.part, &self.archive.model()?.snapshot);
        let (voter, client) = suspect.voters.first_key_value()?;
        (part.version(model) == Some(suspect.finding.version)).then(|| Vote {
            finding: suspect.finding.clone(),
            voter: voter.clone(),
            client: client.clone(),
            error: suspect.error.clone(),
            tied_to: suspect.tied_to.clone(),
            fallback,
            quorum: suspect.voters.len(),
        })
    }

    /// The model, if NACKs have rolled it back and the quarantine is on.
    fn nacked_model(&self) -> Option<ConfigId> {
        let to = self.decisions().nacked()?.rollout.to;
        let can_search = self.settings.quarantines && self.is_live() && self.knows_decisions();
        (can_search && self.archive.model()?.id == to).then_some(to)
    }

    fn rollback_age(&self) -> Option<Duration> {
        let age = self
            .settings
            .clock
            .time()
            .duration_since(self.decisions().since()?);
        Some(age.unwrap_or_default())
    }
}
