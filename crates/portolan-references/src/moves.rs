//! Finds the requests that a change of a resource moves from one cluster to another.
//!
//! Say the route for `/search` changes from `search` to 95 % `search` and 5 % `canary`. That is a [`Shift`] from `search` to `canary`.
//! A route for `/beta` that the same change adds is no shift, because the old virtual host has no route with its match. It counts as
//! another change, like a new timeout or filter.
//!
//! The comparison follows the table of [`schema`] through both versions, and skips the parts with equal bytes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use portolan_core::internal::protobuf::{self, Value};
use portolan_core::well_known::CLUSTER;
use portolan_core::{Name, References, Resource};

use crate::schema::{self, CHAIN_NAME, CLUSTER_WEIGHTS, Field, Holds, Message, WEIGHT};
use crate::wire::{self, Malformed};

/// Deeper messages count as another change. Realistic configurations have about a third of this depth.
const MAX_DEPTH: usize = 64;

/// The difference between two versions of a resource.
#[doc(hidden)]
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Moves {
    /// One entry for each route, proxy or filter of both versions whose clusters get other shares of its requests.
    pub shifts: Vec<Shift>,
    /// Whether the versions differ in more than clusters and weights.
    pub has_other_change: bool,
}

/// The change of the clusters and weights of one route, proxy or filter.
#[doc(hidden)]
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Shift {
    /// The clusters whose share rises.
    pub gaining: Vec<Name>,
    /// The clusters whose share falls.
    pub losing: Vec<Name>,
}

impl Moves {
    /// Compares two versions of a resource.
    #[must_use]
    pub fn between(old: &Resource, new: &Resource, references: &dyn References) -> Self {
        let mut moves = Self::default();
        if let Some(message) = schema::of_type(new.type_url())
            && moves.compare(message, &old.body(), &new.body(), 0).is_ok()
        {
            return moves;
        }
        // Without the structure of the resource, each new cluster may take requests from each old one.
        let before = needed_clusters(old, references);
        let after = needed_clusters(new, references);
        let shift = Shift {
            gaining: after.difference(&before).cloned().collect(),
            losing: before.into_iter().collect(),
        };
        Self {
            shifts: vec![shift],
            has_other_change: true,
        }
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
        let old = Parts::of(message, old)?;
        let new = Parts::of(message, new)?;
        if old.rest != new.rest || old.shares.is_empty() != new.shares.is_empty() {
            self.has_other_change = true;
        }
        let shift = Shift {
            gaining: new.shares.larger_than(&old.shares),
            losing: old.shares.larger_than(&new.shares),
        };
        if !shift.gaining.is_empty() {
            self.shifts.push(shift);
        }
        for (position, field) in message.fields.iter().enumerate() {
            self.compare_lists(field, &old.nested[position], &new.nested[position], depth)?;
        }
        Ok(())
    }

    /// Compares each value of a field with the old one that has the same [key](key_of).
    fn compare_lists(
        &mut self,
        field: &'static Field,
        mut old: &[&[u8]],
        mut new: &[&[u8]],
        depth: usize,
    ) -> Result<(), Malformed> {
        // Most virtual hosts and routes are unchanged, and need no key.
        while !old.is_empty() && old.first() == new.first() {
            old = &old[1..];
            new = &new[1..];
        }
        while !old.is_empty() && old.last() == new.last() {
            old = &old[..old.len() - 1];
            new = &new[..new.len() - 1];
        }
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
            self.compare_values(&field.holds, old[old_position], value, depth + 1)?;
        }
        Ok(())
    }

    fn compare_values(
        &mut self,
        holds: &'static Holds,
        old: &[u8],
        new: &[u8],
        depth: usize,
    ) -> Result<(), Malformed> {
        if old == new {
            return Ok(());
        }
        match holds {
            Holds::Message(message) => return self.compare(message, old, new, depth),
            Holds::Entry(held) => {
                return self.compare_values(held, value_of(old)?, value_of(new)?, depth);
            }
            Holds::Any => {
                let url = wire::get_text(new, 1)?;
                let name = url.rsplit_once('/').map_or("", |(_, name)| name);
                if url == wire::get_text(old, 1)?
                    && let Some(message) = schema::in_any(name)
                {
                    return self.compare(message, value_of(old)?, value_of(new)?, depth);
                }
            }
            Holds::Name(..) | Holds::SelectedSecret => {}
        }
        self.has_other_change = true;
        Ok(())
    }
}

