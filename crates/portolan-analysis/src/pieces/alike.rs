//! Finds the clusters whose requests the two versions treat differently.
//!
//! A change can move a cluster to a private backend and add the filter that protects it. The filter can be anywhere on the path
//! of a request, so a changed piece affects everything below it. The exception is a virtual host that only changes the clusters
//! and weights of some routes: its other routes get the same requests as before. Neither do the statistics and logs of a
//! listener count.
//!
//! The engine stops delaying a unit that differs for a replaced backend. A surplus difference only sends an update before its clusters
//! are active. A missed one lets the old routes reach the new backend without its protection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::internal::RouteFields;
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_core::{Reference, Resource};

use super::paths::{Depth, Stop, is_backend};
use super::{DECIDING, NEW, OLD, Piece, Pieces};
use crate::references::schema::{
    CHOSEN_CLUSTERS, CLUSTER_WEIGHTS, LISTENER_TUNING, NAMED_CLUSTERS, ROUTE_ACTION,
    ROUTE_ACTION_FIELD, ROUTES, WEIGHT_HEADER,
};
use crate::references::shares::chooses_cluster;
use crate::wire::{self, take};

/// The members of one resource between which requests move. Each changed discovered host of a route configuration has the same ones.
struct Exchange {
    members: BTreeSet<Piece>,
    /// The changed resources that affect all requests of these members.
    causes: Vec<Piece>,
}

/// The references of both versions that one changed resource affects.
#[derive(Default)]
struct Affected {
    below: [Vec<Reference>; 2],
    above: [Vec<Reference>; 2],
    is_anywhere: bool,
}

/// For each cluster and assignment, the changed resources that affect it.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// Groups of changed resources with a common effect. The maps have positions in this list.
    causes: Vec<Vec<Piece>>,
    /// The backend is below a changed piece.
    below: BTreeMap<Piece, Vec<usize>>,
    /// A filter above a changed piece calls the backend.
    above: BTreeMap<Piece, Vec<usize>>,
    /// The changed resources that affect a route which chooses its cluster at run time.
    anywhere: BTreeSet<Piece>,
}

