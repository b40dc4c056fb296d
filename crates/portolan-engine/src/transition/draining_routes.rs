//! Tracks the route configurations that connections of replaced listeners continue to use.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, Resource, Snapshot, TypeUrl};

use super::changes::TypeChange;
use super::context::Context;
use super::plan::{Key, Plan};
use super::preconditions::means;
use super::waits::RemovalClock;
use super::{ClientState, SafeTimes, Status};
use crate::{RemovalDelay, RemovalDelayEnd};

/// The route configurations of draining listeners.
#[derive(Debug, Default)]
pub(super) struct Drains {
    /// Those whose removal is delayed, and since when no listener refers to them. No inner map is empty.
    routes: BTreeMap<TypeUrl, BTreeMap<Name, Option<Duration>>>,
}

impl Drains {
    pub(super) fn keeps_routes(&self) -> bool {
        !self.routes.is_empty()
    }

    pub(super) fn deadline(&self, times: &SafeTimes) -> Option<Duration> {
        let since = self
            .routes
            .values()
            .flat_map(BTreeMap::values)
            .flatten()
            .min()?;
        Some(since.saturating_add(times.route_drain_time()))
    }

    pub(super) fn clocks(&self) -> impl Iterator<Item = (Key, RemovalClock)> {
        self.routes.iter().flat_map(|(url, routes)| {
            let clock = |(name, &since): (&Name, _)| {
                (
                    (url.clone(), name.clone()),
                    RemovalClock { since, due: None },
                )
            };
            routes.iter().map(clock)
        })
    }

    /// Ends all delays.
    pub(super) fn clear(&mut self, why: RemovalDelayEnd, plan: &mut Plan) {
        for (url, routes) in core::mem::take(&mut self.routes) {
            plan.removal_ended(&url, routes.into_keys().collect(), why);
        }
    }

    /// The removed virtual hosts of the route configurations whose removal is delayed. They serve the old listener until the new
    /// one is warm, and then its connections.
    pub(super) fn hosts(
        &self,
        cx: &Context<'_>,
        change: &TypeChange<'_>,
        permitted: &Snapshot,
    ) -> Vec<Name> {
        let kept = self.routes.iter().flat_map(|(url, routes)| {
            routes
                .keys()
                .filter_map(move |name| permitted.set(url)?.get(name))
        });
        let references = kept.flat_map(|routes| cx.facts(routes).references());
        let prefixes =
            Vec::from_iter(references.filter(|reference| reference.target() == change.url()));
        let is_kept = |name: &&Name| prefixes.iter().any(|prefix| means(prefix, name));
        change
            .diff
            .removals()
            .iter()
            .filter(is_kept)
            .cloned()
            .collect()
    }

    /// Returns the route configurations whose removal is delayed. A client stays subscribed to a route configuration without
    /// a listener while connections of a replaced listener use it. The sorted names in `held` belong to listeners that
    /// are not replaced yet.
    pub(super) fn plan_routes(
        &mut self,
        cx: &Context<'_>,
        client: &dyn ClientState,
        change: &TypeChange<'_>,
        held: &[Name],
        restored: &BTreeMap<Key, RemovalClock>,
        plan: &mut Plan,
    ) -> Vec<Name> {
        let url = change.url();
        let mut previous = self.routes.remove(url).unwrap_or_default();
        let mut kept = BTreeMap::new();
        let mut new = Vec::new();
        let mut timed_out = Vec::new();
        for name in change.diff.removals() {
            let known = previous.get(name).copied();
            let routes = change.from.held(name);
            let is_used = routes.is_some_and(|routes| uses(cx, client, routes, known.is_some()));
            // If the replacement of a listener that refers to the route configuration is delayed, its connections do not
            // drain yet, and the client may still request the route configuration.
            let is_active = held.binary_search(name).is_ok()
                || (is_used || plan.permitted.id() != cx.target.id())
                    && is_referenced(cx, &plan.permitted, url, name);
            // Connections do not use a route configuration that the client NACKed.
            let drains = (is_active || is_used)
                && client.status(name, None) != Status::Nacked
                && (known.is_some() || !is_referenced(cx, cx.target, url, name));
            if !drains {
                continue;
            }
            previous.remove(name);
            let earlier = known.unwrap_or_else(|| restored.get(&change.key(name))?.since);
            // The drain time only runs while no listener refers to the route configuration.
            let since = if is_active {
                None
            } else {
                Some(earlier.unwrap_or(cx.now))
            };
            if since.is_some_and(|since| cx.has_passed(since, cx.times.route_drain_time())) {
                // Only a delay whose start this stream reported has an end to report.
                if known.is_some() {
                    timed_out.push(name.clone());
                }
            } else {
                if known.is_none() {
                    new.push(name.clone());
                }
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
    let url = client.url();
    let name = routes.name();
    let is_known = client.delivered().base().is_some() && routes.is_resource();
    if client.subscription().names_resource(routes) && (is_kept || !is_known || client.has(name)) {
        return true;
    }
    // A client requests the routes of a listener before it ACKs the listener.
    let others = cx.referrers().filter(|other| other.url() != url);
    let in_flight = others.filter(|other| other.oldest_in_flight().is_some());
    let mut sent = in_flight.filter_map(|other| other.delivered().base());
    sent.any(|set| is_kept || set.refers_to(cx.config.references(), url, name))
}

fn is_referenced(cx: &Context<'_>, snapshot: &Snapshot, url: &TypeUrl, name: &Name) -> bool {
    let referrers = cx
        .config
        .types()
        .iter()
        .filter(|candidate| cx.is_referrer(candidate));
    let mut sets = referrers.filter_map(|referrer| snapshot.set(referrer.url()));
    sets.any(|set| set.refers_to(cx.config.references(), url, name))
}
