//! Reads Envoy's admin interface.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Instant;

use http_body_util::BodyExt;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use portolan_translator::BoxError;
use serde_json::Value;

use super::poll::pause;

const STATS: &str = "/stats?filter=warming|workers_started|init_fetch_timeout|update_|membership_change|health_check";

/// Requests are retried until they succeed. The caller watches for Envoy's exit and the timeout, which explain a
/// failure better than a connection error does.
#[derive(Clone, Copy, Debug)]
pub(super) struct Admin(pub(super) SocketAddr);

impl Admin {
    pub(super) async fn stats(self) -> Stats {
        Stats::parse(&self.get(STATS).await)
    }

    /// The entries of one list in the config dump, such as `dynamic_listeners`.
    pub(super) async fn dump(self, resource: &str) -> Vec<Value> {
        self.list(&format!("/config_dump?resource={resource}"), "configs")
            .await
    }

    /// The status of each host, by cluster name.
    pub(super) async fn hosts(self) -> BTreeMap<String, Vec<Value>> {
        let mut hosts = BTreeMap::new();
        for cluster in self.list("/clusters?format=json", "cluster_statuses").await {
            let name = cluster["name"].as_str().unwrap_or_default();
            hosts.insert(name.to_owned(), items(&cluster["host_statuses"]).to_vec());
        }
        hosts
    }

    /// Describes each part of Envoy that cannot serve yet.
    pub(super) async fn warming(self) -> Vec<String> {
        let mut lines = Vec::new();
        for entry in self.dump("dynamic_warming_clusters").await {
            lines.push(format!("cluster {} is warming", entry["cluster"]["name"]));
        }
        for entry in self.dump("dynamic_listeners").await {
            if entry.get("warming_state").is_some() {
                lines.push(format!("listener {} is warming", entry["name"]));
            }
        }
        // Delta xDS reports a missing route configuration as removed. That cancels the initial fetch timeout, and the
        // listener warms forever.
        let listeners = self.list("/init_dump?mask=listener", "unready_targets_dumps");
        for entry in listeners.await {
            for target in items(&entry["target_names"]) {
                lines.push(format!("a listener waits for {target}"));
            }
        }
        for entry in self.dump("dynamic_warming_secrets").await {
            lines.push(format!("secret {} is warming", entry["name"]));
        }
        let stats = self.stats().await;
        for (gauge, _) in Stats::WARM {
            if !stats.0.contains_key(gauge) {
                lines.push(format!(
                    "the bootstrap's stats matcher must include {gauge}"
                ));
            }
        }
        lines
    }

    async fn list(self, path: &str, field: &str) -> Vec<Value> {
        let json: Value = serde_json::from_str(&self.get(path).await).unwrap_or_default();
        items(&json[field]).to_vec()
    }

    async fn get(self, path: &str) -> String {
        let started = Instant::now();
        loop {
            if let Ok(body) = self.try_get(path).await {
                return body;
            }
            pause(started).await;
        }
    }

    async fn try_get(self, path: &str) -> Result<String, BoxError> {
        let client = Client::builder(TokioExecutor::new()).build_http::<String>();
        let uri = format!("http://{}{path}", self.0).parse()?;
        let body = client.get(uri).await?.into_body().collect().await?;
        Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
    }
}

/// The elements of a repeated field. Envoy omits empty ones.
pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Counters and gauges by name.
#[derive(Debug, Default)]
pub(super) struct Stats(BTreeMap<String, u64>);

impl Stats {
    const WARM: [(&str, u64); 3] = [
        ("listener_manager.workers_started", 1),
        ("listener_manager.total_listeners_warming", 0),
        ("cluster_manager.warming_clusters", 0),
    ];

    fn parse(text: &str) -> Self {
        let mut stats = BTreeMap::new();
        for line in text.lines() {
            if let Some((name, value)) = line.rsplit_once(": ")
                && let Ok(value) = value.parse()
            {
                stats.insert(name.to_owned(), value);
            }
        }
        Self(stats)
    }

    /// Returns 0 for a statistic that does not exist.
    pub(super) fn get(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }

    /// Whether all listeners and clusters are active.
    pub(super) fn is_warm(&self) -> bool {
        Self::WARM
            .iter()
            .all(|(gauge, value)| self.0.get(*gauge) == Some(value))
    }

    /// The subscriptions, such as `cluster.web`, whose initial fetch has timed out since `earlier`.
    pub(super) fn fetch_timeouts_since(&self, earlier: &Self) -> Vec<&str> {
        let mut scopes = Vec::new();
        for (name, count) in &self.0 {
            let Some(scope) = name.strip_suffix(".init_fetch_timeout") else {
                continue;
            };
            // These time out if a test is merely slow to publish its first model.
            let is_from_bootstrap = matches!(
                scope,
                "cluster_manager.cds" | "listener_manager.lds" | "runtime"
            );
            if !is_from_bootstrap && *count > earlier.get(name) {
                scopes.push(scope);
            }
        }
        scopes
    }
}
