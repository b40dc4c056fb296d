use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::VIRTUAL_HOST;
use portolan_core::{Name, Resource, SubscriptionChange, TypeUrl};

use crate::config::digest;

/// The subscriptions of a stream to the steered types. The engine limits the names.
#[derive(Clone, Debug, Default)]
pub(super) struct Subscriptions(BTreeMap<TypeUrl, Subscription>);

#[derive(Clone, Debug, Default)]
struct Subscription {
    wildcard: bool,
    names: BTreeSet<Name>,
}

impl Subscriptions {
    pub(super) fn change(&mut self, change: &SubscriptionChange<'_>) {
        let subscription = self.0.entry(change.type_url.clone()).or_default();
        subscription.wildcard = change.wildcard;
        change
            .removed
            .iter()
            .for_each(|name| _ = subscription.names.remove(name));
        subscription.names.extend(change.added.iter().cloned());
    }

    pub(super) fn copy_type(&mut self, url: &TypeUrl, other: &Self) {
        self.0.extend(
            other
                .0
                .get(url)
                .map(|subscription| (url.clone(), subscription.clone())),
        );
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has_type(&self, url: &TypeUrl) -> bool {
        self.0.contains_key(url)
    }

    pub(super) fn includes(&self, resource: &Resource) -> bool {
        self.0
            .get(resource.type_url())
            .is_some_and(|Subscription { wildcard, names }| {
                let has_prefix = || {
                    let prefix = resource.name().rfind('/').map(|at| &resource.name()[..=at]);
                    *resource.type_url() == VIRTUAL_HOST
                        && prefix.is_some_and(|prefix| names.contains(prefix))
                };
                names.contains(resource.name())
                    || resource
                        .other_identifiers()
                        .any(|name| names.contains(name))
                    || (!resource.on_demand() && (*wildcard || has_prefix()))
            })
    }

    /// The size of the names, in bytes.
    pub(super) fn size(&self) -> usize {
        self.0
            .values()
            .flat_map(|subscription| &subscription.names)
            .map(|name| name.len())
            .sum()
    }

    /// Equal for the successive requests of a polling client.
    pub(super) fn digest(&self, node: &str) -> u64 {
        let types = self.0.iter().flat_map(|(url, subscription)| {
            [url.as_str()]
                .into_iter()
                .chain(subscription.names.iter().map(Name::as_str))
        });
        digest(types.chain([node]))
    }
}
