//! An Envoy with each kind of bootstrap that `portolan bootstrap` prints receives a cluster from `portolan serve`.

use std::fs;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use portolan::prelude::*;
use portolan::types::envoy::config::bootstrap::v3::bootstrap::StaticResources;
use portolan_tests::{Authority, Envoy, Runner, TestError, ensure, eventually, free_address};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::gateway::{self, listener};
use crate::{Args, TIMEOUT};

/// The name in the server's certificate if it has TLS, and the flags.
///
/// `PORT` is the port of the server. `DOWN` is a replica that is not running and owns the group, so Envoy must fail over.
const DIRECT: &[(Option<&str>, &str)] = &[
    (None, "--port PORT"),
    (None, "--port PORT --cluster no --sotw"),
    (None, "--port PORT --host localhost"),
    (None, "--replica localhost:PORT"),
    (None, "--replica DOWN --replica 127.0.0.1:PORT"),
    (Some("127.0.0.1"), "--port PORT --ca CA"),
    (Some("localhost"), "--port PORT --host localhost --ca CA"),
    (
        Some("127.0.0.1"),
        "--port PORT --ca CA --cert CERT --key KEY",
    ),
    (Some("localhost"), "--replica localhost:PORT --ca CA"),
    (
        Some("127.0.0.1"),
        "--replica DOWN --replica 127.0.0.1:PORT --ca CA --cert CERT --key KEY",
    ),
    (
        Some("xds.example"),
        "--replica DOWN --replica 127.0.0.1:PORT --host xds.example --ca CA",
    ),
    (
        Some("127.0.0.1"),
        "--port PORT --ca CA --follow-renewals DIR",
    ),
    (
        Some("127.0.0.1"),
        "--replica DOWN --replica 127.0.0.1:PORT --ca CA --cert CERT --key KEY --follow-renewals DIR",
    ),
];

/// The host by which a load balancer routes, and the flags. `PORT` is the port of the load balancer.
const BALANCED: &[(&str, &str)] = &[
    ("localhost", "--port PORT --host localhost"),
    ("localhost", "--replica localhost:PORT"),
    ("xds.example", "--replica 127.0.0.1:PORT --host xds.example"),
];

const CLUSTER: &str =
    r#"{"@type": "type.googleapis.com/envoy.config.cluster.v3.Cluster", "name": "hello"}"#;

