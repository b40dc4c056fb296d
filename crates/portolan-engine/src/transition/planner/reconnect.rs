//! Passes the state of a transition from one stream of a client to its next one.

use alloc::boxed::Box;
use alloc::vec::Vec;

use portolan_core::{Draining, Name, Snapshot, TypeUrl, View};

use super::{Permitted, Planner};
use crate::transition::client_state::ClientState;
use crate::transition::context::{Context, cluster_type, clusters_of, is_cluster, may_refer};
use crate::transition::reconnect::clocks::{Clocks, PreviousClocks};
use crate::transition::reconnect::cluster_stream::ClusterStream;
use crate::transition::reconnect::resumed_resources::InitialVersions;
use crate::transition::reconnect::routes_first::RoutesFirst;

impl Planner {
    /// Handles the first request for a type.
    pub(crate) fn add_type(
        &mut self,
        client: &dyn ClientState,
        mut initial_versions: InitialVersions,
    ) {
        let Some(config) = &self.config else {
            return;
        };
        if is_cluster(client.resource_type()) {
            self.cluster_request.note_requested();
            self.known_clusters.note_report(None);
            if initial_versions != InitialVersions::Nothing && !client.is_wildcard() {
                self.routes_first = RoutesFirst::Reconnected;
            }
        } else if self.cluster_request.stream() != ClusterStream::Requested {
            // An override forgets the claims, so their absence then proves nothing.
            let is_new_process = initial_versions == InitialVersions::Nothing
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
            initial_versions = InitialVersions::Nothing;
        }
        self.resume.add(client.url(), initial_versions);
    }

    /// Stops expecting a request for clusters when it is overdue.
    pub(super) fn review_cluster_request(&mut self, cx: &Context<'_>) {
        if self.cluster_request.stream() != ClusterStream::Unknown {
            return;
        }
        if self.resume.expects_clusters(cx) {
            self.cluster_request.start_waiting(cx);
        }
        if self.cluster_request.is_overdue(cx) {
            self.note_clusters_elsewhere();
        }
    }

    /// Whether the settlement waits for a request for clusters that may never come.
    pub(crate) fn awaits_optional_cds_request(&self) -> bool {
        self.cluster_request.is_missed()
    }

    /// Stops expecting a request for clusters.
    pub(crate) fn note_clusters_elsewhere(&mut self) {
        if self.config.is_some() && self.cluster_request.stream() != ClusterStream::Requested {
            self.cluster_request.note_elsewhere();
            self.resume.forget_claims();
        }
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

    /// Continues from the resources that a reconnecting client has. Returns `false` if its clusters are unknown, so that the next
    /// response may remove some that it uses.
    pub(super) fn read_claims(&mut self, cx: &Context<'_>, view: &dyn View) -> bool {
        for resumed in self.resume.read_claims(cx, view) {
            let client = resumed.client;
            if is_cluster(client.resource_type()) {
                let Some(clusters) = &resumed.set else {
                    return false;
                };
                self.known_clusters.note_report(Some(clusters.clone()));
                self.updates.resume_clusters(client, clusters);
            } else if cx.is_referrer(client.resource_type()) {
                if resumed.set.is_none() {
                    self.removals.resume_unknown_type(cx, client.url());
                } else if resumed.reports_version {
                    self.removals.resume_known_type(cx, client);
                }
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
        true
    }

    /// The clocks of the running delays, including those of the previous stream that this one has not taken over yet.
    pub(crate) fn clocks(&self, client: &[impl ClientState]) -> Clocks {
        let mut clocks = self.previous_stream.clocks();
        let Some(config) = &self.config else {
            return clocks;
        };
        if let Some(clusters) = clusters_of(client) {
            clocks.may_be_warming = clusters.oldest_in_flight().is_some();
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
