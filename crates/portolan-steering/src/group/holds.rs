//! The reasons why the nodes of a group do not get the model.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use super::state::{Group, Origin, notice};
use crate::config::ConfigId;
use crate::decisions::Until;
use crate::hold::{Hold, HoldCause};
use crate::quarantine::{Finding, Suspect};

impl Group {
    pub(crate) fn holds(&self, name: &str) -> Vec<Hold> {
        if self.is_parked() {
            return Vec::from_iter(self.hold_without_nodes(name));
        }
        let (Some(model), notices, clock) =
            (self.newest_model(), &self.notices, &self.settings.clock)
        else {
            return Vec::new();
        };
        let slow = self
            .staging
            .waits_since()
            .filter(|since| clock.elapsed().saturating_sub(*since) >= notices.write_wait);
        let slow = slow.map(|since| {
            let text = format!(
                "a write to the disk takes more than {:?}; endpoints and secrets go ahead",
                notices.write_wait
            );
            (text, clock.time_at(since))
        });
        // The model source has a model, which the group gets with its first node.
        let awaits_node = self.origin == Origin::DiskUntilTranslated && self.streams.is_empty();
        let is_unused = awaits_node || self.has_ended();
        let restored = (self.is_restored() && !is_unused).then(|| {
            let text = "no model has been published since the start; new nodes get the stored one";
            (text.to_owned(), clock.time_at(Duration::ZERO))
        });
        let mut store_error = self.store_error.clone();
        if let Some((text, _)) = store_error.as_mut().filter(|_| !self.knows_decisions()) {
            text.push_str("; reconnected nodes keep their configuration until the store works or the group is released");
        }
        let mut holds = vec![
            (HoldCause::StoreFailed, self.disk_error.clone()),
            (HoldCause::StoreFailed, store_error),
            (HoldCause::StoreSlow, slow),
            (HoldCause::Restored, restored),
            (HoldCause::MissingSecret, notices.lack.clone()),
            (HoldCause::Probing, notices.probing.clone()),
            (
                HoldCause::SmallGroup,
                notices
                    .small
                    .clone()
                    .filter(|_| notices.stays_small && !self.has_company()),
            ),
            (HoldCause::NameClash, notices.clash.clone()),
        ];
        holds.extend(
            self.decided_holds(model.since)
                .map(|(cause, reason, since)| (cause, Some((reason, since)))),
        );
        holds.sort_by_key(|(cause, _)| *cause);
        let hold = |(cause, notice): (_, Option<_>)| {
            notice.map(|(reason, since)| Hold {
                group: name.to_owned(),
                cause,
                reason,
                since,
            })
        };
        holds.into_iter().filter_map(hold).collect()
    }

    /// Only a rollback until a release is sure to last. The source may have ended other holds, but the group is not translated.
    fn hold_without_nodes(&self, name: &str) -> Option<Hold> {
        let rollback = self.decisions().rollback();
        rollback.filter(|(until, _)| *until == Until::Released)?;
        let mut holds = self.decided_holds(self.archive.model()?.since);
        let (cause, reason, since) = holds.find(|(cause, ..)| *cause == HoldCause::Rollback)?;
        Some(Hold {
            group: name.to_owned(),
            cause,
            reason,
            since,
        })
    }

    /// Another group key has this name. Returns a warning once.
    pub(crate) fn name_clashes(&mut self, name: &str) -> Option<String> {
        let text = format!(
            "another group key has the name {name:?}; give the keys distinct names with `with_group_names`"
        );
        notice(
            &mut self.notices.clash,
            Some(text),
            self.settings.clock.time(),
        )
    }

    /// The client versions of the voters from which a suspect is withheld.
    pub(super) fn protected_clients(&self, suspect: &Suspect) -> BTreeSet<String> {
        let applies = |client: &&String| {
            let quarantine = &self.decisions().quarantine;
            quarantine.applies_to(suspect, client, self.settings.quorum)
                && !self.corrected.contains(&suspect.finding)
        };
        suspect.voters.values().filter(applies).cloned().collect()
    }

    fn decided_holds(
        &self,
        model_since: SystemTime,
    ) -> impl Iterator<Item = (HoldCause, String, SystemTime)> {
        let decisions = self.decisions();
        let (since, mut holds) = (decisions.since().unwrap_or(model_since), Vec::new());
        if let Some((model, served)) = self.archive.model().zip(self.served()) {
            let is_unknown = served == ConfigId::UNKNOWN;
            if !is_unknown && self.archive.config(served).is_none() {
                // During a rollout, new nodes get its target instead.
                let effect = match decisions.rollout() {
                    Some(_) => "",
                    None => ", so new nodes get no configuration",
                };
                let text = format!(
                    "cannot read the stored decisions: their configuration {served} is lost{effect}; correct the model, and then release the group"
                );
                holds.push((HoldCause::StoreFailed, text, since));
            }
            if let Some((_, reason)) = decisions.rollback().filter(|_| is_unknown) {
                let text = format!(
                    "this replica has no earlier configuration of the group, so running nodes keep theirs and new nodes wait: {reason}"
                );
                holds.push((HoldCause::NoEarlierConfig, text, since));
            } else if let Some((until, reason)) = decisions.rollback() {
                let end = if until == Until::Released {
                    "it is released"
                } else {
                    "the model changes"
                };
                let mut text = format!("to {served} until {end}: {reason}");
                let left_alone = self.streams_left_alone();
                if left_alone > 0 {
                    text.push_str(&format!(
                        "; {left_alone} streams keep the configuration that they connected with, until a rollback command"
                    ));
                }
                holds.push((HoldCause::Rollback, text, since));
            } else if let Some(rollout) = decisions.rollout() {
                holds.push((
                    HoldCause::Rollout,
                    format!("rollout of {} in step {}", rollout.to, rollout.step + 1),
                    since,
                ));
            } else if served != model.id {
                let text = format!(
                    "the model of this replica is {}, but the nodes get {served}",
                    model.id
                );
                holds.push((HoldCause::ReplicasDiffer, text, since.max(model_since)));
            }
        }
        let suspects = decisions
            .quarantine
            .0
            .iter()
            .filter(|suspect| !self.protected_clients(suspect).is_empty());
        holds.into_iter().chain(suspects.map(move |suspect| {
            let Finding { part, version, .. } = &suspect.finding;
            // A rollback keeps a part in use after its correction.
            let model = self
                .archive
                .model()
                .filter(|_| self.is_live() && decisions.rollback().is_some());
            let note = match model.is_some_and(|it| part.version(&it.snapshot) != Some(*version)) {
                true => " in a version that the source no longer has",
                false => "",
            };
            let tie = (suspect.tied_to.as_ref())
                .map(|host| format!(", together with {host:?}, which can be the cause instead"));
            let (tie, error) = (tie.unwrap_or_default(), &suspect.error);
            let text = format!("{part} is quarantined{note}{tie}: {error}");
            (HoldCause::Quarantine, text, suspect.since.unwrap_or(since))
        }))
    }
}
