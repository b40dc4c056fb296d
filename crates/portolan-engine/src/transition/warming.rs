//! Determines from the client's ACKs whether a cluster is warming or active.

use alloc::collections::{BTreeMap, BTreeSet};

use portolan_core::{Name, ReadyWhen, Reference, Resource, ResourceSet};

use super::context::{Context, clusters_of};
use super::times::Limit;
use super::{ClientState, Status};
use crate::Nonce;

/// The clusters that delayed resources wait for.
#[derive(Debug, Default)]
pub(super) struct Warming {
    /// The response by which each cluster and its endpoints had been sent. ACKs up to this response are sufficient, so that
    /// frequent changes of endpoints do not extend the delay.
    sent_by: BTreeMap<Name, Nonce>,
    /// The newest response with clusters at the last plan.
    planned: Option<Nonce>,
    /// The newest response with clusters when a delay ended without an ACK. The client may never receive it.
    assumed: Option<Nonce>,
    /// The last plan ended such a delay. Its turn may send clusters, so `assumed` is not final yet.
    is_assuming: bool,
    /// The clusters that a SotW client reported and that have not changed since, until it has answered. The first response of a
    /// stream repeats them, but they stay active: Envoy requests clusters only while none is warming.
    resumed: Option<ResourceSet>,
}

impl Warming {
    /// Starts a plan.
    pub(super) fn begin(&mut self, cx: &Context<'_>) {
        self.planned = cx.clusters().and_then(ClientState::newest_response);
        if core::mem::take(&mut self.is_assuming) {
            self.assumed = self.planned;
        }
        let sent = cx.clusters().and_then(|client| client.delivered().base());
        if let (Some(resumed), Some(sent)) = (&mut self.resumed, sent) {
            let mut unchanged = resumed.edit();
            for name in sent.diff_from(resumed).names() {
                unchanged.remove(name);
            }
            *resumed = unchanged.finish();
        }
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
        let resumed = self
            .resumed
            .as_ref()
            .and_then(|set| set.get(cluster.name()));
        resumed.is_some_and(|resumed| resumed.same_content(cluster))
    }

    /// Ends a plan in which resources waited for these clusters.
    pub(super) fn end(&mut self, cx: &Context<'_>, needs: &BTreeMap<Name, Need>) {
        let is_in_flight = |need: &Need| need.status == Status::InFlight;
        self.sent_by
            .retain(|name, _| needs.get(name).is_some_and(is_in_flight));
        let newest = cx.newest_response();
        for (name, _) in needs.iter().filter(|(_, need)| is_in_flight(need)) {
            self.sent_by.entry(name.clone()).or_insert(newest);
        }
    }

    /// Notes that a unit is sent although a cluster may not be active.
    pub(super) fn assume(&mut self) {
        self.is_assuming = true;
    }

    /// Whether a client that has read the responses up to `read` has the clusters of all permitted resources.
    pub(super) fn is_proven(&self, client: &[impl ClientState], read: Option<Nonce>) -> bool {
        let newest = clusters_of(client).and_then(ClientState::newest_response);
        self.assumed.max(newest.filter(|_| self.is_assuming)) <= read
    }

    /// Whether a client that has read the responses up to `read` has a unit whose clusters may still be warming.
    pub(super) fn is_still_assumed(
        &self,
        client: &[impl ClientState],
        read: Option<Nonce>,
    ) -> bool {
        let Some(clusters) = clusters_of(client) else {
            return false;
        };
        let newest = clusters.newest_response().filter(|_| self.is_assuming);
        let oldest = clusters.oldest_in_flight();
        oldest.is_some() && oldest <= self.assumed.max(newest) && self.is_proven(client, read)
    }

    /// Whether clusters were sent after the last plan. Some clusters are active as soon as they are sent.
    pub(super) fn is_outdated(&self, cx: &Context<'_>) -> bool {
        cx.clusters().and_then(ClientState::newest_response) > self.planned
    }

