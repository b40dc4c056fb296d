//! A connection to one member, and the time limits of its requests.
//!
//! A connection is *retired* when its member fails or is late. New operations then wait for another connection. The running
//! operations can continue, and the last of them closes the connection.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use etcd_client::Client;
use portolan_translator::BoxError;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::failure::{Failure, NoResponse, is_permission_denied};

/// The wait for a response that retires a connection. Steering allows 5 s for an operation, so the next member gets the other half.
const OVERDUE: Duration = Duration::from_millis(2500);

pub(crate) struct Connection {
    pub(crate) client: Box<Client>,
    /// The position of the member among the endpoints.
    pub(crate) index: usize,
    endpoint: String,
    pub(crate) opened: Instant,
    is_retired: watch::Sender<bool>,
    /// Whether etcd has denied the permission for an operation.
    was_denied: AtomicBool,
    /// How long the requests had waited that were dropped since the last response.
    abandoned: Mutex<Duration>,
    /// The end of the last renewal of an outdated token. A renewal holds the lock.
    renewed: tokio::sync::Mutex<Option<Instant>>,
}

impl Connection {
    pub(crate) fn new(client: Box<Client>, index: usize, endpoint: &str) -> Self {
        Self {
            client,
            index,
            endpoint: endpoint.to_owned(),
            opened: Instant::now(),
            is_retired: watch::Sender::new(false),
            was_denied: AtomicBool::new(false),
            abandoned: Mutex::default(),
            renewed: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn is_retired(&self) -> bool {
        *self.is_retired.borrow()
    }

    pub(crate) fn was_denied(&self) -> bool {
        self.was_denied.load(Ordering::Relaxed)
    }

    fn retire(&self) {
        self.is_retired.send_replace(true);
    }

    fn abandoned(&self) -> MutexGuard<'_, Duration> {
        self.abandoned
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// A connection with the time limit of one caller.
#[derive(Clone)]
pub(crate) struct Link {
    connection: Arc<Connection>,
    timeout: Duration,
}

impl Link {
    pub(crate) fn new(connection: Arc<Connection>, timeout: Duration) -> Self {
        Self {
            connection,
            timeout,
        }
    }

    /// Waits for a response.
    pub(crate) async fn request<T>(
        &self,
        request: impl Future<Output = Result<T, etcd_client::Error>>,
    ) -> Result<T, BoxError> {
        let response = self.queue(request).await?;
        *self.connection.abandoned() = Duration::ZERO;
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
        let mut call = pin!(within(self.timeout, Box::pin(call)));
        let in_time = timeout(OVERDUE, &mut call).await;
        waiting.since = None;
        if let Ok(result) = in_time {
            return result;
        }
        self.connection.retire();
        call.await
    }

    /// Describes the error of an operation, and retires the connection if another one can help.
    pub(crate) fn fail(&self, error: &BoxError) -> Failure {
        let failure = Failure::of_member(&self.connection.endpoint, error);
        if failure.fault.needs_new_connection() {
            self.connection.retire();
        } else if is_permission_denied(error) {
            self.connection.was_denied.store(true, Ordering::Relaxed);
        }
        failure
    }

    /// Waits until the connection is retired.
    #[cfg(any(feature = "decisions", feature = "replicas"))]
    pub(crate) async fn retired(&self) {
        let mut changes = self.connection.is_retired.subscribe();
        // The connection owns the sender, so the channel stays open.
        let _ = changes.wait_for(|is_retired| *is_retired).await;
    }

    /// Logs in again, unless another caller has done so since the denied request was `sent`.
    pub(crate) async fn renew_token(&self, sent: Instant) -> Result<(), etcd_client::Error> {
        let mut renewed = self.connection.renewed.lock().await;
        if renewed.is_none_or(|renewed| renewed < sent) {
            self.connection.client.refresh_token().await?;
            *renewed = Some(Instant::now());
        }
        Ok(())
    }
}

/// A request without a result. A caller that always drops it before it is overdue would otherwise never leave a silent member.
struct Waiting<'a> {
    link: &'a Link,
    since: Option<Instant>,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let Some(since) = self.since else { return };
        let mut abandoned = self.link.connection.abandoned();
        *abandoned += since.elapsed();
        if *abandoned >= self.link.timeout.min(OVERDUE) {
            self.link.connection.retire();
        }
    }
}

/// Fails with [`NoResponse`] at the time limit.
pub(crate) async fn within<T, E: Into<BoxError>>(
    limit: Duration,
    call: impl Future<Output = Result<T, E>>,
) -> Result<T, BoxError> {
    let result = timeout(limit, call).await.map_err(|_| NoResponse(limit))?;
    result.map_err(Into::into)
}
