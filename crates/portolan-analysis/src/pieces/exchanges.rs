//! Finds the members of a resource that take requests from each other when their match keys change.
//!
//! Say a change moves the domain `a.example` from the virtual host `x` to the host `y`, and `y` must wait. The mixture of the
//! new `x` and the old `y` has no host for `a.example`, although both versions have one. `conflicts` tries one name for each
//! set of match keys, finds this one, and returns `x`. With the old `x`, each name selects the same host as in the old version.
//!
//! The members are the virtual hosts of a route configuration, or the filter chains of a listener. A *mixture* has the old version of each
//! waiting member and the new version of the others. A *placeholder* rejects the requests for the new names of a waiting member.
//! In doubt, more waits: a surplus conflict delays a member, but a missed one gives requests to a member that neither version selects.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{LISTENER, ROUTE};

use super::match_keys::{
    Bucket, DEFAULT_DETAIL, Destination, MatchKey, MatchKeys, MovedDestinations, default_match_key,
    owners_of_moved_destinations, requests,
};
use super::{NEW, OLD, Piece, Pieces, STAND_IN};
use crate::references::schema::{CHAIN_MATCHER, UDP_LISTENER};

/// The version that the requests of a member meet in a mixture, in the member itself and on the rest of their path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Age {
    Old,
    New,
    /// The member is unchanged, and only some of its requests meet a kept piece.
    Both,
}

/// The match keys of one resource while some of its members wait.
struct Mixture<'a> {
    mixed: &'a MatchKeys,
    placeholder: &'a Piece,
    age: &'a dyn Fn(&Piece) -> Age,
}

/// The members that one request can select in both versions and in their mixture.
struct Outcome<'a> {
    destination: &'a Destination,
    sides: [Bucket; 2],
    mixed: Bucket,
    /// The name that matched in the old version.
    old_name: Option<&'a [u8]>,
    /// For each version, whether the same destinations compete for the request as in the mixture.
    is_comparable: [bool; 2],
}

