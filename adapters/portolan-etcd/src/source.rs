use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use portolan_translator::tracked::{Table, Tables};
use portolan_translator::{BoxError, Feed, ModelSource};
use tokio::time::{Instant, timeout_at};

use crate::Etcd;
use crate::key_watch::{KeyWatch, Step, Write};
use crate::member::Member;

/// How often a source changes the member after a successful check, before it reports an outage. An election can also fail the first
/// request on the next member.
const QUIET_FAILOVERS: usize = 2;
/// The lag up to which such a change waits for the next member.
const FAILOVER_LAG: Duration = Duration::from_secs(5);
/// The wait if the error has already taken most of that time.
const MIN_FAILOVER_WAIT: Duration = Duration::from_secs(1);

/// The value of each key, without the prefix. Bytes of a key that are not UTF-8 are replaced.
pub type Entries = BTreeMap<String, Vec<u8>>;

/// Applies an update to its copy of the keys, and returns the model.
type Build<M> = dyn Fn(Update) -> Result<M, BoxError> + Send + Sync;

enum Update {
    Listed(Vec<(String, Vec<u8>)>),
    Changed(Vec<Write>),
}

/// How often, and until when, a source may change the member without reporting an outage.
struct Grace {
    failovers: usize,
    until: Instant,
}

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

impl EtcdSource<Tables> {
    /// Creates a source that copies the keys, without the prefix, into a table of a
    /// [tracked translator](portolan_translator::tracked). A changed key then runs only the parts that read it.
    ///
    /// Parse each value in a part, so that an invalid value fails only this part. The function of a group should fail if its
    /// keys are missing, because an etcd that has lost its data results in an empty table.
    pub fn for_table(etcd: &Etcd, prefix: impl Into<String>, table: Table<Vec<u8>>) -> Self {
        Self::with_state(etcd, prefix.into(), move |tables: &mut Tables, update| {
            match update {
                Update::Listed(entries) => tables.replace(table, entries),
                Update::Changed(writes) => {
                    for (key, value) in writes {
                        match value {
                            Some(value) => tables.insert(table, key, value),
                            None => tables.remove(table, &key),
                        }
                    }
                }
            }
            Ok(tables.clone())
        })
    }
}

impl<M: Send + 'static> EtcdSource<M> {
    /// Creates a source. `build` can block. It should reject empty entries, which an etcd has after losing its data.
    pub fn new<E: Into<BoxError>>(
        etcd: &Etcd,
        prefix: impl Into<String>,
        build: impl Fn(&Entries) -> Result<M, E> + Send + Sync + 'static,
    ) -> Self {
        Self::with_state(etcd, prefix.into(), move |entries: &mut Entries, update| {
            match update {
                Update::Listed(listed) => *entries = Entries::from_iter(listed),
                Update::Changed(writes) => {
                    for (key, value) in writes {
                        match value {
                            Some(value) => entries.insert(key, value),
                            None => entries.remove(&key),
                        };
                    }
                }
            }
            build(entries).map_err(Into::into)
        })
    }

    fn with_state<S: Default + Send + 'static>(
        etcd: &Etcd,
        prefix: String,
        build: impl Fn(&mut S, Update) -> Result<M, BoxError> + Send + Sync + 'static,
    ) -> Self {
        let state = Mutex::default();
        // Only the user's function can panic, and it runs after the state is complete.
        let build = move |update| {
            build(
                &mut state.lock().unwrap_or_else(PoisonError::into_inner),
                update,
            )
        };
        Self {
            etcd: etcd.clone(),
            prefix,
            build: Arc::new(build),
        }
    }

    /// Each successful check renews `grace`.
    async fn follow(
        &self,
        member: Member,
        feed: &mut Feed<M>,
        grace: &mut Grace,
    ) -> Result<Infallible, BoxError> {
        let (listed, mut watch) = KeyWatch::start(member, &self.prefix).await?;
        self.deliver(Update::Listed(listed), feed).await;
        loop {
            feed.confirm_until(watch.confirmed());
            match watch.next().await? {
                Step::Changed(writes) => self.deliver(Update::Changed(writes), feed).await,
                Step::Confirmed => {
                    *grace = Grace {
                        failovers: QUIET_FAILOVERS,
                        until: watch.confirmed() + FAILOVER_LAG,
                    }
                }
            }
        }
    }

    async fn deliver(&self, update: Update, feed: &mut Feed<M>) {
        let build = Arc::clone(&self.build);
        feed.deliver(move || build(update)).await;
    }
}

impl<M: Send + 'static> ModelSource for EtcdSource<M> {
    type Model = M;

    async fn watch(&mut self, feed: &mut Feed<M>) -> Result<Infallible, BoxError> {
        // Before the first check, an error may last. The caller reports it, and pauses before the next try.
        let mut grace = Grace {
            failovers: 0,
            until: Instant::now(),
        };
        loop {
            let follow = self
                .etcd
                .on_member(|member| self.follow(member, feed, &mut grace));
            let Err(failure) = follow.await;
            if grace.failovers == 0 || !failure.fault.needs_new_connection() {
                return Err(failure.into());
            }
            grace.failovers -= 1;
            let deadline = grace.until.max(Instant::now() + MIN_FAILOVER_WAIT);
            let reconnected = timeout_at(deadline, self.etcd.member()).await;
            reconnected.unwrap_or(Err(failure))?;
        }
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
