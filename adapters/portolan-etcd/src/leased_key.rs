//! A key that exists for as long as its replica runs.

use std::convert::Infallible;
use std::time::Duration;

use etcd_client::PutOptions;
use portolan_core::LogLimit;
use portolan_translator::BoxError;
use tokio::time::sleep;

use crate::Etcd;
use crate::member::Member;

const LEASE_SECONDS: i64 = 10;
const RENEW_EVERY: Duration = Duration::from_secs(2);

/// Writes the key, and writes it again after each error, or if it was deleted or changed.
pub(crate) async fn maintain(etcd: &Etcd, key: &str, value: &[u8]) -> Infallible {
    let mut failures = 0;
    loop {
        let registered = etcd.on_member(|member| register(member, key, value, &mut failures));
        let Err(error) = registered.await;
        if failures == 0 {
            tracing::warn!(error = LogLimit::cut(error), "cannot register this replica");
        }
        failures += 1;
        sleep(RENEW_EVERY).await;
    }
}

async fn register(
    member: Member,
    key: &str,
    value: &[u8],
    failures: &mut u64,
) -> Result<Infallible, BoxError> {
    let Member { mut client, link } = member;
    let lease = link.request(client.lease_grant(LEASE_SECONDS, None));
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
        if stored
            .kvs()
            .first()
            .is_none_or(|pair| pair.value() != value)
        {
            link.request(client.put(key, value, options.clone()))
                .await?;
        }
    }
}
