//! Plays an incident with three real Envoys, and operates the control plane only with the command `portolan`.
//!
//! ```text
//! cargo xtask interop
//! ```

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use clap::Parser;
use portolan_tests::{
    Backend, Bootstrap, Envoy, Runner, Selection, TestError, ensure, eventually, free_address, get,
    note,
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};

/// Only reached if the test fails.
const TIMEOUT: Duration = Duration::from_mins(1);
const TYPES: &str = "type.googleapis.com/envoy";

/// Plays an incident with `portolan serve`.
#[derive(Debug, Parser)]
struct Args {
    /// The Envoy to start.
    #[arg(long, value_name = "PATH")]
    envoy: PathBuf,
    /// The command `portolan`.
    #[arg(long, value_name = "PATH")]
    portolan: PathBuf,
    #[command(flatten)]
    selection: Selection,
}

/// The content of the directory.
#[derive(Clone, Copy, Default)]
struct Files {
    /// The cluster to which all requests go.
    route: &'static str,
    /// Adds a cluster with a missing file, which only Envoy can notice.
    has_invalid_cluster: bool,
    /// A change of it is a change of endpoints.
    weight: u32,
    /// Changes of these are changes of the filter chain, and of the rest of the listener.
    stat_prefixes: [&'static str; 2],
}

struct World {
    args: Args,
    directory: TempDir,
    xds: SocketAddr,
    page: SocketAddr,
    backends: [(&'static str, Backend); 3],
    envoys: Vec<Envoy>,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let mut runner = Runner::new(&args.selection);
    runner.add("an incident ends with the commands alone", async || {
        run(args).await
    });
    runner.finish(1)
}

async fn run(args: Args) -> Result<(), TestError> {
    let start = async |name| Ok::<_, TestError>((name, Backend::start(name).await?));
    let mut world = World {
        args,
        directory: TempDir::new()?,
        xds: free_address().await?,
        page: free_address().await?,
        backends: [
            start("good").await?,
            start("bad").await?,
            start("repaired").await?,
        ],
        envoys: Vec::new(),
    };
    fs::create_dir(world.path("resources"))?;
    fs::write(world.path("token"), "the-token-of-the-operators")?;
    let mut files = Files {
        route: "good",
        weight: 1,
        stat_prefixes: ["http", "ingress"],
        ..Files::default()
    };
    let server = world.incident(&mut files).await?;
    world.drains(&mut files).await?;
    world.validation(server, files).await
}

impl World {
    async fn incident(&mut self, files: &mut Files) -> Result<Child, TestError> {
        self.write(*files)?;
        let mut server = self.serve(&[]).await?;
        for number in 1..=3 {
            self.envoys.push(self.start_envoy(number).await?);
        }
        self.answers("good").await?;
        self.eventually(&["status"], 0, "OK. 3 nodes").await?;

        (files.route, files.has_invalid_cluster) = ("bad", true);
        self.write(*files)?;
        self.answers("bad").await?;
        let status = self.eventually(&["status"], 1, "3 NACKing").await?;
        contains(&status, &["envoy-2", "missing.pem"])?;
        for _ in 0..10 {
            let before = self.publication().await?;
            files.weight += 1;
            self.write(*files)?;
            let is_published =
                async || ensure(self.publication().await? > before, "no publication");
            eventually("the endpoints", TIMEOUT, is_published).await?;
        }
        let diff = self
            .run(&["diff", "edge"], 0, "added cluster audit")
            .await?;
        contains(
            &diff,
            &[
                "virtual_hosts[all].routes[0].route.cluster",
                "- \"good\"",
                "+ \"bad\"",
            ],
        )?;

        let rollback = [
            "rollback",
            "edge",
            "--yes",
            "--author",
            "ada",
            "--reason",
            "wrong backend",
        ];
        self.run(&rollback, 0, "3 of 3 nodes ACKed").await?;
        self.answers("good").await?;

        // The files are still the bad ones. A new Envoy shows what the new process serves.
        server.kill().await?;
        let server = self.serve(&[]).await?;
        self.envoys[0] = self.start_envoy(1).await?;
        let status = self
            .eventually(&["status"], 1, "3 on an earlier configuration")
            .await?;
        contains(
            &status,
            &[
                "A rollback is in effect",
                "ada: wrong backend",
                &format!("portolan release --url http://{} edge", self.page),
            ],
        )?;
        self.answers("good").await?;

        (files.route, files.has_invalid_cluster) = ("repaired", false);
        self.write(*files)?;
        self.eventually(&["diff", "edge"], 0, "+ \"repaired\"")
            .await?;
        self.answers("good").await?;
        self.run(&["release", "edge", "--yes"], 0, "3 of 3 nodes ACKed")
            .await?;
        self.answers("repaired").await?;
        self.eventually(&["status"], 0, "OK. 3 nodes").await?;
        self.run(&["history", "edge"], 0, "rolled back").await?;
        Ok(server)
    }

    /// `diff` names a filter chain if Envoy updates the listener in place, and otherwise the listener.
    async fn drains(&self, files: &mut Files) -> Result<(), TestError> {
        let expected = [
            "of:\n  filter chain http of listener ingress",
            "of:\n  listener ingress",
        ];
        for (at, drain) in expected.into_iter().enumerate() {
            files.stat_prefixes[at] = "changed";
            self.write(*files)?;
            self.eventually(&["diff", "edge"], 0, drain).await?;
            let counters = async || {
                let stat = async |name| {
                    self.envoys[0]
                        .stat(&format!("listener_manager.listener_{name}"))
                        .await
                };
                let found = [stat("modified").await?, stat("in_place_updated").await?];
                ensure(found == [at as u64 + 1, 1], format!("{found:?}"))
            };
            eventually("the updates of the listener", TIMEOUT, counters).await?;
        }
        Ok(())
    }

    /// With `--envoy`, the same mistake reaches no proxy.
    async fn validation(&self, mut server: Child, mut files: Files) -> Result<(), TestError> {
        server.kill().await?;
        let _server = self
            .serve(&["--envoy", &self.args.envoy.to_string_lossy()])
            .await?;
        self.eventually(&["status"], 0, "OK. 3 nodes").await?;
        (files.route, files.has_invalid_cluster) = ("bad", true);
        self.write(files)?;
        let status = self
            .eventually(&["status"], 1, "Envoy rejects Cluster \"audit\"")
            .await?;
        contains(&status, &["0 NACKing"])?;
        self.answers("repaired").await?;
        (files.route, files.has_invalid_cluster) = ("good", false);
        self.write(files)?;
        self.answers("good").await
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, files: Files) -> Result<(), TestError> {
        let mut resources = vec![listener(files), routes(files)];
        for (name, backend) in &self.backends {
            let address = json!({ "socket_address": { "address": "127.0.0.1", "port_value": backend.address().port() } });
            let endpoint = json!({ "endpoint": { "address": address }, "load_balancing_weight": files.weight });
            resources.push(json!({
                "@type": format!("{TYPES}.config.cluster.v3.Cluster"),
                "name": name, "type": "EDS", "eds_cluster_config": { "eds_config": { "ads": {} } },
            }));
            resources.push(json!({
                "@type": format!("{TYPES}.config.endpoint.v3.ClusterLoadAssignment"),
                "cluster_name": name, "endpoints": [{ "lb_endpoints": [endpoint] }],
            }));
        }
        let tls = json!({
            "@type": format!("{TYPES}.extensions.transport_sockets.tls.v3.UpstreamTlsContext"),
            "common_tls_context": { "validation_context": { "trusted_ca": { "filename": self.path("missing.pem") } } },
        });
        resources.extend(files.has_invalid_cluster.then(|| {
            json!({
                "@type": format!("{TYPES}.config.cluster.v3.Cluster"),
                "name": "audit", "type": "STATIC", "transport_socket": { "name": "tls", "typed_config": tls },
            })
        }));
        fs::write(self.path("next"), Value::from(resources).to_string())?;
        Ok(fs::rename(
            self.path("next"),
            self.path("resources/all.json"),
        )?)
    }

    async fn serve(&self, options: &[&str]) -> Result<Child, TestError> {
        let server = Command::new(&self.args.portolan)
            .args([
                "serve",
                "--listen",
                &self.xds.to_string(),
                "--admin",
                &self.page.to_string(),
            ])
            .args([
                self.path("resources"),
                "--store".into(),
                self.path("state.db"),
            ])
            .args(["--command-token-file".into(), self.path("token")])
            .args(options)
            .env("RUST_LOG", "error")
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        eventually("the page", TIMEOUT, || get(self.page, "/")).await?;
        Ok(server)
    }

    async fn start_envoy(&self, number: usize) -> Result<Envoy, TestError> {
        let bootstrap = [
            Bootstrap::DELTA,
            Bootstrap::SOTW,
            Bootstrap::DELTA.unified_mux(),
        ][number - 1];
        Envoy::start(
            &self.args.envoy,
            bootstrap,
            &format!("envoy-{number}"),
            "edge",
            self.xds,
        )
        .await
    }

    async fn answers(&self, backend: &str) -> Result<(), TestError> {
        for envoy in &self.envoys {
            let answer = async || {
                let reply = get(envoy.listener("ingress").await?, "/").await?;
                ensure(reply.body == backend, reply.body)
            };
            eventually(backend, TIMEOUT, answer).await?;
        }
        Ok(())
    }

    /// The exit code and the output of a command.
    async fn output(&self, args: &[&str]) -> Result<(Option<i32>, String), TestError> {
        let mut command = Command::new(&self.args.portolan);
        command
            .args(args)
            .args(["--url", &self.page.to_string(), "--token-file"])
            .arg(self.path("token"));
        let output = command.stdin(Stdio::null()).output().await?;
        Ok((
            output.status.code(),
            String::from_utf8([output.stdout, output.stderr].concat())?,
        ))
    }

    /// Runs a command that must end with this code and print this text.
    async fn run(&self, args: &[&str], code: i32, part: &str) -> Result<String, TestError> {
        let (found, text) = self.output(args).await?;
        let transcript = format!("$ portolan {}\n{text}", args.join(" "));
        ensure(
            found == Some(code) && text.contains(part),
            format!("exit code {found:?}\n{transcript}"),
        )?;
        note(transcript);
        Ok(text)
    }

    async fn eventually(&self, args: &[&str], code: i32, part: &str) -> Result<String, TestError> {
        let attempt = async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            self.run(args, code, part).await
        };
        Ok(eventually(part, TIMEOUT, attempt).await?)
    }

    async fn publication(&self) -> Result<u64, TestError> {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let status: Value = serde_json::from_str(&self.output(&["status", "--json"]).await?.1)?;
        Ok(status["groups"][0]["publication"]
            .as_u64()
            .ok_or("the group has no publication")?)
    }
}

fn listener(files: Files) -> Value {
    let router = json!({ "@type": format!("{TYPES}.extensions.filters.http.router.v3.Router") });
    let manager = json!({
        "@type": format!("{TYPES}.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"),
        "stat_prefix": files.stat_prefixes[0],
        "rds": { "route_config_name": "routes", "config_source": { "ads": {} } },
        "http_filters": [{ "name": "router", "typed_config": router }],
    });
    json!({
        "@type": format!("{TYPES}.config.listener.v3.Listener"),
        "name": "ingress",
        "stat_prefix": files.stat_prefixes[1],
        "address": { "socket_address": { "address": "127.0.0.1", "port_value": 0 } },
        "filter_chains": [{ "name": "http", "filters": [{ "name": "http", "typed_config": manager }] }],
    })
}

fn routes(files: Files) -> Value {
    let route = json!({ "match": { "prefix": "/" }, "route": { "cluster": files.route } });
    json!({
        "@type": format!("{TYPES}.config.route.v3.RouteConfiguration"),
        "name": "routes",
        "virtual_hosts": [{ "name": "all", "domains": ["*"], "routes": [route] }],
    })
}

fn contains(text: &str, parts: &[&str]) -> Result<(), TestError> {
    let mut parts = parts.iter();
    parts.try_for_each(|part| ensure(text.contains(part), format!("the output lacks {part:?}")))
}
