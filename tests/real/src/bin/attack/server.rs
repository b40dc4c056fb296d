//! The attacked server: a process of its own with default limits, so that its memory and logs can be measured.

use std::fs::File;
use std::io::BufRead;
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use portolan::cache::{OnDemandCache, RequestedName, Resolution, Resolver, SnapshotCache};
use portolan::core::node_hash::NodeCluster;
use portolan::core::well_known::VIRTUAL_HOST;
use portolan::core::{Resource, ResourceError, Snapshot, SnapshotBuilder};
use portolan::resources::{AddTyped, build};
use portolan::server::XdsServer;
use portolan::server::transport::Incoming;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::{ControlPlane, TokioClock};
use portolan_tests::TestError;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};
use tokio::runtime::Runtime;

/// Number of files that the server may open.
pub(crate) const FILES: usize = 256;

/// Number of published clusters and of their endpoints.
const RESOURCES: usize = 1_000;

/// The duration of a translation for a small group, as if it had to query a database.
const QUERY: Duration = Duration::from_millis(2);

/// The sources of the process. Each has its own port.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// A control plane that translates each group.
    Translator,
    /// A cache that looks up virtual hosts.
    OnDemand,
}

/// Publishes each line of the standard input as a revision. Ends with the input, so that the server never outlives the
/// attacks.
pub(crate) fn serve() -> Result<(), TestError> {
    tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(std::io::stderr)
        .init();
    let runtime = Runtime::new()?;
    let _context = runtime.enter();
    let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
    runtime.block_on(plane.publish(0))?;
    let mut base = Snapshot::builder();
    translate(&0, &String::new(), &mut base)?;
    let cache = OnDemandCache::new(SnapshotCache::new(NodeCluster::default()), [VIRTUAL_HOST]);
    let (_writer, reader, resolutions) = cache.with_base(base.build()).split();
    tokio::spawn(resolutions.run(Found, TokioClock::new()));
    for xds in [plane.xds(), &XdsServer::builder(Arc::new(reader)).build()] {
        let incoming = Incoming::bind("127.0.0.1:0")?;
        println!("{}", incoming.local_addr()?);
        tokio::spawn(xds.serve(incoming).until(std::future::pending::<()>()));
    }
    for line in std::io::stdin().lines() {
        runtime.block_on(plane.publish(line?.parse::<u64>()?))?;
    }
    Ok(())
}

/// Groups whose name starts with `small` only have the listener, which contains the revision, and its cluster.
#[expect(clippy::ptr_arg, reason = "the key of a group is a `String`")]
fn translate(
    revision: &u64,
    group: &String,
    snapshot: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    snapshot.add(&Listener {
        stat_prefix: revision.to_string(),
        ..build::tcp_listener("ingress", ([127, 0, 0, 1], 80).into(), "service-0")
    })?;
    if group.starts_with("small") {
        std::thread::sleep(QUERY);
        snapshot.add(&build::static_cluster(
            "service-0",
            [([10, 0, 0, 1], 80).into()],
        ))?;
        return Ok(());
    }
    for index in 0..RESOURCES {
        let name = format!("service-{index}");
        snapshot.add(&build::eds_cluster(name.clone()))?;
        snapshot.add(&build::assignment(name, [([10, 0, 0, 1], 80).into()]))?;
    }
    Ok(())
}

/// Finds every virtual host after a moment.
struct Found;

impl Resolver<String> for Found {
    async fn resolve(&self, requested: &RequestedName<String>) -> Resolution {
        tokio::time::sleep(Duration::from_millis(5)).await;
        let host = Resource::builder(VIRTUAL_HOST, requested.name.clone(), &b"x"[..]);
        host.build()
            .map_or_else(|_| Resolution::absent(), Resolution::found)
    }
}

/// The process of a server.
pub(crate) struct Server {
    process: Child,
    addresses: Vec<SocketAddr>,
    log: Arc<Log>,
}

#[derive(Default)]
struct Log {
    bytes: AtomicU64,
    /// The first line that is an error, a panic or forged.
    error: OnceLock<String>,
}

impl Log {
    fn read(&self, line: &str) {
        self.bytes.fetch_add(line.len() as u64, Ordering::Relaxed);
        let level = line.split_whitespace().nth(1);
        if !matches!(level, Some("INFO" | "WARN")) || line.contains(char::is_control) {
            self.error.get_or_init(|| line.to_owned());
        }
    }
}

impl Server {
    pub(crate) async fn start(environment: &[(&str, &str)]) -> Result<Self, TestError> {
        let mut process = Command::new("sh")
            .args(["-c", &format!("ulimit -n {FILES}; exec \"$0\" --serve")])
            .arg(std::env::current_exe()?)
            .envs(environment.iter().copied())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let stdout = process.stdout.take().ok_or("no output")?;
        let (mut lines, mut addresses) = (BufReader::new(stdout).lines(), Vec::new());
        for _ in [Source::Translator, Source::OnDemand] {
            let address = lines.next_line().await?;
            addresses.push(address.ok_or("the server did not start")?.parse()?);
        }
        let stderr = process.stderr.take().ok_or("no log")?;
        #[cfg(unix)]
        let stderr = stderr.into_owned_fd()?;
        #[cfg(windows)]
        let stderr = stderr.into_owned_handle()?;
        let lines = std::io::BufReader::new(File::from(stderr)).lines();
        let log = Arc::new(Log::default());
        let read = Arc::clone(&log);
        // A task would wait for the attackers, and the server would wait for the pipe.
        std::thread::spawn(move || {
            lines
                .map_while(Result::ok)
                .for_each(|line| read.read(&line))
        });
        Ok(Self {
            process,
            addresses,
            log,
        })
    }

    pub(crate) fn address(&self, source: Source) -> SocketAddr {
        self.addresses[source as usize]
    }

    /// Changes the listener of all translated groups.
    pub(crate) async fn publish(&mut self, revision: u64) -> Result<(), TestError> {
        let input = self.process.stdin.as_mut().ok_or("no input")?;
        Ok(input.write_all(format!("{revision}\n").as_bytes()).await?)
    }

    /// The size of the log in KiB. Fails if a line is an error, a panic or forged.
    pub(crate) fn logged(&self) -> Result<u64, TestError> {
        match self.log.error.get() {
            Some(line) => Err(format!("the log has the line {line:?}").into()),
            None => Ok(self.log.bytes.load(Ordering::Relaxed) / 1024),
        }
    }

    /// The current and the largest resident memory, in MiB.
    pub(crate) fn memory(&self) -> Result<(u64, u64), TestError> {
        let id = self.process.id().ok_or("the server has ended")?;
        let status = std::fs::read_to_string(format!("/proc/{id}/status"))?;
        let field = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            let kib: Option<u64> =
                line.and_then(|line| line.split_whitespace().next()?.parse().ok());
            Ok::<_, TestError>(kib.ok_or("the server has ended")? / 1024)
        };
        Ok((field("VmRSS:")?, field("VmHWM:")?))
    }
}
