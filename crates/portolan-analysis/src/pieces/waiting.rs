//! Finds the pieces that must wait together, so that no request passes an old version of one and a new version of another.
//!
//! Say a change moves `a.example` from the virtual host `*` to a new discovered host, and this host must wait. The search first
//! follows references from the host. It then compares the domains, and finds that `*` continues to get the requests for
//! `a.example`. So `*` waits too, and the search follows the references from there. It ends when neither step finds a piece.
//!
//! The table has the rules for a change that no client has seen. `rules.rs` has the differences after a NACK, and `tenants.rs` those
//! for the pieces of tenants.
//!
//! | a waiting change of | also holds |
//! |---|---|
//! | any kept piece before the clusters | the pieces above it with their extension configurations, and those below its old version |
//! | an extension configuration, a scope, a discovered filter chain | everything below the pieces that use it |
//! | a virtual host or filter chain | the members with which it exchanges requests |
//! | a listener | the listeners with which it exchanges connections |
//! | a left-out virtual host or filter chain | the pieces that would move working requests to it. Its other names are closed |
//! | a left-out resource | the pieces that need it |
//! | a kept cluster | its assignment, whose new endpoints may need the new settings |

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};
use portolan_core::{Reference, Resource, Strength};

use super::exchanges::Age;
use super::paths::{Depth, Stop, is_backend, names_many};
use super::{NEW, OLD, Piece, Pieces, decides};

/// The state of one search for waiting pieces.
#[derive(Default)]
struct WaitingSearch {
    /// The pieces found so far, each with the seed that is its cause.
    waiting: BTreeMap<Piece, Piece>,
    /// The waiting pieces whose dependents have not been added yet.
    unvisited: Vec<Piece>,
    /// The resources with a waiting member, each with the cause of the first one.
    containers: BTreeMap<Piece, Piece>,
    /// Unchanged members that keep requests which the new version takes from them. They hold others like kept ones.
    pinned: BTreeSet<Piece>,
    passed: PassedStops,
    /// The pieces that belong to one tenant each.
    tenants: BTreeSet<Piece>,
    /// Those of `tenants` that are kept, and have held no shared piece.
    stale: BTreeSet<Piece>,
}

/// The result of [`Pieces::members_beside_tenants`].
#[derive(Debug)]
#[non_exhaustive]
pub struct WaitingPieces {
    /// As from [`Pieces::members`].
    pub causes: BTreeMap<Piece, Piece>,
    /// The kept pieces of tenants. The caller must close each one whose [access rules](super::AccessChange) change.
    pub stale: BTreeSet<Piece>,
}

/// The stops above kept pieces whose dependents already wait, each with whether these include everything below the stop. Thousands of
/// pieces can have the same listener above them.
type PassedStops = BTreeSet<(Stop, bool)>;

