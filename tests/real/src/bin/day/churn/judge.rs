//! Makes one change, and compares its verdict with the responses of each node.

use std::time::{Duration, Instant};

use portolan_tests::TestError;
use portolan_tests::load::Server;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::host::{Host, Mistake};
use super::platform::Platform;
use crate::findings::Kind;
use crate::ledger::{Probe, Sight};
use crate::proxies::{NODES, look};

/// The time from a valid change to its verdict, and from the verdict until all streams are settled.
const DECISION: Duration = Duration::from_secs(1);
/// Envoy's main thread ACKs a change before its workers apply it.
const WORKERS: Duration = Duration::from_millis(50);
/// The time for all nodes to NACK a change, or to serve the first hosts. The day does not judge their speed.
const PATIENCE: Duration = Duration::from_secs(30);
/// The pause between two attempts.
const RETRY: Duration = Duration::from_millis(10);

/// The answers that a client expects for a domain.
#[derive(Clone)]
enum Expected {
    Served(Host),
    Absent,
}

impl Platform {
    /// A worker of a new Envoy can start after the admin interface reports it.
    pub(super) async fn await_owners(&self) -> Result<(), TestError> {
        let deadline = Instant::now() + PATIENCE;
        for owner in &self.owners {
            let expected = Expected::Served(owner.clone());
            self.probe_nodes(owner, &expected, deadline).await?;
        }
        Ok(())
    }

    pub(super) async fn put_valid(&self, host: &Host) -> Result<(), TestError> {
        self.counts().valid += 1;
        if self.change(host, Expected::Served(host.clone())).await? {
            self.counts().live += 1;
        }
        Ok(())
    }

    pub(super) async fn delete(&self, host: &Host) -> Result<(), TestError> {
        self.counts().deletions += 1;
        self.change(host, Expected::Absent).await?;
        Ok(())
    }

    /// Makes a valid change. Returns whether its verdict was the expected one, and true.
    async fn change(&self, host: &Host, expected: Expected) -> Result<bool, TestError> {
        let (written, state) = match &expected {
            Expected::Served(host) => (Some(host), "live"),
            Expected::Absent => (None, "unused"),
        };
        let in_flight = self.in_flight.read().await;
        let sent = self.write(&host.tenant, written).await?;
        let verdict = self.verdict(host).await?;
        let decided = Instant::now();
        drop(in_flight);

        let took = decided - sent;
        {
            let mut counts = self.counts();
            counts.slowest_verdict = counts.slowest_verdict.max(took);
        }
        if verdict["state"] == "failed" || verdict["state"] == "nacked" {
            self.found(Kind::Blamed, host, &verdict.to_string());
            return Ok(false);
        }
        if verdict["state"] != state {
            self.found(Kind::Late, host, &format!("not {state}: {verdict}"));
            return Ok(false);
        }
        if took > DECISION * self.slack {
            self.found(Kind::Late, host, &format!("{state} after {took:.2?}"));
        }
        let deadline = decided + WORKERS * self.slack;
        if let Err(seen) = self.probe_nodes(host, &expected, deadline).await {
            self.found(Kind::FalseAck, host, &format!("{state}, but {seen}"));
            return Ok(false);
        }
        Ok(true)
    }

    /// Writes a host with a mistake. Returns whether the verdict reported the mistake.
    pub(super) async fn put_invalid(&self, host: &Host) -> Result<bool, TestError> {
        if !host.mistake.is_some_and(Mistake::reaches_envoy) {
            self.counts().for_checks += 1;
            let _in_flight = self.in_flight.read().await;
            self.write(&host.tenant, Some(host)).await?;
            let verdict = self.verdict(host).await?;
            return Ok(self.reports_mistake(host, &verdict));
        }
        self.counts().for_envoy += 1;
        let _alone = self.in_flight.write().await;
        let mut earlier = Vec::new();
        for node in 0..NODES {
            earlier.push(self.rejections(node, host).await?);
        }
        self.write(&host.tenant, Some(host)).await?;
        let verdict = self.verdict(host).await?;
        if !self.reports_mistake(host, &verdict) {
            return Ok(false);
        }
        // The first NACK decides the verdict, but a slower node may not have requested the resource yet.
        let deadline = Instant::now() + PATIENCE;
        for (node, earlier) in earlier.into_iter().enumerate() {
            while self.rejections(node, host).await? <= earlier {
                if Instant::now() > deadline {
                    self.found(
                        Kind::Late,
                        host,
                        &format!("node {node} has not rejected it"),
                    );
                    return Ok(false);
                }
                sleep(5 * RETRY).await;
            }
        }
        Ok(true)
    }

