//! Passes the state of a transition from one stream of a client to its next one.

use alloc::boxed::Box;
use alloc::vec::Vec;

use portolan_core::{Draining, Name, Snapshot, TypeUrl, Version, View};

use super::{Permitted, Planner};
use crate::Nonce;
use crate::transition::client_state::ClientState;
use crate::transition::context::{Context, cluster_type, clusters_of, is_cluster, may_refer};
use crate::transition::reconnect::claim::Claim;
use crate::transition::reconnect::clocks::{Clocks, PreviousClocks};
use crate::transition::reconnect::cluster_stream::ClusterStream;
use crate::transition::reconnect::resume::{Delayable, Resumed};
use crate::transition::reconnect::routes_first::RoutesFirst;

impl Planner {
    /// Handles the first request for a type.
    pub(crate) fn add_type(&mut self, client: &dyn ClientState, mut claim: Claim) {
        let Some(config) = &self.config else {
            return;
        };
        if is_cluster(client.resource_type()) {
            self.cluster_request.note_requested();
            self.known_clusters.note_report(None);
            if claim != Claim::Nothing && !client.is_wildcard() {
                self.routes_first = RoutesFirst::Reconnected;
            }
        } else if self.cluster_request.stream() != ClusterStream::Requested {
            // An override forgets the claims, so their absence then proves nothing.
            let is_new_process = claim == Claim::Nothing
                && !self.resume.has_claims()
                && !self.overriding.is_active();
            if is_new_process
                && let Some(clusters) = cluster_type(config)
                && may_refer(client.resource_type(), clusters)
            {
                // A new Envoy initialises its clusters before it requests listeners (`RunHelper::RunHelper`), so it has them from another
                // source.
                self.cluster_request.note_elsewhere();
            }
        }
        if self.cluster_request.stream() == ClusterStream::Elsewhere {
            // This stream has no transitions, so the client's resources do not matter.
            claim = Claim::Nothing;
        }
        self.resume.add(client.url(), claim);
    }

    /// Stops expecting a request for clusters when it is overdue. A running wait keeps its full time.
    pub(super) fn review_cluster_request(&mut self, cx: &Context<'_>) {
        if self.cluster_request.stream() != ClusterStream::Unknown {
            return;
        }
        if self.resume.expects_clusters(cx) {
            self.cluster_request.start_waiting(cx);
        }
        if self.cluster_request.is_overdue(cx) && self.updates.is_empty() {
            self.note_clusters_elsewhere();
        }
    }

    /// Whether an update waits for a request for clusters that may never come.
    pub(crate) fn may_wait_in_vain(&self) -> bool {
        self.cluster_request.is_awaited() && !self.updates.is_empty()
    }

    /// Whether the settlement waits for a request for clusters that may never come.
    pub(crate) fn may_be_unsettled_in_vain(&self) -> bool {
        self.cluster_request.is_missed()
    }

    /// Stops expecting a request for clusters. The next plan ends all delays.
    pub(crate) fn note_clusters_elsewhere(&mut self) {
        if self.config.is_some() && self.cluster_request.stream() != ClusterStream::Requested {
            self.cluster_request.note_elsewhere();
            self.resume.forget_claims();
        }
    }

    /// Notes that the client NACKed listeners or scopes on its previous stream. It may combine two configurations, so no unit
    /// waits while it reconnects.
    pub(crate) fn note_earlier_nack(&mut self) {
        self.updates.note_stepped_aside();
    }

    /// Whether the server expects that a reconnected client requests clusters. Envoy does not while a cluster is warming
    /// (`ClusterManagerImpl::updateClusterCounts`), so it lacks some of the publication although it has answered all responses.
    pub(crate) fn awaits_clusters(&self) -> bool {
        let is_expected = self.cluster_request.stream() == ClusterStream::Expected
            && (self.resume.has_claims() || self.overriding.is_active());
        is_expected || self.cluster_request.is_missed()
    }

    /// Whether the client requested a type since the last plan. It may have resources that must not be removed yet.
    pub(crate) fn has_new_type(&self) -> bool {
        self.resume.has_new_claim()
    }

    /// Continues from the resources that a reconnecting client has. Returns what the server may still delay.
    pub(super) fn read_claims(&mut self, cx: &Context<'_>, view: &dyn View) -> Delayable {
        if cx.clusters().is_none() {
            let memory = self.previous_stream.answered_clusters();
            self.known_clusters.restore(cx, view, memory);
        }
        let mut delayable = Delayable::All;
        for resumed in self.resume.read_claims(cx, view) {
            let client = resumed.client;
            if is_cluster(client.resource_type()) {
                let Some(clusters) = &resumed.set else {
                    return Delayable::Nothing;
                };
                self.known_clusters.note_report(Some(clusters.clone()));
                self.updates.resume_clusters(cx, client, clusters);
            } else if cx.is_referrer(client.resource_type()) {
                delayable = delayable.max(self.resume_referrers(cx, &resumed));
            }
            if let Some(acked) = resumed.acked {
                self.updates.resume_acked_set(client.url(), acked);
            }
            if let Some(set) = resumed.set {
                // The plan treats the client's resources as if the last plan had permitted them.
                let other_types = match self.permitted.snapshot() {
                    Some(permitted) => permitted.clone(),
                    None => as_delivered(cx),
                };
                self.permitted =
                    Permitted::Partial(other_types.with_sets([(client.url().clone(), set)]));
            }
        }
        delayable
    }

