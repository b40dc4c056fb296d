//! The fleet pages of the other replicas.
//!
//! A replica loses etcd, and its key expires. It still serves its Envoys, so `status` must not be OK without it, and a command must not
//! be done. A replica therefore stays in the list for as long as its page answers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::join_all;
use portolan_admin::Replica;
use portolan_core::internal::LogLimit;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const PROBE_EVERY: Duration = Duration::from_secs(1);
/// A replica that stops deletes its key a moment before it closes its page. One that answers for this time has lost etcd.
const STOPPING: Duration = Duration::from_secs(5);
/// The Envoys of a replica that hangs need up to 40 s to leave it.
const MAX_SILENCE: Duration = Duration::from_secs(60);

/// The URL of each page, by the name of its replica.
pub(crate) type Urls = BTreeMap<String, String>;

#[derive(Debug, Default)]
pub(crate) struct Pages {
    /// The pages that have a key in etcd.
    pub(crate) registered: watch::Sender<Urls>,
    /// The pages that count.
    pub(crate) listed: watch::Sender<Vec<Replica>>,
    /// The pages that keep answering without a key.
    pub(crate) cut_off: watch::Sender<Urls>,
}

struct Page {
    url: String,
    replica: Replica,
    /// `None` while the page has a key.
    absence: Option<Absence>,
}

struct Absence {
    since: Instant,
    last_answer: Instant,
}

impl Pages {
    /// Keeps `listed` and `cut_off` up to date.
    pub(crate) async fn follow(&self) -> Infallible {
        let mut registered = self.registered.subscribe();
        let mut pages = BTreeMap::new();
        loop {
            let urls = registered.borrow_and_update().clone();
            update(&mut pages, urls);
            tokio::select! {
                _ = registered.changed() => {}
                never = self.probe(&mut pages) => match never {},
            }
        }
    }

    async fn probe(&self, pages: &mut BTreeMap<String, Page>) -> Infallible {
        self.list(pages);
        while pages.values().any(|page| page.absence.is_some()) {
            let probed = Instant::now();
            join_all(pages.values_mut().map(Page::probe)).await;
            let mut cut_off = Urls::new();
            pages.retain(|name, page| {
                let Some(absence) = &page.absence else {
                    return true;
                };
                let has_answered = absence.last_answer > probed;
                let has_lost_etcd = absence.last_answer >= absence.since + STOPPING;
                if has_answered && has_lost_etcd {
                    cut_off.insert(name.clone(), page.url.clone());
                }
                has_answered || (has_lost_etcd && absence.last_answer.elapsed() < MAX_SILENCE)
            });
            self.list(pages);
            self.cut_off.send_replace(cut_off);
            sleep(PROBE_EVERY).await;
        }
        std::future::pending().await
    }

    fn list(&self, pages: &BTreeMap<String, Page>) {
        let replicas = pages.values().map(|page| page.replica.clone());
        self.listed.send_replace(replicas.collect());
    }
}

impl Page {
    async fn probe(&mut self) {
        if let Some(absence) = &mut self.absence
            && self.replica.is_running().await
        {
            absence.last_answer = Instant::now();
        }
    }
}

/// Skips invalid entries, so that one of them does not hide the other replicas.
fn update(pages: &mut BTreeMap<String, Page>, registered: Urls) {
    let now = Instant::now();
    // A replica that returns under another name must not count twice.
    pages.retain(|_, page| !registered.values().any(|url| *url == page.url));
    for page in pages.values_mut() {
        page.absence.get_or_insert(Absence {
            since: now,
            last_answer: now,
        });
    }
    for (name, url) in registered {
        match Replica::new(name.as_str(), &url) {
            Ok(replica) => {
                pages.insert(
                    name,
                    Page {
                        url,
                        replica,
                        absence: None,
                    },
                );
            }
            Err(error) => {
                let url = LogLimit::cut(url);
                let error = LogLimit::cut(error);
                tracing::warn!(url, error, "invalid URL of a fleet page");
            }
        }
    }
}