    /// The number of rejected updates of the host's routes and certificate, according to the node.
    async fn rejections(&self, node: usize, host: &Host) -> Result<u64, TestError> {
        let pattern = format!("{}.update_rejected", host.name);
        self.proxies[node].count(&pattern).await
    }

    /// Judges a mistake again after the changes of other tenants. The nodes must still serve the host's last live version.
    pub(super) async fn revisit(
        &self,
        host: &Host,
        last_live: Option<&Host>,
    ) -> Result<(), TestError> {
        let verdict = self.verdict(host).await?;
        if !self.reports_mistake(host, &verdict) {
            return Ok(());
        }
        let (expected, kind) = match last_live {
            Some(last_live) => (Expected::Served(last_live.clone()), Kind::Lost),
            None => (Expected::Absent, Kind::Invented),
        };
        if let Err(seen) = self.probe_nodes(host, &expected, Instant::now()).await {
            self.found(kind, host, &format!("after its mistake, {seen}"));
            return Ok(());
        }
        if host.mistake.is_some_and(Mistake::reaches_envoy) {
            self.counts().rejected += 1;
        } else {
            self.counts().denied += 1;
        }
        self.visit_owner(&host.tenant).await
    }

    /// No mistake affects the tenant's other host, not even a collision with it.
    async fn visit_owner(&self, tenant: &str) -> Result<(), TestError> {
        let owner = self.owner(tenant).ok_or("there is no such tenant")?;
        let expected = Expected::Served(owner.clone());
        if let Err(seen) = self.probe_nodes(owner, &expected, Instant::now()).await {
            self.found(Kind::Lost, owner, &seen);
        }
        let verdict = self.verdict(owner).await?;
        if verdict["state"] != "live" {
            self.found(Kind::Blamed, owner, &verdict.to_string());
        }
        Ok(())
    }

    fn reports_mistake(&self, host: &Host, verdict: &Value) -> bool {
        let reaches_envoy = host.mistake.is_some_and(Mistake::reaches_envoy);
        let state = if reaches_envoy { "nacked" } else { "failed" };
        if verdict["state"] == state {
            return true;
        }
        let is_live = verdict["state"] == "live";
        let kind = if is_live {
            Kind::FalseAck
        } else {
            Kind::Unreported
        };
        self.found(
            kind,
            host,
            &format!("{:?} is not {state}: {verdict}", host.mistake),
        );
        false
    }

    /// Call this after a verdict, while no other change is in flight.
    pub(super) async fn await_settled_streams(&self, tenant: &str) -> Result<(), TestError> {
        let deadline = Instant::now() + DECISION * self.slack;
        loop {
            let is_last_attempt = Instant::now() >= deadline;
            let unsettled = self.gateway.gauge("portolan_unsettled_streams").await?;
            if unsettled < 1.0 {
                return Ok(());
            }
            if is_last_attempt {
                let text = format!("portolan_unsettled_streams stays at {unsettled}");
                self.findings().add(Kind::FalseMetric, tenant, &text);
                return Ok(());
            }
            sleep(5 * RETRY).await;
        }
    }

    async fn verdict(&self, host: &Host) -> Result<Value, TestError> {
        let verdict = self.gateway.verdict(&host.tenant, &host.name).await?;
        let event = format!("{} is {}: {}", host.name, verdict["state"], verdict["text"]);
        self.event(&host.tenant, &event);
        Ok(verdict)
    }

    /// Probes all nodes concurrently. The error describes a wrong answer to a probe that started after the deadline.
    async fn probe_nodes(
        &self,
        host: &Host,
        expected: &Expected,
        deadline: Instant,
    ) -> Result<(), String> {
        let mut nodes = JoinSet::new();
        for node in 0..NODES {
            let server = self.server(node, host);
            let expected = expected.clone();
            nodes.spawn(async move {
                loop {
                    let is_last_attempt = Instant::now() >= deadline;
                    match Box::pin(expected.probe(&server)).await {
                        Ok(()) => return Ok(()),
                        Err(seen) if is_last_attempt => return Err(format!("node {node} {seen}")),
                        Err(_) => sleep(RETRY).await,
                    }
                }
            });
        }
        nodes.join_all().await.into_iter().collect()
    }
}

impl Expected {
    async fn probe(&self, server: &Server) -> Result<(), String> {
        let response = look(server, Probe::Root).await;
        let host = match (self, &response) {
            (Self::Absent, Sight::Absent(_)) => return Ok(()),
            (Self::Served(host), Sight::Served(body)) if *body == host.body() => host,
            _ => return Err(format!("answers {response:?}")),
        };
        match look(server, Probe::Handshake).await {
            Sight::Certificate(der) if der == host.certificate() => Ok(()),
            Sight::Certificate(_) => Err("presents another certificate".to_owned()),
            handshake => Err(format!("answers {handshake:?}")),
        }
    }
}
