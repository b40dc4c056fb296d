use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use portolan_translator::{BoxError, Feed, ModelSource};

use crate::Etcd;
use crate::key_watch::{KeyWatch, Step};
use crate::member::Member;

/// The value of each key, without the prefix. Bytes of a key that are not UTF-8 are replaced.
pub type Entries = BTreeMap<String, Vec<u8>>;

type Build<M> = dyn Fn(&Entries) -> Result<M, BoxError> + Send + Sync;

/// Builds a model from the keys with a prefix, and again after each change.
///
/// Each model is the state at one revision, so a transaction applies completely or not at all. After an error, the
/// source reads all keys again. It therefore also recovers from a compaction or a restored backup. About every
/// second, it checks that the model has reached the latest revision; the lag is the age of the last successful check.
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

    async fn follow(&self, member: Member, feed: &mut Feed<M>) -> Result<Infallible, BoxError> {
        let (listed, mut watch) = KeyWatch::start(member, &self.prefix).await?;
        let mut entries = Arc::new(Entries::from_iter(listed));
        self.deliver(&entries, feed).await;
        loop {
            feed.confirm_until(watch.confirmed());
            if let Step::Changed(writes) = watch.next().await? {
                let changed = Arc::make_mut(&mut entries);
                for (key, value) in writes {
                    match value {
                        Some(value) => changed.insert(key, value),
                        None => changed.remove(&key),
                    };
                }
                self.deliver(&entries, feed).await;
            }
        }
    }

    async fn deliver(&self, entries: &Arc<Entries>, feed: &mut Feed<M>) {
        let (build, entries) = (Arc::clone(&self.build), Arc::clone(entries));
        feed.deliver(move || build(&entries)).await;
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
