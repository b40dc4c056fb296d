//! Lists and watches one kind, and proves up to which time it has seen each change.
//!
//! Neither an event nor the response to another request shows that a watch is complete. The end of a watch does: the
//! server has sent all events before it. So each watch request is short, and the next one resumes from its last version.
//! A [consistent read](crate::storage) shortly before the end shows that the server itself was up to date.
//! `kube::runtime::watcher` hides these ends, and also the requests that the server never accepts.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{iter, mem};

use futures_util::stream::{BoxStream, StreamExt};
use kube::api::{ListParams, VersionMatch, WatchEvent, WatchParams};
use kube::runtime::watcher::{Config, Event, InitialListStrategy, ListSemantic};
use kube::{Api, Resource, ResourceExt};
use portolan_translator::BoxError;
use serde::de::DeserializeOwned;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::storage::StorageCheck;

/// The duration of a watch in seconds. It grows up to the maximum if the server is slow to accept a watch.
const MIN_WATCH: u32 = 5;
const MAX_WATCH: u32 = 30;
/// The time limit for the start of a watch. An overloaded API server queues a request for up to 15 s.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
/// The time limit for one page of a list. The API server has the same limit.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// A watch that is silent for this time after its planned end is broken.
const OVERDUE: Duration = Duration::from_secs(5);
/// A watch that ends later than this proves nothing: the reader was behind, so the server may have had more events.
const LATE: Duration = Duration::from_secs(2);
/// The allowance for a change to reach the watches inside the API server.
const PROPAGATION: Duration = Duration::from_millis(500);
/// The consistent read starts this long before the end of a watch, and earlier on a slow server.
const READ_AHEAD: Duration = Duration::from_secs(1);
/// The number of watches in a row that may end before their time.
const MAX_EARLY_ENDS: u32 = 3;
/// The pause after an error doubles from the first to the maximum.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// Lists are expensive, so the time between them doubles up to this limit until a watch is complete.
const MAX_LIST_GAP: Duration = Duration::from_secs(30);
/// The HTTP status for an expired resource version.
const EXPIRED: u16 = 410;
/// The annotation of the bookmark behind the objects of a streaming list.
const LIST_END: &str = "k8s.io/initial-events-end";

/// The namespace and the name of an object.
pub(crate) type ObjectId = (Option<String>, String);

pub(crate) fn id(object: &impl Resource) -> ObjectId {
    (object.namespace(), object.name_any())
}

/// The objects that changed since the source last took them. It has at most one event for each object.
pub(crate) struct Changes<K> {
    /// Replaces all objects, before the events.
    pub(crate) list: Option<Vec<K>>,
    /// `Apply` and `Delete`.
    pub(crate) events: BTreeMap<ObjectId, Event<K>>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    pub(crate) was_listed: bool,
    /// The changes so far contain each one before this time.
    pub(crate) confirmed: Option<Instant>,
    /// The last error since that confirmation.
    pub(crate) error: Option<String>,
}

/// Passes the results of a [`ListWatch`] to the source. The watch continues while the source builds a model.
pub(crate) struct Inbox<K>(Mutex<(Changes<K>, Health)>);

impl<K> Inbox<K> {
    pub(crate) fn take(&self) -> (Changes<K>, Health) {
        let (changes, health) = &mut *self.lock();
        (mem::take(changes), health.clone())
    }

    fn lock(&self) -> MutexGuard<'_, (Changes<K>, Health)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K> Default for Inbox<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K> Changes<K> {
    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_none() && self.events.is_empty()
    }
}

impl<K> Default for Changes<K> {
    fn default() -> Self {
        Self {
            list: None,
            events: BTreeMap::new(),
        }
    }
}

pub(crate) struct ListWatch<K> {
    api: Api<K>,
    config: Config,
    inbox: Arc<Inbox<K>>,
    wake: Arc<Notify>,
    storage: StorageCheck,
    /// Where the next watch resumes. `None` requires a list.
    version: Option<String>,
    seconds: u32,
    early_ends: u32,
    pause: Duration,
    list_gap: Duration,
    next_list: Instant,
}

