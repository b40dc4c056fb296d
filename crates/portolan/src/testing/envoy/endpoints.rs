//! Waits for the endpoint changes that Envoy applies after its ACK, without warming anything.
//!
//! Say a health-checked cluster gets a second endpoint:
//!
//! 1. Envoy adds the host as unhealthy, and ACKs.
//! 2. The first health check passes.
//! 3. That changes a priority without adding or removing a host. Envoy withholds such updates from its workers for up
//!    to the cluster's `update_merge_window`, so requests still avoid the host.
//!
//! Depending on Envoy's version, step 3 also delays new weights, metadata and health statuses. The admin interface does
//! not show a withheld update, so we wait out the window whenever there may be one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::admin::{Admin, items};
use super::poll::pause;

const DEFAULT_MERGE_WINDOW: Duration = Duration::from_secs(1);

/// Envoy's active EDS clusters by name.
#[derive(Debug, Default)]
pub(super) struct Endpoints(BTreeMap<String, Cluster>);

#[derive(Debug)]
struct Cluster {
    /// The number of assignments that changed anything.
    updates: u64,
    /// The number of times that a priority gained or lost hosts.
    membership_changes: u64,
    has_priorities: bool,
    merge_window: Duration,
    health_check: Option<HealthCheck>,
}

#[derive(Debug)]
struct HealthCheck {
    initial_jitter: Duration,
    timeout: Duration,
    /// Envoy reports a host that awaits its first check as failing.
    has_failing_host: bool,
    /// Stays true if a host was removed during its check.
    may_be_running: bool,
}

impl Endpoints {
    /// Waits until the workers use all endpoint changes since the last call. `step` names the cluster that is awaited.
    pub(super) async fn catch_up(&mut self, admin: Admin, step: &mut String) {
        let started = Instant::now();
        let mut current = Self::read(admin).await;
        while let Some(name) = current.awaiting_first_check(self, started.elapsed()) {
            *step = format!("the first health checks of cluster {name:?}");
            pause(started).await;
            current = Self::read(admin).await;
        }

        let checked = Instant::now();
        for (name, cluster) in current.lagging(self) {
            *step = format!("the update_merge_window of cluster {name:?}");
            while checked.elapsed() < cluster.merge_window {
                pause(checked).await;
            }
        }
        *self = current;
    }

    async fn read(admin: Admin) -> Self {
        let mut entries = admin.dump("dynamic_active_clusters").await;
        entries.extend(admin.dump("static_clusters").await);
        entries.retain(|entry| entry["cluster"]["type"] == "EDS");
        if entries.is_empty() {
            return Self::default();
        }

        let mut all_hosts = admin.hosts().await;
        let stats = admin.stats().await;
        let mut clusters = BTreeMap::new();
        for entry in &entries {
            let config = &entry["cluster"];
            let name = config["name"].as_str().unwrap_or_default();
            let hosts = all_hosts.remove(name).unwrap_or_default();
            let scope = stats_scope(config["alt_stat_name"].as_str().unwrap_or(name));
            let counter = |name: &str| stats.get(&format!("{scope}.{name}"));
            clusters.insert(name.to_owned(), Cluster::new(config, &hosts, counter));
        }
        Self(clusters)
    }

    fn awaiting_first_check(&self, earlier: &Self, waited: Duration) -> Option<&str> {
        for (name, cluster) in self.lagging(earlier) {
            if let Some(check) = &cluster.health_check
                && check.may_be_pending(waited)
            {
                return Some(name);
            }
        }
        None
    }

    /// The clusters whose workers may not have all changes since `earlier`.
    fn lagging(&self, earlier: &Self) -> Vec<(&String, &Cluster)> {
        let clusters = self.0.iter();
        clusters
            .filter(|(name, cluster)| cluster.may_lag(earlier.0.get(*name)))
            .collect()
    }
}

impl Cluster {
    fn new(config: &Value, hosts: &[Value], counter: impl Fn(&str) -> u64) -> Self {
        let is_failing = |host: &Value| host["health_status"]["failed_active_health_check"] == true;
        let results = counter("health_check.success") + counter("health_check.failure");
        let finished_checks = results.saturating_sub(counter("health_check.passive_failure"));
        let health_check = items(&config["health_checks"])
            .first()
            .map(|check| HealthCheck {
                initial_jitter: duration(&check["initial_jitter"]).unwrap_or_default(),
                timeout: duration(&check["timeout"]).unwrap_or_default(),
                has_failing_host: hosts.iter().any(is_failing),
                may_be_running: counter("health_check.attempt") > finished_checks,
            });
        let without_effect = counter("update_no_rebuild") + counter("update_empty");
        let merge_window = duration(&config["common_lb_config"]["update_merge_window"]);
        Self {
            updates: counter("update_success").saturating_sub(without_effect),
            membership_changes: counter("membership_change"),
            has_priorities: hosts.iter().any(|host| host["priority"].as_u64() > Some(0)),
            merge_window: merge_window.unwrap_or(DEFAULT_MERGE_WINDOW),
            health_check,
        }
    }

    /// A wrong `true` costs the test a merge window, but a wrong `false` lets its first request see the old endpoints.
    fn may_lag(&self, earlier: Option<&Self>) -> bool {
        // Counters restart if a cluster is removed and added again.
        let Some(earlier) = earlier.filter(|earlier| earlier.updates <= self.updates) else {
            // Warming covers a new cluster's first assignment and its health checks.
            return self.updates > 1;
        };
        let updates = self.updates - earlier.updates;
        if updates == 0 {
            return false;
        }
        let membership_changes = self
            .membership_changes
            .saturating_sub(earlier.membership_changes);
        let changed_in_place = updates > membership_changes;
        // Envoy merges per priority but counts per cluster, so a new host in one priority hides a change in another.
        let has_priorities = self.has_priorities || earlier.has_priorities;
        changed_in_place || has_priorities || self.health_check.is_some()
    }
}

impl HealthCheck {
    fn may_be_pending(&self, waited: Duration) -> bool {
        let may_not_have_started = waited < self.initial_jitter;
        let is_within_timeout = waited < self.initial_jitter.saturating_add(self.timeout);
        self.has_failing_host
            && (may_not_have_started || (self.may_be_running && is_within_timeout))
    }
}

/// The prefix of a cluster's statistics, as Envoy's `sanitizeStatsName` writes it.
fn stats_scope(cluster: &str) -> String {
    let name = cluster
        .replace("://", "_")
        .replace(":/", "_")
        .replace(':', "_");
    format!("cluster.{}", name.trim_end_matches('.'))
}

/// Parses a protobuf duration such as `"0.500s"`.
fn duration(json: &Value) -> Option<Duration> {
    let seconds = json.as_str()?.strip_suffix('s')?.parse().ok()?;
    Duration::try_from_secs_f64(seconds).ok()
}
