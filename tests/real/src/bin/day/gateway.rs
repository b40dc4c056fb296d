//! The process of the control plane, and its HTTP APIs.

use std::fmt;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use portolan_tests::{Reply, TestError, ensure, eventually, free_address, send};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

/// The node group of the example.
pub(crate) const GROUP: &str = "edge";
const TOKEN: &str = "the-token-of-the-operators";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setting {
    Defaults,
    Quarantine,
    /// With the quarantine too.
    Rollouts,
    /// The defaults, with metrics and this drain time in seconds.
    Churn(u32),
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Defaults => "the defaults",
            Self::Quarantine => "the quarantine",
            Self::Rollouts => "rollouts",
            Self::Churn(_) => "churn and distance",
        })
    }
}

pub(crate) struct Gateway {
    pub(crate) xds: SocketAddr,
    admin: SocketAddr,
    api: SocketAddr,
    metrics: SocketAddr,
    command: Command,
    process: Option<Child>,
    pub(crate) directory: TempDir,
}

impl Gateway {
    /// Starts with these documents of tenants.
    pub(crate) async fn start(
        program: &Path,
        setting: Setting,
        tenants: Vec<(String, Value)>,
    ) -> Result<Self, TestError> {
        Self::start_with(program, setting, tenants, &[]).await
    }

    /// Like [`start`](Self::start), with further arguments of the program.
    pub(crate) async fn start_with(
        program: &Path,
        setting: Setting,
        tenants: Vec<(String, Value)>,
        arguments: &[String],
    ) -> Result<Self, TestError> {
        let directory = TempDir::with_prefix("portolan-day-")?;
        let file = |name: &str| -> PathBuf { directory.path().join(name) };
        fs::write(file("token"), TOKEN)?;
        fs::create_dir(file("tenants"))?;
        for (name, document) in tenants {
            fs::write(file(&format!("tenants/{name}.json")), document.to_string())?;
        }
        let (xds, admin, api) = (
            free_address().await?,
            free_address().await?,
            free_address().await?,
        );
        let (mut command, log) = (Command::new(program), File::create(file("log"))?);
        command
            .arg(directory.path())
            .args(arguments)
            .env("NO_COLOR", "1")
            .kill_on_drop(true);
        command.stdout(log.try_clone()?).stderr(log);
        command.args([
            format!("--xds={xds}"),
            format!("--admin={}", admin.port()),
            format!("--api={}", api.port()),
        ]);
        // With port 0, each Envoy chooses its own.
        command.args(["--http=127.0.0.1:0", "--https=127.0.0.2:0"]);
        command.args(match setting {
            Setting::Defaults | Setting::Churn(_) => &[][..],
            Setting::Quarantine => &["--quarantine"],
            Setting::Rollouts => &["--quarantine", "--canary-seconds=1", "--quorum=2"],
        });
        let metrics = free_address().await?;
        if let Setting::Churn(drain_seconds) = setting {
            command.arg(format!("--metrics={}", metrics.port()));
            command.arg(format!("--drain-seconds={drain_seconds}"));
        } else {
            command.arg("--drain-seconds=1");
        }
        let mut gateway = Self {
            xds,
            admin,
            api,
            metrics,
            command,
            process: None,
            directory,
        };
        gateway.restart().await?;
        Ok(gateway)
    }

    /// The lines of the log that blame a client's bootstrap. All proxies of the day have a correct one.
    pub(crate) fn false_warnings(&self) -> Result<Vec<String>, TestError> {
        let events = [
            "client uses the wrong protocol",
            "client calls an unknown service",
            "client requests names that do not exist",
            "node gets nothing",
        ];
        let log = fs::read_to_string(self.directory.path().join("log"))?;
        let is_false = |line: &&str| events.iter().any(|event| line.contains(event));
        Ok(log.lines().filter(is_false).map(str::to_owned).collect())
    }

    /// Kills the process, and starts another one with its files and ports.
    pub(crate) async fn restart(&mut self) -> Result<(), TestError> {
        if let Some(mut process) = self.process.take() {
            process.kill().await?;
        }
        self.process = Some(self.command.spawn()?);
        let answers = || self.admin("groups");
        eventually("the control plane", Duration::from_mins(2), answers).await?;
        Ok(())
    }

    /// Writes the document of a tenant, or deletes the tenant.
    pub(crate) async fn write(
        &self,
        tenant: &str,
        document: Option<Value>,
    ) -> Result<(), TestError> {
        let (method, body) =
            document.map_or(("DELETE", String::new()), |it| ("PUT", it.to_string()));
        let reply = send(self.api, method, &format!("/tenants/{tenant}"), &[], &body).await?;
        ensure(reply.status == 202, format!("{method} {tenant}: {reply:?}"))
    }

    /// Writes or deletes one host, and returns the response with its verdict.
    pub(crate) async fn edit_host(
        &self,
        tenant: &str,
        host: &str,
        row: Option<&Value>,
    ) -> Result<Reply, TestError> {
        let (method, body) = row.map_or(("DELETE", String::new()), |it| ("PUT", it.to_string()));
        let path = format!("/tenants/{tenant}/hosts/{host}");
        send(self.api, method, &path, &[], &body).await
    }

    /// The status of each of these tenants. The requests run at once, because each waits for the debounce.
    pub(crate) async fn statuses(
        &self,
        tenants: Vec<(usize, String)>,
    ) -> Result<Vec<(usize, Value)>, TestError> {
        let (api, mut requests) = (self.api, JoinSet::new());
        for (id, name) in tenants {
            requests.spawn(async move { Ok((id, read(api, &format!("/tenants/{name}")).await?)) });
        }
        requests.join_all().await.into_iter().collect()
    }

    /// The result of `wait_for_part` for a host.
    pub(crate) async fn verdict(&self, tenant: &str, host: &str) -> Result<Value, TestError> {
        read(self.api, &format!("/tenants/{tenant}/hosts/{host}")).await
    }

    /// The sum of all series of a gauge. Only [`Setting::Churn`] has metrics.
    pub(crate) async fn gauge(&self, name: &str) -> Result<f64, TestError> {
        let page = send(self.metrics, "GET", "/metrics", &[], "").await?.body;
        let mut values = Vec::new();
        for line in page.lines() {
            if line.split(['{', ' ']).next() == Some(name)
                && let Some((_, value)) = line.rsplit_once(' ')
            {
                values.push(value.parse::<f64>()?);
            }
        }
        ensure(!values.is_empty(), format!("the metrics lack {name}"))?;
        Ok(values.iter().sum())
    }

    pub(crate) async fn admin(&self, path: &str) -> Result<Value, TestError> {
        read(self.admin, &format!("/api/v1/{path}")).await
    }

    /// Gives a command for the group. Returns the body of the response, also that of an error.
    pub(crate) async fn command(&self, name: &str, mut body: Value) -> Result<Value, TestError> {
        (body["group"], body["author"], body["reason"]) =
            (json!(GROUP), json!("ada"), json!("a drill"));
        let (path, token) = (
            format!("/api/v1/commands/{name}"),
            format!("Bearer {TOKEN}"),
        );
        let headers = [
            ("authorization", &*token),
            ("content-type", "application/json"),
        ];
        let reply = send(self.admin, "POST", &path, &headers, &body.to_string()).await?;
        Ok(serde_json::from_str(&reply.body)?)
    }
}

async fn read(server: SocketAddr, path: &str) -> Result<Value, TestError> {
    let reply = send(server, "GET", path, &[], "").await?;
    ensure(reply.status == 200, format!("GET {path}: {reply:?}"))?;
    Ok(serde_json::from_str(&reply.body)?)
}
