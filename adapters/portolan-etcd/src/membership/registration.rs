//! The key of a replica in etcd.

use std::convert::Infallible;
use std::num::NonZeroU16;
use std::time::Duration;

use etcd_client::PutOptions;
use portolan_core::LogLimit;
use portolan_replicas::Replica;
use portolan_translator::BoxError;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::member::Member;
use crate::{Entries, Etcd};

const LEASE_SECONDS: i64 = 10;
const RENEW_EVERY: Duration = Duration::from_secs(2);

/// Contains no changing values, because etcd stores each version until a compaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Registration {
    pub(super) host: String,
    port: u16,
    weight: NonZeroU16,
    pub(super) report_port: u16,
    pub(super) admin_url: Option<String>,
}

impl Registration {
    pub(super) fn new(replica: &Replica, report_port: u16) -> Self {
        Self {
            host: replica.host().to_owned(),
            port: replica.port(),
            weight: replica.weight(),
            report_port,
            admin_url: None,
        }
    }

    /// Skips invalid entries, so that one of them does not hide the other replicas.
    pub(super) fn read_all(entries: &Entries) -> Result<Vec<Self>, Infallible> {
        let valid = entries.iter().filter_map(|(key, value)| {
            serde_json::from_slice(value)
                .inspect_err(|error| {
                    let (key, error) = (LogLimit::cut(key), LogLimit::cut(error));
                    tracing::warn!(key, error, "invalid replica in etcd");
                })
                .ok()
        });
        Ok(valid.collect())
    }

    pub(super) fn replica(&self) -> Replica {
        Replica::new(&self.host, self.port).with_weight(self.weight)
    }

    pub(super) fn name(&self) -> String {
        self.replica().authority()
    }

    pub(super) fn admin(&self) -> Option<portolan_admin::Replica> {
        let url = self.admin_url.as_ref()?;
        portolan_admin::Replica::new(self.name(), url)
            .inspect_err(|error| {
                let (url, error) = (LogLimit::cut(url), LogLimit::cut(error));
                tracing::warn!(url, error, "invalid URL of a fleet page");
            })
            .ok()
    }

    /// Writes the key, and writes it again after each error, or if it was deleted or changed.
    pub(super) async fn maintain(&self, etcd: &Etcd, prefix: &str) -> Infallible {
        let mut failures = 0;
        loop {
            let registered = etcd.on_member(|member| self.register(member, prefix, &mut failures));
            let Err(error) = registered.await;
            if failures == 0 {
                tracing::warn!(error = LogLimit::cut(error), "cannot register this replica");
            }
            failures += 1;
            sleep(RENEW_EVERY).await;
        }
    }

    async fn register(
        &self,
        member: Member,
        prefix: &str,
        failures: &mut u64,
    ) -> Result<Infallible, BoxError> {
        let Member { mut client, link } = member;
        let lease = link.request(client.lease_grant(LEASE_SECONDS, None));
        let lease = lease.await?.id();
        let key = format!("{prefix}{}", self.name());
        let value = serde_json::to_vec(self)?;
        let options = Some(PutOptions::new().with_lease(lease));
        link.request(client.put(&*key, &*value, options.clone()))
            .await?;
        *failures = 0;
        let (mut keeper, mut responses) = link.request(client.lease_keep_alive(lease)).await?;
        loop {
            sleep(RENEW_EVERY).await;
            link.queue(keeper.keep_alive()).await?;
            let renewed = link.request(responses.message()).await?;
            if renewed.is_none_or(|renewed| renewed.ttl() <= 0) {
                return Err("the lease has expired".into());
            }
            // A lease outlives the deletion of its key.
            let stored = link.request(client.get(&*key, None)).await?;
            if stored
                .kvs()
                .first()
                .is_none_or(|pair| pair.value() != value)
            {
                link.request(client.put(&*key, &*value, options.clone()))
                    .await?;
            }
        }
    }
}
