//! The requests of Prometheus and of an open fleet page.

use std::net::SocketAddr;
use std::time::Duration;

use portolan_harness::{Reply, ensure, send};
use portolan_load::{Error, Server};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::setup::Setup;

/// Its tasks only end with an error.
pub(crate) struct Operator(JoinSet<Result<(), Error>>);

impl Operator {
    pub(crate) async fn start(setup: Setup, server: &Server) -> Result<Self, Error> {
        let mut tasks = JoinSet::new();
        if setup >= Setup::Metrics {
            let address = server.query("http").await?.parse()?;
            tasks.spawn(poll(address, "/metrics", Duration::from_secs(5)));
            if setup >= Setup::All {
                tasks.spawn(poll(address, "/api/v1/steering", Duration::from_secs(2)));
                tasks.spawn(follow_fleet(address));
            }
        }
        Ok(Self(tasks))
    }

    /// Returns the error of a request, if one has failed.
    pub(crate) fn stop(mut self) -> Result<(), Error> {
        self.0.try_join_next().unwrap_or(Ok(Ok(())))?
    }
}

async fn poll(address: SocketAddr, path: &str, interval: Duration) -> Result<(), Error> {
    loop {
        tokio::join!(get(address, path, &[]), sleep(interval)).0?;
    }
}

/// Like `page/service.js` in `portolan-admin`.
async fn follow_fleet(address: SocketAddr) -> Result<(), Error> {
    let mut etag = String::new();
    loop {
        let headers = [("if-none-match", etag.as_str())];
        let fleet = get(address, "/api/v1/fleet?wait=25", &headers);
        let mut reply = tokio::join!(fleet, sleep(Duration::from_secs(1))).0?;
        etag = reply.headers.remove("etag").unwrap_or(etag);
    }
}

async fn get(address: SocketAddr, path: &str, headers: &[(&str, &str)]) -> Result<Reply, Error> {
    let reply = send(address, "GET", path, headers, "").await;
    let reply = reply.map_err(|error| format!("{path}: {error}"))?;
    let is_ok = matches!(reply.status, 200 | 304);
    ensure(is_ok, format!("{path}: status {}", reply.status))?;
    Ok(reply)
}
