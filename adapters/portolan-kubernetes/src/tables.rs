use std::collections::HashMap;
use std::convert::Infallible;
use std::fmt::{self, Debug};

use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::ObjectMeta;
use kube::runtime::watcher::{Config, Event};
use kube::{Api, Resource, ResourceExt};
use portolan_translator::tracked::{Reader, Table, Tables};
use portolan_translator::{BoxError, Feed, ModelSource};
use portolan_types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use serde::de::DeserializeOwned;

use crate::endpoints::{SERVICE_LABEL, load_assignment};
use crate::kinds::{Kind, Watch, follow};
use crate::list_watch::{Changes, ObjectId, id};

/// Copies objects from Kubernetes into the tables of a [tracked translator](portolan_translator::tracked).
///
/// A changed object changes one key, so the translator runs only the parts that read this key. Lists, errors and the lag
/// are those of [`KubernetesSource`](crate::KubernetesSource). Several watches can fill one table, for example one for
/// each namespace, if they select different objects. The [overview](crate) has an example.
#[derive(Default)]
pub struct KubernetesTables {
    watches: Vec<Box<dyn Watch<Tables>>>,
    tables: Tables,
}

impl KubernetesTables {
    /// Creates a source without watches.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Stores the result of `convert` for each object. The key is `NAMESPACE/NAME`, or `NAME` without a namespace.
    ///
    /// `convert` must not block. It should keep only the fields that the translator needs, because an equal value is no
    /// change. For an invalid object, return a value with the error, and let the part of this object fail.
    ///
    /// One object that cannot be deserialized stops the changes of its kind. For custom resources, let `K` be a
    /// [`DeserializeGuard`](kube::core::DeserializeGuard) or a [`DynamicObject`](kube::api::DynamicObject).
    #[must_use]
    pub fn with_objects<K, V>(
        self,
        table: Table<V>,
        api: Api<K>,
        config: Config,
        convert: impl Fn(K) -> V + Send + 'static,
    ) -> Self
    where
        K: Resource + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
        V: PartialEq + Send + Sync + 'static,
    {
        self.with(table, api, config, move |object| {
            let key = match id(&object) {
                (Some(namespace), name) => format!("{namespace}/{name}"),
                (None, name) => name,
            };
            Some((key, convert(object)))
        })
    }

    /// Stores the `EndpointSlice`s by their label `kubernetes.io/service-name`. Ignores slices without this label.
    #[must_use]
    pub fn with_endpoints(
        self,
        table: EndpointTable,
        api: Api<EndpointSlice>,
        config: Config,
    ) -> Self {
        self.with(table.0, api, config, |mut slice| {
            let (namespace, service) = (slice.namespace()?, slice.labels().get(SERVICE_LABEL)?);
            let key = prefix(&namespace, service) + &slice.name_any();
            // The other metadata changes with each write, and is often larger than the endpoints.
            slice.metadata = ObjectMeta {
                name: slice.metadata.name,
                namespace: slice.metadata.namespace,
                labels: slice.metadata.labels,
                ..ObjectMeta::default()
            };
            Some((key, slice))
        })
    }

    fn with<K, V>(
        mut self,
        table: Table<V>,
        api: Api<K>,
        config: Config,
        entry: impl Fn(K) -> Option<(String, V)> + Send + 'static,
    ) -> Self
    where
        K: Resource + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
        V: PartialEq + Send + Sync + 'static,
    {
        let mut rows = Rows {
            table,
            keys: HashMap::new(),
        };
        let apply = move |changes, tables: &mut Tables| rows.apply(changes, &entry, tables);
        self.watches.push(Box::new(Kind::new(api, config, apply)));
        self
    }
}

impl ModelSource for KubernetesTables {
    type Model = Tables;

    async fn watch(&mut self, feed: &mut Feed<Tables>) -> Result<Infallible, BoxError> {
        follow(&mut self.watches, &mut self.tables, feed, |tables| {
            let tables = tables.clone();
            move || Ok(tables)
        })
        .await
    }
}

/// Omits the objects, which can be secrets.
impl Debug for KubernetesTables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KubernetesTables")
            .field("watches", &self.watches)
            .finish_non_exhaustive()
    }
}

/// The entries of a table that come from one watch.
struct Rows<V> {
    table: Table<V>,
    /// The key of a slice changes with its label, and the event has only the new label.
    keys: HashMap<ObjectId, String>,
}

impl<V: PartialEq + Send + Sync + 'static> Rows<V> {
    fn apply<K: Resource>(
        &mut self,
        changes: Changes<K>,
        entry: &impl Fn(K) -> Option<(String, V)>,
        tables: &mut Tables,
    ) {
        if let Some(objects) = changes.list {
            let mut missing = self.keys.clone();
            for object in objects {
                let id = id(&object);
                missing.remove(&id);
                self.set(id, entry(object), tables);
            }
            for id in missing.into_keys() {
                self.set(id, None, tables);
            }
        }
        for (id, event) in changes.events {
            match event {
                Event::Apply(object) => self.set(id, entry(object), tables),
                _ => self.set(id, None, tables),
            }
        }
    }

    fn set(&mut self, id: ObjectId, entry: Option<(String, V)>, tables: &mut Tables) {
        let key = entry.as_ref().map(|(key, _)| key);
        if let Some(old) = self.keys.remove(&id).filter(|old| Some(old) != key) {
            tables.remove(self.table, &old);
        }
        if let Some((key, value)) = entry {
            tables.insert(self.table, &key, value);
            self.keys.insert(id, key);
        }
    }
}

/// The table for the `EndpointSlice`s of one Kubernetes cluster. Declare it as a constant.
#[derive(Clone, Copy, Debug)]
pub struct EndpointTable(Table<EndpointSlice>);

impl EndpointTable {
    /// Names the table.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self(Table::new(name))
    }

    /// The table itself, for an assignment of your own or for [`Tables::copy_table`]. Its keys are `NAMESPACE/SERVICE/SLICE`.
    /// The metadata of a slice has only the name, the namespace and the labels.
    #[must_use]
    pub const fn table(self) -> Table<EndpointSlice> {
        self.0
    }

    /// The endpoints of a service, as [`Endpoints::load_assignment`](crate::Endpoints::load_assignment) describes them. The
    /// result is empty for a service without slices. The calling part runs again if a slice of this service changes.
    #[must_use]
    pub fn load_assignment(
        self,
        model: &Reader,
        cluster: &str,
        namespace: &str,
        service: &str,
        port: &str,
    ) -> ClusterLoadAssignment {
        let slices = model.entries(self.0, &prefix(namespace, service));
        load_assignment(cluster, slices.map(|(_, slice)| slice), port)
    }
}

/// Names contain no slash, so the prefix of one service matches no other.
fn prefix(namespace: &str, service: &str) -> String {
    format!("{namespace}/{service}/")
}