    /// Notes the client's resources of a type that may refer to clusters. Returns what the server may still delay.
    fn resume_referrers(&mut self, cx: &Context<'_>, resumed: &Resumed<'_>) -> Delayable {
        let client = resumed.client;
        if resumed.set.is_none() {
            self.removals.resume_unknown_type(cx, client.url());
        } else if resumed.reports_version {
            self.removals.resume_known_type(cx, client);
        }
        // Until the client requests clusters, the server can delay a whole type whose resources are unknown, by sending no response.
        // After that request and any pause for the claim of clusters, `Resume::read_claims` has cleared the claims. So `is_unknown` is
        // false, and this plan permits the published resources of the type.
        // No other update may then wait, because any update may belong to a unit with these resources.
        let is_replaced = resumed.set.is_none() && !self.resume.is_unknown(client);
        // Without an old version, a delay protects no request. The server can supply one that it permitted on the previous stream.
        let lacks_old_version = !resumed.reports_version && !covers_subscription(cx, resumed);
        // After the planner has stepped aside, the client may combine two configurations, so its old versions may not work.
        if self.has_stepped_aside() || is_replaced || lacks_old_version {
            return Delayable::Removals;
        }
        Delayable::IntactUnits
    }

    /// Whether this or the previous stream has sent a unit whose clusters may still be warming.
    pub(super) fn has_stepped_aside(&self) -> bool {
        self.updates.has_stepped_aside() || self.previous_stream.has_stepped_aside()
    }

    /// The version of the route configurations that the client may request. If the stream ends now, the client may have
    /// a listener or scope that lacks one of them. Returns `None` if they may refer to a cluster in a response after `read`.
    pub(crate) fn permitted_routes(
        &self,
        client: &[impl ClientState],
        read: Option<Nonce>,
    ) -> Option<Version> {
        if !self.updates.warming().has_received_clusters(client, read) {
            return None;
        }
        let url = self
            .config
            .as_ref()?
            .type_with(Draining::KeepsSubscription)?;
        let has_sent_routes = client
            .iter()
            .any(|state| state.delivered().base().is_some() && state.resource_type().url() == url);
        if !has_sent_routes && let Some(version) = self.resume.permitted_routes() {
            // This stream has not changed the client's routes, so the next one starts where the previous one ended.
            return Some(version.clone());
        }
        let permitted = self.permitted.snapshot()?.set(url)?;
        Some(permitted.version().clone())
    }

    /// Sets the [permitted routes](Self::permitted_routes) of the client's previous stream.
    pub(crate) fn restore_routes(&mut self, version: Option<Version>) {
        self.resume.set_permitted_routes(version);
    }

    /// The clocks of the running delays, including those of the previous stream that this one has not taken over yet.
    pub(crate) fn clocks(&self, client: &[impl ClientState], read: Option<Nonce>) -> Clocks {
        let mut clocks = self.previous_stream.clocks();
        clocks.has_stepped_aside =
            self.has_stepped_aside() || self.updates.warming().may_route_to_warming(client, read);
        if !self.updates.is_empty() {
            clocks.waits = self.updates.waits().clone();
        }
        let Some(config) = &self.config else {
            return clocks;
        };
        if let Some(clusters) = clusters_of(client) {
            clocks.may_be_warming = clusters.oldest_in_flight().is_some();
            clocks.answered_clusters = self.known_clusters.memory(clusters, read);
        }
        let listeners = config.type_with(Draining::KeepsVersion);
        let names_listeners = client.iter().any(|state| {
            Some(state.resource_type().url()) == listeners && !state.subscription().is_wildcard()
        });
        clocks.cluster_stream = match self.cluster_request.stream() {
            // A gRPC client requests listeners first, and no route waits for its clusters anyway.
            ClusterStream::Elsewhere if names_listeners => ClusterStream::Unknown,
            ClusterStream::Requested => ClusterStream::Expected,
            other => other,
        };
        if let Some(clusters) = cluster_type(config) {
            self.removals
                .export_clocks(clusters.url(), &mut clocks.removals);
        }
        clocks
    }

    /// Sets the [clocks](Self::clocks) of the client's previous stream.
    pub(crate) fn restore_clocks(&mut self, clocks: Option<Box<Clocks>>) {
        if let Some(clocks) = clocks
            && self.config.is_some()
        {
            self.cluster_request.restore(clocks.cluster_stream);
            self.previous_stream = PreviousClocks::new(clocks);
        }
    }

    /// Forgets the transition of the previous stream. The stream of clusters remains, because it depends only on the bootstrap.
    pub(crate) fn forget_previous_stream(&mut self) {
        self.previous_stream.forget();
        self.resume.inputs.distrust_previous_stream();
        self.resume.set_permitted_routes(None);
    }

    /// The resources whose removal the previous stream delayed.
    pub(crate) fn restored_removals(&self, url: &TypeUrl) -> impl Iterator<Item = &Name> {
        self.previous_stream.removals(url)
    }
}

/// The publication, with the sets that the client was sent in place of the published ones.
fn as_delivered(cx: &Context<'_>) -> Snapshot {
    let mut sets = Vec::new();
    for client in &cx.types {
        if let Some(sent) = client.delivered().base() {
            sets.push((client.url().clone(), sent.clone()));
        }
    }
    cx.target.with_sets(sets)
}

/// Whether the resumed set has a version of each published resource that the client subscribes to.
fn covers_subscription(cx: &Context<'_>, resumed: &Resumed<'_>) -> bool {
    let client = resumed.client;
    let Some(published) = cx.target.set(client.url()) else {
        return true;
    };
    let old = resumed.set.clone().unwrap_or_default();
    let mut subscribed = published
        .iter()
        .filter(|resource| client.subscription().covers(resource));
    subscribed.all(|resource| old.get(resource.name()).is_some())
}
