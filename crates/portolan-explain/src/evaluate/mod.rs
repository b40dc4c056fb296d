//! Follows one request through the model.

mod action;
mod arrival;
mod clusters;
mod routing;
mod settings;
mod way;

use std::collections::{BTreeSet, HashMap};
use std::sync::OnceLock;

use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_core::{Name, Snapshot};
use portolan_types::envoy::config::route::v3::RouteConfiguration;
use prost::Message as _;

pub(crate) use self::arrival::{Arrival, ListenerChoice};
pub(crate) use self::way::Detail;
use self::way::Way;
use crate::budget::{Budget, CompiledBytes, STEPS_OF_A_REQUEST};
use crate::model::FieldPlace;
use crate::model::listener::ListenerModel;
use crate::model::manager::RouteSource;
use crate::model::table::RouteTable;
use crate::{Explanation, HttpRequest};

/// Computes what Envoy does with requests while it has a snapshot. Keep it for several requests, because it decodes
/// each resource only once.
#[derive(Debug)]
pub struct Evaluator {
    pub(crate) snapshot: Snapshot,
    pub(crate) listeners: Vec<ListenerModel>,
    tables: HashMap<String, OnceLock<Option<RouteTable>>>,
    external_clusters: BTreeSet<String>,
    compiled: CompiledBytes,
}

impl Evaluator {
    /// An evaluator for a snapshot that Envoy ACKs. It does not find invalid resources.
    #[must_use]
    pub fn new(snapshot: &Snapshot) -> Self {
        let all = |url| snapshot.set(url).into_iter().flat_map(|set| set.iter());
        let listeners = LISTENER;
        let routes = ROUTE;
        Self {
            snapshot: snapshot.clone(),
            listeners: all(&listeners).map(ListenerModel::new).collect(),
            tables: all(&routes)
                .map(|table| (table.name().to_string(), OnceLock::new()))
                .collect(),
            external_clusters: BTreeSet::new(),
            compiled: CompiledBytes::default(),
        }
    }

    /// Declares a cluster that Envoy gets from elsewhere, such as its bootstrap. Default: the outcome for a cluster
    /// that the snapshot lacks is unknown, unless the snapshot does not [cover](Snapshot::coverage) clusters.
    #[must_use]
    pub fn with_external_cluster(mut self, name: impl Into<String>) -> Self {
        self.external_clusters.insert(name.into());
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
            let config = RouteConfiguration::decode(resource.body()).ok()?;
            Some(RouteTable::new(
                config,
                FieldPlace::of(resource),
                &self.snapshot,
            ))
        };
        self.tables.get(&*name)?.get_or_init(decode).as_ref()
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
