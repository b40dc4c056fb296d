use std::time::Duration;

use portolan_core::node_hash::group_name;
use portolan_core::{GroupKey, LogLimit};

use crate::{Outcome, PublishReport};

/// Logs the reports. A change can affect thousands of groups, so the number of lines is limited.
#[derive(Debug, Default)]
pub(super) struct ReportLog {
    published: LogLimit,
    failed: LogLimit,
    repaired: LogLimit,
    panicked: LogLimit,
}

impl ReportLog {
    pub(super) fn report<G: GroupKey>(&mut self, now: Duration, group: &G, report: &PublishReport) {
        let (revision, outcome, extent) = (report.revision.get(), &report.outcome, report.extent);
        let times = report.times;
        let group = || LogLimit::cut(group_name(group));
        if let Some(first) = report.repairs.first().map(LogLimit::cut)
            && let Some(suppressed) = self.repaired.next_line_for(&first, now)
        {
            let repairs = report.repairs.len();
            tracing::warn!(
                group = group(),
                revision,
                repairs,
                first,
                suppressed,
                "a gate repaired the snapshot"
            );
        }
        match outcome {
            Outcome::Published { .. } => {
                if let Some(suppressed) = self.published.next_line(now) {
                    tracing::info!(
                        group = group(),
                        revision,
                        ?extent,
                        ?times,
                        suppressed,
                        "{outcome}"
                    );
                }
            }
            Outcome::Unchanged { .. } => {
                tracing::debug!(group = group(), revision, ?extent, ?times, "{outcome}");
            }
            failed => {
                let error = LogLimit::cut(failed);
                if let Some(suppressed) = self.failed.next_line_for(&error, now) {
                    tracing::warn!(
                        group = group(),
                        error,
                        revision,
                        ?extent,
                        ?times,
                        suppressed,
                        "not published, the group keeps its last known good snapshot"
                    );
                }
            }
        }
    }

    pub(super) fn panicked(&mut self, now: Duration, code: &'static str, message: &str) {
        if let Some(suppressed) = self.panicked.next_line_for(message, now) {
            tracing::error!(
                panic = LogLimit::cut(message),
                suppressed,
                "{code} panicked"
            );
        }
    }
}
