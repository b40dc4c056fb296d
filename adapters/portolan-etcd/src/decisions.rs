use etcd_client::{Event, GetOptions, KeyValue};
use futures_util::TryFutureExt;
use portolan_steering::{DecisionStore, StoreError, StoreFuture};
use portolan_translator::BoxError;
use tokio::time::timeout;

use crate::Etcd;
use crate::failover::with_failover;
use crate::failure::Compacted;
use crate::member::{Member, PROBE_AFTER, next};
use crate::swap::{Outcome, Swap};

/// Stores rollbacks, rollouts and quarantines in etcd, so that all replicas obey them.
///
/// Rollouts write every few seconds, so enable etcd's automatic compaction.
///
/// ```
/// use portolan_etcd::{Etcd, EtcdDecisions};
/// use portolan_steering::Steering;
///
/// let etcd = Etcd::new(["http://etcd:2379"]);
/// let steering = Steering::builder().with_decisions(EtcdDecisions::new(&etcd, "/decisions/"));
/// ```
#[derive(Clone, Debug)]
pub struct EtcdDecisions {
    etcd: Etcd,
    prefix: String,
}

impl EtcdDecisions {
    /// Creates a store. All replicas use the same `prefix`, and no other keys have it.
    pub fn new(etcd: &Etcd, prefix: impl Into<String>) -> Self {
        Self {
            etcd: etcd.clone(),
            prefix: prefix.into(),
        }
    }

    fn key(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    fn run<'a, T: Send + 'a, F>(
        &'a self,
        operation: impl Fn(Member) -> F + Send + Sync + 'a,
    ) -> StoreFuture<'a, T>
    where
        F: Future<Output = Result<T, BoxError>> + Send + 'a,
    {
        Box::pin(with_failover(&self.etcd, operation).map_err(StoreError::new))
    }
}

impl DecisionStore for EtcdDecisions {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<(u64, Vec<u8>)>> {
        self.run(move |mut member| async move {
            let response = member
                .link
                .request(member.client.get(self.key(key), None))
                .await?;
            let pair = response.kvs().first();
            Ok(pair.map(|pair| (pair.mod_revision().cast_unsigned(), pair.value().to_vec())))
        })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> StoreFuture<'a, (u64, Vec<(String, u64)>)> {
        self.run(move |mut member| async move {
            let options = GetOptions::new().with_keys_only();
            let (revision, pairs) = member.list(&self.key(prefix), options).await?;
            let entry = |pair: &KeyValue| {
                let key = pair.key_str().ok()?.strip_prefix(&self.prefix)?;
                Some((key.to_owned(), pair.mod_revision().cast_unsigned()))
            };
            Ok((
                revision.cast_unsigned(),
                pairs.iter().filter_map(entry).collect(),
            ))
        })
    }

    fn swap<'a>(
        &'a self,
        key: &'a str,
        expected: u64,
        value: Option<Vec<u8>>,
    ) -> StoreFuture<'a, bool> {
        let swap = Swap::new(self.key(key), expected.cast_signed(), value);
        Box::pin(async move {
            match self.run(|member| swap.send(member)).await? {
                Outcome::Written => Ok(true),
                Outcome::Conflict => Ok(false),
                Outcome::Unknown => Err(StoreError::new(
                    "a member of etcd failed during a write, whose result is unknown",
                )),
            }
        })
    }

    fn changed(&self, after: u64) -> StoreFuture<'_, ()> {
        self.run(move |mut member| async move {
            let after = after.cast_signed();
            let is_new = |event: &Event| event.kv().is_some_and(|pair| pair.mod_revision() > after);
            // A watch does not renew an expired token, but this request does.
            if member.revision(&self.prefix).await? < after {
                // etcd was restored from a backup.
                return Ok(());
            }
            let mut watch = member.watch(&self.prefix, after).await?;
            loop {
                match timeout(PROBE_AFTER, next(&mut watch)).await {
                    Ok(Ok(response)) if !response.events().iter().any(is_new) => {}
                    // The caller reads the keys again, so a compaction is no fault of the store.
                    Ok(Err(error)) if error.is::<Compacted>() => return Ok(()),
                    Ok(result) => return result.map(drop),
                    Err(_) => member.revision(&self.prefix).await.map(drop)?,
                }
            }
        })
    }
}
