//! Ends a quarantine when the models of all replicas are corrected.
//!
//! No replica knows the others, so none can wait for them. A replica whose model lacks an invalid part *retires* the suspect. A
//! replica that still has the part finds the suspect among the retired ones, and *restores* it before any stream loads again. The
//! last replica that gets the correction therefore ends the quarantine. An operator's release leaves nothing to restore.

use super::state::Group;
use crate::config::ConfigId;
use crate::decisions::{DecisionChange, Decisions};
use crate::quarantine::{Finding, QuarantineChange, Suspect, Units};

impl Group {
    /// Retires the suspects whose unit neither the model nor the served configuration has.
    pub(super) fn retire_changed_parts(&mut self) {
        let corrected = std::mem::take(&mut self.corrected);
        let has_other_replicas = self.settings.is_shared && !self.archive.ledger.is_local();
        for Suspect {
            finding, fallback, ..
        } in self.decisions().quarantine.0.clone()
        {
            // The replica that restored a suspect may have stopped. If the part then returns, its old replacement must not.
            if corrected.contains(&finding) || !self.is_in_use(&finding, fallback) {
                self.decide(match has_other_replicas {
                    true => DecisionChange::Retire(finding),
                    false => DecisionChange::Quarantine(QuarantineChange::Release(finding)),
                });
            }
        }
    }

    /// The quarantined suspects that another replica has retired in `stored`, although this one still withholds them.
    pub(super) fn retired_too_early(&self, stored: Option<&Decisions>) -> Vec<Suspect> {
        // The decisions from the disk can have any age, so only a suspect that this process has read counts.
        let Some(stored) = stored.filter(|_| self.revision.is_some()) else {
            return Vec::new();
        };
        let is_needed = |suspect: &&Suspect| {
            stored.retired.contains(&suspect.finding)
                && suspect
                    .fallback
                    .is_some_and(|id| self.archive.config(id).is_some())
                && self.is_in_use(&suspect.finding, suspect.fallback)
        };
        let suspects = self.decisions().quarantine.0.iter();
        suspects.filter(is_needed).cloned().collect()
    }

    /// Finds the suspects that only remain for other replicas. They are no holds of this one.
    pub(super) fn note_corrected(&mut self) {
        let suspects = self.decisions().quarantine.0.iter();
        self.corrected = suspects
            .filter(|it| it.is_restored && !self.is_in_use(&it.finding, it.fallback))
            .map(|it| it.finding.clone())
            .collect();
    }

    /// Whether the quarantine of a finding applies to the model or to the served configuration.
    fn is_in_use(&self, finding: &Finding, fallback: Option<ConfigId>) -> bool {
        let Some(model) = self.archive.model() else {
            return false;
        };
        let fallback = fallback.and_then(|id| self.archive.filled(id));
        let part = &finding.part;
        for id in [Some(model.id), self.served()].into_iter().flatten() {
            let Some(config) = self.archive.filled(id) else {
                continue;
            };
            if part.version(&config) != Some(finding.version) {
                continue;
            }
            // Without the replacement, this replica cannot show that the quarantine has become useless.
            let Some(fallback) = &fallback else {
                return true;
            };
            let units = Units::new(&config, fallback, &*self.settings.references);
            let is_unit_of_votes = match finding.unit.zip(units.fingerprint(part)) {
                Some((voted, unit)) => voted == unit,
                None => true,
            };
            if is_unit_of_votes && !units.reaches_empty_backend(part, &model.snapshot) {
                return true;
            }
        }
        false
    }
}
