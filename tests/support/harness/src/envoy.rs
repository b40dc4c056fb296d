use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use portolan_resources::build::{self, BootstrapExt};
use portolan_types::envoy::config::bootstrap::v3 as wire;
use portolan_types::envoy::config::bootstrap::v3::RuntimeLayer;
use portolan_types::envoy::config::bootstrap::v3::runtime_layer::{LayerSpecifier, RtdsLayer};
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::core::v3::{ConfigSource, Locality};
use portolan_types::prost_types;
use prost::Message;
use serde_json::Value;
use tokio::process::Command;

use crate::process::Process;
use crate::{TestError, ensure, eventually, get, send};

/// The name of the control plane's cluster in the bootstrap.
const CONTROL_PLANE: &str = "control_plane";

/// The protocol variant and other settings of an Envoy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    /// Delta instead of SotW.
    pub delta: bool,
    /// The unified mux, Envoy's newer implementation of both variants, which sends other requests.
    pub unified_mux: bool,
    /// A stream for each subscription instead of an aggregated one.
    pub per_type: bool,
    /// Requests JSON instead of using gRPC.
    pub rest: bool,
    /// Reports the load of its clusters to the control plane.
    pub load_reports: bool,
    /// The name of a discovered runtime layer, if any.
    pub runtime_layer: Option<&'static str>,
    /// Number of worker threads.
    pub workers: u8,
    /// The zone of its node, if any.
    pub zone: Option<&'static str>,
    /// A key and its value in the metadata of its node, if any.
    pub label: Option<(&'static str, &'static str)>,
    /// How long connections of a replaced listener drain, in seconds. Envoy asks clients at once to close them.
    pub drain_seconds: u8,
    /// The largest program of a regular expression, if it is not that of `build::bootstrap`.
    pub regex_limit: Option<u32>,
    /// Further flags of its command line.
    pub flags: &'static [&'static str],
}

impl Bootstrap {
    /// SotW on an aggregated stream.
    pub const SOTW: Self = Self {
        delta: false,
        unified_mux: false,
        per_type: false,
        rest: false,
        load_reports: false,
        runtime_layer: None,
        workers: 1,
        zone: None,
        label: None,
        drain_seconds: 1,
        regex_limit: None,
        flags: &[],
    };

    /// Delta on an aggregated stream.
    pub const DELTA: Self = Self {
        delta: true,
        ..Self::SOTW
    };

    /// With a request for each type every 100 ms.
    pub const REST: Self = Self {
        rest: true,
        ..Self::SOTW
    };

    /// With the unified mux.
    #[must_use]
    pub const fn unified_mux(self) -> Self {
        Self {
            unified_mux: true,
            ..self
        }
    }

    /// With a stream for each subscription.
    #[must_use]
    pub const fn per_type(self) -> Self {
        Self {
            per_type: true,
            ..self
        }
    }

    /// With reports of its load.
    #[must_use]
    pub const fn with_load_reports(self) -> Self {
        Self {
            load_reports: true,
            ..self
        }
    }

    /// With a discovered runtime layer.
    #[must_use]
    pub const fn with_runtime_layer(self, name: &'static str) -> Self {
        Self {
            runtime_layer: Some(name),
            ..self
        }
    }

    /// With more worker threads and another drain time.
    #[must_use]
    pub const fn with_workers(self, workers: u8, drain_seconds: u8) -> Self {
        Self {
            workers,
            drain_seconds,
            ..self
        }
    }

    /// In this zone.
    #[must_use]
    pub const fn with_zone(self, zone: &'static str) -> Self {
        Self {
            zone: Some(zone),
            ..self
        }
    }

    /// With this label.
    #[must_use]
    pub const fn with_label(self, key: &'static str, value: &'static str) -> Self {
        Self {
            label: Some((key, value)),
            ..self
        }
    }

    /// The name in reports.
    #[must_use]
    pub fn name(self) -> String {
        if self.rest {
            return "REST".to_owned();
        }
        let streams = if self.per_type { "per type" } else { "ADS" };
        let variant = if self.delta { "delta" } else { "sotw" };
        let mux = if self.unified_mux {
            ", unified mux"
        } else {
            ""
        };
        format!("{streams} {variant}{mux}")
    }