impl<K> ListWatch<K>
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    pub(crate) fn new(
        api: Api<K>,
        config: Config,
        inbox: Arc<Inbox<K>>,
        wake: Arc<Notify>,
    ) -> Self {
        Self {
            api,
            config,
            inbox,
            wake,
            storage: StorageCheck::default(),
            version: None,
            seconds: MIN_WATCH,
            early_ends: 0,
            pause: FIRST_PAUSE,
            list_gap: FIRST_PAUSE,
            next_list: Instant::now(),
        }
    }

    pub(crate) async fn run(self) -> Infallible {
        let (inbox, wake) = (Arc::clone(&self.inbox), Arc::clone(&self.wake));
        let url = self.api.resource_url().to_owned();
        let report = move |error: BoxError| {
            inbox.lock().1.error = Some(describe(&url, &*error));
            wake.notify_one();
        };
        let fields = self.config.field_selector.clone();
        let check = self.storage.clone().run(self.api.clone(), fields, report);
        tokio::select! {
            never = Box::pin(check) => never,
            never = Box::pin(self.follow()) => never,
        }
    }

    async fn follow(mut self) -> Infallible {
        loop {
            let result = match self.version.take() {
                Some(version) => self.watch(version).await,
                None => self.list().await,
            };
            // After an error, the storage may have been restored from a backup. A watch from the old version would then
            // be silent, so only a list is safe.
            if let Err(error) = result {
                let error = describe(self.api.resource_url(), &*error);
                self.report(|_, health| health.error = Some(error));
                sleep(self.pause).await;
                self.pause = MAX_PAUSE.min(self.pause * 2);
            }
        }
    }

    async fn list(&mut self) -> Result<(), BoxError> {
        let health = self.inbox.lock().1.clone();
        if health.was_listed && health.error.is_some() {
            // A server that refuses watches must not receive a list for each attempt.
            drop(self.open(&self.watch_params(), "0").await?);
        }
        sleep_until(self.next_list).await;
        // A cache of any age can only serve the first list. A later one could take the model back in time.
        let is_any = self.config.list_semantic == ListSemantic::Any && !health.was_listed;
        let started = Instant::now();
        let (objects, version) = match self.config.initial_list_strategy {
            InitialListStrategy::ListWatch => self.pages(is_any).await?,
            InitialListStrategy::StreamingList => self.streaming_list(is_any).await?,
        };
        self.version = Some(version);
        self.report(|changes, health| {
            (changes.list, changes.events) = (Some(objects), BTreeMap::new());
            (health.was_listed, health.error) = (true, None);
            health.confirmed = (!is_any).then_some(started);
        });
        Ok(())
    }

    async fn pages(&mut self, is_any: bool) -> Result<(Vec<K>, String), BoxError> {
        let mut params = ListParams {
            label_selector: self.config.label_selector.clone(),
            field_selector: self.config.field_selector.clone(),
            limit: self.config.page_size,
            resource_version: is_any.then(|| "0".to_owned()),
            version_match: is_any.then_some(VersionMatch::NotOlderThan),
            ..ListParams::default()
        };
        let mut objects = Vec::new();
        loop {
            let page = timeout(PAGE_TIMEOUT, self.api.list(&params)).await;
            // A refused list costs the server little.
            if params.continue_token.is_none()
                && matches!(page, Ok(Ok(_) | Err(kube::Error::SerdeError(_))))
            {
                self.delay_next_list();
            }
            let page = page.map_err(|_| no_progress())??;
            objects.extend(page.items);
            params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if params.continue_token.is_none() {
                return Ok((objects, required(page.metadata.resource_version)?));
            }
            (params.resource_version, params.version_match) = (None, None);
        }
    }

    async fn streaming_list(&mut self, is_any: bool) -> Result<(Vec<K>, String), BoxError> {
        let params = WatchParams {
            send_initial_events: true,
            bookmarks: true,
            timeout: None,
            ..self.watch_params()
        };
        let mut events = self.open(&params, if is_any { "0" } else { "" }).await?;
        self.delay_next_list();
        let mut objects = Vec::new();
        loop {
            let event = timeout(PAGE_TIMEOUT, events.next()).await;
            let event = event.map_err(|_| no_progress())?;
            match event.ok_or("a streaming list has ended early")?? {
                WatchEvent::Added(object) => objects.push(object),
                WatchEvent::Bookmark(end) if end.metadata.annotations.contains_key(LIST_END) => {
                    return Ok((objects, required(Some(end.metadata.resource_version))?));
                }
                WatchEvent::Bookmark(_) => {}
                WatchEvent::Error(status) => return Err(status),
                _ => return Err("the server does not support streaming lists".into()),
            }
        }
    }

    fn delay_next_list(&mut self) {
        self.next_list = Instant::now() + self.list_gap;
        self.list_gap = MAX_LIST_GAP.min(self.list_gap * 2);
    }

    /// Reads one watch to its end. Stores the version for the next one, unless it has expired.
    async fn watch(&mut self, mut version: String) -> Result<(), BoxError> {
        let params = self.watch_params();
        let duration = Duration::from_secs(params.timeout.unwrap_or(MIN_WATCH).into());
        let requested = Instant::now();
        let mut events = match self.open(&params, &version).await {
            Err(error) if is_expiry(&error) => return self.expire(),
            result => result?,
        };
        // No events arrive between two watches, so these gaps should remain a small part of the time.
        let seconds = (requested.elapsed() * 10).as_secs();
        self.seconds = u32::try_from(seconds).map_or(MAX_WATCH, |s| s.clamp(MIN_WATCH, MAX_WATCH));
        let end = Instant::now() + duration;
        self.storage
            .schedule(end - READ_AHEAD - requested.elapsed() * 2);
        loop {
            let event = timeout_at(end.max(Instant::now()) + OVERDUE, events.next()).await;
            let event = event.map_err(|_| "the watch is silent, and has not ended in time")?;
            version = match event.transpose()? {
                None => break,
                Some(WatchEvent::Added(object) | WatchEvent::Modified(object)) => {
                    self.record(object, Event::Apply)?
                }
                Some(WatchEvent::Deleted(object)) => self.record(object, Event::Delete)?,
                Some(WatchEvent::Bookmark(mark)) => required(Some(mark.metadata.resource_version))?,
                Some(WatchEvent::Error(status)) if status.code == EXPIRED => return self.expire(),
                Some(WatchEvent::Error(status)) => return Err(status),
            };
        }
        self.conclude(requested + duration - PROPAGATION, end + LATE)
            .await?;
        self.version = Some(version);
        Ok(())
    }

    /// Confirms up to the time `earliest` if the watch has ended within this period.
    /// `kube` also ends the events without an
    /// error if the connection was closed, so only the time shows that the server has ended the watch.
    async fn conclude(&mut self, earliest: Instant, latest: Instant) -> Result<(), BoxError> {
        let now = Instant::now();
        if now < earliest {
            self.early_ends += 1;
            if self.early_ends >= MAX_EARLY_ENDS {
                return Err("the server or a proxy ends each watch before its time".into());
            }
            sleep(FIRST_PAUSE).await;
        } else if now <= latest {
            (self.early_ends, self.pause, self.list_gap) = (0, FIRST_PAUSE, FIRST_PAUSE);
            if let Some(reached) = self.storage.reached() {
                self.report(|_, health| {
                    let confirmed = Some(earliest.min(reached));
                    if confirmed > health.confirmed {
                        (health.confirmed, health.error) = (confirmed, None);
                    }
                });
            }
        }
        Ok(())
    }

    async fn open(
        &self,
        params: &WatchParams,
        version: &str,
    ) -> Result<BoxStream<'static, kube::Result<WatchEvent<K>>>, BoxError> {
        match timeout(OPEN_TIMEOUT, self.api.watch(params, version)).await {
            Ok(events) => Ok(events?.boxed()),
            // By default `kube` repeats such requests for minutes, without reporting their status.
            Err(_) => Err(format!(
                "no watch within {OPEN_TIMEOUT:?}: the server is silent, or responds with 429, 503 or 504"
            )
            .into()),
        }
    }

    fn watch_params(&self) -> WatchParams {
        // For the server, 0 selects its own default.
        let limit = self.config.timeout.filter(|seconds| *seconds > 0);
        WatchParams {
            label_selector: self.config.label_selector.clone(),
            field_selector: self.config.field_selector.clone(),
            timeout: Some(self.seconds.min(limit.unwrap_or(MAX_WATCH))),
            bookmarks: self.config.bookmarks,
            send_initial_events: false,
        }
    }

    /// Returns the version of the event.
    fn record(&self, object: K, event: fn(K) -> Event<K>) -> Result<String, BoxError> {
        let version = required(object.resource_version())?;
        let key = id(&object);
        self.report(|changes, _| drop(changes.events.insert(key, event(object))));
        Ok(version)
    }

    fn expire(&self) -> Result<(), BoxError> {
        let url = self.api.resource_url();
        tracing::info!(url, "watch expired, listing the objects again");
        Ok(())
    }

    fn report(&self, change: impl FnOnce(&mut Changes<K>, &mut Health)) {
        let (changes, health) = &mut *self.inbox.lock();
        change(changes, health);
        self.wake.notify_one();
    }
}

fn required(version: Option<String>) -> Result<String, BoxError> {
    let version = version.filter(|version| !version.is_empty());
    Ok(version.ok_or("a response has no resource version")?)
}

/// The message of an error, with the causes that it does not contain already, such as a refused connection.
fn describe(url: &str, error: &(dyn Error + 'static)) -> String {
    let causes = iter::successors(Some(error), |&error| error.source());
    causes.fold(url.to_owned(), |text, cause| {
        let cause = cause.to_string();
        match text.contains(&cause) {
            true => text,
            false => format!("{text}: {cause}"),
        }
    })
}

fn no_progress() -> String {
    format!("a list made no progress for {PAGE_TIMEOUT:?}")
}

fn is_expiry(error: &BoxError) -> bool {
    matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if status.code == EXPIRED)
}
