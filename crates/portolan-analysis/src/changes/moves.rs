//! Finds the requests that a change of a resource moves from one cluster to another.
//!
//! Say the route for `/search` changes from `search` to 95 % `search` and 5 % `canary`. That is a [`Shift`] from `search` to `canary`.
//! A route for `/beta` that the same change adds is no shift, because the old virtual host has no route with its match. It counts as
//! another change, like a new filter. A new timeout is a *detail* of the shift if it belongs to `/search`, and otherwise another change.
//!
//! The comparison follows the table of [`schema`] through both versions, and skips the parts with equal bytes.
//!
//! In doubt, set `has_other_change`. The engine then delays the update only briefly, because it may block requests. Without the flag,
//! a new access rule could wait as long as a move waits for its cluster.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};

use portolan_core::internal::RouteFields;
use portolan_core::internal::protobuf::{self, Value};
use portolan_core::well_known::{CLUSTER, ROUTE};
use portolan_core::{Diff, Name, References, Resource};

use crate::references::schema::routing::ROUTE_MATCH;
use crate::references::schema::{
    self, CHAIN_NAME, Field, Holds, Message, NAMED_CLUSTERS, ROUTE_ACTION_FIELD,
};
use crate::references::shares::{Shares, priority_groups_of};
use crate::wire::{self, Malformed};

/// Deeper messages count as another change. Realistic configurations have about a third of this depth.
const MAX_DEPTH: usize = 64;

/// A name that no real cluster has.
const NO_CLUSTER: &[u8] = b"\0";

/// The difference between two versions of a resource.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Moves {
    /// One entry for each route, proxy or filter of both versions whose clusters get other shares of its requests.
    pub shifts: Vec<Shift>,
    /// Whether the versions differ in more than clusters, weights and the details of shifts.
    pub has_other_change: bool,
}

/// The change of the clusters and weights of one route, proxy or filter.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Shift {
    /// The clusters whose share rises.
    pub gaining: Vec<Name>,
    /// The clusters whose share falls.
    pub losing: Vec<Name>,
    /// Whether a route or proxy shifts requests to another cluster. The service of a filter is none, and neither is another subset.
    pub is_move: bool,
}

impl Shift {
    /// Returns `None` if no share rises.
    fn between(message: &Message, old: &Shares<'_>, new: &Shares<'_>) -> Option<Self> {
        let gaining = new.larger_than(old);
        if gaining.is_empty() {
            return None;
        }
        let losing = old.larger_than(new);
        let has_other_cluster =
            !BTreeSet::from_iter(&gaining).is_subset(&BTreeSet::from_iter(&losing));
        Some(Self {
            is_move: message.forwards() && has_other_cluster,
            gaining,
            losing,
        })
    }
}

impl Moves {
    /// Compares two versions of a resource.
    #[must_use]
    pub fn between(old: &Resource, new: &Resource, references: &dyn References) -> Self {
        let mut moves = Self::default();
        if let Some(message) = schema::of_type(new.type_url())
            && moves.compare_resources(message, old, new).is_ok()
        {
            return moves;
        }
        // Without the structure of the resource, each new cluster may take requests from each old one.
        let before = needed_clusters(old, references);
        let after = needed_clusters(new, references);
        let shift = Shift {
            gaining: after.difference(&before).cloned().collect(),
            losing: before.into_iter().collect(),
            is_move: false,
        };
        Self {
            shifts: vec![shift],
            has_other_change: true,
        }
    }

    /// Like [`between`](Self::between), for a resource that `diff` changes. Callers with the same difference share the result.
    ///
    /// The result depends on the reader only through the facts that both resources store.
    #[must_use]
    pub fn shared(
        diff: &Diff,
        old: &Resource,
        new: &Resource,
        references: &dyn References,
    ) -> Arc<Self> {
        let compare = || Arc::new(Self::between(old, new, references));
        let upserts = diff.upserts();
        let Ok(position) = upserts.binary_search_by(|upsert| upsert.name().cmp(new.name())) else {
            return compare();
        };
        let versions = [old.identity(), new.identity()];
        let by_upsert = diff.stored((), || vec![OnceLock::new(); upserts.len()]);
        let (compared, moves) = by_upsert[position].get_or_init(|| (versions, compare()));
        if *compared != versions {
            // The old set of a reconnected client can have a pending entry, for which each stream guesses its own version.
            return compare();
        }
        Arc::clone(moves)
    }

    /// Compares two versions of an encoded route. `None` unless only clusters, weights and the details of a shift differ.
    pub(crate) fn of_pure_route(old: &[u8], new: &[u8]) -> Option<Self> {
        let mut moves = Self::default();
        moves.compare(&schema::ROUTE_ENTRY, old, new, 0).ok()?;
        (!moves.has_other_change).then_some(moves)
    }

