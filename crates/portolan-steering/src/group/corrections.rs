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

    fn is_in_use(&self, finding: &Finding, fallback: Option<ConfigId>) -> bool {
        let fallback = fallback.and_then(|id| self.archive.filled(id));
        let ids = self
            .archive
            .model()
            .map(|model| model.id)
            .into_iter()
            .chain(self.served());
        ids.filter_map(|id| self.archive.filled(id)).any(|config| {
            let unit = || {
                Units::new(&config, fallback.as_ref()?, &*self.settings.references)
                    .fingerprint(&finding.part)
            };
            finding.part.version(&config) == Some(finding.version)
                && finding
                    .unit
                    .is_none_or(|voted| unit().is_none_or(|unit| unit == voted))
        })
    }
}
