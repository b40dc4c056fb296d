use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use etcd_client::{
    Client, ConnectOptions, GetOptions, KeyValue, WatchOptions, WatchResponse, WatchStream,
};
use portolan_translator::BoxError;
use tokio::time::timeout;

/// The silence of a watch after which a request checks the connection.
pub(crate) const PROBE_AFTER: Duration = Duration::from_secs(1);
/// The number of keys in one response.
const PAGE: i64 = 500;
/// The limit for a response in bytes: a page of values with etcd's default maximum of 1.5 MiB.
const MAX_RESPONSE: usize = 1 << 30;

/// A connection to an etcd cluster. Clones share the connection.
///
/// It connects to one member on demand. After an error, a timeout or the loss of the leader, it uses the next member.
#[derive(Clone)]
pub struct Etcd {
    endpoints: Arc<[String]>,
    options: Arc<ConnectOptions>,
    timeout: Duration,
    current: Arc<Mutex<Current>>,
}

#[derive(Default)]
struct Current {
    /// Selects the member. Concurrent errors of one connection count once.
    failures: usize,
    client: Option<Box<Client>>,
}

impl Etcd {
    /// Takes the client URL of each member.
    pub fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            options: Arc::default(),
            timeout: Duration::from_secs(3),
            current: Arc::default(),
        }
    }

    /// Sets credentials and TLS. Default: none.
    #[must_use]
    pub fn with_options(mut self, options: ConnectOptions) -> Self {
        self.options = Arc::new(options);
        self.current = Arc::default();
        self
    }

    /// Sets the time limit of each request. Default: 3 s.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Runs an operation on the current member.
    pub(crate) async fn on_member<T, F: Future<Output = Result<T, BoxError>>>(
        &self,
        operation: impl FnOnce(Member) -> F,
    ) -> Result<T, BoxError> {
        let (failures, client) = {
            let current = self.current();
            (current.failures, current.client.clone())
        };
        let index = failures.checked_rem(self.endpoints.len());
        let endpoint = &self.endpoints[index.ok_or("no endpoints of etcd are configured")?];
        let result = Box::pin(async {
            let client = match client {
                Some(client) => client,
                None => self.connect(endpoint, failures).await?,
            };
            let timeout = self.timeout;
            operation(Member { client, timeout }).await
        });
        result.await.map_err(|error| {
            let mut current = self.current();
            if current.failures == failures {
                current.failures = failures.wrapping_add(1);
                current.client = None;
            }
            format!("etcd at {endpoint}: {error}").into()
        })
    }

    async fn connect(&self, endpoint: &str, failures: usize) -> Result<Box<Client>, BoxError> {
        // Otherwise a member without a quorum keeps its watches open, although they miss changes.
        let options = ConnectOptions::clone(&self.options).with_require_leader(true);
        let connect = Box::pin(Client::connect([endpoint], Some(options)));
        let client = Box::new(within(self.timeout, connect).await?);
        let mut current = self.current();
        if current.failures == failures {
            current.client = Some(client.clone());
        }
        Ok(client)
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Omits the credentials.
impl fmt::Debug for Etcd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Etcd")
            .field("endpoints", &self.endpoints)
            .finish_non_exhaustive()
    }
}

/// One member of the cluster.
pub(crate) struct Member {
    pub(crate) client: Box<Client>,
    pub(crate) timeout: Duration,
}

impl Member {
    /// The revision of the cluster, confirmed by a quorum. `key` is any key that the user may read.
    pub(crate) async fn revision(&mut self, key: &str) -> Result<i64, BoxError> {
        let options = GetOptions::new().with_count_only();
        let get = self.client.get(format!("{key}\0"), Some(options));
        let response = within(self.timeout, get).await?;
        Ok(response
            .header()
            .ok_or("a response has no header")?
            .revision())
    }

    /// Reads all keys with a prefix at one revision, and returns this revision as well.
    pub(crate) async fn list(
        &mut self,
        prefix: &str,
        options: GetOptions,
    ) -> Result<(i64, Vec<KeyValue>), BoxError> {
        let revision = self.revision(prefix).await?;
        let (mut start, mut end) = (prefix.as_bytes().to_vec(), prefix.as_bytes().to_vec());
        match end.last_mut() {
            // UTF-8 has no byte 255.
            Some(last) => *last += 1,
            None => (start, end) = (vec![0], vec![0]),
        }
        let options = options
            .with_range(end)
            .with_revision(revision)
            .with_limit(PAGE);
        let mut client = self
            .client
            .kv_client()
            .max_decoding_message_size(MAX_RESPONSE);
        let mut all = Vec::new();
        loop {
            let mut page = within(self.timeout, client.get(start, Some(options.clone()))).await?;
            all.extend(page.take_kvs());
            match all.last().filter(|_| page.more()) {
                Some(last) => start = [last.key(), &[0]].concat(),
                None => return Ok((revision, all)),
            }
        }
    }

    /// Watches the keys with a prefix for changes after a revision.
    pub(crate) async fn watch(&self, prefix: &str, after: i64) -> Result<WatchStream, BoxError> {
        let options = WatchOptions::new()
            .with_prefix()
            .with_start_revision(after.saturating_add(1));
        let mut client = self
            .client
            .watch_client()
            .max_decoding_message_size(MAX_RESPONSE);
        within(self.timeout, client.watch(prefix, Some(options))).await
    }
}

/// The next response of a watch. The end of the watch is an error.
pub(crate) async fn next(watch: &mut WatchStream) -> Result<WatchResponse, BoxError> {
    let response = watch.message().await?.ok_or("the watch has ended")?;
    match (response.canceled(), response.compact_revision()) {
        (false, 0) => Ok(response),
        (true, 0) => Err(format!("the watch was canceled: {}", response.cancel_reason()).into()),
        (_, revision) => Err(format!("changes before revision {revision} were compacted").into()),
    }
}

pub(crate) async fn within<T>(
    limit: Duration,
    request: impl Future<Output = Result<T, etcd_client::Error>>,
) -> Result<T, BoxError> {
    let response = timeout(limit, request).await;
    Ok(response.map_err(|_| format!("no response within {limit:?}"))??)
}
