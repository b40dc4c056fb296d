//! Finds the clusters whose requests the two versions treat differently.
//!
//! A change can move a cluster to a private backend and add the filter that protects it. The filter can be anywhere on the way
//! of a request, so a changed piece affects everything below it. The exception is a virtual host that only changes the clusters
//! and weights of some routes: its other routes get the same requests as before. Neither do the statistics and logs of a
//! listener count.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::internal::protobuf;
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_core::{Reference, Resource};

use super::ways::{Depth, Stop, is_backend};
use super::{DECIDING, NEW, OLD, Piece, Pieces};
use crate::schema::{
    CHOSEN_CLUSTERS, CLUSTER_WEIGHTS, INLINE_HOSTS, LISTENER_TUNING, NAMED_CLUSTERS,
    ROUTE_ACTION_FIELD, ROUTES, WEIGHT_HEADER,
};
use crate::wire::{self, take};

/// For each cluster and assignment, the changed resources that affect it.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// The backend is below a changed piece.
    below: BTreeMap<Piece, BTreeSet<Piece>>,
    /// A filter above a changed piece calls the backend.
    above: BTreeMap<Piece, BTreeSet<Piece>>,
    /// The changed resources that affect a route which chooses its cluster at run time.
    anywhere: BTreeSet<Piece>,
}

/// The references of both versions that one changed resource affects.
#[derive(Default)]
struct Affected {
    below: [Vec<Reference>; 2],
    above: [Vec<Reference>; 2],
    is_anywhere: bool,
}

