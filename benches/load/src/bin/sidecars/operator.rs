//! The requests of Prometheus, of an open fleet page, and of a pipeline that waits for a rollout.

use std::net::SocketAddr;
use std::time::Duration;

use portolan_harness::{Reply, ensure, send};
use portolan_load::{Error, Server};
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::setup::Setup;

pub(crate) struct Operator {
    /// They only end with an error.
    tasks: JoinSet<Result<(), Error>>,
    /// The address of the HTTP API, if the server has rollouts.
    api: Option<SocketAddr>,
}

impl Operator {
    pub(crate) async fn start(setup: Setup, server: &Server) -> Result<Self, Error> {
        let mut tasks = JoinSet::new();
        if setup < Setup::Rollouts {
            return Ok(Self { tasks, api: None });
        }
        let address = server.query("http").await?.parse()?;
        if setup >= Setup::Metrics {
            tasks.spawn(poll(address, "/metrics", Duration::from_secs(5)));
        }
        if setup >= Setup::All {
            tasks.spawn(poll(address, "/api/v1/steering", Duration::from_secs(2)));
            tasks.spawn(follow_fleet(address));
        }
        Ok(Self {
            tasks,
            api: Some(address),
        })
    }

    /// Waits until a group serves its model without a rollout. The rollouts of all groups end at about the same time, and the list of
    /// all groups would cost the server more than some phases.
    pub(crate) async fn until_concluded(&self, group: &str) -> Result<(), Error> {
        let Some(address) = self.api else {
            return Ok(());
        };
        let path = format!("/api/v1/steering/{group}");
        loop {
            let status: Value = serde_json::from_str(&get(address, &path, &[]).await?.body)?;
            ensure(status["model"].is_string(), format!("{path}: no model"))?;
            if status["model"] == status["served"] && status["rollout"].is_null() {
                return Ok(());
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns the error of a request, if one has failed.
    pub(crate) fn stop(mut self) -> Result<(), Error> {
        self.tasks.try_join_next().unwrap_or(Ok(Ok(())))?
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
