//! The steps of the loop that maintain the [last accepted model](crate::last_accepted).

use portolan_core::internal::{catch_panic, lock};
use portolan_core::{GroupKey, Name, Version};

use super::Running;
use crate::denied_models::Denial;
use crate::schedule::{Ending, Job};
use crate::{Outcome, PublishReport, Revision};

impl<M: Send + Sync + 'static, G: GroupKey> Running<M, G> {
    /// Records the newest model and drops unneeded ones. Must run before a job of the newest model begins.
    pub(super) fn update_kept_model(&mut self) {
        let (Some(last_accepted), Some(model)) = (&self.parts.stages.last_accepted, &self.model)
        else {
            return;
        };
        let jobs = self.jobs();
        let newest = jobs.schedule.newest();
        let in_jobs = jobs.revisions();
        let is_settled = jobs.is_idle() && self.debounce.poll_timeout().is_none();
        drop(jobs);
        if is_settled {
            let early = lock(last_accepted).settle(newest);
            for group in early {
                self.jobs().schedule.try_repeat(&group);
            }
        }
        let unneeded = lock(last_accepted).update_models(newest, model, &in_jobs);
        if let Err(message) = catch_panic(move || drop(unneeded)) {
            self.log
                .panicked(self.now(), "the destructor of a model", &message);
        }
    }

    /// Records the result of a job. `started_from` is the revision of the kept model, if the job has published that one.
    pub(super) fn note_verdict(
        &self,
        job: &Job<G>,
        report: &PublishReport,
        started_from: Option<Revision>,
        passed_secrets: Vec<(Name, Version)>,
    ) {
        let Some(last_accepted) = &self.parts.stages.last_accepted else {
            return;
        };
        let group = &job.group;
        match &report.outcome {
            Outcome::Published { .. } | Outcome::Unchanged { .. } => {
                lock(last_accepted).note_accepted(group, job.revision);
            }
            Outcome::Denied(error) => {
                let denial = Denial::new(report.deletion, error);
                if let Some(kept) = started_from {
                    self.jobs().schedule.start_from(group, kept);
                    lock(last_accepted).note_started_from_kept(group, job.revision, denial);
                } else {
                    lock(last_accepted).note_denied(group, job.revision, denial);
                }
                lock(last_accepted).note_secrets(passed_secrets, job.revision);
            }
            Outcome::TranslateFailed(_) => {
                lock(last_accepted).note_translator_error(group, job.revision);
            }
            Outcome::NoSuchGroup => lock(last_accepted).forget(group),
            _ => lock(last_accepted).note_failed(group),
        }
    }

    /// Lets a denied group expire if it started from the kept model. Clients choose their groups, so these would otherwise
    /// accumulate for as long as the denial lasts.
    pub(super) fn expiring_if_rebuildable(&self, group: &G, ending: Ending) -> Ending {
        if ending == Ending::Failed
            && let Some(last_accepted) = &self.parts.stages.last_accepted
            && lock(last_accepted).can_rebuild(group)
        {
            return Ending::Rebuildable;
        }
        ending
    }

    /// Drops the kept model after a job has timed out with it, and translates the group again without it. The translator
    /// may hang on that model, and every new pod would then lose a thread and get no snapshot.
    pub(super) fn abandon_kept_model(&mut self, group: &G) {
        if let Some(last_accepted) = &self.parts.stages.last_accepted {
            lock(last_accepted).drop_kept();
            self.to_repeat.insert(group.clone());
        }
    }

    /// Stops counting the denials of groups whose nodes have left. Such a group keeps its snapshot indefinitely, and
    /// would hold a fleet that was scaled to zero and reconfigured on the old model.
    pub(super) fn forget_unused_denials(&self) {
        let Some(last_accepted) = &self.parts.stages.last_accepted else {
            return;
        };
        let denied = lock(last_accepted).denied_groups();
        for group in denied {
            if self.jobs().schedule.is_unused(&group) {
                lock(last_accepted).forget(&group);
            }
        }
    }

    pub(super) fn forget_verdict(&self, group: &G) {
        if let Some(last_accepted) = &self.parts.stages.last_accepted {
            lock(last_accepted).forget(group);
        }
    }
}
