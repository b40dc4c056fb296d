//! The facts that the user declares, because the evaluator cannot find them in the resources.

use portolan::core::Snapshot;
use portolan::core::well_known::CLUSTER;
use portolan::explain::{Evaluator, Expectations};
use portolan::resources::EnvoyReferences;
use portolan::resources::reflect::with_typed_structs_converted;

use crate::proxies::{External, Proxies};

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct HarmlessFilters {
    /// The name of a script or another unknown filter that does not change the filter chain, the route or the cluster of a
    /// request, and reads no name of a route or another part. The outcomes behind it are then known.
    /// A change or the loss of the filter still counts.
    #[arg(long = "harmless-filter", value_name = "NAME")]
    pub(super) names: Vec<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Assumptions {
    external: Vec<External>,
    harmless_filters: Vec<String>,
}

impl Assumptions {
    pub(crate) fn new(proxies: &Proxies, harmless: &HarmlessFilters) -> Self {
        Self {
            external: proxies.external().to_vec(),
            harmless_filters: harmless.names.clone(),
        }
    }

    pub(super) fn has_harmless_filters(&self) -> bool {
        !self.harmless_filters.is_empty()
    }

    /// `similar` is an evaluator whose decoded resources the new one can share.
    pub(super) fn evaluator(&self, snapshot: &Snapshot, similar: Option<&Evaluator>) -> Evaluator {
        let clusters = self.external_clusters(snapshot).into_iter();
        let evaluator = clusters.fold(
            Evaluator::reusing(snapshot, similar),
            Evaluator::with_external_cluster,
        );
        let filters = self.harmless_filters.iter();
        filters.fold(evaluator, Evaluator::with_harmless_filter)
    }

    pub(super) fn add_to(&self, expectations: Expectations, snapshot: &Snapshot) -> Expectations {
        let clusters = self.external_clusters(snapshot).into_iter();
        let expectations = clusters.fold(expectations, Expectations::with_external_cluster);
        let filters = self.harmless_filters.iter();
        filters.fold(expectations, Expectations::with_harmless_filter)
    }

    /// The clusters that `--external` declares. Without a name, it declares each cluster that the snapshot refers to.
    fn external_clusters(&self, snapshot: &Snapshot) -> Vec<String> {
        let declared = self.external.iter().filter(|(url, _)| *url == CLUSTER);
        if let Some(names) = declared.map(|(_, name)| name.clone()).collect() {
            return names;
        }
        let reader = EnvoyReferences::default();
        let mut names = Vec::new();
        for resource in snapshot.sets().flat_map(|(_, set)| set.iter()) {
            let converted = with_typed_structs_converted(resource);
            let facts = converted.as_ref().unwrap_or(resource).facts(&reader);
            for reference in facts.references() {
                if *reference.target() == CLUSTER {
                    names.push(reference.name().to_string());
                }
            }
        }
        names
    }
}
