//! Follows one request through the model.

mod action;
mod arrival;
mod clusters;
mod filters;
pub(crate) mod inputs;
mod routing;
mod settings;
mod way;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, OnceLock};

use portolan_core::internal::lock;
use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_core::{Name, Snapshot};
use portolan_resources::reflect::with_typed_structs_converted;

pub(crate) use self::arrival::{Arrival, ListenerChoice};
pub(crate) use self::settings::rewrites_of;
use self::way::Way;
pub(crate) use self::way::{Detail, harmless_flag, remedy};
use crate::budget::{Budget, CompiledBytes, STEPS_OF_A_REQUEST};
use crate::model::listener::ListenerModel;
use crate::model::listener_index::ListenerIndex;
use crate::model::manager::RouteSource;
use crate::model::readers::OpaqueReader;
use crate::model::table::RouteTable;
use crate::plan::{KnownNewerFields, ROUTING, have_same};
use crate::{Explanation, HttpRequest};

/// Computes what Envoy does with requests while it has a snapshot. Keep it for several requests, because it decodes
/// each resource only once.
#[derive(Debug)]
pub struct Evaluator {
    /// Its listeners, routes and filters have no `TypedStruct` of a known type.
    pub(crate) snapshot: Snapshot,
    pub(crate) listeners: Arc<[ListenerModel]>,
    pub(crate) listener_index: ListenerIndex,
    tables: HashMap<String, Arc<OnceLock<Option<RouteTable>>>>,
    pub(crate) newer_fields: Arc<KnownNewerFields>,
    /// Those of the clusters that a comparison has reached.
    cluster_readers: Mutex<HashMap<String, Vec<OpaqueReader>>>,
    /// The one that sees the most, among those of all clusters.
    widest_reader: OnceLock<Option<OpaqueReader>>,
    external_clusters: BTreeSet<String>,
    harmless_filters: BTreeSet<String>,
    compiled: CompiledBytes,
}

impl Evaluator {
    /// An evaluator for a snapshot that Envoy ACKs. It does not find invalid resources.
    #[must_use]
    pub fn new(snapshot: &Snapshot) -> Self {
        Self::reusing(snapshot, None)
    }

    /// Like `new`, but shares the decoded listeners and route configurations that are equal in the snapshot of `other`.
    #[doc(hidden)]
    #[must_use]
    pub fn reusing(snapshot: &Snapshot, other: Option<&Self>) -> Self {
        let snapshot = &converted(snapshot);
        let all = |url| snapshot.set(&url).into_iter().flat_map(|set| set.iter());
        let with_same =
            |urls: &[_]| other.filter(|other| have_same(&other.snapshot, snapshot, urls));
        // A listener has only the names of its route configurations.
        let in_listeners = Vec::from_iter(ROUTING.into_iter().filter(|url| *url != ROUTE));
        let listeners: Arc<[_]> = match with_same(&in_listeners) {
            Some(other) => Arc::clone(&other.listeners),
            None => all(LISTENER)
                .map(|listener| ListenerModel::new(listener, snapshot))
                .collect(),
        };
        let with_same_hosts = with_same(&[VIRTUAL_HOST]);
        let mut tables = HashMap::new();
        for table in all(ROUTE) {
            let name = table.name();
            let with_same_table = with_same_hosts.filter(|other| {
                let known = other.snapshot.lookup(&ROUTE, name).present();
                known.is_some_and(|known| known.same_content(table))
            });
            let shared = with_same_table.and_then(|other| other.tables.get(name.as_str()));
            tables.insert(name.to_string(), shared.cloned().unwrap_or_default());
        }
        Self {
            snapshot: snapshot.clone(),
            listener_index: ListenerIndex::new(&listeners),
            listeners,
            tables,
            newer_fields: other.map_or_else(Arc::default, |other| Arc::clone(&other.newer_fields)),
            cluster_readers: Mutex::default(),
            widest_reader: OnceLock::new(),
            external_clusters: BTreeSet::new(),
            harmless_filters: BTreeSet::new(),
            compiled: CompiledBytes::default(),
        }
    }

