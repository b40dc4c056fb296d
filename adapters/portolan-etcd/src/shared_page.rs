//! One fleet page for replicas that do not move their clients.

use std::convert::Infallible;
use std::time::Duration;

use portolan_admin::{Admin, Replica};
use portolan_core::LogLimit;
use portolan_translator::Follower;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::leased_key::LeasedKey;
use crate::{Entries, Etcd, EtcdSource};

/// The Envoys of a replica that hangs need up to 40 s to leave it. Until then, the other pages must report it as unreachable, or a
/// command would be done although these nodes lack it.
const LEASE_SECONDS: i64 = 60;
/// How long a stop waits for the deletion of the key. The lease ends it in any case.
const LEAVING: Duration = Duration::from_secs(1);

/// Registers the fleet page of this replica in etcd, and finds those of the others. The key is the name of the replica, and the
/// value is the URL of its page. While etcd is unreachable, the last known pages stay.
#[derive(Debug)]
#[must_use = "the replica registers with `run`"]
pub struct SharedPage {
    etcd: Etcd,
    prefix: String,
    name: String,
    url: String,
    pages: watch::Sender<Vec<Replica>>,
}

impl SharedPage {
    /// All replicas use the same `prefix`, and no other keys have it. Each has its own `name`.
    pub fn new(etcd: &Etcd, prefix: String, name: String, url: String) -> Self {
        Self {
            etcd: etcd.clone(),
            prefix,
            name,
            url,
            pages: watch::Sender::default(),
        }
    }

    /// Adds the nodes of the other replicas to a page.
    pub fn share(&self, admin: Admin) -> Admin {
        let pages = self.pages.subscribe();
        admin
            .with_replica(self.name.clone())
            .with_replicas(move || pages.borrow().clone())
    }

    /// Takes part until `signal` completes.
    pub async fn run(self, signal: impl Future) {
        let source = EtcdSource::new(&self.etcd, &self.prefix, read_urls);
        let pages = self.pages.clone();
        let _follower = Follower::spawn("replicas", source, move |urls| {
            pages.send_replace(connect(&urls));
        });
        let key = LeasedKey {
            key: format!("{}{}", self.prefix, self.name),
            value: self.url.into_bytes(),
            lease_seconds: LEASE_SECONDS,
        };
        tokio::select! {
            _ = signal => {}
            never = key.maintain(&self.etcd) => match never {},
        }
        // The other pages would report this replica as unreachable until its lease ends.
        let leave = self.etcd.on_member(|mut member| async move {
            member
                .link
                .request(member.client.delete(key.key, None))
                .await
        });
        let _ = timeout(LEAVING, leave).await;
    }
}

fn read_urls(entries: &Entries) -> Result<Vec<(String, String)>, Infallible> {
    let mut urls = Vec::new();
    for (name, url) in entries.iter() {
        urls.push((name.clone(), String::from_utf8_lossy(url).into_owned()));
    }
    Ok(urls)
}

/// Skips invalid entries, so that one of them does not hide the other replicas.
fn connect(urls: &[(String, String)]) -> Vec<Replica> {
    let mut replicas = Vec::new();
    for (name, url) in urls {
        match Replica::new(name.as_str(), url) {
            Ok(replica) => replicas.push(replica),
            Err(error) => {
                let url = LogLimit::cut(url);
                tracing::warn!(
                    url,
                    error = LogLimit::cut(error),
                    "invalid URL of a fleet page"
                );
            }
        }
    }
    replicas
}