impl Pieces<'_> {
    /// The members of a resource that share a domain or a match with another member, except the one that had it before. Each comes
    /// with one such domain or server name in lower case, unless it is a filter chain without server names.
    #[must_use]
    pub fn usurpers(&self, resource: &Piece) -> Vec<(Piece, Option<String>)> {
        if self.has_rest_field(resource, CHAIN_MATCHER.1) {
            // A matcher selects chains by their names, so their match keys do not count.
            return Vec::new();
        }
        let [before, after] = [OLD, NEW].map(|side| self.match_keys(side, resource).combinations());
        let mut usurpers = BTreeMap::new();
        for (match_key, owners) in after.iter() {
            if owners.len() < 2 {
                continue;
            }
            let former_owners = before.owners(&match_key);
            let has_name =
                resource.type_url != LISTENER || !matches!(&match_key.name[..], b"" | b"*");
            for owner in owners {
                let had_claim = former_owners.is_some_and(|former| former.contains(owner));
                if had_claim || usurpers.contains_key(owner) {
                    continue;
                }
                let name = has_name.then(|| String::from_utf8_lossy(&match_key.name).into_owned());
                usurpers.insert(owner.clone(), name);
            }
        }
        Vec::from_iter(usurpers)
    }

    /// Further members of a resource that must wait, so that each request meets the member of the old or of the new version.
    /// Each comes with a waiting member that is involved. `None` if the resource cannot be divided.
    ///
    /// A `stale` wildcard host holds no host whose requests fall to it, because [`Pieces::with_closed`] rejects these requests.
    pub(super) fn conflicts(
        &self,
        resource: &Piece,
        age: &dyn Fn(&Piece) -> Age,
        stale: &BTreeSet<Piece>,
    ) -> Option<BTreeMap<Piece, Option<Piece>>> {
        // This spares a move the cost of indexing the domains of all hosts, for each publication during its wait.
        if resource.type_url == ROUTE && self.keeps_domains(resource) {
            return Some(BTreeMap::new());
        }
        let waits = |piece: &Piece| age(piece) == Age::Old;
        let sides = [OLD, NEW].map(|side| self.match_keys(side, resource));
        let mut conflicts = BTreeMap::new();
        if sides[OLD] == sides[NEW] {
            return Some(conflicts);
        }
        let (mut mixed, closed) = self.mixed_claims(&sides, &waits)?;
        // A matcher selects chains by their names, QUIC has no chain without filters, and a listener needs a chain.
        let is_special = |field| self.has_rest_field(resource, field);
        let is_empty = resource.type_url == LISTENER && mixed.is_empty();
        if is_special(CHAIN_MATCHER.1) || is_special(UDP_LISTENER.1) || is_empty {
            return None;
        }
        let placeholder = resource.with_member(STAND_IN);
        for (match_key, _) in closed.iter() {
            mixed.add(&match_key, &placeholder);
        }
        let mixture = Mixture {
            mixed: &mixed,
            placeholder: &placeholder,
            age,
        };
        let moved = sides
            .each_ref()
            .map(|side| MovedDestinations::between(side, &mixed));
        let moved_owners = LazyCell::new(|| Vec::from_iter(owners_of_moved_destinations(&sides)));
        for (destination, requests) in requests(&sides)? {
            let is_comparable = moved
                .each_ref()
                .map(|moved| !moved.has_rival_of(destination));
            for request in requests {
                let old = sides[OLD].select(destination, &request);
                let outcome = Outcome {
                    destination,
                    sides: [old.bucket, sides[NEW].select(destination, &request).bucket],
                    mixed: mixed.select(destination, &request).bucket,
                    old_name: old.name,
                    is_comparable,
                };
                let mut owners = outcome.mixed.values().flatten();
                let falls_to_stale_host = resource.type_url == ROUTE
                    && outcome.mixed == outcome.sides[NEW]
                    && owners.all(|owner| stale.contains(owner));
                if falls_to_stale_host || self.is_allowed(&mixture, &outcome) {
                    continue;
                }
                let mut involved = Vec::new();
                for bucket in outcome.sides.iter().chain([&outcome.mixed]) {
                    involved.extend(bucket.values().flatten().cloned());
                }
                if is_comparable != [true; 2] {
                    // A member with another destination may take the request first.
                    involved.extend(moved_owners.iter().cloned());
                }
                let rival = involved
                    .iter()
                    .find(|member| age(member) != Age::New)
                    .cloned();
                for member in involved {
                    conflicts.insert(member, rival.clone());
                }
            }
        }
        // The caller needs only the further members, and the placeholder is no member of either version.
        conflicts.retain(|piece, _| *piece != placeholder && !waits(piece));
        Some(conflicts)
    }

    /// Whether the mixture treats a request as one of the versions does, or rejects it by a placeholder.
    fn is_allowed(&self, mixture: &Mixture<'_>, outcome: &Outcome<'_>) -> bool {
        if outcome.mixed.is_empty() {
            // The request may only fail if it fails in one of the versions too.
            return outcome.sides.iter().any(Bucket::is_empty);
        }
        // These are the same for all details, of which thousands of chains with one name can each have their own.
        let may_close = LazyCell::new(|| mixture.may_close(outcome));
        // The other matchers are not evaluated. They choose alike if they have the same alternatives.
        let has_same_choice = [OLD, NEW].map(|side| {
            outcome.is_comparable[side] && outcome.sides[side].keys().eq(outcome.mixed.keys())
        });
        // An unchanged member belongs to both versions if both give it the request, or if its path does not count.
        let accepts_unchanged = !self.rules.members_hold_their_path
            || (outcome.sides[OLD] == outcome.sides[NEW] && outcome.is_comparable == [true; 2]);
        outcome.mixed.iter().all(|(detail, owners)| {
            // Whether a request that matches `detail` meets the same members in the mixture as in one version.
            let is_like_version = |side: usize, expected: Age| {
                let has_age = |owner: &Piece| {
                    (mixture.age)(owner) == expected
                        || (accepts_unchanged && !self.is_changed(owner))
                };
                has_same_choice[side]
                    && owners.is_subset(&outcome.sides[side][detail])
                    && owners.iter().all(has_age)
            };
            let is_closed = owners.contains(mixture.placeholder) && *may_close;
            is_closed || is_like_version(OLD, Age::Old) || is_like_version(NEW, Age::New)
        })
    }

    /// The match keys of a resource that need a placeholder, because another member would get their requests.
    pub(super) fn to_close(
        &self,
        resource: &Piece,
        waits: &dyn Fn(&Piece) -> bool,
    ) -> Vec<MatchKey> {
        let sides = [OLD, NEW].map(|side| self.match_keys(side, resource));
        let Some((mixed, closed)) = self.mixed_claims(&sides, waits) else {
            return Vec::new();
        };
        let has_wildcard = mixed
            .iter()
            .any(|(match_key, _)| match_key.name.contains(&b'*'));
        let mut needed = closed.with_combinations();
        needed.retain(|(match_key, _)| {
            let may_reach_other_destination = mixed.has_other_destination(&match_key.destination);
            // `select` reads a wildcard as a plain name, so it misses the wildcards that overlap with this one.
            let may_reach_wildcard = has_wildcard && match_key.name.contains(&b'*');
            may_reach_other_destination
                || may_reach_wildcard
                || !mixed
                    .select(&match_key.destination, &match_key.name)
                    .bucket
                    .is_empty()
        });
        without_collisions(needed, &mixed)
    }

    /// The members of a resource that take requests from each other, or `None` if there are too many wildcards to find out.
    pub(super) fn exchanging(&self, resource: &Piece) -> Option<BTreeSet<Piece>> {
        // Placeholders take requests too.
        let sides = [OLD, NEW].map(|side| self.claims_if(side, resource, |_| true));
        let mut found = BTreeSet::new();
        if sides[OLD] == sides[NEW] {
            return Some(found);
        }
        let moved = MovedDestinations::between(&sides[OLD], &sides[NEW]);
        for (destination, requests) in requests(&sides)? {
            let is_moved = moved.has_rival_of(destination);
            for request in requests {
                let [old, new] = sides
                    .each_ref()
                    .map(|side| side.select(destination, &request).bucket);
                if is_moved || old != new {
                    found.extend(old.into_values().chain(new.into_values()).flatten());
                }
            }
        }
        Some(found)
    }

    /// The match keys of the mixture, and the new match keys that only waiting members have and that a placeholder can close.
    ///
    /// `None` if a placeholder would [collide with a kept chain](collides_with_kept).
    fn mixed_claims(
        &self,
        sides: &[MatchKeys; 2],
        waits: &dyn Fn(&Piece) -> bool,
    ) -> Option<(MatchKeys, MatchKeys)> {
        let mut mixed = MatchKeys::default();
        for side in [OLD, NEW] {
            for (match_key, owners) in sides[side].iter() {
                for owner in owners {
                    let source = if waits(owner) { OLD } else { NEW };
                    if side == source {
                        mixed.add(&match_key, owner);
                    }
                }
            }
        }
        let mut closed = MatchKeys::default();
        if !self.rules.adds_placeholders {
            return Some((mixed, closed));
        }
        for (mut match_key, owners) in sides[NEW].iter() {
            let has_other_owner =
                sides[OLD].owners(&match_key).is_some() || mixed.owners(&match_key).is_some();
            if has_other_owner {
                continue;
            }
            // Envoy would NACK a discovered virtual host that arrives before its placeholder has left (`RouteMatcher::RouteMatcher`
            // rejects a duplicate domain).
            let can_close = owners
                .iter()
                .all(|owner| owner.member.is_some() && match_key.is_valid_in(owner));
            if !can_close {
                continue;
            }
            // A placeholder that alone has its destination or name must close all of it. Envoy would give the rest to the default chain
            // (`FilterChainManagerImpl::findFilterChain`).
            if match_key.name != b"*"
                && mixed
                    .bucket(&match_key.destination, &match_key.name)
                    .is_none()
            {
                match_key.detail.clear();
            }
            let shares_destination = match_key.destination == Destination::default()
                || mixed.has_destination(&match_key.destination);
            let covers_destination = match_key.name == b"*" && match_key.detail.is_empty();
            if shares_destination || covers_destination {
                for owner in owners {
                    closed.add(&match_key, owner);
                }
            }
        }
        if collides_with_kept(&closed, &mixed, waits) {
            return None;
        }
        Some((mixed, closed))
    }
}

