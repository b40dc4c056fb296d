//! Reconstructs the resources of a reconnecting client as a set, for comparison with the published one.
//!
//! A resource is pending in this set if the server does not know the client's version of it. The client keeps the resource
//! until the server replaces or removes it, and its references are unknown.
//!
//! Suppose the publication has the clusters `a` and `b`, and a delta client lists `a` in a version from the history, and `c` in a version
//! that the server has never seen. Its set then has the old `a`, no `b`, and a pending `c`.
//!
//! - A delta Envoy does not list the valid clusters of a NACKed response (`DeltaSubscriptionState::handleGoodResponse`). While the
//!   removal of such a cluster is delayed, the server re-sends it alone, so that Envoy ACKs it and a later stream can remove it.

use alloc::string::String;
use alloc::vec::Vec;
use core::cell::OnceCell;

use portolan_core::{Name, Resource, ResourceSet, ResourceSetEdit, TypeUrl, View};

use super::other_replica::with_delayed_removals;
use crate::response::version;
use crate::transition::client_state::ClientState;
use crate::transition::context::{Context, is_cluster};

/// The client's resources from an earlier stream, according to its first request for a type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum InitialVersions {
    Nothing,
    /// Delta: `initial_resource_versions`, which are stored with the delivered resources.
    Versions,
    /// SotW: `version_info`, the version of the last set that the client ACKed.
    Version(String),
    /// SotW: the client NACKed the response with this version, and applied all but these resources.
    Applied(String, Vec<Name>),
    /// The server cannot determine the resources.
    Unknown,
}

/// By how many names a client may exceed the largest known set. Each unknown name costs a hash, and several lookups in each
/// turn of a transition, and a client can invent names.
pub(in crate::transition) const MAX_SURPLUS: usize = 4096;

/// The client's resources of a type, or `None` if they are unknown.
pub(in crate::transition) fn reconstruct(
    cx: &Context<'_>,
    client: &dyn ClientState,
    initial_versions: &InitialVersions,
    view: &dyn View,
) -> Option<ResourceSet> {
    let known = KnownSets {
        published: cx.target.set(client.url())?,
        view,
        url: client.url(),
        history: OnceCell::new(),
    };
    if is_implausible(client, &known) {
        return None;
    }

    // These claims describe a whole set.
    let is_named_referrer = cx.is_referrer(client.resource_type()) && !client.is_wildcard();
    match initial_versions {
        InitialVersions::Applied(version, rejected) => {
            return known.applied_clusters(version, rejected);
        }
        InitialVersions::Version(version) if is_cluster(client.resource_type()) => {
            return known.clusters(version);
        }
        InitialVersions::Version(version) if !is_named_referrer => return known.find(version),
        InitialVersions::Unknown if !is_named_referrer => return None,
        _ => {}
    }

    // The others need a look at each resource.
    let mut resources = Reconstruction::new(client, known.published);
    match initial_versions {
        InitialVersions::Version(version) => {
            resources.add_subscribed(&known.find(version).unwrap_or_default())
        }
        InitialVersions::Unknown => resources.add_subscribed(&ResourceSet::empty()),
        _ => resources.add_claimed(&known),
    }
    let resources = resources.edit.finish();
    // Streams that start from the same publication share the differences and intermediate sets.
    let shared = known.iter().find(|set| set.same_content(&resources));
    Some(shared.cloned().unwrap_or(resources))
}

/// Whether the client lists so many more names than any set has that its resources count as unknown.
fn is_implausible(client: &dyn ClientState, known: &KnownSets<'_>) -> bool {
    let claimed = client.delivered().claimed_names().count();
    let names = claimed.max(client.subscription().len());
    known.iter().all(|set| names > set.len() + MAX_SURPLUS)
}

/// The sets of one type that the server knows.
struct KnownSets<'a> {
    published: &'a ResourceSet,
    view: &'a dyn View,
    url: &'a TypeUrl,
    /// Most clients have the published set, and a cache may have to decode its history.
    history: OnceCell<Vec<ResourceSet>>,
}

