//! The load reporting service (LRS), and the load that clients reported.

mod service;
mod stream;
mod sum;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_core::{Locality, ResourceSet};
use portolan_types::envoy::config::endpoint::v3::ClusterStats;
use tokio::sync::broadcast;
use tokio::time::Instant;

pub use self::service::LoadService;
pub use self::sum::Load;
use crate::text::{MAX_LOGGED, cut};
use crate::{StatusRegistry, shared};

/// The number of reports that a [`LoadReportReceiver`] can be behind.
const BACKLOG: usize = 64;

/// The number of intervals after which a report no longer counts.
const MAX_AGE: u32 = 3;

/// The load reports of clients. Created by [`XdsServer::load_reports`](crate::XdsServer::load_reports). Clones share the reports.
///
/// ```no_run
/// use std::time::Duration;
///
/// use portolan_server::XdsServer;
/// use portolan_server::transport::{Incoming, shutdown_signal};
///
/// # async fn example(xds: XdsServer) -> Result<(), Box<dyn std::error::Error>> {
/// let loads = xds.load_reports(Duration::from_secs(10));
/// let routes = xds.routes().add_service(loads.service());
/// tokio::spawn(async move {
///     let mut reports = loads.subscribe();
///     while reports.next().await.is_some() {
///         for (locality, load) in loads.of_cluster("web") {
///             println!("{}: {} requests/s", locality.zone(), load.succeeded + load.failed);
///         }
///     }
/// });
/// xds.serve(Incoming::bind("[::]:18000")?)
///     .with_routes(routes)
///     .until(shutdown_signal())
///     .await?;
/// # Ok(())
/// # }
/// ```
///
/// Envoy reports its load if its bootstrap has a `cluster_manager.load_stats_config`, a gRPC client if a cluster has an
/// `lrs_server`.
#[derive(Clone)]
pub struct LoadReports(Arc<LoadState>);

struct LoadState {
    server: Arc<shared::Shared>,
    interval: Duration,
    /// The number of streams that were opened.
    streams: AtomicU64,
    /// The latest report of each open stream.
    latest: Mutex<BTreeMap<u64, Arc<LoadReport>>>,
    news: broadcast::Sender<Arc<LoadReport>>,
}

/// The load that one client measured since its previous report.
#[derive(Clone, Debug, PartialEq)]
pub struct LoadReport {
    node: Arc<str>,
    clusters: Vec<ClusterStats>,
    received: Instant,
}

impl LoadReport {
    /// The id of the client's node.
    #[must_use]
    pub fn node(&self) -> &str {
        &self.node
    }

    /// The clusters, each with its localities and the measured time. Clusters without requests can be missing.
    #[must_use]
    pub fn clusters(&self) -> &[ClusterStats] {
        &self.clusters
    }
}

impl LoadReports {
    pub(crate) fn new(server: Arc<shared::Shared>, interval: Duration) -> Self {
        Self(Arc::new(LoadState {
            server,
            interval,
            streams: AtomicU64::new(0),
            latest: Mutex::default(),
            news: broadcast::Sender::new(BACKLOG),
        }))
    }

    /// The service. Add it to the routes of the server.
    ///
    /// The [admission check](crate::Admission) receives the first request of each stream, without a type. The open streams of
    /// this service count as streams of the server. A report can have 1 MiB, and 20,000 clusters, localities, endpoints and
    /// metrics.
    #[must_use]
    pub fn service(&self) -> LoadService {
        LoadService(self.clone())
    }

    /// The load of a cluster in each locality, summed over the latest reports of all connected clients. A report counts for
    /// at most three intervals.
    #[must_use]
    pub fn of_cluster(&self, cluster: &str) -> BTreeMap<Locality, Load> {
        let mut latest: Vec<_> = self.0.latest().values().cloned().collect();
        // Clients report at most once per second.
        let max_age = self
            .0
            .interval
            .max(Duration::from_secs(1))
            .saturating_mul(MAX_AGE);
        latest.retain(|report| report.received.elapsed() <= max_age);
        let reported = latest.iter().flat_map(|report| &report.clusters);
        sum::by_locality(reported.filter(|stats| stats.cluster_name == cluster))
    }

    /// Receives all reports from now on.
    #[must_use]
    pub fn subscribe(&self) -> LoadReportReceiver {
        LoadReportReceiver(self.0.news.subscribe())
    }

    /// Notes that the health check of rollouts reads these reports, so that the status can name the clusters that they lack.
    #[doc(hidden)]
    pub fn judge_rollouts(&self) {
        self.0.server.telemetry.status().note_error_rate_check();
    }

    /// The value of `XdsServer::set_load_exchange`, if it has this type.
    #[doc(hidden)]
    #[must_use]
    pub fn exchange<T: 'static>(&self) -> Option<&T> {
        self.0.server.load_exchange.get()?.downcast_ref()
    }

    /// Logs a warning if the canaries of a group have a cluster that is in no report.
    #[doc(hidden)]
    pub fn warn_of_unreported(group: &str, clusters: &[ResourceSet]) {
        let mut unreported = clusters
            .iter()
            .flat_map(StatusRegistry::unreported_clusters);
        if let Some(cluster) = unreported.next() {
            tracing::warn!(
                group = cut(group, MAX_LOGGED),
                cluster = cut(&cluster, MAX_LOGGED),
                "the check of error rates cannot see an ORIGINAL_DST cluster"
            );
        }
    }
}

impl LoadState {
    fn latest(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<LoadReport>>> {
        lock(&self.latest)
    }
}

impl fmt::Debug for LoadReports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoadReports")
            .field("interval", &self.0.interval)
            .field("clients", &self.0.latest().len())
            .finish_non_exhaustive()
    }
}

/// Receives load reports as they arrive. Created by [`LoadReports::subscribe`].
#[derive(Debug)]
pub struct LoadReportReceiver(broadcast::Receiver<Arc<LoadReport>>);

impl LoadReportReceiver {
    /// Waits for the next report. A receiver that is more than 64 reports behind misses the oldest ones. `None` after
    /// all [`LoadReports`] were dropped.
    pub async fn next(&mut self) -> Option<Arc<LoadReport>> {
        loop {
            match self.0.recv().await {
                Ok(report) => return Some(report),
                Err(broadcast::error::RecvError::Lagged(missed)) => {
                    tracing::debug!(missed, "load reports missed");
                }
                Err(broadcast::error::RecvError::Closed) => return None,
            }
        }
    }
}
