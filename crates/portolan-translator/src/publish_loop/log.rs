use std::time::Duration;

use portolan_core::{GroupKey, LogLimit};

use crate::{Outcome, PublishReport};

/// Logs the reports. A change can affect thousands of groups, so the number of lines is limited.
#[derive(Debug, Default)]
pub(super) struct ReportLog {
    published: LogLimit,
    failed: LogLimit,
    repaired: LogLimit,
}

impl ReportLog {
    pub(super) fn report<G: GroupKey>(&mut self, now: Duration, group: &G, report: &PublishReport) {
        let (revision, outcome, extent) = (report.revision.get(), &report.outcome, report.extent);
        let times = report.times;
        if let Some(first) = report.repairs.first()
            && let Some(suppressed) = self.repaired.next_line(now)
        {
            let repairs = report.repairs.len();
            tracing::warn!(?group, revision, repairs, suppressed, "a gate {first}");
        }
        match outcome {
            Outcome::Published { .. } => {
                if let Some(suppressed) = self.published.next_line(now) {
                    tracing::info!(?group, revision, ?extent, ?times, suppressed, "{outcome}");
                }
            }
            Outcome::Unchanged { .. } => {
                tracing::debug!(?group, revision, ?extent, ?times, "{outcome}");
            }
            failed => {
                if let Some(suppressed) = self.failed.next_line(now) {
                    tracing::warn!(
                        ?group,
                        revision,
                        ?extent,
                        ?times,
                        suppressed,
                        "not published, the group keeps its last known good snapshot: {failed}"
                    );
                }
            }
        }
    }
}
