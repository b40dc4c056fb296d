//! Reconstructs the resources of a reconnecting client as a set, for comparison with the published one.
//!
//! A resource is pending in this set if the server does not know the client's version of it. The client keeps the resource
//! until the server replaces or removes it, and its references are unknown.
//!
//! Suppose the publication has the clusters `a` and `b`, and a delta client lists `a` in a version from the history, and `c` in a version
//! that the server has never seen. Its set then has the old `a`, no `b`, and a pending `c`.
//!
//! - An Envoy may have a listener without its route configuration. While newer routes are delayed, the server sends those that it
//!   permitted on the previous stream. It does not if their clusters may have been lost with that stream, or if the client has newer
//!   routes from another replica.
//! - A delta Envoy does not list the valid clusters of a NACKed response (`DeltaSubscriptionState::handleGoodResponse`). While the
//!   removal of such a cluster is delayed, the server re-sends it alone, so that Envoy ACKs it and a later stream can remove it.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use portolan_core::{Name, Resource, ResourceSet, ResourceSetEdit, TypeUrl, Version, View};
use portolan_references::inputs::INPUT_TYPES;

use super::claim::Claim;
use super::other_replica::with_delayed_removals;
use crate::Variant;
use crate::response::version;
use crate::transition::client_state::ClientState;
use crate::transition::context::{Context, is_cluster};
use crate::transition::plan::Plan;

/// By how many names a client may exceed the largest known set. Each unknown name costs a hash, and several lookups in each
/// turn of a transition, and a client can invent names.
pub(in crate::transition) const MAX_SURPLUS: usize = 4096;

/// The client's resources of a type, or `None` if they are unknown.
///
/// `permitted_routes` is the version of the route configurations at the end of the previous stream. `resumed_clusters` are the
/// clusters with which the client reconnected.
pub(in crate::transition) fn reconstruct(
    cx: &Context<'_>,
    client: &dyn ClientState,
    claim: &Claim,
    view: &dyn View,
    permitted_routes: Option<&Version>,
    resumed_clusters: Option<&ResourceSet>,
) -> Option<ResourceSet> {
    let known = KnownSets {
        published: cx.target.set(client.url())?,
        history: view.history(client.url()),
    };
    if is_implausible(client, known.iter().map(ResourceSet::len).max()?) {
        return None;
    }

    // These claims describe a whole set.
    let is_named_referrer = cx.is_referrer(client.resource_type()) && !client.is_wildcard();
    match claim {
        Claim::Applied(version, rejected) => return known.applied_clusters(version, rejected),
        Claim::Version(version) if is_cluster(client.resource_type()) => {
            return known.clusters(version);
        }
        Claim::Version(version) if INPUT_TYPES.contains(client.url()) => {
            // The mark of a NACK follows a `;`. It does not mean that the publication has changed since.
            let unmarked = version.split(';').next().unwrap_or_default();
            return known.find(unmarked);
        }
        Claim::Version(version) if !is_named_referrer => return known.find(version),
        Claim::Unknown if !is_named_referrer => return None,
        _ => {}
    }

    // The others need a look at each resource.
    let mut resources = Reconstruction::new(client, known.published);
    if is_named_referrer {
        if let Some(routes) = permitted_routes {
            resources.permitted = known.permitted_routes(routes.as_str(), claim);
        }
        resources.leave_out_unclaimed(referrers_of_new_clusters(
            cx,
            client.url(),
            resumed_clusters,
        ));
    }
    match claim {
        Claim::Version(version) => {
            resources.add_subscribed(&known.find(version).unwrap_or_default())
        }
        Claim::Unknown => resources.add_subscribed(&ResourceSet::empty()),
        _ => resources.add_claimed(&known),
    }
    let resources = resources.edit.finish();
    // Streams that start from the same publication share the differences and intermediate sets.
    let shared = known.iter().find(|set| set.same_content(&resources));
    Some(shared.cloned().unwrap_or(resources))
}

/// The set that a SotW client ACKed last, if the server knows its version.
pub(in crate::transition) fn acked_set(
    cx: &Context<'_>,
    client: &dyn ClientState,
    claim: &Claim,
    view: &dyn View,
) -> Option<ResourceSet> {
    let Claim::Version(version) = claim else {
        return None;
    };
    let known = KnownSets {
        published: cx.target.set(client.url())?,
        history: view.history(client.url()),
    };
    known.find(version)
}

/// The clusters of a response with this version, if the server knows them.
pub(in crate::transition) fn clusters_of_version(
    cx: &Context<'_>,
    view: &dyn View,
    version: &str,
) -> Option<ResourceSet> {
    let known = KnownSets {
        published: cx.published_clusters()?,
        history: view.history(cx.cluster_type.url()),
    };
    known.clusters(version)
}

/// The resources of a type that refer to clusters which the client did not have when it reconnected, or whose endpoints
/// are missing. Unless the client has these resources, they are new to it, regardless of when it subscribes to them.
///
/// Costs O(clusters) before the client requests clusters.
pub(in crate::transition) fn referrers_of_new_clusters(
    cx: &Context<'_>,
    url: &TypeUrl,
    resumed_clusters: Option<&ResourceSet>,
) -> Vec<Name> {
    let mut referrers = Vec::new();
    for cluster in &new_clusters(cx, resumed_clusters) {
        for referrer in cx.referrers_of(cx.cluster_type.url(), cluster) {
            if referrer.type_url() == url {
                referrers.push(referrer.name().clone());
            }
        }
    }
    referrers
}

