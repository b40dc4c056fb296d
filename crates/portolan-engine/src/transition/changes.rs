//! Compares the last permitted snapshot with the published one, type by type.

use alloc::sync::Arc;
use alloc::vec::Vec;

use portolan_analysis::internal::Moves;
use portolan_core::internal::NewReference;
use portolan_core::{Diff, Name, Resource, ResourceSet, ResourceType, Snapshot, TypeUrl};

use super::client_state::ClientState;
use super::context::{Context, Key};
use crate::subscription::Subscription;

/// The changes that one plan has to order.
pub(super) struct ChangedTypes<'a> {
    pub(super) clusters: TypeChange<'a>,
    /// The types that may refer to clusters. Requested types come first, in rank order.
    pub(super) referrers: Vec<TypeChange<'a>>,
}

/// The change of a type from the last permitted resources to the published ones.
pub(super) struct TypeChange<'a> {
    pub(super) resource_type: ResourceType,
    /// `None` if the client has not requested the type yet.
    pub(super) client: Option<&'a dyn ClientState>,
    /// A pending entry is a resource that a reconnected client has in a version which the server does not know, or one that was
    /// still being looked up.
    pub(super) from: ResourceSet,
    pub(super) to: &'a ResourceSet,
    pub(super) diff: Arc<Diff>,
}

impl<'a> TypeChange<'a> {
    /// Returns `None` if the publication does not cover the type.
    pub(super) fn new(cx: &Context<'a>, url: &TypeUrl, from: ResourceSet) -> Option<Self> {
        let to = cx.target.set(url)?;
        Some(Self {
            resource_type: cx.config.types().get(url),
            client: cx.requested(url),
            diff: to.diff_from(&from),
            from,
            to,
        })
    }

    /// The change of a requested type, if the client's previous resources are known.
    pub(super) fn of_requested(
        cx: &Context<'a>,
        client: &dyn ClientState,
        permitted: Option<&Snapshot>,
    ) -> Option<Self> {
        Self::new(cx, client.url(), previous_set(client, permitted)?)
    }

    /// The change of the load assignments, even if the client has not requested them on this stream.
    pub(super) fn of_endpoints(cx: &Context<'a>, permitted: Option<&Snapshot>) -> Option<Self> {
        if let Some(client) = cx.endpoints() {
            return Self::of_requested(cx, client, permitted);
        }
        let from = permitted?.set(cx.endpoint_type)?;
        Self::new(cx, cx.endpoint_type, from.clone())
    }

    /// The change of a requested type that may refer to clusters.
    pub(super) fn of_referrers(
        cx: &Context<'a>,
        client: &dyn ClientState,
        permitted: Option<&Snapshot>,
    ) -> Option<Self> {
        let to = cx.target.set(client.url())?;
        // The published resources do not count as changes for a new client.
        let from = previous_set(client, permitted).unwrap_or_else(|| to.clone());
        Self::new(cx, client.url(), as_sent(client, from, to))
    }

    pub(super) fn url(&self) -> &TypeUrl {
        self.resource_type.url()
    }

    pub(super) fn key(&self, name: &Name) -> Key {
        (self.url().clone(), name.clone())
    }

    /// Whether the resource with this name is added, changed or removed.
    pub(super) fn changes(&self, name: &Name) -> bool {
        let upserts = self.diff.upserts();
        let position = upserts.binary_search_by(|resource| resource.name().cmp(name));
        position.is_ok() || self.removes(name)
    }

    pub(super) fn removes(&self, name: &Name) -> bool {
        self.diff.removals().binary_search(name).is_ok()
    }

    pub(super) fn has_removals(&self) -> bool {
        !self.diff.removals().is_empty()
    }

    /// Whether the client is subscribed to the published resource with this name.
    pub(super) fn is_subscribed(&self, name: &Name) -> bool {
        self.client
            .is_some_and(|client| client.subscribes(self.to, name))
    }

    /// Whether the client is subscribed to the previous resource with this name.
    pub(super) fn was_subscribed(&self, name: &Name) -> bool {
        self.client
            .is_some_and(|client| client.subscribes(&self.from, name))
    }

    pub(super) fn new_references(&self, cx: &Context<'_>, visit: impl FnMut(&NewReference)) {
        let references = cx.config.references();
        self.to
            .for_each_new_reference(&self.from, references, visit);
    }

