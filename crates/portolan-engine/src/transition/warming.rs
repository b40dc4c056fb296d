//! Determines from the client's ACKs whether a cluster is warming or active.
//!
//! The protocol has no message for that. Suppose response 7 has the new EDS clusters `fast` and `slow`, and response 8 has the endpoints
//! of `fast`. Envoy ACKs 7 only when no cluster is warming (`ClusterManagerImpl::updateClusterCounts`), so `slow` holds that ACK back.
//! But Envoy ACKs 8 immediately, and it has only requested these endpoints because it accepted `fast`. The ACK of 8 therefore makes `fast`
//! count as active.
//!
//! That does not work for a cluster that also waits for health checks or secrets. [`ReadyWhen`] distinguishes these kinds.

use alloc::collections::{BTreeMap, BTreeSet};

use portolan_core::{Name, ReadyWhen, Resource, ResourceSet};

use super::client_state::{ClientState, Status};
use super::context::{Context, clusters_of};
use super::known_clusters::{KnownClusters, Novelty};
use super::times::Limit;
use crate::Nonce;

/// The clusters that delayed resources wait for.
#[derive(Debug, Default)]
pub(super) struct Warming {
    /// The response by which each cluster and its endpoints had been sent. ACKs up to this response are sufficient, so that
    /// frequent changes of endpoints do not extend the delay.
    sent_by: BTreeMap<Name, Nonce>,
    /// The newest response with clusters at the last plan.
    newest_at_plan: Option<Nonce>,
    /// The newest response with clusters when a unit was committed *early*, which means without the ACK of its clusters. The client
    /// may never receive this response.
    newest_at_early_commit: Option<Nonce>,
    /// The last plan committed a unit early. Its turn may still send clusters, so `newest_at_early_commit` is not final yet.
    has_fresh_early_commit: bool,
    /// The clusters that a SotW client reported and that have not changed since, until it has answered. The first response of a
    /// stream repeats them, but they stay active: Envoy requests clusters only while none is warming
    /// (`ClusterManagerImpl::updateClusterCounts`).
    resumed: Option<ResourceSet>,
}

impl Warming {
    /// Catches up with the responses that were sent since the last plan.
    pub(super) fn begin_plan(&mut self, cx: &Context<'_>) {
        self.newest_at_plan = cx.clusters().and_then(ClientState::newest_response);
        if self.has_fresh_early_commit {
            self.has_fresh_early_commit = false;
            self.newest_at_early_commit = self.newest_at_plan;
        }
        if let Some(resumed) = &mut self.resumed
            && let Some(sent) = cx.sent_clusters()
        {
            // A cluster that was sent in another version warms again.
            let mut unchanged = resumed.edit();
            for name in sent.diff_from(resumed).names() {
                unchanged.remove(name);
            }
            *resumed = unchanged.finish();
        }
    }

    /// Notes by which response each of the new clusters was sent.
    pub(super) fn note_sent(&mut self, cx: &Context<'_>, clusters: &BTreeMap<Name, NewCluster>) {
        self.sent_by
            .retain(|name, _| clusters.get(name).is_some_and(NewCluster::is_in_flight));
        let newest = cx.newest_response();
        for (name, cluster) in clusters {
            if cluster.is_in_flight() {
                self.sent_by.entry(name.clone()).or_insert(newest);
            }
        }
    }

    /// Whether clusters were sent after the last plan. Some clusters are active as soon as they are sent.
    pub(super) fn is_outdated(&self, cx: &Context<'_>) -> bool {
        cx.clusters().and_then(ClientState::newest_response) > self.newest_at_plan
    }

    /// Notes the clusters with which a SotW client reconnects.
    pub(super) fn resume(&mut self, clusters: ResourceSet) {
        self.resumed = Some(clusters);
    }

    /// Forgets the resumed clusters when the client has answered the response that repeats them.
    pub(super) fn end_turn(&mut self, client: &[impl ClientState]) {
        if self.resumed.is_some()
            && let Some(clusters) = clusters_of(client)
            && clusters.delivered().base().is_some()
            && clusters.oldest_in_flight().is_none()
        {
            self.resumed = None;
        }
    }

    fn is_resumed(&self, cluster: &Resource) -> bool {
        let Some(resumed) = &self.resumed else {
            return false;
        };
        let reported = resumed.get(cluster.name());
        reported.is_some_and(|reported| reported.same_content(cluster))
    }

    /// Notes that a unit is sent although a cluster may not be active.
    pub(super) fn note_early_commit(&mut self) {
        self.has_fresh_early_commit = true;
    }

    /// The newest response with clusters that a unit may need which was committed early.
    fn needed_by_early_commit(&self, client: &[impl ClientState]) -> Option<Nonce> {
        if !self.has_fresh_early_commit {
            return self.newest_at_early_commit;
        }
        let newest = clusters_of(client).and_then(ClientState::newest_response);
        self.newest_at_early_commit.max(newest)
    }

