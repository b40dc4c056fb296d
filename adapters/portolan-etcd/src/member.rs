//! The requests to one member of the cluster.

use std::time::Duration;

use etcd_client::{
    Client, Compare, CompareOp, GetOptions, KeyValue, ResponseHeader, Txn, TxnOp, TxnOpResponse,
    WatchOptions, WatchResponse, WatchStream,
};
use portolan_translator::BoxError;
use tokio::time::Instant;

use crate::failure::{Compacted, Failure, NoResponse, OUTDATED_TOKEN};
use crate::link::Link;

/// The time between two requests that check the connection of a watch.
pub(crate) const PROBE_AFTER: Duration = Duration::from_secs(1);
/// The limit for a response in bytes. It has room for the largest page of values with etcd's default maximum of 1.5 MiB.
const MAX_RESPONSE: usize = 1 << 30;

pub(crate) struct Member {
    pub(crate) client: Box<Client>,
    pub(crate) link: Link,
}

/// The number of keys with a prefix at a revision that a quorum has confirmed as the latest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Count {
    pub(crate) revision: i64,
    pub(crate) keys: i64,
}

impl Member {
    /// Runs an operation. An error retires the connection, unless the request itself is at fault.
    pub(crate) async fn run<T, F: Future<Output = Result<T, BoxError>>>(
        self,
        operation: impl FnOnce(Self) -> F,
    ) -> Result<T, Failure> {
        let link = self.link.clone();
        let result = Box::pin(operation(self)).await;
        result.map_err(|error| link.fail(&error))
    }

    /// The revision of the cluster, confirmed by a quorum. The user must be allowed to read `prefix`.
    pub(crate) async fn revision(&mut self, prefix: &str) -> Result<i64, BoxError> {
        let key = [prefix.as_bytes(), &[0]].concat();
        Ok(self.count_in(key, GetOptions::new()).await?.revision)
    }

    /// Counts the keys with a prefix. etcd reads only its index for this.
    pub(crate) async fn count(&mut self, prefix: &str) -> Result<Count, BoxError> {
        let (start, end) = range(prefix);
        self.count_in(start, GetOptions::new().with_range(end))
            .await
    }

    async fn count_in(&mut self, key: Vec<u8>, options: GetOptions) -> Result<Count, BoxError> {
        let Self { client, link } = self;
        let options = Some(options.with_count_only());
        let get = Box::pin(async {
            let sent = Instant::now();
            match client.get(key.clone(), options.clone()).await {
                Err(error) if error.to_string().contains(OUTDATED_TOKEN) => {
                    link.renew_token(sent).await?;
                    client.get(key, options).await
                }
                result => result,
            }
        });
        let response = link.request(get).await?;
        Ok(Count {
            revision: revision_of(response.header())?,
            keys: response.count(),
        })
    }

    /// Counts the keys with a prefix, unless one of them was written after a revision. etcd reads all values for this.
    pub(crate) async fn count_unless_written(
        &mut self,
        prefix: &str,
        after: i64,
    ) -> Result<Option<Count>, BoxError> {
        let (start, end) = range(prefix);
        let older = Compare::mod_revision(start.clone(), CompareOp::Less, after.saturating_add(1));
        let count = GetOptions::new().with_range(end.clone()).with_count_only();
        let txn = Txn::new()
            .when([older.with_range(end)])
            .and_then([TxnOp::get(start, Some(count))]);
        let response = self.link.request(self.client.txn(txn)).await?;
        let revision = revision_of(response.header())?;
        Ok(match response.op_responses().first() {
            Some(TxnOpResponse::Get(all)) => Some(Count {
                revision,
                keys: all.count(),
            }),
            _ => None,
        })
    }

