use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use etcd_client::{Client, ConnectOptions};
use portolan_translator::BoxError;
use tokio::time::{Instant, timeout};

use crate::member::Member;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3);

/// A connection to an etcd cluster. Clones share the connection.
///
/// It connects to one member on demand. After an error, a timeout or the loss of the leader, it uses the next member. It
/// also does so if callers with a shorter time limit have waited 3 s in total without any response.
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
    /// How long the requests had waited that were dropped since the last response.
    abandoned: Duration,
}

impl Etcd {
    /// Takes the client URL of each member.
    pub fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            options: Arc::default(),
            timeout: DEFAULT_TIMEOUT,
            current: Arc::default(),
        }
    }

    /// Sets credentials and TLS. Default: none. The connection always requires a leader, and renews an expired token.
    #[must_use]
    pub fn with_options(mut self, options: ConnectOptions) -> Self {
        self.options = Arc::new(options);
        self.current = Arc::default();
        self
    }

    /// Sets the time limit of each request. It must suffice to transfer the largest value. Default: 3 s.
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
            let current = lock(&self.current);
            (current.failures, current.client.clone())
        };
        let index = failures.checked_rem(self.endpoints.len());
        let endpoint = &self.endpoints[index.ok_or("no endpoints of etcd are configured")?];
        let link = Link {
            current: Arc::clone(&self.current),
            failures,
            timeout: self.timeout,
        };
        let result = Box::pin(async {
            let client = match client {
                Some(client) => client,
                None => self.connect(endpoint, &link).await?,
            };
            let link = link.clone();
            operation(Member { client, link }).await
        });
        result.await.map_err(|error| {
            link.change(Current::fail);
            format!("etcd at {endpoint}: {error}").into()
        })
    }

    async fn connect(&self, endpoint: &str, link: &Link) -> Result<Box<Client>, BoxError> {
        let options = ConnectOptions::clone(&self.options)
            // Otherwise a member without a quorum keeps its watches open, although they miss changes.
            .with_require_leader(true)
            .with_auto_token_refresh(true);
        let connect = Box::pin(Client::connect([endpoint], Some(options)));
        // Without credentials, connecting sends no request.
        let client = Box::new(link.queue(connect).await?);
        link.change(|current| current.client = Some(client.clone()));
        Ok(client)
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

impl Current {
    fn fail(&mut self) {
        *self = Self {
            failures: self.failures.wrapping_add(1),
            ..Self::default()
        };
    }
}

/// Limits the time of the requests to one member, and notices if this member is silent.
#[derive(Clone)]
pub(crate) struct Link {
    current: Arc<Mutex<Current>>,
    failures: usize,
    timeout: Duration,
}

impl Link {
    /// Waits for a response.
    pub(crate) async fn request<T>(
        &self,
        request: impl Future<Output = Result<T, etcd_client::Error>>,
    ) -> Result<T, BoxError> {
        let response = self.queue(request).await?;
        self.change(|current| current.abandoned = Duration::ZERO);
        Ok(response)
    }

    /// Waits for a call whose success does not show that the member responds.
    pub(crate) async fn queue<T>(
        &self,
        call: impl Future<Output = Result<T, etcd_client::Error>>,
    ) -> Result<T, BoxError> {
        let mut waiting = Waiting {
            link: self,
            since: Some(Instant::now()),
        };
        let result = timeout(self.timeout, call).await;
        waiting.since = None;
        Ok(result.map_err(|_| NoResponse(self.timeout))??)
    }

    /// Changes the shared state, unless it already belongs to another member.
    fn change(&self, change: impl FnOnce(&mut Current)) {
        let mut current = lock(&self.current);
        if current.failures == self.failures {
            change(&mut current);
        }
    }
}

/// A request without a result. A caller that always drops it before the timeout would otherwise never leave a silent member.
struct Waiting<'a> {
    link: &'a Link,
    since: Option<Instant>,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let Some(since) = self.since else { return };
        self.link.change(|current| {
            current.abandoned += since.elapsed();
            if current.abandoned >= self.link.timeout.min(DEFAULT_TIMEOUT) {
                current.fail();
            }
        });
    }
}

/// A request has reached this time limit.
#[derive(Debug)]
pub(crate) struct NoResponse(Duration);

impl fmt::Display for NoResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no response within {:?}", self.0)
    }
}

impl std::error::Error for NoResponse {}

fn lock(current: &Mutex<Current>) -> MutexGuard<'_, Current> {
    current.lock().unwrap_or_else(PoisonError::into_inner)
}