    /// The `ConfigSource` of the Envoy's resources.
    #[must_use]
    pub fn source(self) -> ConfigSource {
        if self.rest {
            return build::rest_service(CONTROL_PLANE, Duration::from_millis(100));
        }
        match (self.per_type, self.delta) {
            (false, _) => build::ads(),
            (true, false) => build::sotw_service(CONTROL_PLANE),
            (true, true) => build::delta_service(CONTROL_PLANE),
        }
    }

    fn message(self, id: &str, cluster: &str, server: Cluster) -> wire::Bootstrap {
        let mut node = build::node(id, cluster);
        node.locality = self.zone.map(|zone| Locality {
            zone: zone.to_owned(),
            ..Locality::default()
        });
        node.metadata = self.label.map(|(key, value)| {
            let kind = Some(prost_types::value::Kind::StringValue(value.to_owned()));
            let fields = [(key.to_owned(), prost_types::Value { kind })].into();
            prost_types::Struct { fields }
        });
        let mut bootstrap = build::bootstrap(node, server)
            .with_unified_mux(self.unified_mux)
            .with_back_off(Duration::from_millis(100), Duration::from_millis(500))
            .with_admin((Ipv4Addr::LOCALHOST, 0).into());
        if !self.delta {
            bootstrap = bootstrap.with_sotw();
        }
        if self.per_type {
            bootstrap = bootstrap.with_separate_streams();
        }
        if self.rest {
            let resources = bootstrap.dynamic_resources.get_or_insert_default();
            resources.ads_config = None;
            resources.cds_config = Some(self.source());
            resources.lds_config = Some(self.source());
        }
        if self.load_reports {
            bootstrap = bootstrap.with_load_reports();
        }
        if let Some(limit) = self.regex_limit {
            let kind = Some(prost_types::value::Kind::NumberValue(limit.into()));
            let key = "re2.max_program_size.error_level".to_owned();
            let fields = [(key, prost_types::Value { kind })].into();
            let layers = &mut bootstrap.layered_runtime.get_or_insert_default().layers;
            layers.push(RuntimeLayer {
                name: "regex limit of the test".to_owned(),
                layer_specifier: Some(LayerSpecifier::StaticLayer(prost_types::Struct { fields })),
            });
        }
        if let Some(name) = self.runtime_layer {
            let layers = &mut bootstrap.layered_runtime.get_or_insert_default().layers;
            layers.push(RuntimeLayer {
                name: name.to_owned(),
                layer_specifier: Some(LayerSpecifier::RtdsLayer(RtdsLayer {
                    name: name.to_owned(),
                    rtds_config: Some(build::ads()),
                })),
            });
        }
        bootstrap
    }
}

/// A real Envoy. Killed when dropped.
#[derive(Debug)]
pub struct Envoy {
    admin: SocketAddr,
    process: Process,
}

/// The resources of an Envoy, according to its admin interface.
#[derive(Clone, Debug, Default)]
pub struct EnvoyResources {
    /// Active clusters.
    pub active: BTreeSet<String>,
    /// Warming clusters. The old version of a changed cluster is also active.
    pub warming: BTreeSet<String>,
    /// The configuration of the active clusters.
    pub clusters: Vec<Value>,
}

impl Envoy {
    /// Starts the program at `path` as node `id` of the cluster `cluster`, with its control plane at `server`.
    ///
    /// # Errors
    /// It does not start, or its admin interface does not answer within a minute.
    pub async fn start(
        path: &Path,
        bootstrap: Bootstrap,
        id: &str,
        cluster: &str,
        server: SocketAddr,
    ) -> Result<Self, TestError> {
        let server = build::static_cluster(CONTROL_PLANE, [server]);
        Self::start_with(path, bootstrap, id, cluster, server).await
    }

    /// Like [`start`](Self::start), with the cluster of the control plane.
    pub async fn start_with(
        path: &Path,
        bootstrap: Bootstrap,
        id: &str,
        cluster: &str,
        server: Cluster,
    ) -> Result<Self, TestError> {
        let message = bootstrap.message(id, cluster, server);
        Self::spawn(path, bootstrap, "envoy.pb", &message.encode_to_vec()).await
    }

