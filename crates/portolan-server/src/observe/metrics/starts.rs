use std::sync::OnceLock;

use metrics::Gauge;

use super::table::{self, RECORDER};
use crate::StartStatus;
use crate::panics::Panics;

/// The gauges of a [`StartStatus`]. Registered when the first stream opens.
#[derive(Debug, Default)]
pub(crate) struct StartGauges {
    gauges: OnceLock<[Gauge; 3]>,
    panics: Panics,
}

impl StartGauges {
    /// Adds the differences, because several servers can share a recorder.
    pub(crate) fn change(&self, before: StartStatus, after: StartStatus) {
        let metrics = [table::WAITING, table::STARTING, table::STARTING_BYTES];
        let values = |status: StartStatus| [status.waiting, status.streams, status.bytes];
        self.panics.contain(RECORDER, || {
            let gauges = self
                .gauges
                .get_or_init(|| metrics.map(|metric| metric.gauge_of(&[])));
            for ((gauge, before), after) in gauges.iter().zip(values(before)).zip(values(after)) {
                gauge.increment(after as f64 - before as f64);
            }
        });
    }
}
