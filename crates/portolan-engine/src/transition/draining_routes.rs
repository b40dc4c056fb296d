//! Tracks the route configurations that connections of replaced listeners continue to use.
//!
//! Suppose a listener changes from the route configuration `old` to `new`, and the publication removes `old`. The connections of the
//! replaced listener use `old` until they have drained, and Envoy stays subscribed to it for as long (its connection managers share the
//! `RdsRouteConfigSubscription`). `old` therefore remains permitted, with its virtual hosts and clusters, until Envoy unsubscribes or
//! the time limit ends. The clusters of [deleted routes](super::deleted_backends) leave earlier.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, Resource, Snapshot, TypeUrl};

use super::changes::TypeChange;
use super::client_state::{ClientState, Status};
use super::context::{Context, Key};
use super::plan::Plan;
use super::preconditions::patterns_of;
use super::reconnect::clocks::{PreviousClocks, RemovalClock};
use super::times::SafeTimes;
use crate::{RemovalDelay, RemovalDelayEnd};

/// The route configurations whose removal is delayed.
#[derive(Debug, Default)]
pub(super) struct DrainingRoutes {
    /// Since when no listener refers to each of them, or `None` while one does. No inner map is empty.
    routes: BTreeMap<TypeUrl, BTreeMap<Name, Option<Duration>>>,
}

/// How a client uses a removed route configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RouteUse {
    Unused,
    /// A listener that is not replaced yet refers to it.
    Active,
    /// Only connections of a replaced listener may use it.
    Draining,
}

impl DrainingRoutes {
    pub(super) fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.routes.values().map(BTreeMap::len).sum()
    }

    pub(super) fn deadline(&self, times: &SafeTimes) -> Option<Duration> {
        let starts = self.routes.values().flat_map(BTreeMap::values);
        let first = starts.flatten().min()?;
        Some(first.saturating_add(times.route_drain_time()))
    }

    pub(super) fn export_clocks(&self, clocks: &mut BTreeMap<Key, RemovalClock>) {
        for (url, routes) in &self.routes {
            for (name, &since) in routes {
                clocks.insert(
                    (url.clone(), name.clone()),
                    RemovalClock { since, due: None },
                );
            }
        }
    }

    /// The route configuration that is this resource or has this discovered host, if no permitted listener refers to it.
    pub(super) fn draining_owner(&self, cx: &Context<'_>, (url, name): &Key) -> Option<Key> {
        let route_type = cx.route_type()?;
        let routes = self.routes.get(route_type)?;
        // A discovered host is called `<route configuration>/<host>`, and the first part can contain slashes too.
        let mut owners = alloc::vec![name.as_str()];
        if url != route_type {
            owners = name.match_indices('/').map(|(at, _)| &name[..at]).collect();
        }
        let (owner, since) = owners.iter().find_map(|name| routes.get_key_value(*name))?;
        since.map(|_| (route_type.clone(), owner.clone()))
    }

    /// Ends all delays.
    pub(super) fn clear(&mut self, why: RemovalDelayEnd, plan: &mut Plan) {
        for (url, routes) in core::mem::take(&mut self.routes) {
            plan.removal_ended(&url, routes.into_keys().collect(), why);
        }
    }

    /// The removed virtual hosts of the route configurations whose removal is delayed. They serve the old listener until the new
    /// one is warm, and then its connections.
    pub(super) fn removed_hosts(
        &self,
        cx: &Context<'_>,
        change: &TypeChange<'_>,
        permitted: &Snapshot,
    ) -> Vec<Name> {
        if !change.has_removals() {
            return Vec::new();
        }
        let mut prefixes = BTreeSet::new();
        for (url, routes) in &self.routes {
            let Some(set) = permitted.set(url) else {
                continue;
            };
            for route in routes.keys().filter_map(|name| set.get(name)) {
                prefixes.extend(cx.facts(route).references_to(change.url()));
            }
        }
        if prefixes.is_empty() {
            return Vec::new();
        }
        let mut hosts = Vec::new();
        for name in change.diff.removals() {
            if patterns_of(name)
                .iter()
                .any(|pattern| prefixes.contains(pattern))
            {
                hosts.push(name.clone());
            }
        }
        hosts
    }

    /// Returns the route configurations whose removal is delayed. The sorted names in `used_after_nack` belong to listeners whose
    /// replacement the client NACKed.
    pub(super) fn plan(
        &mut self,
        cx: &Context<'_>,
        client: &dyn ClientState,
        change: &TypeChange<'_>,
        used_after_nack: &[Name],
        previous_stream: &PreviousClocks,
        plan: &mut Plan,
    ) -> Vec<Name> {
        let url = change.url();
        let mut last_plan = self.routes.remove(url).unwrap_or_default();
        let mut kept = BTreeMap::new();
        let mut began = Vec::new();
        let mut timed_out = Vec::new();
        for name in change.diff.removals() {
            let was_delayed = last_plan.contains_key(name);
            let route_use = if used_after_nack.binary_search(name).is_ok() {
                RouteUse::Active
            } else {
                route_use(cx, client, change, name, was_delayed, &plan.permitted)
            };
            // Connections do not use a route configuration that the client NACKed.
            if route_use == RouteUse::Unused || client.status(name, None) == Status::Nacked {
                continue;
            }
            // If the publication still refers to the route configuration, the publisher wants it to be missing.
            if !was_delayed && is_referenced(cx, cx.target, url, name) {
                continue;
            }

            let earlier_start = match last_plan.remove(name) {
                Some(since) => since,
                None => previous_stream
                    .removal_clock(url, name)
                    .and_then(|clock| clock.since),
            };
            // The drain time only runs while no listener refers to the route configuration.
            let mut since = None;
            if route_use == RouteUse::Draining {
                let start = earlier_start.unwrap_or(cx.now);
                if cx.has_passed(start, cx.times.route_drain_time()) {
                    // Only a delay whose start this stream reported has an end to report.
                    if was_delayed {
                        timed_out.push(name.clone());
                    }
                    continue;
                }
                since = Some(start);
            }
            if !was_delayed {
                began.push(name.clone());
            }
            kept.insert(name.clone(), since);
        }

        let unreferenced = last_plan.into_keys().collect();
        plan.removal_delayed(url, began, RemovalDelay::Subscribed);
        plan.removal_ended(url, timed_out, RemovalDelayEnd::TimedOut);
        plan.removal_ended(url, unreferenced, RemovalDelayEnd::Unreferenced);
        let names = kept.keys().cloned().collect();
        if !kept.is_empty() {
            self.routes.insert(url.clone(), kept);
        }
        names
    }
}

