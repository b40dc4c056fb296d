//! An operator rolls a change back and releases the group, while tenants keep committing.

use std::time::Instant;

use fastrand::Rng;
use portolan_tests::{TestError, ensure, eventually};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::audit::{PATIENCE, POLL};
use crate::findings::Kind;
use crate::gateway::GROUP;
use crate::ledger::Probe;
use crate::planted::Lie;
use crate::proxies::NODES;
use crate::tenant::Facet;
use crate::world::{Edit, World};

impl World {
    /// Returns the changed tenants, which are reserved.
    pub(crate) async fn roll_back_and_release(
        &self,
        random: &mut Rng,
    ) -> Result<Vec<usize>, TestError> {
        let (moved, good) = self.roll_back(random).await?;
        let stale = self.command("release", json!({"dry_run": true})).await?;
        let mut changed = self.wave(random).await?;
        changed.push(moved);
        self.settle().await;
        self.audit(&changed).await?;

        let refused = self
            .command("release", json!({"expect": stale["expect"]}))
            .await?;
        if refused["code"] != "outdated" {
            self.false_command(
                moved,
                &format!(
                    "release acts on a model that its preview did not show: {}",
                    refused["summary"]
                ),
            );
        }
        self.expect_version(moved, good, "the rollback lasts").await;
        let preview = self.command("release", json!({"dry_run": true})).await?;
        let newest = {
            let tenant = &mut self.ledger().tenants[moved];
            tenant.moved = Some(Instant::now());
            tenant.routes.len() - 1
        };
        let released = self
            .command("release", json!({"expect": preview["expect"]}))
            .await?;
        self.resume();
        self.expect_done(moved, newest, &released).await?;
        Ok(changed)
    }

    /// Rolls the move of one tenant back. Returns the tenant, and the version of its routes before the move.
    pub(crate) async fn roll_back(&self, random: &mut Rng) -> Result<(usize, usize), TestError> {
        self.settle().await;
        let before = self.served().await?;
        let tls = random.bool();
        let id = self.free_tenant(random, tls).await?;
        let good = self.ledger().tenants[id].routes.len() - 1;
        self.edit(id, Edit::Move).await?;
        self.settle().await;
        self.served().await?;

        let preview = self.command("rollback", json!({"dry_run": true})).await?;
        if preview["to"] != before {
            self.false_command(
                id,
                &format!(
                    "all nodes had {before} last, but the target is {}",
                    preview["to"]
                ),
            );
        }
        {
            let mut ledger = self.ledger();
            (ledger.held, ledger.reverting) = (true, true);
            ledger.tenants[id].moved = Some(Instant::now());
        }
        let result = self
            .command("rollback", json!({"to": preview["to"]}))
            .await?;
        self.expect_done(id, good, &result).await?;
        Ok((id, good))
    }

    /// The id of the configuration that all nodes get, when no rollout is in progress.
    async fn served(&self) -> Result<Value, TestError> {
        let served = async || {
            let status = self
                .gateway
                .read()
                .await
                .admin(&format!("steering/{GROUP}"))
                .await?;
            ensure(
                status["rollout"].is_null() && status["served"] == status["model"],
                status.to_string(),
            )?;
            Ok::<_, TestError>(status["served"].clone())
        };
        let limit = self.ledger().limit(Facet::Routes);
        Ok(eventually("the end of the rollout", limit, served).await?)
    }

    async fn command(&self, name: &str, mut body: Value) -> Result<Value, TestError> {
        self.event(&format!("{name} {body}"));
        let pretends = self.lies(Lie::Command) && body["dry_run"].is_null();
        if pretends {
            body["dry_run"] = json!(true);
        }
        let mut result = self.gateway.read().await.command(name, body).await?;
        if pretends {
            result["done"] = json!(true);
        }
        Ok(result)
    }

    /// The command `portolan` prints Done when the progress counts all nodes. They must then have this version.
    async fn expect_done(
        &self,
        id: usize,
        version: usize,
        result: &Value,
    ) -> Result<(), TestError> {
        ensure(
            result["done"] == true,
            format!("the command failed: {result}"),
        )?;
        // The progress includes the grace period of removals.
        let deadline = Instant::now() + 3 * self.ledger().limit(Facet::Routes);
        loop {
            let is_last = Instant::now() > deadline;
            let progress = self
                .gateway
                .read()
                .await
                .admin(&format!("progress?group={GROUP}"))
                .await?;
            if progress["acked"] == NODES && progress["rolling_out"]["count"] == 0 {
                self.event("the command is done");
                self.expect_version(id, version, "the command is done")
                    .await;
                return Ok(());
            }
            if is_last {
                self.false_command(id, &format!("the command does not end: {progress}"));
                return Ok(());
            }
            sleep(POLL).await;
        }
    }

    async fn expect_version(&self, id: usize, version: usize, statement: &str) {
        let deadline = Instant::now() + PATIENCE * self.args.slack;
        for node in 0..NODES {
            loop {
                let is_last = Instant::now() > deadline;
                self.probe(node, id, Probe::Root).await;
                let seen = self.ledger().seen(node, id, Facet::Routes);
                if seen == Some(version) {
                    break;
                }
                if is_last {
                    return self.false_command(
                        id,
                        &format!(
                            "{statement}, but node {node} has version {seen:?} instead of {version}"
                        ),
                    );
                }
                sleep(POLL).await;
            }
        }
    }

    fn false_command(&self, id: usize, text: &str) {
        let ledger = &mut *self.ledger();
        ledger
            .findings
            .add(Kind::FalseCommand, &ledger.tenants[id].name, text);
    }
}
