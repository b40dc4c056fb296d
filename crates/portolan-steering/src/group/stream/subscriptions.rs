use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::VIRTUAL_HOST;
use portolan_core::{Name, Resource, SubscriptionChange, TypeUrl};

use crate::configuration::digest;

/// The subscriptions of a stream to the steered types. The engine limits the names.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subscriptions(BTreeMap<TypeUrl, Subscription>);

#[derive(Clone, Debug, Default)]
struct Subscription {
    wildcard: bool,
    names: BTreeSet<Name>,
}

impl Subscriptions {
    pub(crate) fn change(&mut self, change: &SubscriptionChange<'_>) {
        let subscription = self.0.entry(change.type_url.clone()).or_default();
        subscription.wildcard = change.wildcard;
        for name in change.removed {
            subscription.names.remove(name);
        }
        subscription.names.extend(change.added.iter().cloned());
    }

    pub(crate) fn copy_type(&mut self, url: &TypeUrl, other: &Self) {
        if let Some(subscription) = other.0.get(url) {
            self.0.insert(url.clone(), subscription.clone());
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has_type(&self, url: &TypeUrl) -> bool {
        self.0.contains_key(url)
    }

    /// Whether the client receives the resource, so that its ACK counts for it. This must agree with the engine's matching of names.
    pub(crate) fn includes(&self, resource: &Resource) -> bool {
        let Some(Subscription { wildcard, names }) = self.0.get(resource.type_url()) else {
            return false;
        };
        let name = resource.name();
        let mut aliases = resource.other_identifiers();
        if names.contains(name) || aliases.any(|alias| names.contains(alias)) {
            return true;
        }
        // A client only gets an on-demand resource by its name.
        if resource.on_demand() {
            return false;
        }
        if *wildcard {
            return true;
        }
        // With VHDS, the name `routes/` subscribes to all virtual hosts of this route configuration, such as `routes/shop`.
        *resource.type_url() == VIRTUAL_HOST
            && name
                .rfind('/')
                .is_some_and(|slash| names.contains(&name[..=slash]))
    }

    /// The size of the names, in bytes.
    pub(crate) fn size(&self) -> usize {
        let names = self.0.values().flat_map(|of_type| &of_type.names);
        names.map(|name| name.len()).sum()
    }

    /// A hash of the types, the names and the node, by which the successive requests of a polling client are matched.
    pub(crate) fn digest(&self, node: &str) -> u64 {
        let types_and_names = self.0.iter().flat_map(|(url, subscription)| {
            let names = subscription.names.iter().map(Name::as_str);
            std::iter::once(url.as_str()).chain(names)
        });
        digest(types_and_names.chain([node]))
    }
}