impl KnownSets<'_> {
    /// Newest first.
    fn iter(&self) -> impl Iterator<Item = &ResourceSet> {
        let history = || self.history.get_or_init(|| self.view.history(self.url));
        core::iter::once(self.published).chain(core::iter::once_with(history).flatten())
    }

    /// The set of a response with this version: a published one, or one from a transition of this server.
    fn find(&self, version: &str) -> Option<ResourceSet> {
        let version = version::of_set(version);
        self.iter().find_map(|set| set.of_version(version))
    }

    /// Like [`find`](Self::find), but also for the clusters from a transition of another replica.
    fn clusters(&self, version: &str) -> Option<ResourceSet> {
        if let Some(set) = self.find(version) {
            return Some(set);
        }
        with_delayed_removals(self.iter(), version::of_set(version))
    }

    /// The clusters of a client that NACKed the response with this version, and applied all but the `rejected` ones.
    fn applied_clusters(&self, version: &str, rejected: &[Name]) -> Option<ResourceSet> {
        let mut applied = self.clusters(version)?.edit();
        for name in rejected {
            if !self.published.contains(name) {
                // The client may use an earlier version of this cluster, which the server could not keep in a response.
                return None;
            }
            applied.remove(name);
        }
        Some(applied.finish())
    }
}

/// Edits the published set into the client's.
struct Reconstruction<'a> {
    client: &'a dyn ClientState,
    published: &'a ResourceSet,
    edit: ResourceSetEdit,
}

impl<'a> Reconstruction<'a> {
    fn new(client: &'a dyn ClientState, published: &'a ResourceSet) -> Self {
        Self {
            client,
            published,
            edit: published.edit(),
        }
    }

    /// Follows the names and versions in the client's first request.
    fn add_claimed(&mut self, known: &KnownSets<'_>) {
        let delivered = self.client.delivered();
        let subscription = self.client.subscription();
        let published = self.published;
        // Resources of an unordered type have no references, so only their removal matters.
        let has_references = !self.client.resource_type().unordered();
        for (name, claimed_version) in delivered.unlike(published, subscription) {
            if !has_references && published.entry(name).is_some() {
                continue;
            }
            let Some(claimed_version) = claimed_version else {
                // The client does not have this published resource.
                self.edit.remove(name);
                continue;
            };
            let mut versions = known.iter().filter_map(|set| set.get(name));
            self.add(
                name,
                versions.find(|resource| resource.version() == claimed_version),
            );
        }
        if !has_references {
            return;
        }
        // A client lists neither removed resources nor the valid ones of a response that it NACKed, but may have them.
        // More likely it waits for them, so the clusters of other resources must not delay them.
        for name in subscription.names().iter() {
            if !delivered.claims(name) {
                self.add(name, published.get(name));
            }
        }
    }

    /// Follows the subscribed names of a client that last ACKed the set `acked`. Only resources that have not changed since
    /// are known, for two reasons:
    ///
    /// - The client may have a resource that is missing in `acked`: for most types, a response does not delete the
    ///   resources that it leaves out.
    /// - The client may have unsubscribed from a resource in `acked` and subscribed to it again. The server must not send
    ///   the old version in this case.
    fn add_subscribed(&mut self, acked: &ResourceSet) {
        for name in self.client.subscription().names().iter() {
            let acked_version = acked.held(name).map(Resource::version);
            let published = self.published.held(name);
            let unchanged = published.filter(|resource| Some(resource.version()) == acked_version);
            self.add(name, unchanged);
        }
    }

    /// Adds a resource, or else a pending entry unless the name is invalid.
    fn add(&mut self, name: &Name, known: Option<&Resource>) {
        if let Some(resource) = known {
            self.edit.upsert(resource.clone());
        } else if let Ok(pending) = Resource::pending(self.client.url(), name) {
            self.edit.upsert(pending);
        }
    }
}