/// `permitted` has the listeners of this plan.
fn route_use(
    cx: &Context<'_>,
    client: &dyn ClientState,
    change: &TypeChange<'_>,
    name: &Name,
    was_delayed: bool,
    permitted: &Snapshot,
) -> RouteUse {
    let old = change.from.held(name);
    let is_used = old.is_some_and(|routes| has_or_will_request(cx, client, routes, was_delayed));
    // If the replacement of a listener that refers to the route configuration is delayed, its connections do not drain yet, and the
    // client may still request the route configuration.
    let may_delay_listener = permitted.id() != cx.target.id();
    if (is_used || may_delay_listener) && is_referenced(cx, permitted, change.url(), name) {
        RouteUse::Active
    } else if is_used {
        RouteUse::Draining
    } else {
        RouteUse::Unused
    }
}

/// Whether the client may have a route configuration, or is about to request it.
fn has_or_will_request(
    cx: &Context<'_>,
    client: &dyn ClientState,
    routes: &Resource,
    was_delayed: bool,
) -> bool {
    let url = client.url();
    let name = routes.name();
    if client.subscription().names_resource(routes) {
        // After a reconnect, the client can have a version that this stream has not sent.
        let may_be_resumed = client.delivered().base().is_none() || !routes.is_resource();
        if was_delayed || may_be_resumed || client.has(name) {
            return true;
        }
    }
    // A client requests the routes of a listener before it ACKs the listener, so only unanswered responses matter.
    for other in cx.referrers() {
        if other.url() != url
            && other.oldest_in_flight().is_some()
            && let Some(sent) = other.delivered().base()
            && (was_delayed || sent.refers_to(cx.config.references(), url, name))
        {
            return true;
        }
    }
    false
}

/// Whether a referrer in the snapshot refers to a resource.
fn is_referenced(cx: &Context<'_>, snapshot: &Snapshot, url: &TypeUrl, name: &Name) -> bool {
    let referrers = cx.config.types().iter().filter(|of| cx.is_referrer(of));
    let mut sets = referrers.filter_map(|of| snapshot.set(of.url()));
    sets.any(|set| set.refers_to(cx.config.references(), url, name))
}