    /// The shift of all requests to the clusters of an encoded route. `None` unless the route forwards its requests to named
    /// clusters, and has no settings for filters.
    pub(crate) fn of_forwarding_route(route: &[u8]) -> Option<Self> {
        // Such a route is a pure move from the simplest route with the same match.
        let mut action = Vec::new();
        wire::put_bytes(NAMED_CLUSTERS[0].1, NO_CLUSTER, &mut action);
        let mut simplest = Vec::new();
        wire::put_bytes(
            ROUTE_MATCH.1,
            wire::get_bytes(route, ROUTE_MATCH.1).ok()??,
            &mut simplest,
        );
        wire::put_bytes(ROUTE_ACTION_FIELD.1, &action, &mut simplest);

        let mut moves = Self::of_pure_route(&simplest, route)?;
        for shift in &mut moves.shifts {
            shift.losing.clear();
        }
        Some(moves)
    }

    fn compare_resources(
        &mut self,
        message: &'static Message,
        old: &Resource,
        new: &Resource,
    ) -> Result<(), Malformed> {
        if *new.type_url() != ROUTE {
            return self.compare(message, &old.body(), &new.body(), 0);
        }
        let [old, new] = [old, new].map(RouteFields::of);
        self.compare_parts(
            message,
            &Parts::of_routes(&old)?,
            &Parts::of_routes(&new)?,
            0,
        )
    }

    fn compare(
        &mut self,
        message: &'static Message,
        old: &[u8],
        new: &[u8],
        depth: usize,
    ) -> Result<(), Malformed> {
        if old == new {
            return Ok(());
        }
        if depth > MAX_DEPTH {
            self.has_other_change = true;
            return Ok(());
        }
        self.compare_parts(
            message,
            &Parts::of(message, old)?,
            &Parts::of(message, new)?,
            depth,
        )
    }

    fn compare_parts(
        &mut self,
        message: &'static Message,
        old: &Parts<'_>,
        new: &Parts<'_>,
        depth: usize,
    ) -> Result<(), Malformed> {
        let earlier_shifts = self.shifts.len();
        self.compare_shares(message, &old.shares, &new.shares)?;
        let mut changed_details = Vec::new();
        for (position, field) in message.fields.iter().enumerate() {
            let old = &old.nested[position];
            let new = &new.nested[position];
            if !message.is_detail(field.number) {
                self.compare_lists(field, old, new, depth)?;
            } else if old != new {
                changed_details.push((field, old, new));
            }
        }

        // The details come last, because the shift of a route is in its action.
        let has_move = self.shifts[earlier_shifts..]
            .iter()
            .any(|shift| shift.is_move);
        if !has_move {
            for (field, old, new) in changed_details {
                self.compare_lists(field, old, new, depth)?;
            }
        }
        if old.rest != new.rest || (!has_move && old.details != new.details) {
            self.has_other_change = true;
        }
        Ok(())
    }

    fn compare_shares(
        &mut self,
        message: &Message,
        old: &Shares<'_>,
        new: &Shares<'_>,
    ) -> Result<(), Malformed> {
        // A shift between entries with different filter overrides can turn an access rule on.
        let overrides = old.overrides()?.into_iter().chain(new.overrides()?);
        if old.is_empty() != new.is_empty() || BTreeSet::from_iter(overrides).len() > 1 {
            self.has_other_change = true;
        }
        // An entry that gets a header beside a move is no new destination. Without a move, the header is the change.
        let shift = Shift::between(message, &old.without_details()?, &new.without_details()?)
            .or_else(|| Shift::between(message, old, new));
        self.shifts.extend(shift);
        Ok(())
    }

    /// Compares each value of a field with the old one that has the same [key](key_of).
    fn compare_lists(
        &mut self,
        field: &'static Field,
        old: &[&[u8]],
        new: &[&[u8]],
        depth: usize,
    ) -> Result<(), Malformed> {
        // Most virtual hosts and routes are unchanged, and need no key.
        let (old, new) = without_equal_ends(old, new);
        if old.len() != new.len() {
            self.has_other_change = true;
        }

        let mut positions = BTreeMap::<_, VecDeque<usize>>::new();
        for (position, value) in old.iter().enumerate() {
            let key = key_of(field, value)?;
            positions.entry(key).or_default().push_back(position);
        }
        // The first route that matches gets a request, but the order of virtual hosts and filter chains has no meaning.
        let is_ordered = !holds(field, &schema::HOST) && !holds(field, &schema::CHAIN);
        for (new_position, value) in new.iter().enumerate() {
            let key = key_of(field, value)?;
            let Some(old_position) = positions.get_mut(&key).and_then(VecDeque::pop_front) else {
                self.has_other_change = true;
                continue;
            };
            if is_ordered && old_position != new_position {
                self.has_other_change = true;
            }
            if !self.compare_values(&field.holds, old[old_position], value, depth + 1)? {
                self.has_other_change = true;
            }
        }
        Ok(())
    }

    /// Returns `false` if the values differ, and are not messages of the same known type.
    fn compare_values(
        &mut self,
        holds: &'static Holds,
        old: &[u8],
        new: &[u8],
        depth: usize,
    ) -> Result<bool, Malformed> {
        if old == new {
            return Ok(true);
        }
        match holds {
            Holds::Message(message) => self.compare(message, old, new, depth)?,
            Holds::Entry(held) => {
                return self.compare_values(held, value_of(old)?, value_of(new)?, depth);
            }
            Holds::Any => {
                let url = wire::get_text(new, 1)?;
                let name = url.rsplit_once('/').map_or("", |(_, name)| name);
                let has_same_type = url == wire::get_text(old, 1)?;
                let Some(message) = schema::in_any(name).filter(|_| has_same_type) else {
                    return Ok(false);
                };
                self.compare(message, value_of(old)?, value_of(new)?, depth)?;
            }
            Holds::Name(..) | Holds::SelectedSecret => return Ok(false),
        }
        Ok(true)
    }
}

