//! A real etcd, replicas with one directory of resources, and real Envoys.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, fs};

use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_harness::{Bootstrap, Envoy, Program, ensure, eventually, free_address, get_with};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::operate::TOKEN;

/// The machine can be busy.
const PATIENCE: Duration = Duration::from_mins(2);
/// The text of a host that passes the checks of `serve`, and that Envoy NACKs.
pub(super) const INVALID: &str = "invalid";

pub(super) struct Etcd {
    pub(super) url: String,
    arguments: Vec<String>,
    process: Option<Program>,
    _directory: TempDir,
}

impl Etcd {
    pub(super) async fn start(scheme: &str, flags: &[String]) -> Self {
        let directory = TempDir::new().unwrap();
        let url = format!("{scheme}://{}", free_address().await.unwrap());
        let peer = format!("http://{}", free_address().await.unwrap());
        let mut arguments = vec![
            format!("--data-dir={}/data", directory.path().display()),
            format!("--listen-client-urls={url}"),
            format!("--advertise-client-urls={url}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=default={peer}"),
        ];
        arguments.extend_from_slice(flags);
        let mut etcd = Self {
            url,
            arguments,
            process: None,
            _directory: directory,
        };
        etcd.restart();
        etcd
    }

    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    pub(super) fn restart(&mut self) {
        let process = self.process.insert(Program::start("etcd", &self.arguments));
        process.expect("ready to serve client requests");
    }
}

/// The resources, the token and the stores of all replicas.
pub(super) struct Files {
    directory: TempDir,
    resources: &'static str,
}

impl Files {
    /// Starts with the hosts `blog` and `shop`, which answer `1`, and the host `api`, which has this backend.
    pub(super) fn new(backend: SocketAddr) -> Self {
        Self::with_resources_in("resources/edge", backend)
    }

    /// The layout of a ConfigMap.
    pub(super) fn without_folders(backend: SocketAddr) -> Self {
        Self::with_resources_in("resources", backend)
    }

    fn with_resources_in(resources: &'static str, backend: SocketAddr) -> Self {
        let directory = TempDir::new().unwrap();
        let files = Self {
            directory,
            resources,
        };
        fs::create_dir_all(files.path(resources)).unwrap();
        fs::write(files.path("token"), TOKEN).unwrap();
        let ads = json!({"ads": {}, "resource_api_version": "V3"});
        let extensions = "type.googleapis.com/envoy.extensions.filters";
        let manager = json!({
            "@type": format!("{extensions}.network.http_connection_manager.v3.HttpConnectionManager"),
            "stat_prefix": "http",
            "rds": {"route_config_name": "routes", "config_source": ads},
            "http_filters": [{"name": "router", "typed_config": {"@type": format!("{extensions}.http.router.v3.Router")}}],
        });
        let listener = json!({
            "@type": LISTENER.as_str(),
            "name": "http",
            "address": {"socket_address": {"address": "127.0.0.1", "port_value": 0}},
            "filter_chains": [{"filters": [{"name": "http", "typed_config": manager}]}],
        });
        let cluster = json!({"@type": CLUSTER.as_str(), "name": "api", "type": "EDS", "eds_cluster_config": {"eds_config": ads}});
        files.write("base.json", &json!([listener, cluster]));
        files.set_backend(backend);
        files.set_hosts("1", "1");
        files
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn set_hosts(&self, blog: &str, shop: &str) {
        let host = |name: &str, text: &str| {
            let mut body = json!({"inline_string": text});
            if text == INVALID {
                body = json!({"filename": self.path("missing.html")});
            }
            let route =
                json!({"match": {"prefix": "/"}, "direct_response": {"status": 200, "body": body}});
            json!({"name": name, "domains": [name], "routes": [route]})
        };
        let api = json!({"name": "api", "domains": ["api"], "routes": [{"match": {"prefix": "/"}, "route": {"cluster": "api"}}]});
        let hosts = [host("blog", blog), host("shop", shop), api];
        self.write(
            "routes.json",
            &json!([{"@type": ROUTE.as_str(), "name": "routes", "virtual_hosts": hosts}]),
        );
    }

    pub(super) fn set_backend(&self, backend: SocketAddr) {
        let address =
            json!({"socket_address": {"address": "127.0.0.1", "port_value": backend.port()}});
        let endpoints = json!([{"lb_endpoints": [{"endpoint": {"address": address}}]}]);
        self.write(
            "endpoints.json",
            &json!([{"@type": ENDPOINT.as_str(), "cluster_name": "api", "endpoints": endpoints}]),
        );
    }

    fn write(&self, name: &str, resources: &Value) {
        fs::write(self.path("new"), resources.to_string()).unwrap();
        fs::rename(self.path("new"), self.path(self.resources).join(name)).unwrap();
    }
}

/// A `portolan serve` that keeps its addresses and its store when it restarts.
pub(super) struct Replica {
    pub(super) xds: SocketAddr,
    pub(super) url: String,
    pub(super) arguments: Vec<String>,
    process: Option<Program>,
}

impl Replica {
    /// Does not start it yet.
    pub(super) async fn new(files: &Files, flags: &[&str]) -> Self {
        let xds = free_address().await.unwrap();
        let admin = free_address().await.unwrap();
        let mut arguments = vec![
            "serve".to_owned(),
            files.path("resources").display().to_string(),
            format!("--listen={xds}"),
            format!("--admin={admin}"),
            format!("--command-token-file={}", files.path("token").display()),
            format!(
                "--store={}",
                files.path(&format!("{}.db", xds.port())).display()
            ),
        ];
        arguments.extend(flags.iter().map(ToString::to_string));
        Self {
            xds,
            url: format!("http://{admin}"),
            arguments,
            process: None,
        }
    }

