//! Servers and clients on this machine. Dropping them stops them.

mod api_server;
mod etcd;
mod holdings;
mod node;

use std::fs::File;
use std::net::TcpListener;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use portolan::translator::BoxError;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

pub use self::api_server::ApiServer;
pub use self::etcd::EtcdCluster;
pub use self::holdings::Holdings;
pub use self::node::SimulatedNode;

/// The time limit for each wait. The machine can be very busy.
const PATIENCE: Duration = Duration::from_secs(180);

/// The first of three free ports. They are below the ephemeral range, so no connection takes them during a restart.
pub fn free_ports() -> u16 {
    static NEXT: LazyLock<AtomicU16> = LazyLock::new(|| fastrand::u16(20_000..32_000).into());
    loop {
        let first = NEXT.fetch_add(3, Ordering::Relaxed);
        if (first..first + 3).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok()) {
            return first;
        }
    }
}

/// Waits for a condition, and returns how long this took.
pub async fn until(what: &str, mut condition: impl FnMut() -> bool) -> Result<Duration, BoxError> {
    let start = Instant::now();
    while !condition() {
        if start.elapsed() > PATIENCE {
            return Err(format!("{what}: not within {PATIENCE:?}").into());
        }
        sleep(Duration::from_millis(20)).await;
    }
    Ok(start.elapsed())
}

/// Repeats a request until it succeeds.
async fn retry<T, F: Future<Output = Result<T, BoxError>>>(
    request: impl Fn() -> F,
) -> Result<T, BoxError> {
    let start = Instant::now();
    loop {
        match request().await {
            Err(_) if start.elapsed() < PATIENCE => sleep(Duration::from_millis(100)).await,
            result => return result,
        }
    }
}

/// Runs a command line without quoting in a directory, which also receives the log.
fn spawn(program: &str, arguments: &str, directory: &Path) -> Result<Child, BoxError> {
    let log = File::options()
        .create(true)
        .append(true)
        .open(directory.join("log"))?;
    Command::new(program)
        .args(arguments.split_whitespace())
        .current_dir(directory)
        .stdout(log.try_clone()?)
        .stderr(log)
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| format!("cannot start {program}, see adapters/README.md: {error}").into())
}
