//! Reads the subsets into which a cluster's load balancer divides its endpoints.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::internal::field_numbers::{
    any, cluster, lb_endpoint, load_balancing_policy, policy, typed_extension_config,
};

use crate::wire::{Malformed, at, get_bytes};

/// The metadata namespace of the labels of subsets.
const NAMESPACE: &[u8] = b"envoy.lb";

/// The keys and encoded values that select a subset.
type Labels<'a> = BTreeMap<&'a [u8], &'a [u8]>;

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
    let mut configs = at(cluster, &[cluster::LB_SUBSET_CONFIG])?;
    let policy_configs = [
        cluster::LOAD_BALANCING_POLICY,
        load_balancing_policy::POLICIES,
        policy::TYPED_EXTENSION_CONFIG,
        typed_extension_config::TYPED_CONFIG,
    ];
    for any in at(cluster, &policy_configs)? {
        if get_bytes(any, any::TYPE_URL)?.is_some_and(|url| url.ends_with(b".subset.v3.Subset")) {
            configs.extend(get_bytes(any, any::VALUE)?);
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
        let labels = labels_in(endpoint, lb_endpoint::METADATA)?;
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
