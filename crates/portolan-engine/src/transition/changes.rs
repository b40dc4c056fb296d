//! Compares the last permitted snapshot with the published one, type by type.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use portolan_core::{Diff, Name, NewReference, ResourceSet, ResourceType, Snapshot, TypeUrl};

use super::ClientState;
use super::context::Context;
use super::plan::Key;
use crate::subscription::Subscription;

/// The change of a type from the last permitted resources to the published ones.
pub(super) struct TypeChange<'a> {
    pub(super) resource_type: ResourceType,
    /// `None` if the client has not requested the type yet.
    pub(super) client: Option<&'a dyn ClientState>,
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
    pub(super) fn of(
        cx: &Context<'a>,
        client: &dyn ClientState,
        permitted: Option<&Snapshot>,
    ) -> Option<Self> {
        Self::new(cx, client.url(), previous(client, permitted)?)
    }

    /// The change of the load assignments, even if the client has not requested them on this stream.
    pub(super) fn of_endpoints(cx: &Context<'a>, permitted: Option<&Snapshot>) -> Option<Self> {
        match cx.endpoints() {
            Some(client) => Self::of(cx, client, permitted),
            None => Self::new(
                cx,
                cx.endpoint_type,
                permitted?.set(cx.endpoint_type)?.clone(),
            ),
        }
    }

    /// The change of a requested type that may refer to clusters.
    pub(super) fn of_referrers(
        cx: &Context<'a>,
        client: &dyn ClientState,
        permitted: Option<&Snapshot>,
    ) -> Option<Self> {
        let to = cx.target.set(client.url())?;
        // The published resources do not count as changes for a new client.
        let from = previous(client, permitted).unwrap_or_else(|| to.clone());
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
        upserts
            .binary_search_by(|resource| resource.name().cmp(name))
            .is_ok()
            || self.diff.removals().binary_search(name).is_ok()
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

    /// The clusters to which the previous version of a resource refers, directly or through aggregate clusters.
    pub(super) fn previous_clusters(
        &self,
        cx: &Context<'_>,
        clusters: &TypeChange<'_>,
        name: &Name,
    ) -> BTreeSet<Name> {
        let mut found = BTreeSet::new();
        let mut next = Vec::from_iter(self.from.get(name));
        while let Some(resource) = next.pop() {
            for name in cx.facts(resource).references_to(clusters.url()) {
                if found.insert(name.clone()) {
                    next.extend(clusters.from.get(name));
                }
            }
        }
        found
    }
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
    const MAX_NAMES: usize = 64;
    const RESOURCES_PER_NAME: usize = 32;
    let is_sparse = |subscription: &&Subscription| {
        !subscription.is_wildcard()
            && subscription.len() <= MAX_NAMES.min(from.len() / RESOURCES_PER_NAME)
            && from.len() >= RESOURCES_PER_NAME
            && !subscription.matches_identifiers_of([from])
    };
    let state = client
        .iter()
        .find(|state| state.resource_type().url() == url);
    let Some(subscription) = state.map(ClientState::subscription).filter(is_sparse) else {
        return to.keeps_all_of(from);
    };
    let is_kept = |name: &Name| to.entry(name).is_some() || from.held(name).is_none();
    subscription.names().iter().all(is_kept)
}

/// The last permitted set of a type, or else the last delivered one.
fn previous(client: &dyn ClientState, permitted: Option<&Snapshot>) -> Option<ResourceSet> {
    let permitted = permitted.and_then(|permitted| permitted.set(client.url()));
    permitted.or_else(|| client.delivered().base()).cloned()
}

/// Corrects the last permitted set for resources that were removed before their newest version was sent. The client
/// continues to use the version that it has, so the result contains that version, or none if the client has none.
fn as_sent(client: &dyn ClientState, permitted: ResourceSet, to: &ResourceSet) -> ResourceSet {
    let Some(sent) = client.delivered().base() else {
        return permitted;
    };
    let is_delivered = |set: &ResourceSet, name: &Name| {
        let resource = set.get(name);
        resource.is_some_and(|r| client.delivered().holds(r, client.subscription()))
    };
    let diff = to.diff_from(&permitted);
    let removed = diff.removals().iter().cloned();
    let unsent = removed.filter(|name| !is_delivered(&permitted, name));
    let (older, mut new): (Vec<_>, Vec<_>) = unsent.partition(|name| is_delivered(sent, name));
    // A client that subscribes by name may have a resource that refers to this one, and request it soon.
    new.retain(|name| client.is_wildcard() && permitted.contains(name) && !client.has(name));
    permitted.keeping(sent, &older).keeping(to, &new)
}
