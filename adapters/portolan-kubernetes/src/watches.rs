use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt};
use kube::api::ListParams;
use kube::runtime::reflector::Store;
use kube::runtime::reflector::store::Writer;
use kube::runtime::watcher::{Config, Error, Event, watcher};
use kube::{Api, Resource};
use portolan_translator::BoxError;
use serde::de::DeserializeOwned;
use tokio::time::{sleep, timeout};

/// The time between two checks of the API server, and the time limit of each. `kube` does not report a silent server.
const PROBE: Duration = Duration::from_secs(5);
/// The default duration of a watch request. It limits how long a broken connection remains unnoticed.
const WATCH_SECONDS: u32 = 30;
/// The HTTP status for an expired resource version.
const EXPIRED: u16 = 410;

/// The kinds of objects that a [`KubernetesSource`](crate::KubernetesSource) follows.
#[derive(Debug, Default)]
pub struct Watches(pub(crate) Vec<Box<dyn Watch>>);

impl Watches {
    /// Adds a kind, and returns the store of its reflector. Unless `config` has a timeout, a watch request lasts 30 s.
    ///
    /// One object that cannot be deserialized makes the source unavailable. Wrap custom resources in
    /// [`DeserializeGuard`](kube::core::DeserializeGuard) to avoid this.
    pub fn add<K>(&mut self, api: Api<K>, config: Config) -> Store<K>
    where
        K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    {
        self.add_with(api, config, ())
    }

    /// Like [`add`](Self::add), for a kind without a Rust type, see [`DynamicObject`](kube::api::DynamicObject).
    pub fn add_with<K>(&mut self, api: Api<K>, mut config: Config, kind: K::DynamicType) -> Store<K>
    where
        K: Resource + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
        K::DynamicType: Clone + Eq + Hash,
    {
        config.timeout.get_or_insert(WATCH_SECONDS);
        let writer = Writer::new(kind);
        let store = writer.as_reader();
        self.0.push(Box::new(Reflector {
            api,
            config,
            writer,
        }));
        store
    }
}

pub(crate) trait Watch: Debug + Send {
    /// Lists and watches the objects. The store changes only while the stream is polled.
    fn start(&mut self) -> BoxStream<'_, Result<Progress, BoxError>>;
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Progress {
    /// The store is outdated until the list is complete.
    Listing,
    /// The store has changed, and is complete.
    Changed,
    Reachable,
}

struct Reflector<K: Resource<DynamicType: Clone + Eq + Hash> + Clone + 'static> {
    api: Api<K>,
    config: Config,
    writer: Writer<K>,
}

impl<K> Watch for Reflector<K>
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    K::DynamicType: Clone + Eq + Hash,
{
    fn start(&mut self) -> BoxStream<'_, Result<Progress, BoxError>> {
        let (api, writer) = (&self.api, &mut self.writer);
        let url = api.resource_url();
        let events = watcher(api.clone(), self.config.clone()).map(move |event| match event {
            Ok(event) => {
                writer.apply_watcher_event(&event);
                Ok(match event {
                    Event::Init | Event::InitApply(_) => Progress::Listing,
                    Event::InitDone | Event::Apply(_) | Event::Delete(_) => Progress::Changed,
                })
            }
            Err(Error::WatchError(status)) if status.code == EXPIRED => {
                tracing::info!(url, "watch expired, listing the objects again");
                Ok(Progress::Listing)
            }
            Err(error) => Err(format!("{url}: {error}").into()),
        });
        // A role can allow only requests with this field selector.
        let mut one = ListParams::default().limit(1);
        one.field_selector.clone_from(&self.config.field_selector);
        let probes = stream::repeat(one).then(move |one| async move {
            sleep(PROBE).await;
            match timeout(PROBE, api.list_metadata(&one)).await {
                Ok(Ok(_)) => Ok(Progress::Reachable),
                Ok(Err(error)) => Err(format!("{url}: {error}").into()),
                Err(_) => Err(format!("{url}: no response within {PROBE:?}").into()),
            }
        });
        stream::select(events, probes).boxed()
    }
}

/// Omits the objects, which can be secrets.
impl<K: Resource<DynamicType: Clone + Eq + Hash> + Clone> Debug for Reflector<K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.api.resource_url())
    }
}
