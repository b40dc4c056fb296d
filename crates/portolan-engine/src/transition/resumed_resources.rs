//! Reconstructs the resources of a reconnecting client as a set, for comparison with the published one.
//!
//! A resource is pending in this set if the server does not know the client's version of it. The client keeps the resource
//! until the server replaces or removes it, and its references are unknown.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use portolan_core::{Name, Resource, ResourceSet, ResourceSetEdit, Version, View};

use super::context::{Context, is_cluster};
use super::other_replica::with_delayed_removals;
use super::plan::Plan;
use super::{Claim, ClientState};
use crate::Variant;
use crate::response::version;

/// By how many names a client may exceed the largest known set. Each unknown name costs a hash, and several lookups in each
/// turn of a transition, and a client can invent names.
pub(super) const MAX_SURPLUS: usize = 4096;

/// The client's resources of a type, or `None` if they are unknown.
///
/// `new` returns the resources that are new to the client unless it has them already, even if it has not subscribed to them
/// yet. Other resources to which it may subscribe later do not affect the transition. `routes` were permitted at the end of
/// the previous stream.
pub(super) fn reconstruct(
    cx: &Context<'_>,
    client: &dyn ClientState,
    claim: &Claim,
    view: &dyn View,
    routes: Option<&Version>,
    new: impl FnOnce() -> Vec<Name>,
) -> Option<ResourceSet> {
    let to = cx.target.set(client.url())?;
    let earlier = view.history(client.url());
    let known = || [to].into_iter().chain(&earlier);
    if is_implausible(client, known().map(ResourceSet::len).max()?) {
        return None;
    }
    let of_version = |text: &str| known().find_map(|set| set.of_version(version::of_set(text)));
    let of_clusters = |text: &str| {
        of_version(text).or_else(|| with_delayed_removals(known(), version::of_set(text)))
    };
    let mut had = Reconstruction::new(client, to);
    let by_name = cx.is_referrer(client.resource_type()) && !client.is_wildcard();
    if by_name {
        let routes = routes.map(Version::as_str);
        had.permitted = routes.and_then(of_version);
        if let (Claim::Version(acked), Some(routes)) = (claim, routes) {
            // If the client has a newer set from another replica, the permitted routes may refer to clusters that it removed.
            let mut not_newer = known().skip_while(|set| set.of_version(routes).is_none());
            had.permitted
                .take_if(|_| !not_newer.any(|set| set.of_version(acked).is_some()));
        }
        for name in new().iter().filter(|name| !client.delivered().claims(name)) {
            had.edit.remove(name);
            had.new.insert(name.clone());
        }
    }
    match (claim, by_name) {
        (Claim::Nothing | Claim::Versions, _) => had.add_claimed(&earlier),
        (Claim::Version(text), true) => had.add_subscribed(&of_version(text).unwrap_or_default()),
        (Claim::Unknown, true) => had.add_subscribed(&ResourceSet::empty()),
        (Claim::Version(text), false) if is_cluster(client.resource_type()) => {
            return of_clusters(text);
        }
        (Claim::Applied(text, rejected), _) => {
            // The client may use an earlier version of a rejected cluster, which the server could not keep in a response.
            let is_known = rejected.iter().all(|name| to.contains(name));
            let mut applied = of_clusters(text).filter(|_| is_known)?.edit();
            for name in rejected {
                applied.remove(name);
            }
            return Some(applied.finish());
        }
        (Claim::Version(text), false) => return of_version(text),
        (Claim::Unknown, false) => return None,
    }
    // Streams that start from the same publication share the differences and intermediate sets.
    let had = had.edit.finish();
    let same = known().find(|set| set.same_content(&had));
    Some(same.cloned().unwrap_or(had))
}

/// The set that a SotW client ACKed last, if the server knows its version.
pub(super) fn acked_set(
    cx: &Context<'_>,
    client: &dyn ClientState,
    claim: &Claim,
    view: &dyn View,
) -> Option<ResourceSet> {
    let Claim::Version(text) = claim else {
        return None;
    };
    let earlier = view.history(client.url());
    let mut known = cx.target.set(client.url()).into_iter().chain(&earlier);
    known.find_map(|set| set.of_version(version::of_set(text)))
}

