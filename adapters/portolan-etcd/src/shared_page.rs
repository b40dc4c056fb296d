//! One fleet page for replicas that do not move their clients.

use std::convert::Infallible;
use std::time::Duration;

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp};
use portolan_admin::Admin;
use portolan_translator::Follower;
use tokio::time::timeout;

use crate::failover::with_failover;
use crate::leased_key::LeasedKey;
use crate::pages::{Pages, Urls};
use crate::{Entries, Etcd, EtcdSource};

/// The Envoys of a replica that hangs need up to 40 s to leave it. Until then, the other pages must report it as unreachable, or a
/// command would be done although these nodes lack it.
const LEASE_SECONDS: i64 = 60;
/// How long a stop waits for the deletion of the key. The lease ends it in any case.
const LEAVING: Duration = Duration::from_secs(1);

/// Registers the fleet page of this replica in etcd, and finds those of the others. The key is the name of the replica, and the
/// value is the URL of its page. While etcd is unreachable, the last known pages stay. A page without a key stays while it
/// answers.
#[derive(Debug)]
#[must_use = "the replica registers with `run`"]
pub struct SharedPage {
    etcd: Etcd,
    prefix: String,
    name: String,
    url: String,
    pages: Pages,
}

impl SharedPage {
    /// All replicas use the same `prefix`, and no other keys have it. Each has its own `name`.
    pub fn new(etcd: &Etcd, prefix: String, name: String, url: String) -> Self {
        Self {
            etcd: etcd.clone(),
            prefix,
            name,
            url,
            pages: Pages::default(),
        }
    }

    /// Adds the nodes of the other replicas to a page.
    pub fn share(&self, admin: Admin) -> Admin {
        let pages = self.pages.listed.subscribe();
        admin
            .with_replica(self.name.clone())
            .with_replicas(move || pages.borrow().clone())
    }

    /// Takes part until `signal` completes.
    pub async fn run(self, signal: impl Future) {
        let source = EtcdSource::new(&self.etcd, &self.prefix, read_urls);
        let registered = self.pages.registered.clone();
        let _follower = Follower::spawn("replicas", source, move |urls| {
            registered.send_replace(urls);
        });
        let key = LeasedKey {
            key: format!("{}{}", self.prefix, self.name),
            value: self.url.clone().into_bytes(),
            lease_seconds: LEASE_SECONDS,
        };
        tokio::select! {
            _ = signal => {}
            never = self.pages.follow() => match never {},
            () = self.register_cut_off_replicas() => {}
            never = key.maintain(&self.etcd) => match never {},
        }
        // The other pages would report this replica as unreachable until its lease ends.
        let name = key.key.as_str();
        let leave = with_failover(&self.etcd, |mut member| async move {
            member.link.request(member.client.delete(name, None)).await
        });
        let _ = timeout(LEAVING, leave).await;
    }

    /// Writes the keys of the replicas that have lost etcd. A replica that starts later could not find them otherwise.
    async fn register_cut_off_replicas(&self) {
        let mut cut_off = self.pages.cut_off.subscribe();
        while cut_off.changed().await.is_ok() {
            let urls = cut_off.borrow_and_update().clone();
            for (name, url) in urls {
                let key = format!("{}{name}", self.prefix);
                let write = self.etcd.on_member(|mut member| async move {
                    let grant = member.client.lease_grant(LEASE_SECONDS, None);
                    let lease = member.link.request(grant).await?.id();
                    let is_missing = Compare::version(key.as_str(), CompareOp::Equal, 0);
                    let put = TxnOp::put(key, url, Some(PutOptions::new().with_lease(lease)));
                    let txn = Txn::new().when([is_missing]).and_then([put]);
                    member.link.request(member.client.txn(txn)).await
                });
                // The next probe repeats a failed write.
                let _ = write.await;
            }
        }
    }
}

fn read_urls(entries: &Entries) -> Result<Urls, Infallible> {
    let mut urls = Urls::new();
    for (name, url) in entries.iter() {
        urls.insert(name.clone(), String::from_utf8_lossy(url).into_owned());
    }
    Ok(urls)
}