impl Pieces<'_> {
    /// The seeds, and the changed pieces that must wait with them, each with the seed that is its cause. A whole resource in the
    /// result covers its members.
    pub fn waiting_with(&self, seeds: impl IntoIterator<Item = Piece>) -> BTreeMap<Piece, Piece> {
        let mut members = self.members(seeds);
        members.retain(|piece, cause| piece == cause || self.is_changed(piece));
        members
    }

    /// Like [`Self::waiting_with`], with the unchanged pieces whose next change would wait. They hold no others, unless they are
    /// pinned: the new version takes requests from them, and the mixture does not.
    ///
    /// The result can have any kind of piece. `Piece::members` lists the virtual hosts or filter chains of a resource.
    pub fn members(&self, seeds: impl IntoIterator<Item = Piece>) -> BTreeMap<Piece, Piece> {
        self.members_beside_tenants(seeds, BTreeSet::new()).causes
    }

    /// Like [`Self::members`], but a tenant's mistake holds no shared piece. `tenants` has the virtual hosts, filter chains and route
    /// configurations that belong to one tenant each.
    pub fn members_beside_tenants(
        &self,
        seeds: impl IntoIterator<Item = Piece>,
        tenants: BTreeSet<Piece>,
    ) -> WaitingPieces {
        let mut search = WaitingSearch {
            tenants,
            ..WaitingSearch::default()
        };
        for seed in seeds {
            search.waiting.insert(seed.clone(), seed);
        }
        search.unvisited.extend(search.waiting.keys().cloned());
        // Each step can find pieces for which the other one must run again.
        while !search.unvisited.is_empty() {
            self.add_dependents(&mut search);
            self.add_conflicting_members(&mut search);
        }
        WaitingPieces {
            causes: search.waiting,
            stale: search.stale,
        }
    }

    /// Follows the references from all unvisited pieces.
    fn add_dependents(&self, search: &mut WaitingSearch) {
        while let Some(piece) = search.unvisited.pop() {
            // An unchanged piece is the same in both versions, so it combines with any other.
            let holds_others = self.is_changed(&piece) || search.pinned.contains(&piece);
            let cause = search.waiting[&piece].clone();
            // Even an unchanged member can turn out to be pinned, which only the comparison of the match keys shows.
            let needs_comparison = holds_others || self.rules.pins_unchanged_members;
            if needs_comparison && let Some(container) = self.container(&piece) {
                search
                    .containers
                    .entry(container)
                    .or_insert_with(|| cause.clone());
            }
            if !holds_others {
                continue;
            }
            let is_tenants_mistake =
                search.tenants.contains(&piece) && search.tenants.contains(&cause);
            let dependents = if is_tenants_mistake && self.can_wait_alone(&piece) {
                if self.is_in_old(&piece) {
                    search.stale.insert(piece.clone());
                }
                self.dependents_within_tenant(&piece, &search.tenants)
            } else {
                self.dependents(&piece, &mut search.passed)
            };
            for dependent in dependents {
                if let Entry::Vacant(entry) = search.waiting.entry(dependent) {
                    search.unvisited.push(entry.key().clone());
                    entry.insert(cause.clone());
                }
            }
        }
    }

    /// Adds the members that exchange requests with a waiting one.
    fn add_conflicting_members(&self, search: &mut WaitingSearch) {
        for (container, first_cause) in &search.containers {
            if search.waiting.contains_key(container) {
                // The whole resource waits, so it has no new member.
                continue;
            }
            if container.type_url == LISTENER && self.has_only_bystanders(container, search) {
                continue;
            }
            let Some(conflicts) =
                self.conflicts(container, &|piece| self.age(piece, search), &search.stale)
            else {
                // The resource cannot be divided, and waits as a whole.
                search
                    .waiting
                    .insert(container.clone(), first_cause.clone());
                if self.rules.pins_unchanged_members {
                    search.pinned.insert(container.clone());
                }
                search.unvisited.push(container.clone());
                continue;
            };
            for (piece, rival) in conflicts {
                let cause = match rival {
                    Some(rival) => search.waiting[&rival].clone(),
                    None => first_cause.clone(),
                };
                search.waiting.entry(piece.clone()).or_insert(cause);
                if self.rules.pins_unchanged_members {
                    // The member serves requests that the new version takes from it. They must not meet new pieces on their path.
                    search.pinned.insert(piece.clone());
                }
                search.unvisited.push(piece);
            }
        }
    }

    /// Whether the waiting chains of a listener are unchanged, and exchange no connections. Each route configuration below a listener
    /// has a search of its own, so these searches share one comparison of all chains.
    fn has_only_bystanders(&self, listener: &Piece, search: &WaitingSearch) -> bool {
        let waiting = search.waiting.range(listener..).map(|(piece, _)| piece);
        let mut chains = waiting.take_while(|piece| piece.overlaps(listener));
        let is_unchanged = |chain: &Piece| self.age(chain, search) == Age::Both;
        if !search.stale.is_empty() || !chains.clone().all(is_unchanged) {
            return false;
        }
        self.contested_chains(listener)
            .is_some_and(|contested| !chains.any(|chain| contested.contains(chain)))
    }

    /// The chains that would be in a conflict if a kept piece were below each unchanged one.
    fn contested_chains(&self, listener: &Piece) -> Option<Rc<BTreeSet<Piece>>> {
        if let Some(known) = self.contested.borrow().get(listener) {
            return known.clone();
        }
        let age = |chain: &Piece| {
            if self.is_changed(chain) {
                Age::New
            } else {
                Age::Both
            }
        };
        let conflicts = self.conflicts(listener, &age, &BTreeSet::new());
        let contested = conflicts.map(|conflicts| Rc::new(conflicts.into_keys().collect()));
        let mut known = self.contested.borrow_mut();
        known.insert(listener.clone(), contested.clone());
        contested
    }

    /// The version that the requests of a member meet if the search ends now.
    fn age(&self, member: &Piece, search: &WaitingSearch) -> Age {
        if !search.waiting.contains_key(member) {
            return Age::New;
        }
        let holds_others = self.is_changed(member) || search.pinned.contains(member);
        if self.rules.pins_unchanged_members && !holds_others {
            Age::Both
        } else {
            Age::Old
        }
    }

    /// The pieces that must wait because of one changed piece, except for the members that exchange requests with it.
    fn dependents(&self, piece: &Piece, passed: &mut PassedStops) -> Vec<Piece> {
        let url = &piece.type_url;
        let is_kept = self.is_in_old(piece);
        if let Some(resource) = self.container(piece) {
            return self.dependents_of_member(piece, resource, is_kept, passed);
        }
        let mut found = Vec::new();
        if !is_kept {
            found = self.needing(piece);
        }
        if !decides(url) {
            let cluster_remains = *url == CLUSTER && self.entry(NEW, piece).is_some();
            if cluster_remains && self.rules.clusters_hold_endpoints {
                // The new endpoints may need the new settings of the cluster.
                for needed in self.needs(OLD, piece) {
                    if needed.type_url == ENDPOINT && self.is_in_old(&needed) {
                        found.push(needed);
                    }
                }
            }
            return found;
        }
        found.extend(self.deciding_below(OLD, piece));
        if *url == LISTENER {
            for partner in self.partners(piece) {
                // The partner keeps connections that the new version takes from it.
                if self.rules.holds_pieces_of_partners {
                    found.extend(self.deciding_below(OLD, &partner));
                }
                found.push(partner);
            }
        } else if *url == ROUTE {
            // A new discovered virtual host would run with the old fields of its route configuration.
            let hosts = self.selected(NEW, &VIRTUAL_HOST, &format!("{}/", piece.name));
            found.extend(hosts.into_iter().map(Piece::of));
        }
        let meets_requests = if self.rules.left_out_resources_hold_above {
            // In a first configuration, no request can pass an old piece.
            self.sides[OLD]
                .set(&LISTENER)
                .is_some_and(|listeners| !listeners.is_empty())
        } else {
            // Scopes exchange requests by their keys, so an old scope can get those of a left-out one.
            is_kept || (*url == SCOPED_ROUTE && !self.sides[OLD].is_empty())
        };
        if meets_requests {
            found.extend(self.held_above(piece, passed));
        }
        found
    }

    fn dependents_of_member(
        &self,
        member: &Piece,
        resource: Piece,
        is_kept: bool,
        passed: &mut PassedStops,
    ) -> Vec<Piece> {
        if !self.rules.members_hold_their_path {
            // The old member must not run with new fields of its resource, such as a rule for all virtual hosts.
            if is_kept && self.is_rest_changed(&resource) {
                return vec![resource];
            }
            return Vec::new();
        }
        // A discovered virtual host gets no placeholder, so its requests stay with the old members.
        let is_discovered = member.member.is_none();
        if is_kept || (is_discovered && self.is_in_old(&resource)) {
            let mut found = self.held_above(member, passed);
            found.extend(self.deciding_below(OLD, member));
            return found;
        }
        // The member is left out. It only holds pieces that would move working requests to it.
        if resource.type_url == LISTENER {
            let partners = self.partners(&resource);
            let takes_over = partners
                .iter()
                .any(|partner| *partner != resource && self.is_in_old(partner));
            return if takes_over {
                vec![resource]
            } else {
                Vec::new()
            };
        }
        let mut found = Vec::new();
        for (stop, is_caller) in self.above(&resource) {
            // A piece that moves to this route configuration can have the names of the member in its old one.
            if !is_caller && self.is_changed(stop.piece()) && self.moves_to(&stop, &resource) {
                found.push(stop.piece().clone());
            }
        }
        found
    }

    /// Whether a stop above a route configuration did not use it before, and leaves another one.
    pub(super) fn moves_to(&self, stop: &Stop, routes: &Piece) -> bool {
        let before = self.routes_below(OLD, stop);
        !before.contains(routes) && !before.is_subset(&self.routes_below(NEW, stop))
    }

    fn routes_below(&self, side: usize, stop: &Stop) -> BTreeSet<Piece> {
        let mut below = self.below(side, stop, Depth::Listener);
        below.retain(|piece| piece.type_url == ROUTE && self.entry(side, piece).is_some());
        below
    }

    /// The pieces that a request passes before a kept one, and beside it.
    fn held_above(&self, piece: &Piece, passed: &mut PassedStops) -> Vec<Piece> {
        let is_beside_routes = [EXTENSION_CONFIG, SCOPED_ROUTE, FILTER_CHAIN]
            .contains(&piece.type_url)
            || (self.rules.only_routes_wait_alone && piece.type_url != ROUTE);
        let mut found = Vec::new();
        for (stop, is_caller) in self.above(piece) {
            let user = stop.piece();
            // The rest of a resource is above all its members, but only some of them may lead to the piece.
            let uses_piece = || self.below(NEW, &stop, Depth::Listener).contains(piece);
            let holds_all =
                is_beside_routes && !is_caller && (matches!(stop, Stop::Piece(_)) || uses_piece());
            if !passed.insert((stop.clone(), holds_all)) {
                continue;
            }
            if holds_all {
                // Requests pass the kept piece on their way to each of these.
                found.extend(self.deciding_below(NEW, user));
                found.push(user.clone());
            } else {
                // Requests pass the filters of the user before they reach the kept piece.
                found.extend(self.filters_of(&stop));
                // An unchanged rest does not wait, because that would hold all members of its resource.
                if matches!(stop, Stop::Piece(_)) || self.is_rest_changed(user) {
                    found.push(user.clone());
                }
            }
            // The connections of a listener that leaves would reach the kept piece.
            if user.type_url == LISTENER
                && user.member.is_none()
                && self.rules.holds_pieces_of_partners
            {
                let partners = self.partners(user).into_iter();
                found.extend(partners.filter(|partner| partner != user && self.is_in_old(partner)));
            }
        }
        found
    }

    pub(super) fn deciding_below(
        &self,
        side: usize,
        piece: &Piece,
    ) -> impl Iterator<Item = Piece> + use<> {
        let depth = if self.rules.follows_internal_listeners {
            Depth::Backends
        } else {
            Depth::Listener
        };
        let below = self.below(side, &Stop::Piece(piece.clone()), depth);
        below.into_iter().filter(|piece| decides(&piece.type_url))
    }

    /// The pieces of the new version that fail without a resource.
    fn needing(&self, missing: &Piece) -> Vec<Piece> {
        let mut found = Vec::new();
        self.for_each_referrer(missing, |target, referrer, reference| {
            // A collection works without one of its resources.
            if !self.can_wait_for(missing, referrer, reference) || names_many(&target.name) {
                return;
            }
            let stops = self.stops_to(referrer, target);
            let users: BTreeSet<_> = stops.iter().map(Stop::piece).collect();
            for user in users {
                // Without its extension configuration, a filter would run with its default.
                let is_broken = self.rules.holds_by_hard_references
                    || decides(&missing.type_url)
                    || self.new_needs(user).contains(target);
                if is_broken {
                    found.push(user.clone());
                }
            }
        });
        found
    }

    /// Whether a referrer may wait for a missing resource. In a first configuration, a referrer with one broken reference is more
    /// useful than none.
    fn can_wait_for(&self, missing: &Piece, referrer: &Resource, reference: &Reference) -> bool {
        let old = self.sides[OLD];
        if !self.rules.holds_by_hard_references {
            return !(is_backend(&missing.type_url) && old.is_empty());
        }
        let url = referrer.type_url();
        let had_type = old.set(url).is_some_and(|set| set.entries_len() > 0);
        (decides(url) || *url == CLUSTER) && reference.strength() == Strength::Hard && had_type
    }

    /// The route configuration or the listener of a member, including a discovered virtual host.
    pub(super) fn container(&self, piece: &Piece) -> Option<Piece> {
        if piece.member.is_some() {
            return Some(piece.resource());
        }
        if piece.type_url != VIRTUAL_HOST {
            return None;
        }
        // A discovered host is named `routes/host`, and the name of the routes can contain slashes too.
        for (slash, _) in piece.name.rmatch_indices('/') {
            let routes = Piece::whole(&ROUTE, &piece.name[..slash]);
            if self.resource(OLD, &routes).is_some() || self.resource(NEW, &routes).is_some() {
                return Some(routes);
            }
        }
        None
    }
}