fn new_clusters(cx: &Context<'_>, resumed_clusters: Option<&ResourceSet>) -> Vec<Name> {
    let has_requested_clusters = cx.clusters().is_some();
    let mut clusters = Vec::new();
    // Before the request for clusters, the client may lack any of them.
    let old = if has_requested_clusters {
        resumed_clusters.cloned()
    } else {
        Some(ResourceSet::empty())
    };
    if let Some(old) = old
        && let Some(published) = cx.published_clusters()
    {
        clusters.extend(
            published
                .diff_from(&old)
                .upserts()
                .iter()
                .map(Resource::name)
                .cloned(),
        );
    }

    if let Some(client) = cx.endpoints()
        && let Some(published) = cx.published_endpoints()
    {
        for assignment in client.subscription().names().missing_in(published) {
            for referrer in cx.referrers_of(cx.endpoint_type, &assignment) {
                if referrer.type_url() == cx.cluster_type.url() {
                    clusters.push(referrer.name().clone());
                }
            }
            // The client may have a removed cluster of this name, and keeps it until it requests clusters.
            if !has_requested_clusters {
                clusters.push(assignment);
            }
        }
    }
    clusters
}

/// Delays the removal of the load assignments that a delta client has, before it requests clusters. One of its clusters is
/// warming, and would become active without endpoints while delayed units still use it.
///
/// Envoy requests clusters only when none is warming (`ClusterManagerImpl::updateClusterCounts`), so the delay also holds back all
/// changes of clusters. It is therefore limited to the time in which units wait anyway.
pub(in crate::transition) fn keep_endpoints(cx: &Context<'_>, plan: &mut Plan) {
    let Some(client) = cx.endpoints() else {
        return;
    };
    let Some(published) = cx.published_endpoints() else {
        return;
    };
    // SotW cannot report the removal of a load assignment.
    if client.subscription().variant() != Variant::Delta || is_implausible(client, published.len())
    {
        return;
    }
    let mut resources = Reconstruction::new(client, published);
    for name in client.delivered().claimed_names() {
        if published.held(name).is_none() {
            // The server does not report pending resources as removed.
            resources.add(name, None);
        }
    }
    plan.permit(client.url(), resources.edit.finish());
}

/// Whether the client lists so many more names than a set has that its resources count as unknown.
fn is_implausible(client: &dyn ClientState, known: usize) -> bool {
    let claimed = client.delivered().claimed_names().count();
    claimed.max(client.subscription().len()) > known + MAX_SURPLUS
}

/// The sets of one type that the server knows.
struct KnownSets<'a> {
    published: &'a ResourceSet,
    history: Vec<ResourceSet>,
}

impl KnownSets<'_> {
    /// Newest first.
    fn iter(&self) -> impl Iterator<Item = &ResourceSet> {
        core::iter::once(self.published).chain(&self.history)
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

    /// The route configurations that the previous stream permitted, if they are still safe to send.
    fn permitted_routes(&self, version: &str, claim: &Claim) -> Option<ResourceSet> {
        let permitted = self.find(version)?;
        if let Claim::Version(acked) = claim {
            // If the client has a newer set from another replica, the permitted routes may refer to clusters that it removed.
            let mut same_or_older = self
                .iter()
                .skip_while(|set| set.of_version(version).is_none());
            if !same_or_older.any(|set| set.of_version(acked).is_some()) {
                return None;
            }
        }
        Some(permitted)
    }
}

/// Edits the published set into the client's.
struct Reconstruction<'a> {
    client: &'a dyn ClientState,
    published: &'a ResourceSet,
    edit: ResourceSetEdit,
    /// The set that the server permitted at the end of the previous stream, if it is known.
    permitted: Option<ResourceSet>,
    /// The resources that refer to clusters which are new to the client.
    with_new_clusters: BTreeSet<Name>,
}

impl<'a> Reconstruction<'a> {
    fn new(client: &'a dyn ClientState, published: &'a ResourceSet) -> Self {
        Self {
            client,
            published,
            edit: published.edit(),
            permitted: None,
            with_new_clusters: BTreeSet::new(),
        }
    }

    /// Makes the resources with new clusters count as changes, even if the client subscribes to them only later. Other resources to
    /// which it may subscribe later do not affect the transition.
    fn leave_out_unclaimed(&mut self, with_new_clusters: Vec<Name>) {
        for name in with_new_clusters {
            if !self.client.delivered().claims(&name) {
                self.edit.remove(&name);
                self.with_new_clusters.insert(name);
            }
        }
    }

    /// Follows the names and versions in the client's first request.
    fn add_claimed(&mut self, known: &KnownSets<'_>) {
        let delivered = self.client.delivered();
        let subscription = self.client.subscription();
        let published = self.published;
        // Resources of an unordered type have no references, so only their removal matters, unless they are inputs of a unit.
        let has_references = !self.client.resource_type().unordered();
        let change_matters = has_references || INPUT_TYPES.contains(self.client.url());
        for (name, claimed_version) in delivered.unlike(published, subscription) {
            if !change_matters && published.entry(name).is_some() {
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
            if delivered.claims(name) {
                continue;
            }
            if self.with_new_clusters.contains(name) {
                self.add_uncertain(name, None);
            } else {
                self.add_uncertain(name, published.get(name));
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
            self.add_uncertain(name, unchanged);
        }
    }

    /// Adds a subscribed resource of which the client may have any version, or none. The server sends the version that it
    /// permitted before, and delays only newer ones.
    fn add_uncertain(&mut self, name: &Name, fallback: Option<&Resource>) {
        if let Some(permitted) = &self.permitted
            && let Some(resource) = permitted.get(name)
        {
            self.edit.upsert(resource.clone());
        } else {
            self.add(name, fallback);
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