    /// Starts the program at `path` with a bootstrap in YAML, which must have an admin interface.
    pub async fn start_yaml(path: &Path, yaml: &str) -> Result<Self, TestError> {
        Self::spawn(path, Bootstrap::DELTA, "envoy.yaml", yaml.as_bytes()).await
    }

    /// Lets the program at `path` validate a bootstrap in YAML without starting it.
    pub async fn validate_yaml(path: &Path, yaml: &str) -> Result<(), TestError> {
        let mut command = Command::new(path);
        command.args(["--mode", "validate", "--log-level", "error"]);
        let output = command.args(["--config-yaml", yaml]).output().await?;
        ensure(
            output.status.success(),
            String::from_utf8_lossy(&output.stderr),
        )
    }

    /// `bootstrap` supplies only the options of the command line.
    async fn spawn(
        path: &Path,
        bootstrap: Bootstrap,
        file_name: &str,
        content: &[u8],
    ) -> Result<Self, TestError> {
        let process = Process::spawn(path, file_name, content, |command| {
            command
                .args(["--concurrency", &bootstrap.workers.to_string()])
                .args(["--drain-time-s", &bootstrap.drain_seconds.to_string()])
                .args(bootstrap.flags)
                // Under load, access logs would bury the warnings.
                .stdout(Stdio::null())
        })?;
        let admin = eventually("the admin interface", Duration::from_mins(1), || async {
            let address = process.admin_address().ok_or("it has no port yet")?;
            get(address, "/server_info").await?;
            Ok::<_, TestError>(address)
        });
        let admin = admin.await.map_err(|e| format!("{e}\n{}", process.log()))?;
        Ok(Self { admin, process })
    }

    /// Its current resources.
    pub async fn resources(&self) -> Result<EnvoyResources, TestError> {
        let dump = self.json("/config_dump").await?;
        let mut resources = EnvoyResources::default();
        for config in dump["configs"].as_array().into_iter().flatten() {
            resources
                .active
                .extend(names(&config["dynamic_active_clusters"], "cluster"));
            resources
                .warming
                .extend(names(&config["dynamic_warming_clusters"], "cluster"));
            let clusters = config["dynamic_active_clusters"]
                .as_array()
                .into_iter()
                .flatten();
            resources
                .clusters
                .extend(clusters.map(|entry| entry["cluster"].clone()));
        }
        Ok(resources)
    }

    /// The JSON response of its admin interface at `path`.
    ///
    /// # Errors
    /// It does not answer, or not with JSON.
    pub async fn json(&self, path: &str) -> Result<Value, TestError> {
        let reply = send(self.admin, "GET", path, &[], "").await?;
        Ok(serde_json::from_str(&reply.body)?)
    }

    /// The address of its listener `name`.
    ///
    /// # Errors
    /// The admin interface does not answer, or there is no such listener.
    pub async fn listener(&self, name: &str) -> Result<SocketAddr, TestError> {
        let reply = get(self.admin, "/listeners").await?;
        let line = reply
            .body
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix("::"));
        Ok(line.ok_or_else(|| format!("no listener {name}"))?.parse()?)
    }

    /// The value of a counter or gauge.
    ///
    /// # Errors
    /// The admin interface does not answer, or has no such statistic.
    pub async fn stat(&self, name: &str) -> Result<u64, TestError> {
        let reply = get(self.admin, &format!("/stats?filter=^{name}$")).await?;
        let value = reply
            .body
            .trim()
            .rsplit_once(": ")
            .map(|(_, value)| value.parse());
        Ok(value.ok_or_else(|| format!("no stat {name}"))??)
    }

    /// Kills it, and waits for its end.
    pub async fn kill(&mut self) -> Result<(), TestError> {
        Ok(self.process.kill()?)
    }

    /// Its log.
    #[must_use]
    pub fn log(&self) -> String {
        self.process.log()
    }
}

fn names<'a>(entries: &'a Value, field: &'a str) -> impl Iterator<Item = String> + 'a {
    let entries = entries.as_array().into_iter().flatten();
    entries.filter_map(move |entry| Some(entry[field]["name"].as_str()?.to_owned()))
}
