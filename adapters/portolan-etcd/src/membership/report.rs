//! The state of a replica, which it sends as JSON on each connection to its port for reports.

use std::convert::Infallible;
use std::time::Duration;

use portolan_translator::BoxError;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::Registration;

const TIMEOUT: Duration = Duration::from_secs(1);
/// The limit for a report in bytes.
const MAX_LEN: u64 = 4096;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) ready: bool,
    pub(super) lag: Duration,
    pub(super) streams: usize,
}

impl Report {
    /// Serves one connection at a time. A peer cannot delay others, because a report fits into the buffer of the socket.
    pub(super) async fn serve(listener: &TcpListener, report: impl Fn() -> Self) -> Infallible {
        loop {
            let Ok((mut connection, _)) = listener.accept().await else {
                // The process may have no file descriptors left.
                sleep(TIMEOUT).await;
                continue;
            };
            let json = serde_json::to_vec(&report()).expect("numbers and booleans are valid JSON");
            // The peer notices a missing report itself.
            let _ = timeout(TIMEOUT, connection.write_all(&json)).await;
        }
    }

    /// Returns `None` if the replica is unreachable.
    pub(super) async fn read(replica: &Registration) -> Option<Self> {
        let read = async {
            let connection = TcpStream::connect((&*replica.host, replica.report_port)).await?;
            let mut json = Vec::new();
            connection.take(MAX_LEN).read_to_end(&mut json).await?;
            Ok::<_, BoxError>(serde_json::from_slice(&json)?)
        };
        timeout(TIMEOUT, read)
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .inspect_err(|error| tracing::debug!(replica = replica.name(), "no report: {error}"))
            .ok()
    }
}