/// Whether a placeholder would share a combination with the old version of a waiting chain, as when that chain extends a list.
///
/// A placeholder for only the other combinations could take clients from a wider entry of that version. Without a placeholder, they
/// could reach another chain.
fn collides_with_kept(
    closed: &MatchKeys,
    mixed: &MatchKeys,
    waits: &dyn Fn(&Piece) -> bool,
) -> bool {
    if closed.is_empty() {
        return false;
    }
    let taken = mixed.combinations();
    let is_kept = |match_key: &MatchKey| taken.owners(match_key).into_iter().flatten().any(waits);
    closed
        .combinations()
        .iter()
        .any(|(match_key, _)| is_kept(&match_key))
}

/// The match keys for placeholders, given with their combinations. If a newcomer's list overlaps with that of another chain, its
/// placeholders get only the free combinations.
fn without_collisions(needed: Vec<(MatchKey, Vec<MatchKey>)>, mixed: &MatchKeys) -> Vec<MatchKey> {
    if needed.is_empty() {
        return Vec::new();
    }
    let mut taken =
        BTreeSet::from_iter(mixed.combinations().iter().map(|(match_key, _)| match_key));
    let mut match_keys = Vec::new();
    for (match_key, mut combinations) in needed {
        let count = combinations.len();
        combinations.retain(|combination| taken.insert(combination.clone()));
        if combinations.len() == count {
            match_keys.push(match_key);
        } else {
            match_keys.append(&mut combinations);
        }
    }
    match_keys
}

impl Mixture<'_> {
    /// Whether a placeholder may reject a request. It must not close the names of a member that the change removes.
    fn may_close(&self, outcome: &Outcome<'_>) -> bool {
        outcome.sides[OLD]
            .keys()
            .all(|old_detail| match outcome.old_name {
                Some(name) if old_detail != DEFAULT_DETAIL => {
                    let bucket = self.mixed.bucket(outcome.destination, name);
                    bucket.is_some_and(|bucket| bucket.contains_key(old_detail))
                }
                _ => self.mixed.owners(&default_match_key()).is_some(),
            })
    }
}