    /// The status of a cluster together with its endpoints. The cluster is active if it is [`Status::Acked`].
    ///
    /// The server re-sends endpoints after their cluster changed, so their ACK proves that the client has the cluster.
    pub(super) fn status(&self, cx: &Context<'_>, cluster: &Resource, resumes: bool) -> Status {
        let through = self.sent_by.get(cluster.name()).copied();
        let own = cx
            .clusters()
            .map(|client| client.status(cluster.name(), through));
        let endpoints = self.endpoints_status(cx, cluster, resumes);
        let has_endpoints_here = cx.endpoints().is_some();
        let endpoints_suffice =
            has_endpoints_here && cx.facts(cluster).ready_when() == ReadyWhen::ChildAcked;
        match own {
            // While other clusters are warming, the client does not ACK this one, but it can NACK it. A client that
            // reconnects in the meantime requests the endpoints of its clusters, but no clusters.
            None | Some(Status::InFlight) if endpoints_suffice => endpoints,
            None => Status::Unsent,
            Some(Status::InFlight) if self.is_resumed(cluster) => endpoints,
            // The NACK may concern another cluster of the response. A client requests only the endpoints of clusters that it took.
            Some(Status::Nacked)
                if has_endpoints_here
                    && endpoints == Status::Acked
                    && assignments_here(cx, cluster).any(|name| has_one_user(cx, name)) =>
            {
                Status::Acked
            }
            Some(own) => own.min(endpoints),
        }
    }

    /// The status of the cluster's endpoints, as far as this stream delivers them.
    pub(super) fn endpoints_status(
        &self,
        cx: &Context<'_>,
        cluster: &Resource,
        resumes: bool,
    ) -> Status {
        let through = self.sent_by.get(cluster.name()).copied();
        let status = |name| match cx.endpoints() {
            // Only the NACK of the cluster itself removes the time limit.
            Some(client) => client.status(name, through).max(Status::Unsent),
            // The endpoints of a reconnecting client are unknown until it requests them.
            None if resumes => Status::Unsent,
            None => Status::Acked,
        };
        assignments_here(cx, cluster)
            .map(status)
            .min()
            .unwrap_or(Status::Acked)
    }

    /// Up to `max` clusters that may be warming. Envoy ACKs no clusters while one of them is.
    pub(super) fn unfinished(&self, cx: &Context<'_>, resumes: bool, max: usize) -> BTreeSet<Name> {
        let mut found = BTreeSet::new();
        let Some(client) = cx.clusters() else {
            return found;
        };
        let sent = |name: &Name| client.delivered().base()?.get(name);
        for cluster in client.awaited().into_iter().filter_map(sent) {
            let may_warm = match cx.facts(cluster).ready_when() {
                _ if self.is_resumed(cluster) => false,
                ReadyWhen::Sent => false,
                // Endpoints that are in flight end the warming within a round trip.
                ReadyWhen::ChildAcked => self.status(cx, cluster, resumes) == Status::Unsent,
                _ => true,
            };
            if may_warm {
                found.insert(cluster.name().clone());
            }
            if found.len() >= max {
                break;
            }
        }
        found
    }
}

/// The names of the cluster's load assignments on this stream. It does not show the ACK of those on another one.
fn assignments_here<'a>(cx: &Context<'a>, cluster: &'a Resource) -> impl Iterator<Item = &'a Name> {
    let endpoint_type = cx.endpoint_type;
    let references = cx.facts(cluster).references().iter();
    let here = references.filter(move |reference| {
        reference.target() == endpoint_type && !reference.is_on_own_stream()
    });
    here.map(Reference::name)
}

/// A cluster to which a resource newly refers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Need {
    pub(super) status: Status,
    pub(super) ready_when: ReadyWhen,
    /// An earlier publication brought the cluster for another resource.
    pub(super) is_inherited: bool,
}

impl Need {
    pub(super) fn limit(self) -> Limit {
        match (self.status, self.ready_when) {
            (Status::InFlight, ReadyWhen::Sent) => Limit::Nack,
            _ => Limit::Full,
        }
    }

    /// Whether the cluster may be active already, and only the ACK of clusters would show it.
    pub(super) fn awaits_ack(self) -> bool {
        self.status == Status::InFlight
            && !matches!(self.ready_when, ReadyWhen::Sent | ReadyWhen::ChildAcked)
    }

    /// Whether requests can fail if a reference follows the cluster at once.
    pub(super) fn is_risky(self) -> bool {
        match self.status {
            Status::Acked => false,
            Status::Nacked => true,
            _ => self.ready_when != ReadyWhen::Sent,
        }
    }
}

/// Whether only one of the client's clusters refers to a load assignment.
fn has_one_user(cx: &Context<'_>, endpoints: &Name) -> bool {
    let sent = cx.clusters().and_then(|client| client.delivered().base());
    let Some((sent, published)) = sent.zip(cx.target.set(cx.cluster_type.url())) else {
        return false;
    };
    let diff = published.diff_from(sent);
    let removed = diff.removals().iter().filter_map(|name| sent.get(name));
    let mut of_removed =
        removed.flat_map(|cluster| cx.facts(cluster).references_to(cx.endpoint_type));
    cx.referrers_of(cx.endpoint_type, endpoints).count() == 1
        && of_removed.all(|name| name != endpoints)
}