    /// Reads all keys with a prefix at one revision, and returns this revision as well.
    pub(crate) async fn list(
        &mut self,
        prefix: &str,
        options: GetOptions,
    ) -> Result<(i64, Vec<KeyValue>), BoxError> {
        let revision = self.revision(prefix).await?;
        let (mut start, end) = range(prefix);
        let options = options.with_range(end).with_revision(revision);
        let client = self.client.kv_client();
        let mut client = client.max_decoding_message_size(MAX_RESPONSE);
        let (mut all, mut size) = (Vec::new(), PageSize::FIRST);
        loop {
            let options = options.clone().with_limit(size.keys.try_into()?);
            let get = client.get(start.clone(), Some(options));
            let mut page = match self.link.request(get).await {
                Err(error) if error.is::<NoResponse>() && size.keys > 1 => {
                    // If the member responds to a small request, the page was too large for the network.
                    self.revision(prefix).await?;
                    size.shrink();
                    continue;
                }
                result => result?,
            };
            let pairs = page.kvs().iter();
            size.adapt(pairs.map(|one| one.key().len() + one.value().len()).sum());
            all.extend(page.take_kvs());
            match all.last().filter(|_| page.more()) {
                Some(last) => start = [last.key(), &[0]].concat(),
                None => return Ok((revision, all)),
            }
        }
    }

    /// Watches the keys with a prefix. The first events can be those of `revision` itself.
    ///
    /// A watch from the next revision would miss a deletion at this next revision if etcd has compacted up to it: before
    /// 3.4.36 and 3.5.18, such a compaction removes the deletion, but still allows the watch.
    pub(crate) async fn watch(&self, prefix: &str, revision: i64) -> Result<WatchStream, BoxError> {
        let options = WatchOptions::new()
            .with_prefix()
            // 0 would mean "from now on".
            .with_start_revision(revision.max(1));
        let client = self.client.watch_client();
        let mut client = client.max_decoding_message_size(MAX_RESPONSE);
        self.link.request(client.watch(prefix, Some(options))).await
    }
}

/// etcd limits a page by its number of keys, but the time for the transfer depends on its bytes.
#[derive(Debug)]
struct PageSize {
    keys: usize,
    /// The intended size.
    bytes: usize,
}

impl PageSize {
    const FIRST: Self = Self {
        keys: 32,
        bytes: 2 << 20,
    };
    const MAX_KEYS: usize = 500;
    const FACTOR: usize = 4;

    /// Chooses the next page after one with this number of bytes.
    fn adapt(&mut self, bytes: usize) {
        let fitting = self.bytes / bytes.div_ceil(self.keys).max(1);
        self.keys = fitting.clamp(1, Self::MAX_KEYS.min(self.keys * Self::FACTOR));
    }

    fn shrink(&mut self) {
        self.keys = self.keys.div_ceil(Self::FACTOR);
        self.bytes /= 2;
    }
}

/// The next response of a watch. The end of the watch is an error, and so is a [compaction](Compacted).
pub(crate) async fn next(watch: &mut WatchStream) -> Result<WatchResponse, BoxError> {
    let response = watch.message().await?.ok_or("the watch has ended")?;
    match (response.canceled(), response.compact_revision()) {
        (false, 0) => Ok(response),
        (true, 0) => Err(format!("the watch was canceled: {}", response.cancel_reason()).into()),
        (_, revision) => Err(Compacted(revision).into()),
    }
}

pub(crate) fn revision_of(header: Option<&ResponseHeader>) -> Result<i64, BoxError> {
    Ok(header.ok_or("a response has no header")?.revision())
}

/// The start and the end of the keys with a prefix.
fn range(prefix: &str) -> (Vec<u8>, Vec<u8>) {
    let mut end = prefix.as_bytes().to_vec();
    match end.last_mut() {
        // UTF-8 has no byte 255.
        Some(last) => *last += 1,
        None => return (vec![0], vec![0]),
    }
    (prefix.into(), end)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of keys in the first pages, if each value has this size.
    fn pages(value: usize) -> [usize; 4] {
        let mut size = PageSize::FIRST;
        [(); 4].map(|()| {
            let keys = size.keys;
            size.adapt(keys * value);
            keys
        })
    }

    #[test]
    fn the_size_of_a_page_follows_the_size_of_the_values() {
        assert_eq!(pages(0), [32, 128, 500, 500]);
        assert_eq!(pages(20_000), [32, 104, 104, 104]);
        assert_eq!(pages(10 << 20), [32, 1, 1, 1]);
    }
}