/// The fields of one message.
struct Parts<'a> {
    /// The clusters that the message names itself, or in its `weighted_clusters`.
    shares: Shares<'a>,
    /// The other values of each field in the schema.
    nested: Vec<Vec<&'a [u8]>>,
    /// The encoded fields that the schema does not have.
    rest: Vec<&'a [u8]>,
}

impl<'a> Parts<'a> {
    fn of(message: &'static Message, body: &'a [u8]) -> Result<Self, Malformed> {
        let mut parts = Self {
            shares: Shares::default(),
            nested: vec![Vec::new(); message.fields.len()],
            rest: Vec::new(),
        };
        for field in protobuf::fields(body).encoded() {
            let (number, value, encoded) = field?;
            let position = message
                .fields
                .iter()
                .position(|known| known.number == number);
            let (Some(position), Value::Bytes(value)) = (position, value) else {
                parts.rest.push(encoded);
                continue;
            };
            match &message.fields[position].holds {
                Holds::Name(target, _) if *target == CLUSTER => {
                    parts.shares.add(wire::text(value)?, Vec::new(), 1);
                }
                Holds::Message(inner) if inner.name.ends_with(".WeightedCluster") => {
                    parts.shares.add_weighted(value)?;
                }
                _ => parts.nested[position].push(value),
            }
        }
        Ok(parts)
    }
}

/// The weight of each destination of a route. A destination is a cluster with the other fields of its entry, which can select a
/// subset or add a header.
#[derive(Default)]
struct Shares<'a> {
    weights: BTreeMap<(&'a str, Vec<u8>), u64>,
    total: u64,
}

impl<'a> Shares<'a> {
    fn is_empty(&self) -> bool {
        self.total == 0
    }

    fn add(&mut self, cluster: &'a str, other_fields: Vec<u8>, weight: u32) {
        *self.weights.entry((cluster, other_fields)).or_default() += u64::from(weight);
        self.total += u64::from(weight);
    }

    fn add_weighted(&mut self, weighted_clusters: &'a [u8]) -> Result<(), Malformed> {
        for entry in wire::at(weighted_clusters, &[CLUSTER_WEIGHTS.1])? {
            let mut other_fields = Vec::new();
            for field in protobuf::fields(entry).encoded() {
                let (number, _, encoded) = field?;
                if number != schema::WEIGHTED_NAME.1 && number != WEIGHT.1 {
                    other_fields.extend_from_slice(encoded);
                }
            }
            let cluster = wire::get_text(entry, schema::WEIGHTED_NAME.1)?;
            self.add(cluster, other_fields, weight_of(entry)?);
        }
        Ok(())
    }

    /// The clusters that get a larger part of the requests than in `other`.
    fn larger_than(&self, other: &Self) -> Vec<Name> {
        let mut larger = Vec::new();
        for (destination, &weight) in &self.weights {
            let other_weight = other.weights.get(destination).copied().unwrap_or(0);
            let scaled = u128::from(weight) * u128::from(other.total);
            let other_scaled = u128::from(other_weight) * u128::from(self.total);
            if scaled > other_scaled {
                larger.push(Name::from(destination.0));
            }
        }
        larger
    }
}

/// The weight in an entry of `weighted_clusters`: a wrapper in a route, and a number in a TCP proxy. Envoy rejects an entry without one.
pub(super) fn weight_of(entry: &[u8]) -> Result<u32, Malformed> {
    let weight = match wire::get_bytes(entry, WEIGHT.1)? {
        Some(wrapper) => wire::get_varint(wrapper, 1)?.unwrap_or(0),
        None => wire::get_varint(entry, WEIGHT.1)?.unwrap_or(1),
    };
    Ok(weight as u32)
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
