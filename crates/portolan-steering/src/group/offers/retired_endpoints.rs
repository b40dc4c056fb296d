//! Keeps the endpoints in the shared store from a proxy that has newer ones.
//!
//! `v2` completes its rollout while the cluster `web` has the address A, and the store gets both. `web` then moves to B. A replica with an
//! empty disk starts with `v3`, which lacks `web`. It downloads `v2` for the nodes that wait for their step, and so only knows A.
//!
//! | node | assignment of `web` |
//! |---|---|
//! | arrives with `web`, as `v2` has it | none, so it keeps B |
//! | is new, lacks `web`, or gets another version of it | A, because a cluster warms until it gets endpoints |
//! | its claims do not show its clusters | A, for the same reason |
//! | uses SotW, and gets a resource that newly refers to `web` | A, because that resource would wait for it |
//! | any, once the source or a later rollout provides an assignment | that one |

use std::collections::{BTreeMap, BTreeSet, HashSet};

use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{Name, References, Resource, Snapshot};

use super::recognition::sets_with_label;
use crate::group::state::GroupState;
use crate::group::stream::Stream;
use crate::group::stream::claims::Claim;
use crate::group::stream::own_endpoints::KeptAssignment;

/// The offer without the assignments that the stream keeps. `None` if the offer applies as it is.
pub(super) fn withhold(state: &mut GroupState, id: u64, offer: &Snapshot) -> Option<Snapshot> {
    if !state.settings.is_shared {
        return None;
    }
    let stream = state.streams.get(id)?;
    // An Envoy with a warming cluster requests endpoints, but no clusters. It has no claim for them, and so keeps nothing.
    let has_requested = stream.types.contains_key(&CLUSTER) || stream.types.contains_key(&ENDPOINT);
    if stream.own_endpoints.is_undecided() && has_requested && offer.set(&CLUSTER).is_some() {
        let kept = kept_on_arrival(state, stream);
        state.streams.get_mut(id)?.own_endpoints.decide(kept);
    }
    let stream = state.streams.get_mut(id)?;
    if stream.own_endpoints.count() == 0 {
        return None;
    }
    let mut own = std::mem::take(&mut stream.own_endpoints);
    let acked = stream.acks.last().map(|acked| acked.snapshot.clone());
    own.retain(|name, kept| can_keep(state, offer, name, kept));
    // A SotW client does not report its assignments, so a transition would delay a move to the cluster for want of their ACK.
    if !own.is_delta()
        && let Some(acked) = &acked
    {
        let references = &*state.settings.references;
        let is_new_target =
            |cluster: &Resource| has_new_user(cluster.name(), acked, offer, references);
        own.retain(|_, kept| !kept.clusters.iter().any(is_new_target));
    }
    let reduced = own.withhold(offer);
    state.streams.get_mut(id)?.own_endpoints = own;
    Some(reduced)
}

fn kept_on_arrival(state: &GroupState, stream: &Stream) -> BTreeMap<Name, KeptAssignment> {
    let mut kept = BTreeMap::new();
    let Some((_, claim)) = stream.claims.iter().find(|(url, _)| **url == CLUSTER) else {
        return kept;
    };
    let recorded_endpoints = state.recorded_endpoints();
    if recorded_endpoints.is_empty() {
        return kept;
    }
    for cluster in claimed_clusters(state, claim) {
        for name in cluster
            .facts(&*state.settings.references)
            .references_to(&ENDPOINT)
        {
            let Some(recorded) = recorded_endpoints.get(name) else {
                continue;
            };
            // Without heartbeats, the client's assignment would expire.
            if recorded.iter().any(|assignment| assignment.ttl().is_some()) {
                continue;
            }
            let assignment = kept.entry(name.clone()).or_insert_with(|| KeptAssignment {
                recorded: recorded.clone(),
                clusters: Vec::new(),
            });
            assignment.clusters.push(cluster.clone());
        }
    }
    kept
}

/// The clusters of a claim whose content this replica knows.
fn claimed_clusters(state: &GroupState, claim: &Claim) -> Vec<Resource> {
    match claim {
        Claim::Set(set) => set.iter().cloned().collect(),
        Claim::Resources(versions) => {
            let mut unmatched: HashSet<(&[u8], &[u8])> = versions
                .iter()
                .map(|(name, version)| (&name[..], &version[..]))
                .collect();
            let mut clusters = Vec::new();
            let configs = state.archive.configs();
            for set in configs.filter_map(|config| config.snapshot.set(&CLUSTER)) {
                for cluster in set.iter() {
                    let version = cluster.version().as_str();
                    if unmatched.remove(&(cluster.name().as_bytes(), version.as_bytes())) {
                        clusters.push(cluster.clone());
                    }
                }
            }
            clusters
        }
        Claim::Version(_) => {
            // The claim can have arrived before the download of its set.
            let mut sets = state.archive.sets(&CLUSTER);
            sets.retain(|set| claim.is_all_of(set));
            sets.truncate(1);
            if sets.is_empty() {
                sets = sets_with_label(claim, &CLUSTER, &state.archive);
            }
            match &sets[..] {
                [set] => set.iter().cloned().collect(),
                _ => Vec::new(),
            }
        }
        Claim::Unknown => Vec::new(),
    }
}

/// Whether the offer has no newer assignment, and no cluster that would wait for one.
fn can_keep(state: &GroupState, offer: &Snapshot, name: &Name, kept: &KeptAssignment) -> bool {
    let model = state.archive.model();
    if model.is_some_and(|model| state.has_from_source(model, name)) {
        return false;
    }
    if let Some(offered) = offer.lookup(&ENDPOINT, name).present()
        && !includes(&kept.recorded, offered)
    {
        return false;
    }
    let mut users = offer.referrers(&*state.settings.references, &ENDPOINT, name);
    users.all(|cluster| includes(&kept.clusters, cluster.resource()))
}

fn has_new_user(
    cluster: &Name,
    acked: &Snapshot,
    offer: &Snapshot,
    references: &dyn References,
) -> bool {
    let users_in = |snapshot: &Snapshot| -> BTreeSet<_> {
        let users = snapshot.referrers(references, &CLUSTER, cluster);
        users
            .map(|user| (user.type_url().clone(), user.name().clone()))
            .collect()
    };
    !users_in(offer).is_subset(&users_in(acked))
}

fn includes(resources: &[Resource], wanted: &Resource) -> bool {
    resources
        .iter()
        .any(|resource| resource.name() == wanted.name() && resource.same_content(wanted))
}