    /// Whether a client that has read the responses up to `read` has the clusters of all permitted resources.
    pub(super) fn has_received_clusters(
        &self,
        client: &[impl ClientState],
        read: Option<Nonce>,
    ) -> bool {
        self.needed_by_early_commit(client) <= read
    }

    /// Whether a client that has read the responses up to `read` has a unit whose clusters may still be warming.
    pub(super) fn may_route_to_warming(
        &self,
        client: &[impl ClientState],
        read: Option<Nonce>,
    ) -> bool {
        let Some(unanswered) = clusters_of(client).and_then(ClientState::oldest_in_flight) else {
            return false;
        };
        let Some(needed) = self.needed_by_early_commit(client) else {
            return false;
        };
        // The unit follows its clusters on the stream, so a client that has not read them does not have the unit either.
        unanswered <= needed && Some(needed) <= read
    }

    /// The state of a published cluster to which a resource newly refers.
    pub(super) fn new_cluster(
        &self,
        cx: &Context<'_>,
        cluster: &Resource,
        known: &KnownClusters,
        is_resuming: bool,
    ) -> NewCluster {
        let status = self.status(cx, cluster, known, is_resuming);
        let mut novelty = Novelty::Known;
        if status != Status::Acked {
            novelty = known.novelty(cx, cluster);
        }
        NewCluster::new(status, cx.facts(cluster).ready_when(), novelty)
    }

    /// The status of a cluster together with its endpoints. The cluster is active if it is [`Status::Acked`].
    ///
    /// The server re-sends endpoints after their cluster changed, so their ACK proves that the client has the cluster.
    fn status(
        &self,
        cx: &Context<'_>,
        cluster: &Resource,
        known: &KnownClusters,
        is_resuming: bool,
    ) -> Status {
        let endpoints = self.endpoints_status(cx, cluster, is_resuming);
        let has_endpoints_here = cx.endpoints().is_some();
        let endpoints_suffice =
            has_endpoints_here && cx.facts(cluster).ready_when() == ReadyWhen::ChildAcked;
        let Some(client) = cx.clusters() else {
            // An Envoy that reconnects while a cluster is warming requests the endpoints of its clusters, but no clusters
            // (`ClusterManagerImpl::updateClusterCounts`). This stream cannot have changed the cluster, which keeps its state from the
            // previous one.
            return if endpoints_suffice || known.has_answered(cluster) {
                endpoints
            } else if known.was_in_flight(cluster) {
                endpoints.min(Status::InFlight)
            } else {
                Status::Unsent
            };
        };

        let through = self.sent_by.get(cluster.name()).copied();
        let own = client.status(cluster.name(), through);
        if own == Status::InFlight && (endpoints_suffice || self.is_resumed(cluster)) {
            // While other clusters are warming, the client does not ACK this one.
            return endpoints;
        }
        if own == Status::Nacked && has_endpoints_here && endpoints == Status::Acked {
            // The NACK may concern another cluster of the response. A client requests only the endpoints of clusters that it took,
            // so their ACK clears this cluster, unless a second cluster has the same endpoints.
            let mut assignments = cx.assignments_on_this_stream(cluster);
            if assignments.any(|name| has_one_user(cx, name)) {
                return Status::Acked;
            }
        }
        own.min(endpoints)
    }

    /// The status of the cluster's endpoints, as far as this stream delivers them.
    fn endpoints_status(&self, cx: &Context<'_>, cluster: &Resource, is_resuming: bool) -> Status {
        let through = self.sent_by.get(cluster.name()).copied();
        let mut lowest = Status::Acked;
        for name in cx.assignments_on_this_stream(cluster) {
            let status = match cx.endpoints() {
                // NACKed endpoints count as unsent, because only the NACK of the cluster itself removes the time limit.
                Some(client) => client.status(name, through).max(Status::Unsent),
                // The endpoints of a reconnecting client are unknown until it requests them.
                None if is_resuming => Status::Unsent,
                // No ACK of endpoints can be expected, so the ACK of the cluster decides.
                None => Status::Acked,
            };
            lowest = lowest.min(status);
        }
        lowest
    }

    /// Up to `max` clusters that may be warming. Envoy ACKs no clusters while one of them is (`ClusterManagerImpl::updateClusterCounts`).
    pub(super) fn possibly_warming(
        &self,
        cx: &Context<'_>,
        known: &KnownClusters,
        is_resuming: bool,
        max: usize,
    ) -> BTreeSet<Name> {
        let Some(client) = cx.clusters() else {
            return self.possibly_warming_at_reconnect(cx, known, is_resuming);
        };
        let mut found = BTreeSet::new();
        let Some(sent) = client.delivered().base() else {
            return found;
        };
        for name in client.awaited() {
            if let Some(cluster) = sent.get(name)
                && self.may_be_warming(cx, cluster, known, is_resuming)
            {
                found.insert(cluster.name().clone());
                if found.len() >= max {
                    break;
                }
            }
        }
        found
    }

