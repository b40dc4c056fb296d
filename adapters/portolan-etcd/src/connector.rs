//! One attempt to connect: finds a member that has a quorum, and logs in.
//!
//! Say the first of five members is stopped, and the second hangs. The first refuses the connection, so the attempt turns to the second
//! at once. Half a second later, it also tries the third, which answers first. The other two members get no connection.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions, GetOptions};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use portolan_translator::BoxError;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use crate::failure::{Failure, Fault, is_permission_denied};
use crate::link::{Connection, within};

/// How long a member is tried alone, before the next one is tried too.
const HEAD_START: Duration = Duration::from_millis(500);
/// How long an attempt waits for a new leader. With etcd's defaults, a round of an election takes up to 2 s.
const ELECTION: Duration = Duration::from_secs(4);
const ELECTION_POLL: Duration = Duration::from_millis(100);
/// Caps the user's time limit, because a silent member delays the next attempt. By default, etcd gives up on a request after 7 s.
const MAX_TIMEOUT: Duration = Duration::from_secs(10);
/// The key does not need to exist.
const PROBE_KEY: &str = "health";

type ReadOptions = dyn Fn() -> BoxFuture<'static, Result<ConnectOptions, BoxError>> + Send + Sync;

#[derive(Clone)]
pub(crate) struct Connector {
    pub(crate) endpoints: Arc<[String]>,
    pub(crate) options: OptionsReader,
    /// The time limit of each request.
    pub(crate) timeout: Duration,
}

impl Connector {
    pub(crate) async fn connect(self, start: Start) -> Result<Arc<Connection>, Failure> {
        let count = self.endpoints.len();
        if count == 0 {
            let text = "no endpoints of etcd are configured".to_owned();
            return Err(Failure::new(Fault::Connection, text));
        }
        let options = self.read_options().await?;
        let (first, election_end) = match start {
            Start::At(index) => (index, Instant::now() + ELECTION),
            Start::InOutage => (0, Instant::now()),
        };
        let mut untried = first..first + count;
        let mut running = FuturesUnordered::new();
        let mut errors = BTreeMap::new();
        loop {
            if let Some(position) = untried.next() {
                running.push(self.try_member(position % count, &options, election_end));
            }
            let Ok(ended) = timeout(HEAD_START, running.next()).await else {
                continue;
            };
            let Some((index, result)) = ended else {
                return Err(Failure::of_members(errors));
            };
            let endpoint = self.endpoints[index].as_str();
            let error = match result {
                Ok(client) => return Ok(Arc::new(Connection::new(client, index, endpoint))),
                Err(error) => error,
            };
            // All members have the same users.
            if Fault::of(&error) == Fault::Credentials {
                return Err(Failure::of_member(endpoint, &error));
            }
            errors.insert(endpoint, error);
        }
    }

    async fn read_options(&self) -> Result<ConnectOptions, Failure> {
        let options = within(MAX_TIMEOUT, self.options.read()).await;
        let options = options.map_err(|error| {
            let text = format!("cannot read the credentials for etcd: {error}");
            Failure::new(Fault::Credentials, text)
        })?;
        Ok(options
            // Otherwise a member without a quorum keeps its watches open, although they miss changes.
            .with_require_leader(true)
            .with_auto_token_refresh(true))
    }

    async fn try_member(
        &self,
        index: usize,
        options: &ConnectOptions,
        election_end: Instant,
    ) -> (usize, Result<Box<Client>, BoxError>) {
        loop {
            match Box::pin(self.open(&self.endpoints[index], options)).await {
                Err(error)
                    if Fault::of(&error) == Fault::Leader && Instant::now() < election_end =>
                {
                    sleep(ELECTION_POLL).await;
                }
                result => return (index, result),
            }
        }
    }

    async fn open(
        &self,
        endpoint: &str,
        options: &ConnectOptions,
    ) -> Result<Box<Client>, BoxError> {
        let limit = self.timeout.min(MAX_TIMEOUT);
        let login = Box::pin(Client::connect([endpoint], Some(options.clone())));
        let mut client = Box::new(within(limit, login).await?);
        // Without a password, nothing has been sent yet. etcd consults the quorum before it checks the permission, so a denied read
        // also shows that the member works.
        let probe = Box::pin(client.get(PROBE_KEY, Some(GetOptions::new().with_count_only())));
        match within(limit, probe).await {
            Err(error) if !is_permission_denied(&error) => Err(error),
            _ => Ok(client),
        }
    }
}

/// Returns the credentials for an attempt.
#[derive(Clone)]
pub(crate) struct OptionsReader(Arc<ReadOptions>);

impl OptionsReader {
    pub(crate) fn fixed(options: ConnectOptions) -> Self {
        Self(Arc::new(move || ready(Ok(options.clone())).boxed()))
    }

    pub(crate) fn blocking(
        read: impl Fn() -> Result<ConnectOptions, BoxError> + Send + Sync + 'static,
    ) -> Self {
        let read = Arc::new(read);
        Self(Arc::new(move || {
            let read = Arc::clone(&read);
            async move { spawn_blocking(move || read()).await? }.boxed()
        }))
    }

    async fn read(&self) -> Result<ConnectOptions, BoxError> {
        self.0().await
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Start {
    /// Begins with the member at this index, modulo the number of members.
    At(usize),
    /// The previous attempt has failed. This one does not wait for an election, so that commands stay quick without a quorum.
    InOutage,
}