impl Pieces<'_> {
    /// The changed resources because of which the versions treat the requests for a cluster or an assignment differently. A
    /// difference that cannot be ruled out counts. The cluster of a filter is used by all routes below the filter.
    #[must_use]
    pub fn differences_for(&self, backend: &Piece) -> BTreeSet<Piece> {
        let effects = self.effects();
        let known = [&effects.below, &effects.above].map(|causes| causes.get(backend));
        let groups = known.into_iter().flatten().flatten();
        let known = groups.flat_map(|group| &effects.causes[*group]);
        known.chain(&effects.anywhere).cloned().collect()
    }

    /// The changed resources that affect a route which chooses its cluster at run time, and so count for each backend.
    #[must_use]
    pub fn differences_for_any_cluster(&self) -> BTreeSet<Piece> {
        // Few configurations have such a route, and the comparison would be most of the cost of a new service in a mesh.
        if !self.may_choose_cluster() {
            return BTreeSet::new();
        }
        self.effects().anywhere.clone()
    }

    /// Whether any route of either version may choose its cluster at run time.
    fn may_choose_cluster(&self) -> bool {
        if self.is_unstored {
            // The sets would store the results of this reader.
            return true;
        }
        for snapshot in self.sides {
            for url in [ROUTE, VIRTUAL_HOST] {
                if let Some(set) = snapshot.set(&url)
                    && set.may_choose_cluster(self.references)
                {
                    return true;
                }
            }
        }
        false
    }

    /// The clusters and assignments to which changed pieces lead. Unchanged filters above these pieces do not count.
    #[must_use]
    pub fn backends_below_changes(&self) -> Vec<Piece> {
        self.effects().below.keys().cloned().collect()
    }

    fn effects(&self) -> Arc<Effects> {
        self.comparison_cache()
            .effects
            .get(&(), || self.find_effects())
    }

    fn find_effects(&self) -> Effects {
        let mut effects = Effects::default();
        let mut exchanges = BTreeMap::new();
        for resource in DECIDING.iter().flat_map(|url| self.changed_resources(url)) {
            let affected = self.affected_by(&resource, &mut exchanges);
            self.record(vec![resource], affected, &mut effects);
        }
        for exchange in exchanges.into_values() {
            let mut affected = Affected::default();
            self.affect_wholly(&exchange.members, &mut affected);
            self.record(exchange.causes, affected, &mut effects);
        }
        effects
    }

    fn record(&self, causes: Vec<Piece>, affected: Affected, effects: &mut Effects) {
        let group = effects.causes.len();
        let chooses_below = self.record_backends(group, affected.below, &mut effects.below);
        let chooses_above = self.record_backends(group, affected.above, &mut effects.above);
        if affected.is_anywhere || chooses_below || chooses_above {
            effects.anywhere.extend(causes.iter().cloned());
        }
        effects.causes.push(causes);
    }

    /// Records `group` for each backend to which the references of the two versions lead. Returns whether a route on the path
    /// chooses its cluster at run time.
    fn record_backends(
        &self,
        group: usize,
        references: [Vec<Reference>; 2],
        groups: &mut BTreeMap<Piece, Vec<usize>>,
    ) -> bool {
        let mut chooses = false;
        for (side, references) in references.into_iter().enumerate() {
            let mut found = BTreeSet::new();
            self.descend(side, references, Depth::Backends, &mut found);
            chooses |= found.iter().any(|piece| self.chooses(piece));
            for piece in found {
                if is_backend(&piece.type_url) {
                    groups.entry(piece).or_default().push(group);
                }
            }
        }
        chooses
    }

    /// Leaves out the members that exchange requests, and adds the resource to the causes in `exchanges` instead.
    fn affected_by(&self, resource: &Piece, exchanges: &mut BTreeMap<Piece, Exchange>) -> Affected {
        let url = &resource.type_url;
        let mut affected = Affected::default();
        let is_tuned = self.is_rest_changed(resource) && self.is_only_tuned(resource);
        if is_tuned {
            // No member treats its requests differently, but the logs can use other clusters.
            let rest = Stop::Rest(resource.clone());
            affected.below = [OLD, NEW].map(|side| self.references_of(side, &rest));
        }
        let changed = self.changed_beyond_tuning(resource);
        // All requests of these pieces are affected, even if the pieces are unchanged.
        let mut wholly = BTreeSet::new();
        let mut exchanging = &BTreeSet::new();
        if let Some(container) = changed.first().and_then(|piece| self.container(piece)) {
            let claims_differ = changed
                .iter()
                .any(|member| self.match_keys_of(OLD, member) != self.match_keys_of(NEW, member));
            if claims_differ {
                // Requests move between members. If it is unknown between which, the whole resource is affected.
                let exchange = exchanges
                    .entry(container.clone())
                    .or_insert_with(|| Exchange {
                        members: self
                            .exchanging(&container)
                            .unwrap_or_else(|| [container].into()),
                        causes: Vec::new(),
                    });
                exchange.causes.push(resource.clone());
                exchanging = &exchange.members;
            }
        } else if *url == LISTENER {
            wholly.extend(self.partners(resource));
        }
        for piece in &changed {
            let is_covered = wholly.contains(piece) || exchanging.contains(piece);
            if !is_covered && !self.compare_routes(piece, &mut affected) {
                wholly.insert(piece.clone());
            }
        }
        // The members of a resource have the same pieces above them.
        let above = changed.first().map(|piece| self.above(piece));
        for (stop, is_caller) in above.unwrap_or_default() {
            let has_changed_filter = *url == EXTENSION_CONFIG
                && !is_caller
                && self.filters_of(&stop).any(|filter| filter == *resource);
            if has_changed_filter {
                // All requests of the stop pass this filter.
                wholly.insert(stop.piece().clone());
            }
            affected.above[NEW].extend(self.filter_clusters(&stop));
        }
        self.affect_wholly(&wholly, &mut affected);
        affected
    }

    /// The members of a changed resource that differ. The resource itself if it has no members, or if its other fields differ in
    /// more than [tuning](Self::is_only_tuned).
    pub(super) fn changed_beyond_tuning(&self, resource: &Piece) -> BTreeSet<Piece> {
        let has_comparable_members = self.divides(&resource.type_url)
            && (!self.is_rest_changed(resource) || self.is_only_tuned(resource));
        if !has_comparable_members {
            return [resource.clone()].into();
        }
        let versions = self.divided(resource);
        let [old, new] = &*versions;
        let mut changed = BTreeSet::new();
        for name in old.members.keys().chain(new.members.keys()) {
            // The rests are comparable, so neither version is pending if one has members.
            if old.members.get(name) != new.members.get(name) {
                changed.insert(resource.with_member(name));
            }
        }
        changed
    }

    fn affect_wholly(&self, pieces: &BTreeSet<Piece>, affected: &mut Affected) {
        affected.is_anywhere |= pieces.iter().any(|piece| self.chooses(piece));
        for side in [OLD, NEW] {
            for piece in pieces {
                affected.below[side].extend(self.references_of(side, &Stop::Piece(piece.clone())));
            }
        }
    }

    /// Whether a listener, without its chains, differs at most in its statistics, logs and buffers.
    pub(super) fn is_only_tuned(&self, resource: &Piece) -> bool {
        let tuning = LISTENER_TUNING.map(|at| at.1);
        let versions = self.divided(resource);
        let [old, new] = versions
            .each_ref()
            .map(|side| Some(take(side.rest.as_ref()?, &tuning)?.0));
        resource.type_url == LISTENER && old.is_some() && old == new
    }

    /// The clusters that a stop needs itself, or through its extension configurations.
    pub(super) fn filter_clusters(&self, stop: &Stop) -> Vec<Reference> {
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
        let (Some((rest, old_routes)), Some((new_rest, new_routes))) =
            (take(old, &[ROUTES.1]), take(new, &[ROUTES.1]))
        else {
            return false;
        };
        if rest != new_rest || old_routes.len() != new_routes.len() {
            return false;
        }
        let pairs = old_routes
            .iter()
            .zip(&new_routes)
            .filter(|(old, new)| old != new);
        if pairs.clone().next().is_none() {
            // No route differs, so the difference is one that this function cannot see.
            return false;
        }
        for (old, new) in pairs.clone() {
            let old = without_clusters(old);
            if old.is_none() || old != without_clusters(new) {
                // Another matcher can take requests from the later routes.
                return false;
            }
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
        versions.any(|routes| RouteFields::of(routes).hosts().any(chooses))
    }

    /// The encoded virtual hosts of a piece in both versions.
    pub(super) fn hosts(&self, piece: &Piece) -> [Vec<bytes::Bytes>; 2] {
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

/// Whether a route of a virtual host chooses its cluster by a header, or by a plug-in that does not name all candidates.
pub(super) fn chooses(host: &[u8]) -> bool {
    let to_action = [ROUTES.1, ROUTE_ACTION_FIELD.1];
    let values = |path: &[u32]| wire::at(host, &[&to_action, path].concat()).unwrap_or_default();
    let is_chosen = |number| {
        values(&[number])
            .iter()
            .any(|value| chooses_cluster(&ROUTE_ACTION, number, value))
    };
    CHOSEN_CLUSTERS.iter().any(|field| is_chosen(field.1))
        || !values(&[NAMED_CLUSTERS[1].1, CLUSTER_WEIGHTS.1, WEIGHT_HEADER.1]).is_empty()
}