const LISTENER: &str = r#"{
    "@type": "type.googleapis.com/envoy.config.listener.v3.Listener", "name": "hello",
    "address": {"socket_address": {"address": "127.0.0.1", "port_value": 0}},
    "filter_chains": [{"filters": [{"name": "echo", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.network.echo.v3.Echo"}}]}]
}"#;

struct Stage {
    args: &'static Args,
    authority: Authority,
    resources: TempDir,
    /// For the files of `--follow-renewals`.
    secrets: TempDir,
}

pub(crate) fn add(runner: &mut Runner, args: &'static Args) {
    for (name, flags) in DIRECT {
        let case = format!("bootstrap {flags}");
        runner.add(case, async move || {
            Stage::new(args)?.direct(*name, flags).await
        });
    }
    for (host, flags) in BALANCED {
        let case = format!("bootstrap {flags}, behind a load balancer for {host}");
        runner.add(case, async move || {
            Stage::new(args)?.balanced(host, flags).await
        });
    }
    let case = "a replica with the certificate of another replica is refused";
    runner.add(case, async move || {
        Stage::new(args)?.wrong_certificate().await
    });
    for flags in ["--port PORT", "--port PORT --sotw"] {
        for (content, resource) in [("a cluster", CLUSTER), ("a listener", LISTENER)] {
            let case = format!("bootstrap {flags} becomes ready with only {content}");
            runner.add(case, async move || {
                Stage::new(args)?.ready_with(resource, flags).await
            });
        }
    }
    runner.add("REST with TLS and HTTP/1.1", async move || {
        Stage::new(args)?.rest().await
    });
}

/// Adds the case that mostly waits.
pub(crate) fn add_unconfigured(runner: &mut Runner, args: &'static Args) {
    let case = "an Envoy without a control plane becomes ready only with a timeout";
    runner.add(case, async move || Stage::new(args)?.unconfigured().await);
}

impl Stage {
    fn new(args: &'static Args) -> Result<Self, TestError> {
        let resources = TempDir::new()?;
        fs::write(resources.path().join("hello.json"), CLUSTER)?;
        Ok(Self {
            args,
            authority: Authority::default(),
            resources,
            secrets: TempDir::new()?,
        })
    }

    async fn direct(&self, name: Option<&str>, flags: &str) -> Result<(), TestError> {
        let options = match flags.contains("--cert") {
            true => vec!["--client-ca".to_owned(), self.authority.file()],
            false => Vec::new(),
        };
        let (_server, address) = self.serve(name, &options).await?;
        receives_the_cluster(&self.envoy(flags, address).await?).await
    }

    async fn ready_with(&self, resource: &str, flags: &str) -> Result<(), TestError> {
        fs::write(self.resources.path().join("hello.json"), resource)?;
        let (_server, address) = self.serve(None, &[]).await?;
        becomes_ready(&self.envoy(flags, address).await?).await
    }

    async fn unconfigured(&self) -> Result<(), TestError> {
        let address = free_address().await?;
        let waiting = self.envoy("--port PORT", address).await?;
        // The two timeouts pass one after the other, and exceed Envoy's default for the clusters.
        let flags = "--port PORT --initial-fetch-timeout 8s";
        becomes_ready(&self.envoy(flags, address).await?).await?;
        let timeouts = waiting.stat("cluster_manager.cds.init_fetch_timeout");
        ensure(
            timeouts.await? == 0,
            "Envoy has stopped waiting for clusters",
        )?;
        ensure(!is_ready(&waiting).await?, "Envoy is ready")
    }

    async fn balanced(&self, host: &str, flags: &str) -> Result<(), TestError> {
        let (_server, server) = self.serve(None, &[]).await?;
        let address = free_address().await?;
        let route = build::prefix_route("/", "xds").with_timeout(Duration::ZERO);
        let host = build::virtual_host("xds", [format!("{host}:{}", address.port())], [route]);
        let routes = build::route_configuration("routes", [host]);
        let manager = build::http_connection_manager("routes").with_inline_routes(routes);
        let mut listener = listener("ingress", &manager);
        listener.address = Some(build::socket_address(address));
        let resources = StaticResources {
            listeners: vec![listener],
            clusters: vec![build::static_cluster("xds", [server]).with_http2()],
            ..StaticResources::default()
        };
        let _balancer = gateway::start(&self.args.envoy, resources).await?;
        let envoy = self.envoy(flags, address).await?;
        receives_the_cluster(&envoy).await?;
        // Envoy also uses replicas that fail their health checks if all of them do.
        let healthy = envoy
            .stat("cluster.control_plane.membership_healthy")
            .await?;
        ensure(healthy == 1, "the health check fails")
    }

    async fn wrong_certificate(&self) -> Result<(), TestError> {
        let (_server, address) = self.serve(Some("127.0.0.2"), &[]).await?;
        let flags = "--replica DOWN --replica 127.0.0.1:PORT --ca CA";
        let envoy = self.envoy(flags, address).await?;
        eventually("a failed verification", TIMEOUT, || async {
            let failed = envoy
                .stat("cluster.control_plane.ssl.fail_verify_san")
                .await?;
            ensure(failed > 0, envoy.log())
        })
        .await?;
        let resources = envoy.resources().await?;
        ensure(resources.active.is_empty(), format!("{resources:?}"))
    }

    async fn rest(&self) -> Result<(), TestError> {
        let (_server, address) = self
            .serve(Some("127.0.0.1"), &["--rest".to_owned()])
            .await?;
        let tls = build::upstream_tls_from_file("127.0.0.1", self.authority.file());
        let server = build::static_cluster("xds", [address]).with_tls(&tls.with_alpn(["http/1.1"]));
        let mut bootstrap = build::bootstrap(build::node("edge-1", "edge"), server.clone());
        bootstrap.static_resources.get_or_insert_default().clusters = vec![server];
        let dynamic = bootstrap.dynamic_resources.insert(Default::default());
        dynamic.cds_config = Some(build::rest_service("xds", Duration::from_secs(1)));
        let yaml = portolan_files::to_yaml(&bootstrap.with_admin(gateway::LOCAL))?;
        receives_the_cluster(&Envoy::start_yaml(&self.args.envoy, &yaml).await?).await
    }

    /// Starts `portolan serve`, with TLS if its certificate has a name.
    async fn serve(
        &self,
        name: Option<&str>,
        options: &[String],
    ) -> Result<(Child, SocketAddr), TestError> {
        let mut command = Command::new(&self.args.portolan);
        command
            .args(["serve", "--listen", "127.0.0.1:0"])
            .args(options);
        if let Some(name) = name {
            let [certificate, key] = self.authority.issue_files(name);
            command.args(["--tls-cert", &certificate, "--tls-key", &key]);
        }
        command.arg(self.resources.path()).kill_on_drop(true);
        let mut process = command
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let mut lines = BufReader::new(process.stdout.as_mut().ok_or("no output")?).lines();
        loop {
            let line = timeout(TIMEOUT, lines.next_line()).await??;
            if let Some(address) = line
                .ok_or("the server ended")?
                .strip_prefix("serving xDS on ")
            {
                return Ok((process, address.parse()?));
            }
        }
    }

    /// Starts an Envoy with the bootstrap for these flags.
    async fn envoy(&self, flags: &str, server: SocketAddr) -> Result<Envoy, TestError> {
        let [certificate, key] = self.authority.issue_files("proxy.example");
        let down = format!("127.0.0.2:{}=65535", server.port());
        let flags = flags.split(' ').map(|word| match word {
            "CA" => self.authority.file(),
            "CERT" => certificate.clone(),
            "KEY" => key.clone(),
            "DIR" => self.secrets.path().display().to_string(),
            "DOWN" => down.clone(),
            _ => word.replace("PORT", &server.port().to_string()),
        });
        let mut command = Command::new(&self.args.portolan);
        command.args(["bootstrap", "--id", "123", "--admin", "127.0.0.1:0"]);
        let output = command.args(flags).output().await?;
        ensure(
            output.status.success(),
            String::from_utf8_lossy(&output.stderr),
        )?;
        Envoy::start_yaml(&self.args.envoy, std::str::from_utf8(&output.stdout)?).await
    }
}

async fn is_ready(envoy: &Envoy) -> Result<bool, TestError> {
    Ok(envoy.json("/server_info").await?["state"] == "LIVE")
}

async fn becomes_ready(envoy: &Envoy) -> Result<(), TestError> {
    let check = || async { ensure(is_ready(envoy).await?, envoy.log()) };
    Ok(eventually("readiness", TIMEOUT, check).await?)
}

async fn receives_the_cluster(envoy: &Envoy) -> Result<(), TestError> {
    let has_cluster = || async {
        let resources = envoy.resources().await?;
        ensure(resources.active.contains("hello"), envoy.log())
    };
    Ok(eventually("the cluster", TIMEOUT, has_cluster).await?)
}
