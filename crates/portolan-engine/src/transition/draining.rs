//! Tracks the route configurations and clusters that connections of replaced listeners continue to use.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, Resource, Snapshot, TypeUrl};

use super::changes::Change;
use super::context::Context;
use super::plan::Plan;
use super::{ClientState, SafeTimes, Status};
use crate::{RemovalDelay, RemovalDelayEnd};

/// The resources of draining listeners.
#[derive(Debug, Default)]
pub(super) struct Drains {
    /// Route configurations whose removal is delayed, and since when no listener refers to them. No inner map is empty.
    routes: BTreeMap<TypeUrl, BTreeMap<Name, Duration>>,
    /// Clusters that a listener refers to directly, and when it was replaced.
    clusters: BTreeMap<Name, Duration>,
    /// When a resource with unknown references was replaced. It may be a listener that refers to any cluster.
    unknown: Option<Duration>,
}

impl Drains {
    pub(super) fn keeps_routes(&self) -> bool {
        !self.routes.is_empty()
    }

    /// Whether a draining listener may refer to the cluster directly.
    pub(super) fn may_use(&self, cluster: &Name) -> bool {
        self.unknown.is_some() || self.clusters.contains_key(cluster)
    }

    pub(super) fn deadline(&self, times: &SafeTimes) -> Option<Duration> {
        let since = self.routes.values().flat_map(BTreeMap::values).min()?;
        Some(since.saturating_add(times.route_drain_time()))
    }

    /// Ends all delays.
    pub(super) fn clear(&mut self, plan: &mut Plan) {
        for (url, routes) in core::mem::take(self).routes {
            let names = routes.into_keys().collect();
            plan.removal_ended(&url, names, RemovalDelayEnd::Unsubscribed);
        }
    }

    /// Notes that a resource with unknown references is replaced.
    pub(super) fn replace_unknown(&mut self, now: Duration) {
        self.unknown = Some(now);
    }

    /// Notes that the changed listeners are replaced, except for the sorted names in `kept`.
    pub(super) fn replace_listeners(
        &mut self,
        cx: &Context<'_>,
        clusters: &Change<'_>,
        listeners: &Change<'_>,
        kept: &[Name],
    ) {
        // A client that subscribes to both types by name, such as gRPC, has no connections of replaced listeners.
        let mut both = listeners.client.iter().chain(&clusters.client);
        if !both.any(|client| client.is_wildcard()) {
            return;
        }
        let changed = listeners.diff.names();
        for name in changed.filter(|name| kept.binary_search(name).is_err()) {
            let used = listeners.previous_clusters(cx, clusters, name).into_iter();
            self.clusters.extend(used.map(|cluster| (cluster, cx.now)));
            if listeners.from.is_pending(name) {
                self.replace_unknown(cx.now);
            }
        }
    }

    /// Forgets listeners that have drained. The server does not store when the client ACKed each replacement, so it also
    /// allows the maximum time for this ACK.
    pub(super) fn expire(&mut self, cx: &Context<'_>) {
        let (drain, ack) = (cx.times.drain_time(), cx.times.max_removal_delay());
        let drains = |since: &Duration| !cx.has_passed(*since, drain.saturating_add(ack));
        self.clusters.retain(|_, since| drains(since));
        self.unknown = self.unknown.filter(drains);
    }

    /// Returns the route configurations whose removal is delayed. A client stays subscribed to a route configuration without
    /// a listener while connections of a replaced listener use it.
    pub(super) fn plan_routes(
        &mut self,
        cx: &Context<'_>,
        client: &dyn ClientState,
        change: &Change<'_>,
        plan: &mut Plan,
    ) -> Vec<Name> {
        let url = change.url();
        let mut previous = self.routes.remove(url).unwrap_or_default();
        let (mut kept, mut new, mut timed_out) = (BTreeMap::new(), Vec::new(), Vec::new());
        for name in change.diff.removals() {
            let known = previous.get(name).copied();
            let routes = change.from.held(name);
            let is_used = routes.is_some_and(|r| uses(cx, client, r, known.is_some()));
            // If the replacement of a listener that refers to the route configuration is delayed, its connections do not
            // drain yet, and the client may still request the route configuration.
            let is_active = (is_used || plan.permitted.id() != cx.target.id())
                && is_referenced(cx, &plan.permitted, url, name);
            // Connections do not use a route configuration that the client NACKed.
            let drains = (is_active || is_used)
                && client.status(name, None) != Status::Nacked
                && (known.is_some() || !is_referenced(cx, cx.target, url, name));
            if !drains {
                continue;
            }
            previous.remove(name);
            let since = known.filter(|_| !is_active).unwrap_or(cx.now);
            if cx.has_passed(since, cx.times.route_drain_time()) {
                timed_out.extend(known.map(|_| name.clone()));
            } else {
                new.extend(known.is_none().then(|| name.clone()));
                kept.insert(name.clone(), since);
            }
        }
        let unreferenced = previous.into_keys().collect();
        plan.removal_delayed(url, new, RemovalDelay::Subscribed);
        plan.removal_ended(url, timed_out, RemovalDelayEnd::TimedOut);
        plan.removal_ended(url, unreferenced, RemovalDelayEnd::Unreferenced);
        let names = kept.keys().cloned().collect();
        if !kept.is_empty() {
            self.routes.insert(url.clone(), kept);
        }
        names
    }
}

/// Whether the client may have a route configuration, or is about to request it. `is_kept` is set if its removal is already
/// delayed.
fn uses(cx: &Context<'_>, client: &dyn ClientState, routes: &Resource, is_kept: bool) -> bool {
    let (url, name) = (client.url(), routes.name());
    let is_known = client.delivered().base().is_some() && routes.is_resource();
    if client.subscription().names_resource(routes) && (is_kept || !is_known || client.has(name)) {
        return true;
    }
    // A client requests the routes of a listener before it ACKs the listener.
    let others = cx.referrers().filter(|of| of.url() != url);
    let in_flight = others.filter(|of| of.oldest_in_flight().is_some());
    let mut sent = in_flight.filter_map(|of| of.delivered().base());
    sent.any(|set| is_kept || set.refers_to(cx.config.references(), url, name))
}

fn is_referenced(cx: &Context<'_>, snapshot: &Snapshot, url: &TypeUrl, name: &Name) -> bool {
    let referrers = cx.config.types().iter().filter(|of| cx.is_referrer(of));
    let mut sets = referrers.filter_map(|of| snapshot.set(of.url()));
    sets.any(|set| set.refers_to(cx.config.references(), url, name))
}