/// The fields of one message.
struct Parts<'a> {
    /// The clusters that the message names itself, or in its `weighted_clusters` or priority groups.
    shares: Shares<'a>,
    /// The other values of each field in the schema.
    nested: Vec<Vec<&'a [u8]>>,
    /// The encoded fields that the schema does not have, and that can be details of a shift.
    details: Vec<&'a [u8]>,
    /// The other encoded fields that the schema does not have.
    rest: Vec<&'a [u8]>,
}

impl<'a> Parts<'a> {
    fn of_routes(routes: &'a RouteFields<'_>) -> Result<Self, Malformed> {
        let message = &schema::ROUTE_CONFIGURATION;
        let mut parts = Self::of(message, routes.outer())?;
        for (field, values) in message.fields.iter().zip(&mut parts.nested) {
            if holds(field, &schema::HOST) {
                *values = routes.hosts().collect();
            }
        }
        Ok(parts)
    }

    fn of(message: &'static Message, body: &'a [u8]) -> Result<Self, Malformed> {
        let mut parts = Self {
            shares: Shares::default(),
            nested: vec![Vec::new(); message.fields.len()],
            details: Vec::new(),
            rest: Vec::new(),
        };
        for field in protobuf::fields(body).encoded() {
            let (number, value, encoded) = field?;
            let position = message
                .fields
                .iter()
                .position(|known| known.number == number);
            let (Some(position), Value::Bytes(value)) = (position, value) else {
                if message.is_detail(number) {
                    parts.details.push(encoded);
                } else {
                    parts.rest.push(encoded);
                }
                continue;
            };
            match &message.fields[position].holds {
                Holds::Name(target, _) if **target == CLUSTER => {
                    parts.shares.add(wire::text(value)?, Vec::new(), 1);
                }
                Holds::Message(inner) if inner.name.ends_with(".WeightedCluster") => {
                    parts.shares.add_weighted(value)?;
                }
                // The plug-ins of a route configuration are alternatives, so only the one in a route has shares.
                Holds::Message(inner)
                    if std::ptr::eq(*inner, &schema::CLUSTER_SPECIFIER_PLUGIN)
                        && message.forwards()
                        && let Some(specifier) = priority_groups_of(value)? =>
                {
                    let other_fields = parts.shares.add_priority_groups(specifier)?;
                    parts.rest.extend(other_fields);
                }
                _ => parts.nested[position].push(value),
            }
        }
        Ok(parts)
    }
}

/// Both lists without the values that they share at their start and at their end.
pub(crate) fn without_equal_ends<'list, 'a>(
    old: &'list [&'a [u8]],
    new: &'list [&'a [u8]],
) -> (&'list [&'a [u8]], &'list [&'a [u8]]) {
    // A shared virtual host has one address, so its bytes need no comparison.
    let is_equal = |(old, new): &(&&[u8], &&[u8])| std::ptr::eq(**old, **new) || old == new;
    let start = old.iter().zip(new).take_while(is_equal).count();
    let old = &old[start..];
    let new = &new[start..];
    let from_end = old.iter().rev().zip(new.iter().rev());
    let end = from_end.take_while(is_equal).count();
    (&old[..old.len() - end], &new[..new.len() - end])
}

/// Identifies a value among those of a repeated field. The first field is the match of a route or filter chain, the name of a virtual
/// host or filter, and the key of a map entry.
fn key_of<'a>(field: &Field, value: &'a [u8]) -> Result<&'a [u8], Malformed> {
    if !field.repeated || matches!(field.holds, Holds::Name(..) | Holds::SelectedSecret) {
        return Ok(&[]);
    }
    let first = wire::get_bytes(value, 1)?.unwrap_or_default();
    if first.is_empty() && holds(field, &schema::CHAIN) {
        // The matcher of a listener selects its chains by their names.
        return Ok(wire::get_bytes(value, CHAIN_NAME.1)?.unwrap_or_default());
    }
    Ok(first)
}

fn holds(field: &Field, message: &'static Message) -> bool {
    matches!(field.holds, Holds::Message(held) if std::ptr::eq(held, message))
}

/// The value of an `Any` or of a map entry.
fn value_of(message: &[u8]) -> Result<&[u8], Malformed> {
    Ok(wire::get_bytes(message, 2)?.unwrap_or_default())
}

fn needed_clusters(resource: &Resource, references: &dyn References) -> BTreeSet<Name> {
    let mut clusters = BTreeSet::new();
    for reference in resource.facts(references).references() {
        if *reference.target() == CLUSTER && reference.gets_requests() {
            clusters.insert(reference.name().clone());
        }
    }
    clusters
}