    pub(super) async fn with_etcd(files: &Files, etcd: &Etcd, flags: &[&str]) -> Self {
        let mut replica = Self::new(files, flags).await;
        replica.turn_on(etcd);
        replica.start();
        replica
    }

    /// Applies to the next start.
    pub(super) fn turn_on(&mut self, etcd: &Etcd) {
        self.arguments.push(format!("--etcd={}", etcd.url));
        self.arguments.push(format!("--admin-url={}", self.url));
    }

    pub(super) fn start(&mut self) {
        let program = Program::start(env!("CARGO_BIN_EXE_portolan"), &self.arguments);
        self.process.insert(program).expect("the fleet is at ");
    }

    pub(super) fn stop(&mut self) {
        self.process.take().unwrap().interrupt();
    }

    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    /// Waits until the output of a command has this text. Returns its exit code.
    #[track_caller]
    pub(super) fn shows(&self, args: &[&str], text: &str) -> i32 {
        crate::operate::eventually(&self.url, args, text).0
    }
}

/// An Envoy whose answers are recorded all the time.
pub(super) struct Proxy {
    port: SocketAddr,
    answers: Arc<Mutex<Vec<String>>>,
    _recording: JoinSet<()>,
    _envoy: Envoy,
}

impl Proxy {
    /// A node whose id starts with `canary` has the label for the first step.
    pub(super) async fn start(id: &str, server: SocketAddr) -> Self {
        let binary = env::var("ENVOY_BIN").expect("ENVOY_BIN is the path of Envoy");
        let mut bootstrap = Bootstrap::DELTA;
        if id.starts_with("canary") {
            bootstrap = bootstrap.with_label("canary", "true");
        }
        let envoy = Envoy::start(Path::new(&binary), bootstrap, id, "edge", server)
            .await
            .unwrap();
        let port = eventually("the listener", PATIENCE, || envoy.listener("http"))
            .await
            .unwrap();
        let first = eventually("the first answer", PATIENCE, || answer(port, "shop"))
            .await
            .unwrap();
        let answers = Arc::new(Mutex::new(vec![first]));
        let mut recording = JoinSet::new();
        recording.spawn(record(port, Arc::clone(&answers)));
        Self {
            port,
            answers,
            _recording: recording,
            _envoy: envoy,
        }
    }

    pub(super) async fn reaches(&self, host: &str, expected: &str) {
        let check = || async {
            let found = answer(self.port, host).await?;
            ensure(found == expected, found)
        };
        eventually(&format!("{expected} for {host}"), PATIENCE, check)
            .await
            .unwrap();
    }

    /// The answers for `shop` from the start until now, without repetitions.
    pub(super) async fn history(&self) -> Vec<String> {
        let mut answers = self.answers.lock().unwrap().clone();
        answers.push(answer(self.port, "shop").await.unwrap());
        answers.dedup();
        answers
    }
}

async fn record(port: SocketAddr, answers: Arc<Mutex<Vec<String>>>) {
    loop {
        // A busy machine can miss the deadline of a request. A missing route has a status, and is recorded.
        if let Ok(found) = answer(port, "shop").await {
            answers.lock().unwrap().push(found);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The body, or the status if it is not 200.
async fn answer(port: SocketAddr, host: &str) -> Result<String, portolan_harness::TestError> {
    let reply = get_with(port, "/", &[("host", host)]).await?;
    if reply.status == 200 {
        return Ok(reply.body);
    }
    Ok(reply.status.to_string())
}
