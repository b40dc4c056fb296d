//! Shares one connection between all callers.
//!
//! Say 150 groups read their records, and the member hangs. Each group waits for at most 5 s. After 2.5 s, the first request is
//! overdue, and [retires](crate::link) the connection. One [attempt](crate::connector) then connects to the next member and logs in,
//! while all groups wait for it. Each group repeats its request there, and takes the first answer of either member.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use etcd_client::ConnectOptions;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use portolan_translator::BoxError;

use crate::connector::{Connector, OptionsReader, Start};
use crate::failure::{Failure, Fault};
use crate::link::{Connection, Link};
use crate::member::Member;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3);
/// For this time after a failed attempt to connect, callers get its error without a further attempt.
const PAUSE: Duration = Duration::from_millis(100);
/// The same after a denied login or permission. The check of a password costs etcd about 80 ms of CPU time.
const PAUSE_AFTER_DENIAL: Duration = Duration::from_secs(1);

/// A running or completed attempt to connect.
type Attempt = Shared<BoxFuture<'static, Result<Arc<Connection>, Failure>>>;

/// A connection to an etcd cluster. Clones share the connection and its login.
///
/// It connects on demand, and uses one member at a time. If that member stops, loses its leader or does not answer for 2.5 s, the
/// requests continue on another member. An error of a request, such as a full database, keeps the connection.
#[derive(Clone)]
pub struct Etcd {
    connector: Connector,
    has_renewable_options: bool,
    latest: Arc<Mutex<Option<Attempt>>>,
}

impl Etcd {
    /// Takes the client URL of each member.
    pub fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            connector: Connector {
                endpoints: endpoints.into_iter().map(Into::into).collect(),
                options: OptionsReader::fixed(ConnectOptions::new()),
                timeout: DEFAULT_TIMEOUT,
            },
            has_renewable_options: false,
            latest: Arc::default(),
        }
    }

    /// Sets credentials and TLS. Default: none. The connection always requires a leader, and renews an expired token.
    ///
    /// If your certificates or passwords are renewed, use [`with_options_from`](Self::with_options_from) instead.
    #[must_use]
    pub fn with_options(mut self, options: ConnectOptions) -> Self {
        self.connector.options = OptionsReader::fixed(options);
        self.has_renewable_options = false;
        self.latest = Arc::default();
        self
    }

    /// Reads credentials and TLS again for each attempt to connect, so that a renewed certificate or password needs no restart.
    /// It replaces [`with_options`](Self::with_options).
    ///
    /// ```
    /// use etcd_client::ConnectOptions;
    /// use portolan_etcd::Etcd;
    ///
    /// let etcd = Etcd::new(["http://etcd:2379"]).with_options_from(|| {
    ///     let password = std::fs::read_to_string("/etc/xds/password")?;
    ///     Ok(ConnectOptions::new().with_user("xds", password.trim_end()))
    /// });
    /// ```
    ///
    /// `read` can block. If it fails, the waiting requests fail with the text of its error, and a later request calls it again. A
    /// working connection keeps its credentials until etcd denies them or a permission. A denial causes at most one call per second.
    #[must_use]
    pub fn with_options_from(
        mut self,
        read: impl Fn() -> Result<ConnectOptions, BoxError> + Send + Sync + 'static,
    ) -> Self {
        self.connector.options = OptionsReader::blocking(read);
        self.has_renewable_options = true;
        self.latest = Arc::default();
        self
    }

    /// Sets the time limit of each request. It must suffice to transfer the largest value. Default: 3 s.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.connector.timeout = timeout;
        self
    }

    /// Runs an operation once, on the current member.
    pub(crate) async fn on_member<T, F: Future<Output = Result<T, BoxError>>>(
        &self,
        operation: impl FnOnce(Member) -> F,
    ) -> Result<T, Failure> {
        self.member().await?.run(operation).await
    }

    /// Waits for a connection.
    pub(crate) async fn member(&self) -> Result<Member, Failure> {
        let connection = self.attempt().await?;
        Ok(Member {
            client: connection.client.clone(),
            link: Link::new(connection, self.connector.timeout),
        })
    }

    /// The latest attempt to connect, or a new one if the result of that attempt is outdated.
    fn attempt(&self) -> Attempt {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let start = match &*latest {
            None => Start::At(0),
            Some(attempt) => match attempt.clone().now_or_never() {
                Some(Ok(connection)) if connection.is_retired() => Start::At(connection.index + 1),
                Some(Ok(connection)) if self.may_have_new_user(&connection) => {
                    Start::At(connection.index)
                }
                Some(Err(failure)) if is_pause_over(&failure) => Start::InOutage,
                _ => return attempt.clone(),
            },
        };
        // In a task of its own, a slow login also completes if each caller gives up before.
        let task = tokio::spawn(self.connector.clone().connect(start));
        let attempt = task.map(|result| {
            result.unwrap_or_else(|error| {
                let text = format!("cannot connect to etcd: {error}");
                Err(Failure::new(Fault::Connection, text))
            })
        });
        latest.insert(attempt.boxed().shared()).clone()
    }

    /// etcd can take the user from the client certificate. If that user is deleted, the connection stays open, and only its requests
    /// fail. The operations that run on it may have their permissions, so the connection is replaced without being retired.
    fn may_have_new_user(&self, connection: &Connection) -> bool {
        self.has_renewable_options
            && connection.was_denied()
            && connection.opened.elapsed() >= PAUSE_AFTER_DENIAL
    }
}

/// Omits the credentials.
impl fmt::Debug for Etcd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Etcd")
            .field("endpoints", &self.connector.endpoints)
            .finish_non_exhaustive()
    }
}

fn is_pause_over(failure: &Failure) -> bool {
    let pause = match failure.fault {
        Fault::Credentials => PAUSE_AFTER_DENIAL,
        _ => PAUSE,
    };
    failure.at.elapsed() >= pause
}
