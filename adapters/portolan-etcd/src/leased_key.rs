//! A key that exists for as long as its replica runs.

use std::convert::Infallible;
use std::time::Duration;

use etcd_client::{Client, PutOptions};
use portolan_core::internal::LogLimit;
use portolan_translator::BoxError;
use tokio::time::sleep;

use crate::Etcd;
use crate::failover::with_failover;
use crate::member::Member;

const RENEW_EVERY: Duration = Duration::from_secs(2);

pub(crate) struct LeasedKey {
    pub(crate) key: String,
    pub(crate) value: Vec<u8>,
    /// How long the key outlasts a replica that crashes or hangs.
    pub(crate) lease_seconds: i64,
}

impl LeasedKey {
    /// Writes the key and renews its lease. Writes the key again if it has expired, or was deleted or changed.
    pub(crate) async fn maintain(&self, etcd: &Etcd) -> Infallible {
        let mut has_warned = false;
        loop {
            match with_failover(etcd, |member| self.register(member)).await {
                Ok(()) => has_warned = false,
                Err(_) if has_warned => {}
                Err(error) => {
                    tracing::warn!(error = LogLimit::cut(error), "cannot register this replica");
                    has_warned = true;
                }
            }
            sleep(RENEW_EVERY).await;
        }
    }

    /// Takes the lease from the stored key, so that a new connection needs no write. A full database would deny that write.
    async fn register(&self, mut member: Member) -> Result<(), BoxError> {
        let key = self.key.as_str();
        let value = self.value.as_slice();
        let stored = member.link.request(member.client.get(key, None)).await?;
        if let Some(pair) = stored.kvs().first()
            && pair.value() == value
            && member
                .link
                .request(renew(&mut member.client, pair.lease()))
                .await?
        {
            return Ok(());
        }
        let grant = member.client.lease_grant(self.lease_seconds, None);
        let lease = member.link.request(grant).await?.id();
        let options = PutOptions::new().with_lease(lease);
        let put = member.client.put(key, value, Some(options));
        member.link.request(put).await.map(drop)
    }
}

/// Returns whether the lease still exists.
///
/// Each renewal has a stream of its own. A stream keeps the token of its start, and etcd 3.7 checks that token at each renewal.
async fn renew(client: &mut Client, lease: i64) -> Result<bool, etcd_client::Error> {
    let (requests, mut responses) = match client.lease_keep_alive(lease).await {
        Err(etcd_client::Error::LeaseKeepAliveError(_)) => return Ok(false),
        opened => opened?,
    };
    // etcd's metrics would count a canceled stream as a failed call, so this waits for a regular end.
    drop(requests);
    let _ = responses.message().await;
    Ok(true)
}
