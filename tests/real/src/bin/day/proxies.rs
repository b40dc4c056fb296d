//! The Envoys: their start, probes, counters and config dumps.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use portolan_tests::load::{Answer, Server, request};
use portolan_tests::{Bootstrap, Envoy, TestError, ensure, eventually};
use serde_json::{Value, json};

use crate::gateway::GROUP;
use crate::ledger::{Probe, Sight};
use crate::tenant::GUARDED;

/// The first two are the canaries.
const BOOTSTRAPS: [Bootstrap; 4] = [
    Bootstrap::SOTW.with_label("canary", "true"),
    Bootstrap::DELTA.with_label("canary", "true"),
    Bootstrap::SOTW.unified_mux(),
    Bootstrap::DELTA.unified_mux(),
];
pub(crate) const NODES: usize = BOOTSTRAPS.len();
pub(crate) const SOTW_NODES: [usize; 2] = [0, 2];
pub(crate) const DELTA_NODES: [usize; 2] = [1, 3];

pub(crate) struct Proxy {
    pub(crate) envoy: Envoy,
    pub(crate) http: SocketAddr,
    pub(crate) https: SocketAddr,
}

impl Proxy {
    /// Returns when Envoy reports that it is ready, as a load balancer would wait.
    pub(crate) async fn start(
        program: &Path,
        node: usize,
        xds: SocketAddr,
    ) -> Result<Self, TestError> {
        let bootstrap = Bootstrap {
            regex_limit: Some(100),
            ..BOOTSTRAPS[node]
        };
        let envoy = Envoy::start(program, bootstrap, &node.to_string(), GROUP, xds).await?;
        let listeners = async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            ensure(
                envoy.stat("listener_manager.workers_started").await? == 1,
                "initializing",
            )?;
            Ok::<_, TestError>((
                envoy.listener("http").await?,
                envoy.listener("https").await?,
            ))
        };
        let ready = eventually("the listeners", Duration::from_mins(2), listeners).await;
        let (http, https) =
            ready.map_err(|error| format!("node {node}: {error}\n{}", envoy.log()))?;
        Ok(Self { envoy, http, https })
    }

    /// The sum of the counters and gauges whose names match.
    pub(crate) async fn count(&self, pattern: &str) -> Result<u64, TestError> {
        let stats = self
            .envoy
            .json(&format!("/stats?format=json&usedonly&filter={pattern}"))
            .await?;
        Ok(items(&stats["stats"])
            .filter_map(|stat| stat["value"].as_u64())
            .sum())
    }

    /// The dynamic resources by their state and name, without versions and times.
    pub(crate) async fn resources(&self) -> Result<BTreeMap<String, Value>, TestError> {
        let dump = self.envoy.json("/config_dump?include_eds").await?;
        let mut resources = BTreeMap::new();
        for (list, pointer) in [
            ("dynamic_active_clusters", "/cluster"),
            ("dynamic_warming_clusters", "/cluster"),
            ("dynamic_listeners", "/active_state/listener"),
            ("dynamic_listeners", "/warming_state/listener"),
            ("dynamic_route_configs", "/route_config"),
            ("dynamic_active_secrets", "/secret"),
            ("dynamic_warming_secrets", "/secret"),
            ("dynamic_endpoint_configs", "/endpoint_config"),
        ] {
            let entries = items(&dump["configs"]).flat_map(|config| items(&config[list]));
            for resource in entries.filter_map(|entry| entry.pointer(pointer)) {
                let (name, content) = match resource["cluster_name"].as_str() {
                    Some(name) => (name, addresses(resource)),
                    None => (
                        resource["name"].as_str().unwrap_or_default(),
                        resource.clone(),
                    ),
                };
                resources.insert(format!("{list}{pointer} {name}"), content);
            }
        }
        Ok(resources)
    }
}

/// Sends a probe on a new connection.
pub(crate) async fn look(server: &Server, probe: Probe) -> Sight {
    let path = match probe {
        Probe::Root => "/",
        Probe::Guarded => GUARDED,
        Probe::Handshake => {
            let certificate = server.certificate().await;
            return certificate.map_or_else(
                |error| Sight::Absent(format!("TLS: {error}")),
                Sight::Certificate,
            );
        }
    };
    match request(server, path).await.answer {
        Answer::Response(200, body) => Sight::Served(body),
        Answer::Response(403, _) => Sight::Blocked,
        Answer::Response(404, _) => Sight::Absent("404".to_owned()),
        Answer::Response(status, body) => Sight::Failed(format!("{status} {body}")),
        Answer::Transport(what) if server.tls.is_some() => Sight::Absent(what),
        Answer::Transport(what) => Sight::Failed(what),
        Answer::None => Sight::Failed("no response".to_owned()),
    }
}

pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The dump of an assignment also has the results of health checks.
fn addresses(assignment: &Value) -> Value {
    let endpoints = items(&assignment["endpoints"]).flat_map(|zone| items(&zone["lb_endpoints"]));
    let addresses = endpoints.map(|endpoint| endpoint["endpoint"]["address"].to_string());
    json!(addresses.collect::<BTreeSet<_>>())
}
