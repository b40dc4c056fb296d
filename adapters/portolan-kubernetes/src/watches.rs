use std::fmt::Debug;
use std::hash::Hash;

use kube::runtime::reflector::Store;
use kube::runtime::reflector::store::Writer;
use kube::runtime::watcher::{Config, Event};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;

use crate::kinds::{Kind, Watch};
use crate::list_watch::Changes;

/// The kinds of objects that a [`KubernetesSource`](crate::KubernetesSource) follows.
#[derive(Debug, Default)]
pub struct Watches(pub(crate) Vec<Box<dyn Watch<()>>>);

impl Watches {
    /// Adds a kind, and returns the store of its reflector. A watch request lasts 5 s, or up to 30 s if the server is
    /// slow. A timeout in `config` is a further limit.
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
    pub fn add_with<K>(&mut self, api: Api<K>, config: Config, kind: K::DynamicType) -> Store<K>
    where
        K: Resource + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
        K::DynamicType: Clone + Eq + Hash,
    {
        let mut writer = Writer::new(kind);
        let store = writer.as_reader();
        let apply = move |changes, (): &mut ()| write(&mut writer, changes);
        self.0.push(Box::new(Kind::new(api, config, apply)));
        store
    }
}

fn write<K>(writer: &mut Writer<K>, changes: Changes<K>)
where
    K: Resource<DynamicType: Clone + Eq + Hash> + Clone,
{
    let list = changes.list.into_iter().flat_map(|objects| {
        let objects = objects.into_iter().map(Event::InitApply);
        [Event::Init]
            .into_iter()
            .chain(objects)
            .chain([Event::InitDone])
    });
    for event in list.chain(changes.events.into_values()) {
        writer.apply_watcher_event(&event);
    }
}
