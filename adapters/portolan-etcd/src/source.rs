use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use etcd_client::{EventType, GetOptions, KeyValue, ResponseHeader, WatchResponse};
use futures_util::FutureExt;
use portolan_translator::{BoxError, Feed, ModelSource};
use tokio::time::timeout;

use crate::Etcd;
use crate::etcd::{Member, PROBE_AFTER, next, within};

/// The number of checks in a row after which a silent watch that is behind counts as broken.
const MAX_PROBES: usize = 10;
/// The maximum number of waiting responses that become one model.
const MAX_BATCH: usize = 1000;

/// The value of each key, without the prefix. Bytes of a key that are not UTF-8 are replaced.
pub type Entries = BTreeMap<String, Vec<u8>>;

type Build<M> = dyn Fn(&Entries) -> Result<M, BoxError> + Send + Sync;

/// Builds a model from the keys with a prefix, and again after each change.
///
/// Each model is the state at one revision, so a transaction applies completely or not at all. After an error, the
/// source reads all keys again. It therefore also recovers from a compaction or a restored backup. It confirms an
/// unchanged model every second.
pub struct EtcdSource<M> {
    etcd: Etcd,
    prefix: String,
    build: Arc<Build<M>>,
}

impl<M: Send + 'static> EtcdSource<M> {
    /// Creates a source. `build` can block. It should reject empty entries, which an etcd has after losing its data.
    pub fn new<E: Into<BoxError>>(
        etcd: &Etcd,
        prefix: impl Into<String>,
        build: impl Fn(&Entries) -> Result<M, E> + Send + Sync + 'static,
    ) -> Self {
        Self {
            etcd: etcd.clone(),
            prefix: prefix.into(),
            build: Arc::new(move |entries| build(entries).map_err(Into::into)),
        }
    }

    async fn follow(&self, mut member: Member, feed: &mut Feed<M>) -> Result<Infallible, BoxError> {
        let (mut revision, listed) = member.list(&self.prefix, GetOptions::new()).await?;
        let entry = |pair: KeyValue| (self.key(&pair), pair.value().to_vec());
        let mut entries = Arc::new(listed.into_iter().map(entry).collect());
        let mut watch = member.watch(&self.prefix, revision).await?;
        self.update(&entries, feed).await;
        let mut probes = 0;
        loop {
            let Ok(response) = timeout(PROBE_AFTER, next(&mut watch)).await else {
                if member.revision(&self.prefix).await? == revision {
                    feed.confirm();
                } else if probes < MAX_PROBES {
                    // Only the watch can show whether the newer revisions affect the prefix.
                    probes += 1;
                    within(member.timeout, watch.request_progress()).await?;
                } else {
                    return Err(format!("the watch remains at revision {revision}").into());
                }
                continue;
            };
            let mut batch = vec![response?];
            while batch.len() < MAX_BATCH
                && let Some(response) = next(&mut watch).now_or_never()
            {
                batch.push(response?);
            }
            batch.retain(|response| !response.created());
            let Some(last) = batch.last() else { continue };
            revision = last.header().map_or(revision, ResponseHeader::revision);
            probes = 0;
            if batch.iter().all(|response| response.events().is_empty()) {
                feed.confirm();
            } else {
                self.apply(&batch, Arc::make_mut(&mut entries));
                self.update(&entries, feed).await;
            }
        }
    }

    fn apply(&self, batch: &[WatchResponse], entries: &mut Entries) {
        for event in batch.iter().flat_map(WatchResponse::events) {
            let Some(pair) = event.kv() else { continue };
            match event.event_type() {
                EventType::Put => entries.insert(self.key(pair), pair.value().to_vec()),
                EventType::Delete => entries.remove(&self.key(pair)),
            };
        }
    }

    async fn update(&self, entries: &Arc<Entries>, feed: &mut Feed<M>) {
        let (build, entries) = (Arc::clone(&self.build), Arc::clone(entries));
        feed.update(move || build(&entries)).await;
    }

    fn key(&self, pair: &KeyValue) -> String {
        let key = pair.key().get(self.prefix.len()..).unwrap_or_default();
        String::from_utf8_lossy(key).into_owned()
    }
}

impl<M: Send + 'static> ModelSource for EtcdSource<M> {
    type Model = M;

    async fn watch(&mut self, feed: &mut Feed<M>) -> Result<Infallible, BoxError> {
        self.etcd
            .on_member(|member| self.follow(member, feed))
            .await
    }
}

impl<M> fmt::Debug for EtcdSource<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdSource")
            .field("etcd", &self.etcd)
            .field("prefix", &self.prefix)
            .finish_non_exhaustive()
    }
}
