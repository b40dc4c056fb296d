//! Decides whether a cluster has never been active.
//!
//! Envoy answers clusters only while none is warming (`ClusterManagerImpl::updateClusterCounts`), so it has had each cluster active that
//! it answered or reported.

use portolan_core::{Name, Resource, ResourceSet, Snapshot};

use super::changes::TypeChange;
use super::client_state::ClientState;
use super::context::{Context, clusters_of};

/// The clusters that the client has had active.
#[derive(Debug, Default)]
pub(super) struct KnownClusters {
    /// The clusters that the client reported, or that it had been sent when it had last answered all responses.
    answered: Option<ResourceSet>,
    /// Since `answered`, a publication has removed an assignment without its cluster. The client keeps such endpoints.
    has_removed_assignment: bool,
}

impl KnownClusters {
    /// Whether a cluster has certainly never served a request: the client has not answered it, and was never sent its assignment. Such a
    /// cluster is removed without a delay, so each doubt must result in `false`.
    pub(super) fn was_never_active(&self, cx: &Context<'_>, cluster: &Resource) -> bool {
        let (Some(answered), Some(clusters), Some(endpoints)) =
            (&self.answered, cx.clusters(), cx.endpoints())
        else {
            return false;
        };
        let name = cluster.name();
        if answered.held(name).is_some() || self.has_removed_assignment {
            return false;
        }
        let is_missing = |assignment: &Name| {
            let published = cx.published_endpoints();
            !endpoints.has(assignment) && published.is_none_or(|set| set.held(assignment).is_none())
        };
        if !cx.assignments_on_this_stream(cluster).any(is_missing) {
            return false;
        }
        // An earlier version in another unanswered response can be active.
        clusters.count_awaited(name) == 1 && clusters.has_version(cluster)
    }

    /// Starts a plan.
    pub(super) fn begin_plan(&mut self, cx: &Context<'_>, permitted: Option<&Snapshot>) {
        let has_unanswered_clusters = cx
            .clusters()
            .and_then(ClientState::oldest_in_flight)
            .is_some();
        if has_unanswered_clusters && let Some(endpoints) = TypeChange::of_endpoints(cx, permitted)
        {
            for name in endpoints.diff.removals() {
                if cx.referrers_of(cx.endpoint_type, name).next().is_some() {
                    self.has_removed_assignment = true;
                }
            }
        }
    }

    /// Takes the sent clusters as answered if no response with clusters is in flight.
    pub(super) fn end_turn(&mut self, client: &[impl ClientState]) {
        if let Some(clusters) = clusters_of(client)
            && clusters.oldest_in_flight().is_none()
            && let Some(sent) = clusters.delivered().base()
        {
            self.has_removed_assignment = false;
            if self.answered.as_ref().map(ResourceSet::id) != Some(sent.id()) {
                self.answered = Some(sent.clone());
            }
        }
    }

    /// Starts from the first request for clusters, which replaces the memory of the previous stream.
    pub(super) fn note_report(&mut self, reported: Option<ResourceSet>) {
        self.answered = reported;
    }
}
