//! The assignments and secrets of a group that no longer follow the model, for the log and the metrics.

use portolan_core::well_known::{ENDPOINT, SECRET};
use portolan_core::{ResourceSet, Snapshot};

use crate::problem::logged_failure::LoggedFailure;
use crate::{Outcome, PublishReport};

#[derive(Debug, Default)]
pub(crate) struct Frozen {
    pub(crate) count: usize,
    /// Which change freezes which of them.
    pub(crate) cause: String,
}

impl Frozen {
    /// `published` returns the snapshot that the group is served.
    pub(crate) fn of(report: &PublishReport, published: impl FnOnce() -> Option<Snapshot>) -> Self {
        if let Some(past) = &report.past_denial {
            return Self {
                count: past.withheld.total(),
                cause: past.causes.clone().unwrap_or_default(),
            };
        }
        if report.is_current() && !report.failed_parts.is_empty() {
            return Self {
                count: report.frozen.total(),
                cause: format!("failed parts freeze {}", report.frozen),
            };
        }
        if report.is_current() || matches!(report.outcome, Outcome::NoSuchGroup) {
            return Self::default();
        }
        let Some(snapshot) = published() else {
            return Self::default();
        };
        let sizes = [ENDPOINT, SECRET].map(|url| snapshot.set(&url).map_or(0, ResourceSet::len));
        Self {
            count: sizes.iter().sum(),
            cause: format!(
                "all are frozen: {}",
                LoggedFailure::of(&report.outcome).error
            ),
        }
    }
}
