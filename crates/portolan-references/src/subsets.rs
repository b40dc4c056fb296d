//! Reads the subsets into which a cluster's load balancer divides its endpoints.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::Name;
use portolan_core::internal::protobuf;

use super::schema::{CLUSTER_WEIGHTS, NAMED_CLUSTERS, ROUTE_ACTION_FIELD, WEIGHT, WEIGHTED_NAME};
use super::wire::{Malformed, at, get_bytes, get_text, get_varint};

/// The metadata namespace of the labels of subsets.
const NAMESPACE: &[u8] = b"envoy.lb";

/// `RouteAction.metadata_match`, `ClusterWeight.metadata_match` and `LbEndpoint.metadata`.
const ACTION_LABELS: u32 = 4;
const WEIGHT_LABELS: u32 = 3;
const ENDPOINT_LABELS: u32 = 3;

/// The keys and encoded values that select a subset.
type Labels<'a> = BTreeMap<&'a [u8], &'a [u8]>;

/// The endpoints of a cluster that a route selects by their labels.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subset {
    cluster: Name,
    labels: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Subset {
    /// Returns `None` without a cluster or without labels.
    fn new(cluster: &str, labels: &Labels<'_>) -> Option<Self> {
        if cluster.is_empty() || labels.is_empty() {
            return None;
        }
        let labels = labels.iter();
        Some(Self {
            cluster: cluster.into(),
            labels: labels
                .map(|(key, value)| (key.to_vec(), value.to_vec()))
                .collect(),
        })
    }

    /// The name of the cluster.
    #[must_use]
    pub fn cluster(&self) -> &Name {
        &self.cluster
    }

    /// Whether the cluster has a selector for these labels. Otherwise Envoy ignores them, or uses its fallback
    /// (`SubsetLoadBalancer::chooseHostIteration`).
    pub(super) fn exists_in(&self, cluster: &[u8]) -> Result<bool, Malformed> {
        let own = BTreeSet::from_iter(self.labels.keys().map(Vec::as_slice));
        let mut selectors = selectors(cluster)?.into_iter();
        Ok(selectors.any(|keys| BTreeSet::from_iter(keys) == own))
    }

    /// Whether an encoded `LbEndpoint` has all the labels.
    pub(super) fn contains(&self, endpoint: &[u8]) -> Result<bool, Malformed> {
        let labels = labels_in(endpoint, ENDPOINT_LABELS)?;
        let mut own = self.labels.iter();
        Ok(own.all(|(key, value)| labels.get(&key[..]) == Some(&&value[..])))
    }
}

/// Whether a changed top-level field of a resource, such as a virtual host, mentions subsets in its old version. This test rules out
/// most moves for a small part of the cost of a comparison.
pub(super) fn may_leave_subset(old: &[u8], new: &[u8]) -> bool {
    let mut new_fields = protobuf::fields(new).encoded().map_while(Result::ok);
    for (_, _, field) in protobuf::fields(old).encoded().map_while(Result::ok) {
        let is_unchanged = new_fields.next().is_some_and(|(_, _, new)| new == field);
        let mut windows = field.windows(NAMESPACE.len());
        if !is_unchanged && windows.any(|bytes| bytes == NAMESPACE) {
            return true;
        }
    }
    false
}

/// The subsets to which an encoded route sends requests.
pub(super) fn selected_by(route: &[u8]) -> Result<Vec<Subset>, Malformed> {
    let [cluster_field, weights_field] = NAMED_CLUSTERS;
    let action = get_bytes(route, ROUTE_ACTION_FIELD.1)?.unwrap_or_default();
    let common = labels_in(action, ACTION_LABELS)?;
    let mut subsets = Vec::from_iter(Subset::new(get_text(action, cluster_field.1)?, &common));
    for share in at(action, &[weights_field.1, CLUSTER_WEIGHTS.1])? {
        let weight = get_bytes(share, WEIGHT.1)?.unwrap_or_default();
        if get_varint(weight, 1)?.unwrap_or(0) > 0 {
            // The labels of an entry override those of the route.
            let mut labels = common.clone();
            labels.extend(labels_in(share, WEIGHT_LABELS)?);
            subsets.extend(Subset::new(get_text(share, WEIGHTED_NAME.1)?, &labels));
        }
    }
    Ok(subsets)
}

/// The labels in the `Metadata` with this field number.
fn labels_in(message: &[u8], number: u32) -> Result<Labels<'_>, Malformed> {
    let mut labels = Labels::new();
    for entry in at(message, &[number, 1])? {
        if get_bytes(entry, 1)? != Some(NAMESPACE) {
            continue;
        }
        for field in at(entry, &[2, 1])? {
            labels.extend(get_bytes(field, 1)?.zip(get_bytes(field, 2)?));
        }
    }
    Ok(labels)
}

/// Whether a subset of the cluster has endpoints in the load assignment `before` and none in `after`. Invalid bodies have no
/// subsets.
#[doc(hidden)]
#[must_use]
pub fn loses_subset(cluster: &[u8], before: &[u8], after: &[u8]) -> bool {
    let loses = || -> Result<bool, Malformed> {
        let selectors = selectors(cluster)?;
        Ok(!selectors.is_empty()
            && !subsets(&selectors, before)?.is_subset(&subsets(&selectors, after)?))
    };
    loses().unwrap_or(false)
}

/// The keys of each selector and of the default subset, in `lb_subset_config` or in the policy `Subset`. Both messages have the
/// same field numbers.
fn selectors(cluster: &[u8]) -> Result<Vec<Vec<&[u8]>>, Malformed> {
    let mut configs = at(cluster, &[22])?;
    // load_balancing_policy.policies.typed_extension_config.typed_config
    for any in at(cluster, &[41, 1, 4, 2])? {
        if get_bytes(any, 1)?.is_some_and(|url| url.ends_with(b".subset.v3.Subset")) {
            configs.extend(get_bytes(any, 2)?);
        }
    }
    let mut found = Vec::new();
    for config in configs {
        for selector in at(config, &[3])? {
            found.push(at(selector, &[1])?);
        }
        // default_subset.fields.key
        found.push(at(config, &[2, 1, 1])?);
    }
    found.retain(|keys| !keys.is_empty());
    Ok(found)
}

fn subsets<'a>(
    selectors: &[Vec<&[u8]>],
    assignment: &'a [u8],
) -> Result<BTreeSet<Labels<'a>>, Malformed> {
    let mut found = BTreeSet::new();
    // endpoints.lb_endpoints
    for endpoint in at(assignment, &[2, 2])? {
        let labels = labels_in(endpoint, ENDPOINT_LABELS)?;
        for keys in selectors {
            let label = |key: &&[u8]| {
                labels
                    .get_key_value(*key)
                    .map(|(key, value)| (*key, *value))
            };
            found.extend(keys.iter().map(label).collect::<Option<Labels<'a>>>());
        }
    }
    Ok(found)
}
