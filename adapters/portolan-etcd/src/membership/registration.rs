//! The key of a replica in etcd.

use std::convert::Infallible;
use std::num::NonZeroU16;

use portolan_core::internal::LogLimit;
use portolan_replicas::Replica;
use serde::{Deserialize, Serialize};

use crate::leased_key::LeasedKey;
use crate::{Entries, Etcd};

const LEASE_SECONDS: i64 = 10;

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

    /// The name and the URL of the fleet page.
    pub(super) fn page(&self) -> Option<(String, String)> {
        Some((self.name(), self.admin_url.clone()?))
    }

    pub(super) async fn maintain(&self, etcd: &Etcd, prefix: &str) -> Infallible {
        let key = LeasedKey {
            key: format!("{prefix}{}", self.name()),
            value: serde_json::to_vec(self).expect("texts and numbers are valid JSON"),
            lease_seconds: LEASE_SECONDS,
        };
        key.maintain(etcd).await
    }
}
