use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{
    Draining, Facts, Name, Reference, Referrer, Resource, ResourceSet, ResourceType, Snapshot,
    TypeUrl,
};

use super::client_state::ClientState;
use super::times::SafeTimes;
use crate::{Nonce, SessionConfig};

/// The type and name of a resource.
pub(super) type Key = (TypeUrl, Name);

/// The inputs of one decision of the planner.
pub(super) struct Context<'a> {
    pub(super) config: &'a SessionConfig,
    pub(super) times: &'a SafeTimes,
    pub(super) now: Duration,
    /// The newest publication. In `Planner::end_turn` and `Planner::delays_type`, it is the permitted snapshot instead.
    pub(super) target: &'a Snapshot,
    pub(super) cluster_type: &'a ResourceType,
    pub(super) endpoint_type: &'a TypeUrl,
    /// The requested types, in rank order.
    pub(super) types: Vec<&'a dyn ClientState>,
}

impl<'a> Context<'a> {
    /// Returns `None` without safe transitions, or without a cluster type.
    pub(super) fn new(
        config: &'a SessionConfig,
        client: &'a [impl ClientState],
        target: &'a Snapshot,
        now: Duration,
    ) -> Option<Self> {
        let requested = client.iter().map(ClientState::resource_type);
        let mut types = requested.chain(config.types().iter());
        let cluster_type = types.find(|candidate| is_cluster(candidate))?;
        Some(Self {
            config,
            times: config.transitions().safe()?,
            now,
            target,
            cluster_type,
            endpoint_type: cluster_type.resent_child()?,
            types: client.iter().map(|state| state as _).collect(),
        })
    }

    pub(super) fn requested(&self, url: &TypeUrl) -> Option<&'a dyn ClientState> {
        self.types.iter().copied().find(|state| state.url() == url)
    }

    /// The client's clusters, if it has requested them on this stream.
    pub(super) fn clusters(&self) -> Option<&'a dyn ClientState> {
        self.requested(self.cluster_type.url())
    }

    /// The client's load assignments, if it has requested them on this stream.
    pub(super) fn endpoints(&self) -> Option<&'a dyn ClientState> {
        self.requested(self.endpoint_type)
    }

    pub(super) fn published_clusters(&self) -> Option<&'a ResourceSet> {
        self.target.set(self.cluster_type.url())
    }

    pub(super) fn published_endpoints(&self) -> Option<&'a ResourceSet> {
        self.target.set(self.endpoint_type)
    }

    /// The set of clusters that this stream sent last.
    pub(super) fn sent_clusters(&self) -> Option<&'a ResourceSet> {
        self.clusters()?.delivered().base()
    }

    /// Whether the client has requested all clusters, as Envoy does.
    pub(super) fn has_cluster_wildcard(&self) -> bool {
        self.clusters()
            .is_some_and(|clusters| clusters.is_wildcard())
    }

    pub(super) fn route_type(&self) -> Option<&'a TypeUrl> {
        self.config.type_with(Draining::KeepsSubscription)
    }

    pub(super) fn listener_type(&self) -> Option<&'a TypeUrl> {
        self.config.type_with(Draining::KeepsVersion)
    }

    /// The requested types that may refer to clusters.
    pub(super) fn referrers(&self) -> impl Iterator<Item = &'a dyn ClientState> + Clone {
        let types = self.types.iter().copied();
        types.filter(|state| self.is_referrer(state.resource_type()))
    }

    pub(super) fn is_referrer(&self, resource_type: &ResourceType) -> bool {
        may_refer(resource_type, self.cluster_type)
    }

    pub(super) fn is_unrequested_referrer(&self, url: &TypeUrl) -> bool {
        self.requested(url).is_none() && self.is_referrer(&self.config.types().get(url))
    }

    /// The newest response of the stream.
    pub(super) fn newest_response(&self) -> Nonce {
        let newest = self
            .types
            .iter()
            .filter_map(|state| state.newest_response());
        newest.max().unwrap_or(Nonce::new(0))
    }

    pub(super) fn facts<'r>(&self, resource: &'r Resource) -> &'r Facts {
        resource.facts(self.config.references())
    }

    /// The names of a cluster's load assignments on this stream. The stream does not show the ACK of those on another one.
    pub(super) fn assignments_on_this_stream<'r>(
        &self,
        cluster: &'r Resource,
    ) -> impl Iterator<Item = &'r Name> + use<'r, 'a> {
        let endpoint_type = self.endpoint_type;
        let references = self.facts(cluster).references().iter();
        let here = references.filter(move |reference| {
            reference.target() == endpoint_type && !reference.is_on_own_stream()
        });
        here.map(Reference::name)
    }

    pub(super) fn addresses(&self, resource: &Resource) -> Option<Vec<String>> {
        self.config
            .references()
            .addresses(resource.type_url(), &resource.body())
    }

    /// The published resources that refer to a name.
    pub(super) fn referrers_of<'n>(
        &self,
        url: &TypeUrl,
        name: &'n Name,
    ) -> impl Iterator<Item = Referrer<'n>> + use<'n>
    where
        'a: 'n,
    {
        self.target.referrers(self.config.references(), url, name)
    }

    /// Whether `time` has passed since `start`.
    pub(super) fn has_passed(&self, start: Duration, time: Duration) -> bool {
        start.saturating_add(time) <= self.now
    }
}

/// Clusters are the type whose children, the endpoints, are re-sent after a change.
pub(super) fn is_cluster(resource_type: &ResourceType) -> bool {
    resource_type.resent_child().is_some()
}

/// The registered type of clusters.
pub(super) fn cluster_type(config: &SessionConfig) -> Option<&ResourceType> {
    config
        .types()
        .iter()
        .find(|candidate| is_cluster(candidate))
}

/// The client's clusters, if it has requested them.
pub(super) fn clusters_of<S: ClientState>(client: &[S]) -> Option<&S> {
    client
        .iter()
        .find(|state| is_cluster(state.resource_type()))
}

/// Whether resources of a type may refer to clusters.
pub(super) fn may_refer(candidate: &ResourceType, clusters: &ResourceType) -> bool {
    candidate.rank() > clusters.rank() && !candidate.unordered() && !is_cluster(candidate)
}