    /// The published set, with the previous state of these sorted names.
    pub(super) fn keeping(&self, names: &[Name]) -> ResourceSet {
        self.to.keeping(&self.from, names)
    }

    /// The comparison of two versions of a changed resource, which streams share.
    pub(super) fn moves(&self, cx: &Context<'_>, old: &Resource, new: &Resource) -> Arc<Moves> {
        Moves::shared(&self.diff, old, new, cx.config.references())
    }
}

/// Whether the client is subscribed to the previous or the published version of a resource.
pub(super) fn is_subscribed(changes: &[TypeChange<'_>], (url, name): &Key) -> bool {
    let mut of_type = changes.iter().filter(|change| change.url() == url);
    of_type.any(|change| change.is_subscribed(name) || change.was_subscribed(name))
}

/// The publication without these changes.
pub(super) fn snapshot_before<'a>(
    cx: &Context<'_>,
    changes: impl IntoIterator<Item = &'a TypeChange<'a>>,
) -> Snapshot {
    let sets = changes
        .into_iter()
        .map(|change| (change.url().clone(), change.from.clone()));
    cx.target.with_sets(sets)
}

/// Whether `to` still has the resources of `from` that the client may need.
///
/// A client with a few names of a large set only needs those. Its stream sleeps through most publications, so other streams
/// rarely compare the same two sets, and a comparison of whole sets would be nearly all the cost of a push.
#[inline(never)]
pub(super) fn keeps_needed(
    client: &[impl ClientState],
    url: &TypeUrl,
    from: &ResourceSet,
    to: &ResourceSet,
) -> bool {
    let state = client
        .iter()
        .find(|state| state.resource_type().url() == url);
    let Some(subscription) = state.map(ClientState::subscription) else {
        return to.keeps_all_of(from);
    };
    if !names_few_of(subscription, from) {
        return to.keeps_all_of(from);
    }
    for name in subscription.names().iter() {
        let is_removed = to.entry(name).is_none() && from.held(name).is_some();
        if is_removed {
            return false;
        }
    }
    true
}

/// Whether a subscription covers only a few resources of a large set, and each of them by its own name.
#[inline]
fn names_few_of(subscription: &Subscription, set: &ResourceSet) -> bool {
    const MAX_NAMES: usize = 64;
    const RESOURCES_PER_NAME: usize = 32;
    !subscription.is_wildcard()
        && subscription.len() <= MAX_NAMES.min(set.len() / RESOURCES_PER_NAME)
        && set.len() >= RESOURCES_PER_NAME
        && !subscription.matches_identifiers_of([set])
}

/// The last permitted set of a type, or else the last delivered one.
fn previous_set(client: &dyn ClientState, permitted: Option<&Snapshot>) -> Option<ResourceSet> {
    if let Some(permitted) = permitted
        && let Some(set) = permitted.set(client.url())
    {
        return Some(set.clone());
    }
    client.delivered().base().cloned()
}

/// Corrects the last permitted set for resources that were removed before their newest version was sent.
///
/// Suppose the client has version 1 of a listener. Version 2 is permitted, but waits for the ACK of an earlier response, and then a
/// publication removes the listener. The clusters of version 1 must stay while it drains, and those of version 2 need not.
fn as_sent(client: &dyn ClientState, permitted: ResourceSet, to: &ResourceSet) -> ResourceSet {
    let Some(sent) = client.delivered().base() else {
        return permitted;
    };
    let mut has_older_version = Vec::new();
    let mut never_sent = Vec::new();
    for name in to.diff_from(&permitted).removals() {
        if was_delivered(client, &permitted, name) {
            continue;
        }
        if was_delivered(client, sent, name) {
            has_older_version.push(name.clone());
        } else if client.is_wildcard() && permitted.contains(name) && !client.has(name) {
            // Only for a wildcard. A client that subscribes by name may have a resource that refers to this one, and request it soon.
            never_sent.push(name.clone());
        }
    }
    permitted
        .keeping(sent, &has_older_version)
        .keeping(to, &never_sent)
}

/// Whether the client was sent the version that a resource has in `set`.
fn was_delivered(client: &dyn ClientState, set: &ResourceSet, name: &Name) -> bool {
    set.get(name)
        .is_some_and(|resource| client.has_version(resource))
}