/// Delays the removal of the load assignments that a delta client has, before it requests clusters. One of its clusters is
/// warming, and would become active without endpoints while delayed units still use it.
///
/// Envoy requests clusters only when none is warming, so the delay also holds back all changes of clusters. It is therefore
/// limited to the time in which units wait anyway.
pub(super) fn keep_endpoints(cx: &Context<'_>, plan: &mut Plan) {
    let Some((client, to)) = cx.endpoints().zip(cx.target.set(cx.endpoint_type)) else {
        return;
    };
    if client.subscription().variant() != Variant::Delta || is_implausible(client, to.len()) {
        return;
    }
    let mut had = Reconstruction::new(client, to);
    let claimed = client.delivered().claimed_names();
    // The server does not report pending resources as removed.
    for name in claimed.filter(|name| to.held(name).is_none()) {
        had.add(name, None);
    }
    plan.permit(client.url(), had.edit.finish());
}

/// Whether the client lists so many more names than a set has that its resources count as unknown.
fn is_implausible(client: &dyn ClientState, known: usize) -> bool {
    let claimed = client.delivered().claimed_names().count();
    claimed.max(client.subscription().len()) > known + MAX_SURPLUS
}

/// Edits the published set into the client's.
struct Reconstruction<'a> {
    client: &'a dyn ClientState,
    to: &'a ResourceSet,
    edit: ResourceSetEdit,
    /// The set that the server permitted at the end of the previous stream, if it is known.
    permitted: Option<ResourceSet>,
    /// The resources that refer to clusters which are new to the client.
    new: BTreeSet<Name>,
}

impl<'a> Reconstruction<'a> {
    fn new(client: &'a dyn ClientState, to: &'a ResourceSet) -> Self {
        Self {
            client,
            to,
            edit: to.edit(),
            permitted: None,
            new: BTreeSet::new(),
        }
    }

    /// Follows the names and versions in the client's first request.
    fn add_claimed(&mut self, earlier: &[ResourceSet]) {
        let delivered = self.client.delivered();
        let subscription = self.client.subscription();
        // Resources of an unordered type have no references, so only their removal matters.
        let has_references = !self.client.resource_type().unordered();
        for (name, version) in delivered.unlike(self.to, subscription) {
            if !has_references && self.to.entry(name).is_some() {
                continue;
            }
            let Some(version) = version else {
                self.edit.remove(name);
                continue;
            };
            let sets = [self.to].into_iter().chain(earlier);
            let mut known = sets.filter_map(|set| set.get(name));
            self.add(name, known.find(|known| known.version() == version));
        }
        if has_references {
            // A client lists neither removed resources nor the valid ones of a response that it NACKed, but may have them.
            // More likely it waits for them, so the clusters of other resources must not delay them.
            let names = subscription.names().iter();
            let to = self.to;
            for name in names.filter(|name| !delivered.claims(name)) {
                self.add_uncertain(name, to.get(name).filter(|_| !self.new.contains(name)));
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
            let version = acked.held(name).map(Resource::version);
            let unchanged = self.to.held(name).filter(|r| Some(r.version()) == version);
            self.add_uncertain(name, unchanged);
        }
    }

    /// Adds a subscribed resource of which the client may have any version, or none. The server sends the version that it
    /// permitted before, and delays only newer ones.
    fn add_uncertain(&mut self, name: &Name, fallback: Option<&Resource>) {
        let permitted = self.permitted.as_ref().and_then(|set| set.get(name));
        self.add(name, permitted.or(fallback).cloned().as_ref());
    }

    /// Adds a resource, or else a pending entry unless the name is invalid.
    fn add(&mut self, name: &Name, known: Option<&Resource>) {
        let pending = || Resource::pending(self.client.url(), name).ok();
        if let Some(entry) = known.cloned().or_else(pending) {
            self.edit.upsert(entry);
        }
    }
}