    /// Declares a cluster that Envoy gets from elsewhere, such as its bootstrap. Default: the outcome for a cluster
    /// that the snapshot lacks is unknown, unless the snapshot does not [cover](Snapshot::coverage) clusters.
    #[must_use]
    pub fn with_external_cluster(mut self, name: impl Into<String>) -> Self {
        self.external_clusters.insert(name.into());
        self.widest_reader = OnceLock::new();
        self
    }

    /// Declares that the HTTP, network and listener filters of this name do not change the filter chain, the route or the
    /// cluster of a request, and do not read the names of routes or of other parts. Default: the outcome behind a script or another
    /// unknown filter is unknown.
    ///
    /// The evaluator cannot check this, so an answer [names](Explanation::harmless_filters) the declarations that it relies on.
    /// The filter stays active, and [`compare`](Self::compare) reports its change or its loss.
    #[must_use]
    pub fn with_harmless_filter(mut self, name: impl Into<String>) -> Self {
        self.harmless_filters.insert(name.into());
        self
    }

    /// Follows a request to its outcome.
    #[must_use]
    pub fn explain(&self, request: &HttpRequest) -> Explanation {
        self.follow(
            request,
            Detail::Reasons,
            &Budget::new(STEPS_OF_A_REQUEST, &self.compiled),
        )
    }

    pub(crate) fn follow_briefly(&self, request: &HttpRequest) -> Explanation {
        self.follow(
            request,
            Detail::Outcome,
            &Budget::new(STEPS_OF_A_REQUEST, &self.compiled),
        )
    }

    pub(crate) fn follow(
        &self,
        request: &HttpRequest,
        detail: Detail,
        budget: &Budget,
    ) -> Explanation {
        Way::new(self, request, detail, budget).follow()
    }

    /// `None` for scoped routes, and for a route configuration that the snapshot lacks.
    pub(crate) fn table<'a>(&'a self, source: &'a RouteSource) -> Option<&'a RouteTable> {
        let name = match source {
            RouteSource::Inline(table) => return Some(table),
            RouteSource::Named(name) => Name::canonical(name),
            RouteSource::Scoped(_) => return None,
        };
        let decode = || {
            let resource = self.snapshot.lookup(&ROUTE, &name).present()?;
            RouteTable::decode(resource, &self.snapshot)
        };
        self.tables.get(&*name)?.get_or_init(decode).as_ref()
    }

    fn readers_in_cluster(&self, name: &str) -> Vec<OpaqueReader> {
        let mut known = lock(&self.cluster_readers);
        let find = || OpaqueReader::in_cluster(name, &self.snapshot);
        known.entry(name.to_owned()).or_insert_with(find).clone()
    }

    fn reader_in_any_cluster(&self) -> Option<OpaqueReader> {
        let find = || {
            let mut names = self.external_clusters.clone();
            if let Some(clusters) = self.snapshot.set(&CLUSTER) {
                names.extend(clusters.iter().map(|cluster| cluster.name().to_string()));
            }
            let readers = names.iter().flat_map(|name| self.readers_in_cluster(name));
            let widest = readers.max_by_key(|reader| reader.stage)?;
            // It stands for the readers of all clusters, so no declaration of its own filters covers it.
            Some(OpaqueReader::new(widest.title, widest.stage))
        };
        self.widest_reader.get_or_init(find).clone()
    }

    pub(crate) fn is_harmless(&self, filter: &str) -> bool {
        self.harmless_filters.contains(filter)
    }

    pub(crate) fn has_cluster(&self, name: &str) -> bool {
        self.snapshot
            .lookup(&CLUSTER, &Name::canonical(name))
            .present()
            .is_some()
            || self.external_clusters.contains(name)
            || !self.snapshot.coverage().contains(&CLUSTER)
    }
}

fn converted(snapshot: &Snapshot) -> Snapshot {
    let mut builder = None;
    for set in ROUTING.iter().filter_map(|url| snapshot.set(url)) {
        for resource in set.iter().filter_map(with_typed_structs_converted) {
            builder
                .get_or_insert_with(|| snapshot.edit())
                .put_entry(resource);
        }
    }
    builder.map_or_else(|| snapshot.clone(), |builder| builder.build())
}