    /// The clusters of the previous stream that may keep the client from requesting clusters.
    fn possibly_warming_at_reconnect(
        &self,
        cx: &Context<'_>,
        known: &KnownClusters,
        is_resuming: bool,
    ) -> BTreeSet<Name> {
        let mut found = BTreeSet::new();
        for sent in known.unanswered() {
            let published = cx.published_clusters().and_then(|set| set.get(&sent.name));
            let may_be_warming = match published {
                Some(cluster) if *cluster.version() == sent.version => {
                    self.may_be_warming(cx, cluster, known, is_resuming)
                }
                // The client keeps the version that it was sent, whose content the server does not remember.
                _ => true,
            };
            if may_be_warming {
                found.insert(sent.name.clone());
            }
        }
        found
    }

    /// For a cluster in a response that the client has not answered.
    fn may_be_warming(
        &self,
        cx: &Context<'_>,
        cluster: &Resource,
        known: &KnownClusters,
        is_resuming: bool,
    ) -> bool {
        if self.is_resumed(cluster) {
            return false;
        }
        match cx.facts(cluster).ready_when() {
            ReadyWhen::Sent => false,
            // Endpoints that are in flight end the warming within a round trip.
            ReadyWhen::ChildAcked => self.status(cx, cluster, known, is_resuming) == Status::Unsent,
            _ => true,
        }
    }
}

/// A cluster to which a resource newly refers.
#[derive(Clone, Copy, Debug)]
pub(super) struct NewCluster {
    pub(super) status: Status,
    ready_when: ReadyWhen,
    pub(super) novelty: Novelty,
    /// An earlier publication brought the cluster for another resource, so it costs this change only the short wait.
    pub(super) is_of_earlier_change: bool,
    /// The cluster has no endpoints, and the unit moves requests there from a working backend.
    pub(super) is_empty_target: bool,
    /// The whole unit only shifts requests to empty clusters.
    pub(super) is_in_shift_to_empty: bool,
    /// Only added routes use the cluster, and the unit also moves an existing one.
    pub(super) is_new_service_beside_move: bool,
}

impl NewCluster {
    fn new(status: Status, ready_when: ReadyWhen, novelty: Novelty) -> Self {
        Self {
            status,
            ready_when,
            novelty,
            is_of_earlier_change: false,
            is_empty_target: false,
            is_in_shift_to_empty: false,
            is_new_service_beside_move: false,
        }
    }

    pub(super) fn awaiting_removal() -> Self {
        Self::new(Status::Unsent, ReadyWhen::Acked, Novelty::Removed)
    }

    /// Whether the unit need not wait for the cluster.
    pub(super) fn is_active(&self) -> bool {
        self.status == Status::Acked && !self.is_empty_target
    }

    fn is_in_flight(&self) -> bool {
        self.status == Status::InFlight
    }

    pub(super) fn limit(&self) -> Limit {
        if self.is_in_flight() && self.ready_when == ReadyWhen::Sent {
            Limit::Nack
        } else {
            Limit::Full
        }
    }

    /// Whether the cluster may be active already, and only the ACK of clusters would show it.
    pub(super) fn awaits_ack(&self) -> bool {
        self.is_in_flight() && !matches!(self.ready_when, ReadyWhen::Sent | ReadyWhen::ChildAcked)
    }

    /// Whether the client has had the cluster active, and only the ACK of its assignment on this stream is missing.
    pub(super) fn was_active(&self) -> bool {
        self.novelty == Novelty::Known && self.status != Status::Nacked && !self.is_empty_target
    }

    /// Whether requests can fail if a reference follows the cluster at once.
    pub(super) fn is_risky(&self) -> bool {
        match self.status {
            Status::Acked => self.is_empty_target,
            Status::Nacked => true,
            Status::Unsent | Status::InFlight => self.ready_when != ReadyWhen::Sent,
        }
    }
}

/// Whether only one of the client's clusters refers to a load assignment.
fn has_one_user(cx: &Context<'_>, assignment: &Name) -> bool {
    let Some(sent) = cx.sent_clusters() else {
        return false;
    };
    let Some(published) = cx.published_clusters() else {
        return false;
    };
    if cx
        .referrers_of(cx.endpoint_type, assignment)
        .take(2)
        .count()
        != 1
    {
        return false;
    }
    // The client also has the clusters whose removal is delayed.
    let diff = published.diff_from(sent);
    let of_removed = diff.stored(cx.endpoint_type.clone(), || {
        let mut names = BTreeSet::new();
        for cluster in diff.removals().iter().filter_map(|name| sent.get(name)) {
            names.extend(cx.facts(cluster).references_to(cx.endpoint_type).cloned());
        }
        AssignmentsOfRemoved(names)
    });
    !of_removed.0.contains(assignment)
}

/// The load assignments of the clusters that a difference removes.
struct AssignmentsOfRemoved(BTreeSet<Name>);
