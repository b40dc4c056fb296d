//! Sends one edit until its response is final, and compares each response with those of all nodes.

use std::time::{Duration, Instant};

use fastrand::Rng;
use futures_util::future::try_join_all;
use portolan_tests::load::Server;
use portolan_tests::{Reply, TestError};
use serde_json::json;
use tokio::time::sleep;

use super::pair::Pair;
use super::site::Site;
use crate::findings::Kind;
use crate::ledger::{Probe, Sight};
use crate::proxies::{NODES, look};

/// Envoy's main thread ACKs a change before its workers apply it.
const WORKERS: Duration = Duration::from_millis(50);
/// The time for the nodes to serve the first sites. The day does not judge their speed.
const PATIENCE: Duration = Duration::from_secs(30);
/// The pause between two probes.
const RETRY: Duration = Duration::from_millis(10);
/// After this many conflicts in a row, an edit counts as starved.
const MAX_CONFLICTS: u32 = 20;
/// The longest pause before the next attempt, which grows by this time with each conflict.
const BACKOFF_MS: u64 = 1000;

pub(super) struct Edit<'a> {
    /// Any version of the site.
    pub(super) site: &'a Site,
    /// The version that all nodes serve before the edit, if the site exists.
    pub(super) former: Option<&'a Site>,
    /// `None` deletes the site.
    pub(super) next: Option<&'a Site>,
}

impl Pair {
    /// A worker of a new Envoy can start after the admin interface reports it.
    pub(super) async fn await_owners(&self) -> Result<(), TestError> {
        for owner in &self.owners {
            self.probe_nodes(owner, Some(owner), PATIENCE).await?;
        }
        Ok(())
    }

    /// Returns whether each response was true, and the last one the right one for the edit.
    pub(super) async fn judge(&self, edit: &Edit<'_>, random: &mut Rng) -> Result<bool, TestError> {
        let site = edit.site;
        let owner = self.owners.iter().find(|owner| owner.tenant == site.tenant);
        let owner = owner.ok_or("there is no such tenant")?;
        self.upload_objects(edit, owner).await?;
        let mut finding = self.send_until_final(edit, random).await?;
        if finding.is_none() {
            let seen = self.probe_nodes(owner, Some(owner), Duration::ZERO).await;
            finding = seen
                .err()
                .map(|seen| (Kind::Lost, format!("for the owner, {seen}")));
        }
        let Some((kind, text)) = finding else {
            return Ok(true);
        };
        let text = format!("{}: {text}", site.name);
        self.findings().add(kind, &site.tenant, &text);
        Ok(false)
    }

    /// Stores the backend and the certificate of the next version, and leaves the hosts as they are.
    async fn upload_objects(&self, edit: &Edit<'_>, owner: &Site) -> Result<(), TestError> {
        let mut document = json!({});
        for site in edit.former.into_iter().chain([owner]) {
            site.write(self.pod.address(), &mut document);
        }
        if let Some(next) = edit.next {
            next.write_objects(self.pod.address(), &mut document);
        }
        self.replicas[0].write(&owner.tenant, Some(document)).await
    }

    async fn send_until_final(
        &self,
        edit: &Edit<'_>,
        random: &mut Rng,
    ) -> Result<Option<(Kind, String)>, TestError> {
        let is_valid = edit.next.is_none_or(|next| next.mistake.is_none());
        let (mut conflicts, mut timeouts) = (0, 0);
        loop {
            let reply = self.send(edit, random).await?;
            let response = format!("{} {}", reply.status, reply.body.trim());
            let served = match reply.status {
                200 if !is_valid => return Ok(Some((Kind::FalseAck, response))),
                422 if is_valid => return Ok(Some((Kind::Blamed, response))),
                200 => edit.next,
                409 | 422 => edit.former,
                504 => {
                    self.counts().timeouts += 1;
                    timeouts += 1;
                    // The deadline of the API is fixed, so the slack is a number of attempts.
                    if timeouts >= self.slack {
                        return Ok(Some((Kind::Late, response)));
                    }
                    continue;
                }
                _ => return Err(response.into()),
            };
            let patience = WORKERS * self.slack;
            if let Err(seen) = self.probe_nodes(edit.site, served, patience).await {
                return Ok(Some((Kind::FalseAck, format!("{response}, but {seen}"))));
            }
            match reply.status {
                200 => self.counts().accepted += 1,
                422 => self.counts().rejected += 1,
                _ => self.counts().conflicts += 1,
            }
            if reply.status != 409 {
                return Ok(None);
            }
            conflicts += 1;
            if conflicts == MAX_CONFLICTS {
                return Ok(Some((Kind::Late, format!("{conflicts} times {response}"))));
            }
            let pause = random.u64(..BACKOFF_MS * u64::from(conflicts));
            sleep(Duration::from_millis(pause)).await;
        }
    }

    async fn send(&self, edit: &Edit<'_>, random: &mut Rng) -> Result<Reply, TestError> {
        let Site { tenant, name, .. } = edit.site;
        let replica = random.usize(..self.replicas.len());
        let event = match edit.next {
            Some(next) => format!("writes {}, mistake {:?}", next.body(), next.mistake),
            None => format!("deletes {name}"),
        };
        let event = format!("{event}, through replica {replica}");
        self.findings().event(tenant, &event);
        let row = edit.next.map(Site::row);
        let reply = self.replicas[replica].edit_host(tenant, name, row.as_ref());
        let reply = reply.await?;
        let event = format!("gets {} {}", reply.status, reply.body.trim());
        self.findings().event(tenant, &event);
        Ok(reply)
    }

    /// Probes all nodes concurrently, until each serves the expected version of a site. The error describes a wrong answer to a probe
    /// that started after the `patience`.
    async fn probe_nodes(
        &self,
        site: &Site,
        expected: Option<&Site>,
        patience: Duration,
    ) -> Result<(), String> {
        let deadline = Instant::now() + patience;
        let probe_node = async |node| {
            let server = self.server(node, site);
            loop {
                let is_last_attempt = Instant::now() >= deadline;
                match Box::pin(probe(&server, expected)).await {
                    Ok(()) => return Ok(()),
                    Err(seen) if is_last_attempt => return Err(format!("node {node} {seen}")),
                    Err(_) => sleep(RETRY).await,
                }
            }
        };
        try_join_all((0..NODES).map(probe_node)).await.map(drop)
    }
}

async fn probe(server: &Server, expected: Option<&Site>) -> Result<(), String> {
    let response = look(server, Probe::Root).await;
    let site = match (expected, &response) {
        (None, Sight::Absent(_)) => return Ok(()),
        (Some(site), Sight::Served(body)) if *body == site.body() => site,
        _ => return Err(format!("answers {response:?}")),
    };
    let Some(certificate) = site.certificate() else {
        return Ok(());
    };
    match look(server, Probe::Handshake).await {
        Sight::Certificate(der) if der == certificate => Ok(()),
        Sight::Certificate(_) => Err("presents another certificate".to_owned()),
        handshake => Err(format!("answers {handshake:?}")),
    }
}
