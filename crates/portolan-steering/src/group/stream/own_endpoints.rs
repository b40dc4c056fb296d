//! The load assignments that a client has from an earlier stream, and [keeps](crate::group::offers::retired_endpoints).

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use portolan_core::internal::ReportedVersions;
use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{Name, Resource, ResourceSet, Snapshot, SubscriptionChange, ValueId};

/// The first offer with clusters fills `kept`. After that, `kept` only shrinks: a client that may once have lost or warmed a cluster
/// needs its assignment.
#[derive(Debug, Default)]
pub(crate) struct OwnEndpoints {
    /// `None` until the claims were compared with the archive.
    kept: Option<BTreeMap<Name, KeptAssignment>>,
    /// The assignments that a delta client has reported while `kept` was `None`.
    reported: Option<Vec<(Bytes, Bytes)>>,
    is_delta: bool,
    /// The id of the last offer, and that offer without `kept`. A stream is woken whenever its snapshot has another id.
    last_offer: Option<(ValueId, Snapshot)>,
}

#[derive(Debug)]
pub(crate) struct KeptAssignment {
    /// The versions from the shared store when the client arrived. A later one is newer than the client's.
    pub(crate) recorded: Vec<Resource>,
    /// The clusters with which the client uses the assignment.
    pub(crate) clusters: Vec<Resource>,
}

impl OwnEndpoints {
    /// Notes the first request for a type.
    pub(crate) fn requested(&mut self, url: &str, versions: Option<ReportedVersions<'_>>) {
        if url != CLUSTER.as_str() && url != ENDPOINT.as_str() {
            return;
        }
        match versions.filter(|versions| !versions.is_empty()) {
            None => self.keep_none(),
            Some(ReportedVersions::OfResources(reported)) => {
                self.is_delta = true;
                if url == ENDPOINT.as_str() {
                    self.keep_only(reported);
                }
            }
            Some(_) => {}
        }
    }

    /// Returns whether the stream needs another snapshot.
    pub(crate) fn subscription_changed(&mut self, change: &SubscriptionChange<'_>) -> bool {
        let before = self.count();
        if *change.type_url == CLUSTER && !change.wildcard && !self.is_delta {
            // A SotW version does not show which of its subscribed clusters and assignments such a client has received.
            self.keep_none();
        } else if *change.type_url == ENDPOINT && before > 0 {
            let removed: HashSet<_> = change.removed.iter().collect();
            self.retain(|name, _| !removed.contains(name));
        }
        self.count() < before
    }

    /// The engine has sent this snapshot, which includes the clusters whose removal is delayed.
    pub(crate) fn sent(&mut self, permitted: &Snapshot) {
        if let Some(clusters) = permitted.set(&CLUSTER) {
            self.retain(|_, kept| {
                kept.clusters
                    .iter()
                    .all(|own| leaves_unchanged(clusters, own))
            });
        }
    }

    pub(crate) fn is_undecided(&self) -> bool {
        self.kept.is_none()
    }

    pub(crate) fn is_delta(&self) -> bool {
        self.is_delta
    }

    pub(crate) fn count(&self) -> usize {
        self.kept.as_ref().map_or(0, BTreeMap::len)
    }

    pub(crate) fn decide(&mut self, kept: BTreeMap<Name, KeptAssignment>) {
        self.kept = Some(kept);
        if let Some(reported) = self.reported.take() {
            self.keep_only(&reported);
        }
    }

    pub(crate) fn retain(&mut self, stays: impl Fn(&Name, &KeptAssignment) -> bool) {
        let Some(kept) = &mut self.kept else {
            return;
        };
        let before = kept.len();
        kept.retain(|name, assignment| stays(name, assignment));
        if kept.len() < before {
            self.last_offer = None;
        }
    }

    /// The offer without the kept assignments.
    pub(crate) fn withhold(&mut self, offer: &Snapshot) -> Snapshot {
        if let Some((id, reduced)) = &self.last_offer
            && *id == offer.id()
        {
            return reduced.clone();
        }
        let (Some(kept), Some(offered)) = (&self.kept, offer.set(&ENDPOINT)) else {
            return offer.clone();
        };
        let withheld = Vec::from_iter(kept.keys().filter(|name| offered.get(name).is_some()));
        if withheld.is_empty() {
            return offer.clone();
        }
        let mut endpoints = offered.edit();
        for name in withheld {
            if self.is_delta {
                // Delta would report a missing name as removed.
                let pending = Resource::pending(&ENDPOINT, name.clone());
                endpoints.upsert(pending.expect("the name is that of a resource"));
            } else {
                // SotW reports no removal of an assignment, but the stream would not settle while a name is pending.
                endpoints.remove(name);
            }
        }
        let reduced = offer.with_sets([(ENDPOINT, endpoints.finish())]);
        self.last_offer = Some((offer.id(), reduced.clone()));
        reduced
    }

    fn keep_none(&mut self) {
        self.decide(BTreeMap::new());
        self.last_offer = None;
    }

    fn keep_only(&mut self, reported: &[(Bytes, Bytes)]) {
        if self.is_undecided() {
            self.reported = Some(reported.to_vec());
        } else if self.count() > 0 {
            let names: HashSet<&[u8]> = reported.iter().map(|(name, _)| &name[..]).collect();
            self.retain(|name, _| names.contains(name.as_bytes()));
        }
    }
}

fn leaves_unchanged(clusters: &ResourceSet, own: &Resource) -> bool {
    match clusters.get(own.name()) {
        Some(sent) => sent.same_content(own),
        None => clusters.is_pending(own.name()),
    }
}
