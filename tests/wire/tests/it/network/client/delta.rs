use std::collections::BTreeMap;

use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, ENDPOINT};
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan::types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Response, Status, Streaming};

use super::{Ads, Protocol, node, rejection, twice};
use crate::network::model::{Model, assignment_revision, cluster_revision};

/// Delta: all clusters, and the endpoints of each by name.
#[derive(Debug, Default)]
pub(super) struct Delta {
    node: String,
    resources: Model,
    /// Versions of the client's resources, for the next stream.
    clusters: BTreeMap<String, String>,
    endpoints: BTreeMap<String, String>,
    violation: Option<String>,
}

impl Delta {
    fn request(&self, type_url: &TypeUrl) -> DeltaDiscoveryRequest {
        DeltaDiscoveryRequest {
            node: node(&self.node),
            type_url: type_url.to_string(),
            ..DeltaDiscoveryRequest::default()
        }
    }

    fn apply_clusters(&mut self, response: &DeltaDiscoveryResponse) {
        for resource in &response.resources {
            let any = resource.resource.as_ref().expect("clusters have bodies");
            let cluster: Cluster = any.unpack().expect("a cluster");
            let revision = cluster_revision(&cluster).expect("clusters have revisions");
            self.resources
                .clusters
                .insert(resource.name.clone(), revision);
            let version = resource.version.clone();
            self.clusters.insert(resource.name.clone(), version);
        }
        for name in &response.removed_resources {
            self.resources.clusters.remove(name);
            self.clusters.remove(name);
            self.resources.endpoints.remove(name);
            self.endpoints.remove(name);
        }
    }

    fn apply_endpoints(&mut self, response: &DeltaDiscoveryResponse) {
        let is_known = |name: &String| self.resources.clusters.contains_key(name);
        let resources = response.resources.iter();
        for resource in resources.filter(|resource| is_known(&resource.name)) {
            let any = resource.resource.as_ref().expect("assignments have bodies");
            let assignment: ClusterLoadAssignment = any.unpack().expect("an assignment");
            let revision = assignment_revision(&assignment).expect("they have revisions");
            self.resources
                .endpoints
                .insert(resource.name.clone(), revision);
            let version = resource.version.clone();
            self.endpoints.insert(resource.name.clone(), version);
        }
        for name in &response.removed_resources {
            self.resources.endpoints.remove(name);
            self.endpoints.remove(name);
        }
    }
}

impl Protocol for Delta {
    type Request = DeltaDiscoveryRequest;
    type Response = DeltaDiscoveryResponse;

    fn new(node: String) -> Self {
        Self {
            node,
            ..Self::default()
        }
    }

    async fn call(
        mut ads: Ads,
        requests: UnboundedReceiverStream<DeltaDiscoveryRequest>,
    ) -> Result<Response<Streaming<DeltaDiscoveryResponse>>, Status> {
        ads.delta_aggregated_resources(requests).await
    }

    fn open(&mut self) -> Vec<DeltaDiscoveryRequest> {
        let mut requests = vec![DeltaDiscoveryRequest {
            initial_resource_versions: self.clusters.clone(),
            ..self.request(&CLUSTER)
        }];
        if !self.resources.clusters.is_empty() {
            requests.push(DeltaDiscoveryRequest {
                resource_names_subscribe: self.resources.clusters.keys().cloned().collect(),
                initial_resource_versions: self.endpoints.clone(),
                ..self.request(&ENDPOINT)
            });
        }
        requests
    }

    /// Clients do not NACK removals, because a removal is not re-sent.
    fn is_rejectable(response: &DeltaDiscoveryResponse) -> bool {
        !response.resources.is_empty()
    }

    fn answer(&mut self, response: DeltaDiscoveryResponse, rejects: bool) -> Vec<Self::Request> {
        let names = response.resources.iter().map(|resource| &resource.name);
        self.violation = twice(names.chain(&response.removed_resources));
        let answer = DeltaDiscoveryRequest {
            response_nonce: response.nonce.clone(),
            error_detail: rejection(rejects),
            ..self.request(&TypeUrl::from(response.type_url.as_str()))
        };
        if rejects {
            return vec![answer];
        }
        if response.type_url != CLUSTER.as_str() {
            self.apply_endpoints(&response);
            return vec![answer];
        }
        let before = self.resources.clusters.clone();
        self.apply_clusters(&response);
        let now = &self.resources.clusters;
        let added = now.keys().filter(|name| !before.contains_key(*name));
        let removed = before.keys().filter(|name| !now.contains_key(*name));
        let names = DeltaDiscoveryRequest {
            resource_names_subscribe: added.cloned().collect(),
            resource_names_unsubscribe: removed.cloned().collect(),
            ..self.request(&ENDPOINT)
        };
        let changed = !before.keys().eq(now.keys());
        [Some(answer), changed.then_some(names)]
            .into_iter()
            .flatten()
            .collect()
    }

    fn resources(&self) -> &Model {
        &self.resources
    }

    fn violation(&mut self) -> Option<String> {
        self.violation.take()
    }
}
