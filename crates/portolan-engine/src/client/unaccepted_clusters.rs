//! The clusters that the client was sent, and of which it has not accepted any version yet.
//!
//! Envoy NACKs inline routes and routes with `validate_clusters` while it lacks one of their clusters, so the arrival of such a cluster
//! causes a [repair](super::repairs). The edit of a cluster that the client already has causes none.

use alloc::vec::Vec;

use portolan_core::{Name, Resource, Selection};

use super::{ResponseNames, TypeState};

/// Streams share these selections unless a response mixes new clusters with others.
#[derive(Debug, Default)]
pub(crate) struct UnacceptedClusters {
    /// No selection is empty, and no name occurs twice.
    clusters: Vec<Selection>,
    /// Some of the clusters may be in a part of a split response that is not sent yet.
    pub(crate) has_unsent_parts: bool,
}

impl UnacceptedClusters {
    pub(super) fn is_empty(&self) -> bool {
        self.clusters.is_empty()
    }

    pub(super) fn contains(&self, name: &Name) -> bool {
        self.clusters.iter().any(|sent| sent.get(name).is_some())
    }

    /// Notes the new and changed clusters of a response. Must run before they count as delivered.
    pub(super) fn note_response(&mut self, state: &TypeState, fresh: &Selection) {
        if !self.clusters.is_empty() {
            self.take_if(|name| !state.delivered.holds_name(name, &state.subscription));
        }
        let is_new = |cluster: &Resource| {
            !state
                .delivered
                .holds_name(cluster.name(), &state.subscription)
        };
        let new = if state.delivered.is_empty() || fresh.iter().all(is_new) {
            fresh.clone()
        } else {
            Selection::of(fresh.iter().filter(|cluster| is_new(cluster)).cloned())
        };
        if !new.is_empty() {
            self.clusters.reserve_exact(1);
            self.clusters.push(new);
        }
    }

    pub(super) fn take_all(&mut self) -> Vec<ResponseNames> {
        let clusters = core::mem::take(&mut self.clusters).into_iter();
        clusters.map(ResponseNames::Selected).collect()
    }

    pub(super) fn take_if(&mut self, is_taken: impl Fn(&Name) -> bool) -> Vec<ResponseNames> {
        let mut taken = Vec::new();
        for clusters in core::mem::take(&mut self.clusters) {
            if !clusters.iter().any(|cluster| is_taken(cluster.name())) {
                self.clusters.push(clusters);
                continue;
            }
            let all = clusters.iter().cloned();
            let (matching, rest): (Vec<_>, Vec<_>) =
                all.partition(|cluster| is_taken(cluster.name()));
            taken.push(ResponseNames::Selected(Selection::of(matching)));
            if !rest.is_empty() {
                self.clusters.push(Selection::of(rest));
            }
        }
        taken
    }
}