impl Pieces<'_> {
    /// The changed resources because of which the versions treat the requests for a cluster or an assignment differently. In
    /// doubt, they do. The cluster of a filter is used by all routes below the filter.
    #[must_use]
    pub fn differences_for(&self, backend: &Piece) -> BTreeSet<Piece> {
        let effects = self.effects();
        let known = [&effects.below, &effects.above].map(|it| it.get(backend));
        let known = known.into_iter().flatten().flatten();
        known.chain(&effects.anywhere).cloned().collect()
    }

    /// The clusters and assignments to which changed pieces lead. Unchanged filters above these pieces do not count.
    pub fn backends_below_changes(&self) -> impl Iterator<Item = &Piece> {
        self.effects().below.keys()
    }

    fn effects(&self) -> &Effects {
        self.effects.get_or_init(|| {
            let mut effects = Effects::default();
            for resource in DECIDING.iter().flat_map(|url| self.changed_resources(url)) {
                let affected = self.affected_by(&resource);
                let mut is_anywhere = affected.is_anywhere;
                for (references, backends) in [
                    (affected.below, &mut effects.below),
                    (affected.above, &mut effects.above),
                ] {
                    for (side, references) in references.into_iter().enumerate() {
                        let mut found = BTreeSet::new();
                        self.descend(side, references, Depth::Backends, &mut found);
                        is_anywhere |= found.iter().any(|piece| self.chooses(piece));
                        for backend in found.into_iter().filter(|it| is_backend(&it.type_url)) {
                            backends
                                .entry(backend)
                                .or_default()
                                .insert(resource.clone());
                        }
                    }
                }
                effects.anywhere.extend(is_anywhere.then_some(resource));
            }
            effects
        })
    }

    fn affected_by(&self, resource: &Piece) -> Affected {
        let (url, mut affected) = (&resource.type_url, Affected::default());
        let mut changed = BTreeSet::new();
        let is_tuned = self.is_rest_changed(resource) && self.is_only_tuned(resource);
        if is_tuned {
            let rest = Stop::Rest(resource.clone());
            affected.below = [OLD, NEW].map(|side| self.references_of(side, &rest));
        }
        if self.divides(url) && (is_tuned || !self.is_rest_changed(resource)) {
            let versions = self.divided(resource);
            let names = versions.iter().flat_map(|side| side.members.keys());
            let members = names.map(|name| resource.with_member(name));
            changed.extend(members.filter(|member| self.is_changed(member)));
        } else {
            changed.insert(resource.clone());
        }
        // All requests of these pieces are affected, even if the pieces are unchanged.
        let mut wholly = BTreeSet::new();
        if let Some(container) = changed.first().and_then(|it| self.container(it)) {
            if changed
                .iter()
                .any(|it| self.claims_of(OLD, it) != self.claims_of(NEW, it))
            {
                wholly = self
                    .exchanging(&container)
                    .unwrap_or_else(|| [container].into());
            }
        } else if *url == LISTENER {
            wholly.extend(self.partners(resource));
        }
        for piece in &changed {
            if wholly.contains(piece) || !self.compare_routes(piece, &mut affected) {
                wholly.insert(piece.clone());
            }
        }
        // The members of a resource have the same pieces above them.
        for (stop, is_caller) in changed.first().into_iter().flat_map(|it| self.above(it)) {
            if *url == EXTENSION_CONFIG
                && !is_caller
                && self.filters_of(&stop).any(|it| it == *resource)
            {
                wholly.insert(stop.piece().clone());
            }
            affected.above[NEW].extend(self.filter_clusters(&stop));
        }
        affected.is_anywhere |= wholly.iter().any(|piece| self.chooses(piece));
        for side in [OLD, NEW] {
            for piece in &wholly {
                affected.below[side].extend(self.references_of(side, &Stop::Piece(piece.clone())));
            }
        }
        affected
    }

    /// Whether a listener, without its chains, differs at most in its statistics, logs and buffers.
    fn is_only_tuned(&self, resource: &Piece) -> bool {
        let tuning = LISTENER_TUNING.map(|at| at.1);
        let versions = self.divided(resource);
        let [old, new] = versions
            .each_ref()
            .map(|side| Some(take(side.rest.as_ref()?, &tuning)?.0));
        resource.type_url == LISTENER && old.is_some() && old == new
    }

    /// The clusters that a stop needs itself, or through its extension configurations.
    fn filter_clusters(&self, stop: &Stop) -> Vec<Reference> {
        let mut references = self.references_of(NEW, stop);
        for filter in self.filters_of(stop) {
            references.extend(self.references_of(NEW, &Stop::Piece(filter)));
        }
        references.retain(|to| *to.target() == CLUSTER && to.is_needed());
        references
    }

    /// Adds the routes of a virtual host that differ. Returns `false` if the piece is no virtual host, or differs in more than
    /// the clusters and weights of its routes.
    fn compare_routes(&self, piece: &Piece, affected: &mut Affected) -> bool {
        let hosts = self.hosts(piece);
        let ([old], [new]) = (&hosts[OLD][..], &hosts[NEW][..]) else {
            return false;
        };
        let [Some((rest, old)), Some((new_rest, new))] = [old, new].map(|it| take(it, &[ROUTES.1]))
        else {
            return false;
        };
        let pairs = old.iter().zip(&new).filter(|(old, new)| old != new);
        let is_retargeted = |(old, new): (&&[u8], &&[u8])| {
            without_clusters(old).is_some_and(|old| Some(old) == without_clusters(new))
        };
        // Without a route that differs, the difference is one that this function cannot see.
        let is_visible = pairs.clone().next().is_some();
        if rest != new_rest
            || old.len() != new.len()
            || !is_visible
            || !pairs.clone().all(is_retargeted)
        {
            return false;
        }
        let read = |host: Vec<u8>| {
            let facts = self.references.facts(&VIRTUAL_HOST, &host.into());
            facts.references().to_vec()
        };
        for side in [OLD, NEW] {
            let mut host = Vec::new();
            for (old, new) in pairs.clone() {
                wire::put_bytes(ROUTES.1, [old, new][side], &mut host);
            }
            affected.is_anywhere |= chooses(&host);
            affected.below[side].extend(read(host));
        }
        affected.above[NEW].extend(read(rest).into_iter().filter(Reference::is_needed));
        true
    }

    /// Whether a route in either version of a piece chooses its cluster at run time.
    fn chooses(&self, piece: &Piece) -> bool {
        if piece.type_url != ROUTE || piece.member.is_some() {
            return self.hosts(piece).iter().flatten().any(|host| chooses(host));
        }
        let mut versions = [OLD, NEW]
            .into_iter()
            .filter_map(|side| self.resource(side, piece));
        versions.any(|routes| protobuf::repeated(&routes.body(), INLINE_HOSTS.1).any(chooses))
    }

    /// The encoded virtual hosts of a piece in both versions.
    fn hosts(&self, piece: &Piece) -> [Vec<bytes::Bytes>; 2] {
        match &piece.member {
            None if piece.type_url == VIRTUAL_HOST => [OLD, NEW]
                .map(|side| Vec::from_iter(self.resource(side, piece).map(Resource::body))),
            Some(_) if piece.type_url != LISTENER => {
                self.contents(piece).map(Option::unwrap_or_default)
            }
            _ => Default::default(),
        }
    }
}

/// A route without its action, and the action without its clusters.
fn without_clusters(route: &[u8]) -> Option<[Vec<u8>; 2]> {
    let (rest, actions) = take(route, &[ROUTE_ACTION_FIELD.1])?;
    let [action] = actions[..] else {
        return None;
    };
    Some([rest, take(action, &NAMED_CLUSTERS.map(|at| at.1))?.0])
}

/// Whether a route of a virtual host chooses its cluster by a header or a plug-in.
fn chooses(host: &[u8]) -> bool {
    let to_action = [ROUTES.1, ROUTE_ACTION_FIELD.1];
    let exists =
        |path: &[u32]| wire::at(host, &[&to_action, path].concat()).is_ok_and(|it| !it.is_empty());
    CHOSEN_CLUSTERS.iter().any(|at| exists(&[at.1]))
        || exists(&[NAMED_CLUSTERS[1].1, CLUSTER_WEIGHTS.1, WEIGHT_HEADER.1])
}
