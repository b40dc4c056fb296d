//! A load report, reduced to its numbers of requests.

use std::sync::Arc;
use std::time::Duration;

use portolan_core::internal::text::cut;
use portolan_server::LoadReport;
use tokio::time::Instant;

/// The bytes of a cluster's name that identify it.
const MAX_NAME: usize = 256;

#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) node: Arc<str>,
    pub(super) received: Instant,
    pub(super) interval: Duration,
    /// The clusters with requests.
    pub(super) clusters: Arc<[(Box<str>, Requests)]>,
    /// The requests without a response at the time of the report.
    pub(super) in_progress: u64,
}

/// Upstream requests.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Requests {
    /// Envoy counts a request that its client abandons as issued, but never as finished.
    pub(super) issued: u64,
    pub(super) finished: u64,
    pub(super) failed: u64,
}

impl Sample {
    pub(super) fn of(report: &LoadReport) -> Self {
        let mut clusters = Vec::new();
        let mut interval = Duration::ZERO;
        let mut in_progress = 0_u64;
        for cluster in report.clusters() {
            let measured = cluster.load_report_interval;
            let measured = measured.and_then(|duration| duration.try_into().ok());
            interval = interval.max(measured.unwrap_or_default());
            let dropped = cluster.total_dropped_requests;
            let mut requests = Requests {
                issued: dropped,
                finished: dropped,
                failed: dropped,
            };
            for it in &cluster.upstream_locality_stats {
                let failed = it.total_error_requests;
                requests.add(Requests {
                    issued: it.total_issued_requests,
                    finished: it.total_successful_requests.saturating_add(failed),
                    failed,
                });
                in_progress = in_progress.saturating_add(it.total_requests_in_progress);
            }
            if requests.count() > 0 {
                clusters.push((cut(&cluster.cluster_name, MAX_NAME).into(), requests));
            }
        }
        Self {
            node: report.node().into(),
            received: Instant::now(),
            interval,
            clusters: clusters.into(),
            in_progress,
        }
    }

    /// The nodes are sorted.
    pub(super) fn is_of(&self, nodes: &[String]) -> bool {
        nodes
            .binary_search_by(|node| node.as_str().cmp(&self.node))
            .is_ok()
    }

    pub(super) fn total(&self) -> Requests {
        let mut total = Requests::default();
        self.clusters
            .iter()
            .for_each(|(_, requests)| total.add(*requests));
        total
    }
}

impl Requests {
    pub(super) fn from_array([issued, finished, failed]: [u64; 3]) -> Self {
        Self {
            issued,
            finished,
            failed,
        }
    }

    pub(super) fn to_array(self) -> [u64; 3] {
        [self.issued, self.finished, self.failed]
    }

    pub(super) fn add(&mut self, other: Self) {
        self.issued = self.issued.saturating_add(other.issued);
        self.finished = self.finished.saturating_add(other.finished);
        self.failed = self.failed.saturating_add(other.failed);
    }

    /// Not all clients report the issued requests, and a connection failure is an error that was never issued.
    pub(super) fn count(self) -> u64 {
        self.issued.max(self.finished)
    }
}
