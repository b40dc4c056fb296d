//! Finds the pieces that must wait together, so that no request passes an old version of one and a new version of another.
//!
//! A waiting piece is *kept* in its old version, or *left out* if it has none.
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

use portolan_core::Strength;
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};

use super::claims::Age;
use super::ways::{Depth, Stop, is_backend, names_many};
use super::{NEW, OLD, Piece, Pieces, decides};

impl Pieces<'_> {
    /// The seeds, and the changed pieces that must wait with them, each with the seed that is its cause. A whole resource in the
    /// result covers its members.
    pub fn waiting_with(&self, seeds: impl IntoIterator<Item = Piece>) -> BTreeMap<Piece, Piece> {
        let mut members = self.members(seeds);
        members.retain(|piece, cause| piece == cause || self.is_changed(piece));
        members
    }

    /// Like [`Self::waiting_with`], with the unchanged pieces whose next change would wait. They hold no others.
    pub fn members(&self, seeds: impl IntoIterator<Item = Piece>) -> BTreeMap<Piece, Piece> {
        let mut members: BTreeMap<_, _> = seeds.into_iter().map(|it| (it.clone(), it)).collect();
        let mut ahead = Vec::from_iter(members.keys().cloned());
        // The resources with a waiting member, each with the cause of the first one.
        let mut divided = BTreeMap::new();
        // Unchanged members that keep requests which the new version takes from them. They hold others like kept ones.
        let mut pinned = BTreeSet::new();
        while !ahead.is_empty() {
            while let Some(piece) = ahead.pop() {
                let holds = self.is_changed(&piece) || pinned.contains(&piece);
                let cause = members[&piece].clone();
                if let Some(resource) = self
                    .container(&piece)
                    .filter(|_| holds || !self.is_after_nack)
                {
                    divided.entry(resource).or_insert_with(|| cause.clone());
                }
                for dependent in holds.then(|| self.dependents(&piece)).into_iter().flatten() {
                    if let Entry::Vacant(entry) = members.entry(dependent) {
                        ahead.push(entry.key().clone());
                        entry.insert(cause.clone());
                    }
                }
            }
            for (resource, cause) in &divided {
                if members.contains_key(resource) {
                    continue;
                }
                let age =
                    |piece: &Piece| match (members.contains_key(piece), self.is_changed(piece)) {
                        (false, _) => Age::New,
                        (true, false) if !self.is_after_nack && !pinned.contains(piece) => {
                            Age::Both
                        }
                        (true, _) => Age::Old,
                    };
                let whole = || BTreeMap::from([(resource.clone(), None)]);
                for (piece, rival) in self.conflicts(resource, &age).unwrap_or_else(whole) {
                    let cause = rival.map_or(cause, |rival| &members[&rival]).clone();
                    members.entry(piece.clone()).or_insert(cause);
                    pinned.extend((!self.is_after_nack).then(|| piece.clone()));
                    ahead.push(piece);
                }
            }
        }
        members
    }

    /// The pieces that must wait because of one changed piece, except for the members that exchange requests with it.
    fn dependents(&self, piece: &Piece) -> Vec<Piece> {
        let (url, is_kept) = (&piece.type_url, self.is_in_old(piece));
        if let Some(resource) = self.container(piece) {
            return self.dependents_of_member(piece, resource, is_kept);
        }
        let mut found = if is_kept {
            Vec::new()
        } else {
            self.needing(piece)
        };
        if !decides(url) {
            if *url == CLUSTER && !self.is_after_nack && self.entry(NEW, piece).is_some() {
                let needs = self.needs(OLD, piece).into_iter();
                found.extend(needs.filter(|it| it.type_url == ENDPOINT && self.is_in_old(it)));
            }
            return found;
        }
        found.extend(self.deciding_below(OLD, piece));
        if *url == LISTENER {
            for partner in self.partners(piece) {
                // The partner keeps connections that the new version takes from it.
                if !self.is_after_nack {
                    found.extend(self.deciding_below(OLD, &partner));
                }
                found.push(partner);
            }
        } else if *url == ROUTE {
            let hosts = self.selected(NEW, &VIRTUAL_HOST, &format!("{}/", piece.name));
            found.extend(hosts.into_iter().map(Piece::of));
        }
        let meets_requests = match self.is_after_nack {
            // In a first configuration, no request can pass an old piece.
            true => self.sides[OLD]
                .set(&LISTENER)
                .is_some_and(|it| !it.is_empty()),
            // Scopes exchange requests by their keys.
            false => is_kept || (*url == SCOPED_ROUTE && !self.sides[OLD].is_empty()),
        };
        if meets_requests {
            found.extend(self.held_above(piece));
        }
        found
    }

    fn dependents_of_member(&self, member: &Piece, resource: Piece, is_kept: bool) -> Vec<Piece> {
        if self.is_after_nack {
            let joins_new_fields = is_kept && self.is_rest_changed(&resource);
            return Vec::from_iter(joins_new_fields.then_some(resource));
        }
        // A discovered virtual host gets no stand-in, so its requests stay with the old members.
        if is_kept || (member.member.is_none() && self.is_in_old(&resource)) {
            let mut found = self.held_above(member);
            found.extend(self.deciding_below(OLD, member));
            return found;
        }
        if resource.type_url == LISTENER {
            let mut partners = self.partners(&resource).into_iter();
            let takes_over = partners.any(|it| it != resource && self.is_in_old(&it));
            return Vec::from_iter(takes_over.then_some(resource));
        }
        // A piece that moves to this route configuration can have the names of the member in its old one.
        let above = self.above(&resource).into_iter();
        let above = above
            .filter(|(stop, is_caller)| !is_caller && self.is_changed(stop.piece()))
            .map(|(stop, _)| stop);
        let moves = |stop: &Stop| {
            let routes = |side| {
                let mut below = self.below(side, stop, Depth::Listener);
                below.retain(|it| it.type_url == ROUTE && self.entry(side, it).is_some());
                below
            };
            let before = routes(OLD);
            !before.contains(&resource) && !before.is_subset(&routes(NEW))
        };
        above
            .filter(moves)
            .map(|stop| stop.piece().clone())
            .collect()
    }

    /// The pieces that a request passes before a kept one, and beside it.
    fn held_above(&self, piece: &Piece) -> Vec<Piece> {
        let is_beside_routes = [EXTENSION_CONFIG, SCOPED_ROUTE, FILTER_CHAIN]
            .contains(&piece.type_url)
            || (self.is_after_nack && piece.type_url != ROUTE);
        let mut found = Vec::new();
        for (stop, is_caller) in self.above(piece) {
            let user = stop.piece();
            let holds_all = is_beside_routes && !is_caller;
            // The rest of a resource is above all its members, but only some of them may lead to the piece.
            let uses_piece = || self.below(NEW, &stop, Depth::Listener).contains(piece);
            if holds_all && (matches!(stop, Stop::Piece(_)) || uses_piece()) {
                found.extend(self.deciding_below(NEW, user));
                found.push(user.clone());
            } else {
                found.extend(self.filters_of(&stop));
                if matches!(stop, Stop::Piece(_)) || self.is_rest_changed(user) {
                    found.push(user.clone());
                }
            }
            // The connections of a listener that leaves would reach the kept piece.
            if user.type_url == LISTENER && user.member.is_none() && !self.is_after_nack {
                let partners = self.partners(user).into_iter();
                found.extend(partners.filter(|it| it != user && self.is_in_old(it)));
            }
        }
        found
    }

    fn deciding_below(&self, side: usize, piece: &Piece) -> impl Iterator<Item = Piece> + use<> {
        let depth = match self.is_after_nack {
            true => Depth::Listener,
            false => Depth::Backends,
        };
        let below = self.below(side, &Stop::Piece(piece.clone()), depth);
        below.into_iter().filter(|it| decides(&it.type_url))
    }

    /// The pieces of the new version that fail without a resource. In a first configuration, a referrer with one broken
    /// reference is more useful than none.
    fn needing(&self, missing: &Piece) -> Vec<Piece> {
        let mut found = Vec::new();
        self.for_each_referrer(missing, |target, referrer, reference| {
            let url = referrer.type_url();
            let counts = match self.is_after_nack {
                true => {
                    (decides(url) || *url == CLUSTER)
                        && reference.strength() == Strength::Hard
                        && self.sides[OLD]
                            .set(url)
                            .is_some_and(|it| it.entries_len() > 0)
                }
                false => !(is_backend(&missing.type_url) && self.sides[OLD].is_empty()),
            };
            if !counts || names_many(&target.name) {
                return;
            }
            let stops = self.stops_to(referrer, target);
            let users: BTreeSet<_> = stops.iter().map(Stop::piece).collect();
            // Without its extension configuration, a filter would run with its default.
            let is_broken = |user: &&Piece| {
                self.is_after_nack
                    || decides(&missing.type_url)
                    || self.new_needs(user).contains(target)
            };
            found.extend(users.into_iter().filter(is_broken).cloned());
        });
        found
    }

    /// The route configuration or the listener of a member, including a discovered virtual host.
    pub(super) fn container(&self, piece: &Piece) -> Option<Piece> {
        if piece.member.is_some() {
            return Some(piece.resource());
        }
        let ends = piece.name.rmatch_indices('/');
        let ends = ends.filter(|_| piece.type_url == VIRTUAL_HOST);
        let mut routes = ends.map(|(at, _)| Piece::whole(&ROUTE, &piece.name[..at]));
        routes.find(|it| {
            [OLD, NEW]
                .iter()
                .any(|side| self.resource(*side, it).is_some())
        })
    }
}
