//! Reads how a route or proxy divides its requests among clusters.

use std::collections::BTreeMap;

use portolan_core::internal::field_numbers::any;
use portolan_core::internal::protobuf;
use portolan_core::{Name, Reference, Strength};

use crate::references::schema::routing::WEIGHT_OVERRIDES;
use crate::references::schema::shifts::WEIGHT_DETAILS;
use crate::references::schema::{self, CLUSTER_WEIGHTS, Message, WEIGHT};
use crate::wire::{self, Malformed};

/// Holds the attempt among the other fields of a destination. An entry of `weighted_clusters` has no field with this number.
const ATTEMPT: u32 = 1000;

/// The weight of each destination of a route. A destination is a cluster with the other fields of its entry, which can select a
/// subset or add a header.
#[derive(Default)]
pub(crate) struct Shares<'a> {
    weights: BTreeMap<(&'a str, Vec<u8>), u64>,
    total: u64,
}

impl<'a> Shares<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.total == 0
    }

    pub(crate) fn add(&mut self, cluster: &'a str, other_fields: Vec<u8>, weight: u32) {
        *self.weights.entry((cluster, other_fields)).or_default() += u64::from(weight);
        self.total += u64::from(weight);
    }

    pub(crate) fn add_weighted(&mut self, weighted_clusters: &'a [u8]) -> Result<(), Malformed> {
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

    /// Adds the clusters of a `PriorityGroupClusterSpecifier`, and returns its other encoded fields. A cluster that serves another
    /// attempt of a request is another destination.
    pub(crate) fn add_priority_groups(
        &mut self,
        specifier: &'a [u8],
    ) -> Result<Vec<&'a [u8]>, Malformed> {
        for (retries, group) in wire::at(specifier, &[schema::GROUPS.1])?
            .into_iter()
            .enumerate()
        {
            let mut attempt = Vec::new();
            if retries > 0 {
                wire::put_bytes(ATTEMPT, &retries.to_le_bytes(), &mut attempt);
            }
            for member in wire::at(group, &[schema::GROUP_MEMBERS.1])? {
                let cluster = wire::get_text(member, schema::WEIGHTED_NAME.1)?;
                self.add(cluster, attempt.clone(), weight_of(member)?);
            }
        }
        let mut other_fields = Vec::new();
        for field in protobuf::fields(specifier).encoded() {
            let (number, _, encoded) = field?;
            if number != schema::GROUPS.1 {
                other_fields.push(encoded);
            }
        }
        Ok(other_fields)
    }

    /// The same shares, with one destination for the entries that differ only in their headers and host rewrites.
    pub(crate) fn without_details(&self) -> Result<Self, Malformed> {
        let details = WEIGHT_DETAILS.map(|field| field.1);
        let mut weights = BTreeMap::new();
        for ((cluster, other_fields), weight) in &self.weights {
            let (rest, _) = wire::take(other_fields, &details).ok_or(Malformed)?;
            *weights.entry((*cluster, rest)).or_default() += weight;
        }
        Ok(Self {
            weights,
            total: self.total,
        })
    }

    /// The filter overrides of each destination.
    pub(crate) fn overrides(&self) -> Result<Vec<Vec<&[u8]>>, Malformed> {
        let entries = self.weights.keys();
        entries
            .map(|(_, fields)| wire::at(fields, &[WEIGHT_OVERRIDES.1]))
            .collect()
    }

    /// The clusters that get a larger part of the requests than in `other`.
    pub(crate) fn larger_than(&self, other: &Self) -> Vec<Name> {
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

/// Whether this field of a message lets a route choose a cluster at run time that the route does not name.
pub(crate) fn chooses_cluster(message: &'static Message, number: u32, value: &[u8]) -> bool {
    if !std::ptr::eq(message, &schema::ROUTE_ACTION) {
        return std::ptr::eq(message, &schema::CLUSTER_WEIGHT) && number == schema::WEIGHT_HEADER.1;
    }
    if number == schema::INLINE_PLUGIN.1
        && let Ok(Some(specifier)) = priority_groups_of(value)
    {
        return wire::get_text(specifier, schema::GROUP_OVERRIDES.1) != Ok("");
    }
    schema::CHOSEN_CLUSTERS
        .iter()
        .any(|field| field.1 == number)
}

/// The `PriorityGroupClusterSpecifier` in a `ClusterSpecifierPlugin`. `None` for another plug-in.
pub(crate) fn priority_groups_of(plugin: &[u8]) -> Result<Option<&[u8]>, Malformed> {
    let [config] = wire::at(plugin, &schema::PLUGIN_CONFIG.map(|field| field.1))?[..] else {
        return Ok(None);
    };
    let message = wire::get_text(config, any::TYPE_URL)?.rsplit('/').next();
    if message != Some(schema::PRIORITY_GROUPS.name) {
        return Ok(None);
    }
    wire::get_bytes(config, any::VALUE)
}

/// The weight in an entry of `weighted_clusters`: a wrapper in a route, and a number in a TCP proxy. Envoy rejects an entry without one
/// (the constructor of `WeightedClustersConfigEntry`).
pub(crate) fn weight_of(entry: &[u8]) -> Result<u32, Malformed> {
    let weight = match wire::get_bytes(entry, WEIGHT.1)? {
        Some(wrapper) => wire::get_varint(wrapper, 1)?.unwrap_or(0),
        None => wire::get_varint(entry, WEIGHT.1)?.unwrap_or(1),
    };
    Ok(weight as u32)
}

/// Whether a reference names a cluster that answers no request, because it has the weight 0 or is a mirror. A soft reference can be
/// the destination of a plug-in.
#[must_use]
pub fn is_idle(reference: &Reference) -> bool {
    reference.strength() == Strength::Hard && !reference.gets_requests()
}
