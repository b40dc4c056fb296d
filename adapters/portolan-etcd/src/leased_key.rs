//! A key that exists for as long as its replica runs.

use std::convert::Infallible;
use std::time::Duration;

use etcd_client::PutOptions;
use portolan_core::LogLimit;
use portolan_translator::BoxError;
use tokio::time::sleep;

use crate::Etcd;
use crate::member::Member;

const RENEW_EVERY: Duration = Duration::from_secs(2);

pub(crate) struct LeasedKey {
    pub(crate) key: String,
    pub(crate) value: Vec<u8>,
    /// How long the key outlasts a replica that crashes or hangs.
    pub(crate) lease_seconds: i64,
}

impl LeasedKey {
    /// Writes the key, and writes it again after each error, or if it was deleted or changed.
    pub(crate) async fn maintain(&self, etcd: &Etcd) -> Infallible {
        let mut failures = 0;
        loop {
            let registered = etcd.on_member(|member| self.register(member, &mut failures));
            let Err(error) = registered.await;
            if failures == 0 {
                tracing::warn!(error = LogLimit::cut(error), "cannot register this replica");
            }
            failures += 1;
            sleep(RENEW_EVERY).await;
        }
    }

    async fn register(&self, member: Member, failures: &mut u64) -> Result<Infallible, BoxError> {
        let Member { mut client, link } = member;
        let key = self.key.as_str();
        let value = self.value.as_slice();
        let lease = link.request(client.lease_grant(self.lease_seconds, None));
        let lease = lease.await?.id();
        let options = Some(PutOptions::new().with_lease(lease));
        link.request(client.put(key, value, options.clone()))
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
            let stored = link.request(client.get(key, None)).await?;
            let stored = stored.kvs().first();
            if stored.is_none_or(|pair| pair.value() != value) {
                link.request(client.put(key, value, options.clone()))
                    .await?;
            }
        }
    }
}
