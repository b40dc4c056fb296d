//! The steps of the loop for a tracked translator.

use portolan_core::GroupKey;

use super::Running;
use crate::publisher::pending_changes::PendingChanges;
use crate::tracked::{Assembly, Tracking};
use crate::{Outcome, PublishReport, Revision};

impl<M: Send + Sync + 'static, G: GroupKey> Running<M, G> {
    /// Limits the changes to the groups that have read a changed key. A surplus group costs one job; a missing one stays outdated.
    pub(super) fn track(&mut self, revision: Revision, changes: &mut PendingChanges<G>) {
        let (Some(tracking), Some(model)) = (&self.parts.stages.tracking, &self.model) else {
            return;
        };
        if std::mem::replace(&mut self.tracked, revision) == revision {
            return;
        }
        let (groups, lane) = tracking.advance(model, revision);
        // A running job may read a changed key from its older model at any moment.
        let begun = self.jobs().groups();
        let unknown = begun.into_iter().chain(self.untracked.iter().cloned());
        changes.limit_to(groups.into_iter().chain(unknown), lane, revision);
    }

    /// Flushes for the watches with rows, which cannot call `flush` because they must not keep the loop running.
    ///
    /// One flush runs at a time, because its start visits all groups. So the edits of a burst share one or two.
    pub(super) fn flush_for_watches(&mut self) {
        let Some(tracking) = &self.parts.stages.tracking else {
            return;
        };
        while tracking.groups.row_watches.are_waiting() {
            let jobs = self.workers.jobs();
            if self.watch_flush.is_empty() {
                self.watch_flush
                    .called(self.tracked.get(), jobs.schedule.behind());
            }
            let settled = self
                .watch_flush
                .settle(|group| jobs.schedule.attempted(group));
            drop(jobs);
            let Some(revision) = settled else {
                return;
            };
            tracking.groups.note_attempted(revision);
        }
    }

    /// Returns the assembly of a job to its group, and adds its failures to the report.
    pub(super) fn conclude_parts(
        &mut self,
        group: &G,
        assembly: Option<Box<Assembly>>,
        report: &mut PublishReport,
    ) {
        let Some(tracking) = &self.parts.stages.tracking else {
            return;
        };
        let Some(mut assembly) = assembly else {
            tracking.groups.lose_job(group, &report.outcome);
            self.untracked.insert(group.clone());
            return;
        };
        if matches!(report.outcome, Outcome::NoSuchGroup) && assembly.has_published() {
            // The assembly would keep the parts of the last publication up to date. The next model starts one without them.
            drop(assembly);
            tracking.groups.forget(group);
            self.untracked.insert(group.clone());
            return;
        }
        let translator_failed = matches!(
            report.outcome,
            Outcome::TranslateFailed(_) | Outcome::NoSuchGroup
        );
        if report.is_current() || translator_failed {
            self.untracked.remove(group);
        } else {
            self.untracked.insert(group.clone());
        }
        if report.is_current() {
            report.held_edit = assembly.held_edit(report.revision);
        }
        report.failed_parts = assembly.failures();
        report.omitted_parts = assembly.omissions();
        report.frozen = assembly.frozen(self.parts.config.reported_names);
        report.function_failed = assembly.function_error().is_some();
        tracking.groups.conclude(group, assembly, &report.outcome);
    }
}

/// Waits for a new watch with rows, which needs a flush.
pub(super) async fn watch_added<M, G>(tracking: Option<&Tracking<M, G>>) {
    match tracking {
        Some(tracking) => tracking.groups.row_watches.watch_added().await,
        None => std::future::pending().await,
    }
}
