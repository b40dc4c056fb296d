//! Keeps a group whose nodes are all away. Otherwise a network partition would erase the history that a rollback needs, and a proxy
//! that reboots during a rollback would get no configuration.

use super::membership::Membership;
use super::state::{Group, Origin};
use super::times::RETENTION;
use crate::archive::Archive;
use crate::config::ConfigId;

impl Group {
    /// Returns whether the group stays although the publisher has cleared it. It then waits for a translation, like a restored group.
    pub(crate) fn park(&mut self) -> bool {
        let stays = self.has_only_copy() || self.keeps_history();
        if stays {
            self.membership
                .parked
                .get_or_insert_with(|| self.settings.clock.elapsed());
            self.membership.has_ended = false;
            self.origin = Origin::DiskUntilTranslated;
            self.is_commanded = false;
            self.staging.discard();
            self.fleet.needs_pass.notify_one();
        }
        stays
    }

    /// The model no longer has the group. Only a new model serves it again.
    pub(crate) fn end(&mut self) {
        if self.park() {
            self.membership.has_ended = true;
        } else {
            self.clear();
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.is_parked() && self.membership.has_ended
    }

    pub(crate) fn is_parked(&self) -> bool {
        self.membership.parked.is_some()
    }

    pub(crate) fn stays_parked(&self) -> bool {
        let now = self.settings.clock.elapsed();
        let is_newly_parked = self
            .membership
            .parked
            .is_some_and(|since| now < since + RETENTION);
        (is_newly_parked && self.has_only_copy()) || self.keeps_history()
    }

    /// Whether the group only remains for its history.
    pub(crate) fn is_only_history(&self) -> bool {
        self.is_parked() && !self.has_only_copy()
    }

    /// Even a single configuration is the base of the next rollout, and the target of its rollback.
    fn keeps_history(&self) -> bool {
        self.settings.keeps_histories && self.archive.model().is_some() && self.was_used_recently()
    }

    /// The publisher serves the group again. After the end of its hold, the node may have had newer configurations elsewhere.
    pub(super) fn unpark(&mut self) {
        if self.is_parked()
            && !self.has_only_copy()
            && self.archive.ledger.is_local()
            && self.archive.ledger.pending().is_empty()
        {
            let earlier = self.keeps_history().then(|| Box::new(self.archive.clone()));
            self.clear();
            self.archive = Archive {
                key: self.archive.key,
                last_step_back: self.archive.last_step_back,
                earlier: earlier.map(|earlier| (earlier, self.settings.history)),
                types: self.settings.types.clone(),
                ..Archive::default()
            };
            self.membership = Membership {
                counted: self.membership.counted,
                ..Membership::default()
            };
        }
        self.membership.parked = None;
    }

    /// Whether a hold needs a configuration that no store has. Groups that start during a hold have none, so clients cannot add such groups.
    fn has_only_copy(&self) -> bool {
        let (decisions, view) = (self.decisions(), self.fleet.view());
        let cohort = decisions
            .rollout()
            .and_then(|it| view.state.cohort_of(it.to));
        (decisions.rollback().is_some() || cohort.is_some_and(|it| it.verdict.is_none()))
            && self.archive.ledger.is_local()
            && self.served().is_some_and(|it| it != ConfigId::UNKNOWN)
    }
}
