//! Finds the clusters to which changed resources newly refer. Units wait for these clusters, and for no others.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use portolan_core::{Name, NewReference, Resource};

use super::acked_sets::AckedSets;
use super::changes::{ChangedTypes, TypeChange};
use super::client_state::Status;
use super::clocks::PreviousStream;
use super::context::Context;
use super::empty_clusters::{lacks_endpoints, leaves_working_backend};
use super::plan::Key;
use super::units::Unit;
use super::warming::{NewCluster, Warming};

/// The clusters to which resources newly refer.
#[derive(Debug, Default)]
pub(super) struct NewClusters {
    clusters: BTreeMap<Name, NewCluster>,
    by_referrer: BTreeMap<Key, Vec<Name>>,
    /// The resources that move requests from a working backend to a cluster without endpoints, with that cluster.
    moves_to_empty: BTreeSet<(Key, Name)>,
}

impl NewClusters {
    pub(super) fn all(&self) -> &BTreeMap<Name, NewCluster> {
        &self.clusters
    }

    pub(super) fn inactive_mut(&mut self) -> impl Iterator<Item = (&Name, &mut NewCluster)> {
        self.clusters
            .iter_mut()
            .filter(|(_, cluster)| !cluster.is_active())
    }

    /// Whether no resource has to wait.
    pub(super) fn are_ready(&self) -> bool {
        self.clusters.values().all(NewCluster::is_active) && self.moves_to_empty.is_empty()
    }

    /// The clusters to which a unit newly refers.
    pub(super) fn of_unit(&self, unit: &Unit) -> BTreeMap<Name, NewCluster> {
        let mut of_unit = BTreeMap::new();
        for key in unit.keys() {
            let Some(names) = self.by_referrer.get(key) else {
                continue;
            };
            for name in names {
                let cluster = of_unit
                    .entry(name.clone())
                    .or_insert_with(|| self.clusters[name]);
                if self.moves_to_empty.contains(&(key.clone(), name.clone())) {
                    // The cluster may be active, but this unit waits as if its endpoints had not been sent.
                    cluster.status = cluster.status.min(Status::Unsent);
                }
            }
        }
        of_unit
    }
}

/// The inputs of the search for [`NewClusters`].
pub(super) struct NewClusterSearch<'a> {
    pub(super) cx: &'a Context<'a>,
    pub(super) changes: &'a ChangedTypes<'a>,
    pub(super) warming: &'a Warming,
    pub(super) acked_sets: &'a AckedSets,
    pub(super) previous_stream: &'a PreviousStream,
    /// Whether a reconnected client may still request further types.
    pub(super) is_resuming: bool,
}

impl NewClusterSearch<'_> {
    pub(super) fn run(&self) -> NewClusters {
        let mut found = NewClusters::default();
        for change in &self.changes.referrers {
            change.new_references(self.cx, |reference| {
                self.visit(change, reference, &mut found)
            });
        }
        found
    }

    fn visit(&self, change: &TypeChange<'_>, reference: &NewReference, found: &mut NewClusters) {
        if reference.target() != self.changes.clusters.url() {
            return;
        }
        let name = reference.name();
        let published = self.changes.clusters.to.get(name);
        if published.is_none() && !self.awaits_removal(name) {
            // The cluster is in the client's bootstrap, or nowhere. No wait would change that.
            return;
        }
        found
            .clusters
            .entry(name.clone())
            .or_insert_with(|| match published {
                Some(cluster) => self.warming.new_cluster(self.cx, cluster, self.is_resuming),
                None => NewCluster::awaiting_removal(),
            });

        let referrer = reference.referrer();
        let of_referrer = found.by_referrer.entry(change.key(referrer)).or_default();
        of_referrer.push(name.clone());
        if let Some(cluster) = published
            && self.is_move_to_empty(change, referrer, cluster)
        {
            found
                .moves_to_empty
                .insert((change.key(referrer), name.clone()));
        }
    }

    /// Whether a reconnected client still has a removed cluster, and has not requested clusters. The server cannot remove the
    /// cluster yet, so a new reference would reach a backend that the publication does not have.
    fn awaits_removal(&self, name: &Name) -> bool {
        let cx = self.cx;
        if cx.clusters().is_some() {
            return false;
        }
        if self
            .previous_stream
            .removal_clock(cx.cluster_type.url(), name)
            .is_some()
        {
            return true;
        }
        // A load assignment usually has the name of its cluster.
        cx.endpoints()
            .is_some_and(|client| client.subscription().names_name(name))
    }

    /// Whether the change of a referrer takes requests from a working backend to a cluster without endpoints.
    fn is_move_to_empty(
        &self,
        change: &TypeChange<'_>,
        referrer: &Name,
        cluster: &Resource,
    ) -> bool {
        let cx = self.cx;
        if !lacks_endpoints(cx, cluster) {
            return false;
        }
        let Some(old) = self.acked_sets.old_version(change, referrer) else {
            // A new resource takes no requests from another cluster.
            return false;
        };
        let Some(new) = change.to.get(referrer) else {
            return false;
        };
        // If `change.from` has an unknown version, all references count as new. The ACKed version may have this one already.
        let mut old_clusters = cx.facts(old).references_to(cx.cluster_type.url());
        if old_clusters.any(|name| name == cluster.name()) {
            return false;
        }
        leaves_working_backend(cx, &self.changes.clusters, old, new, cluster.name())
    }
}
