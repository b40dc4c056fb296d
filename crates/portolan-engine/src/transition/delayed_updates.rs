//! Delays routes and listeners with new references to clusters until the clusters are active.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Draining, Name, Resource, ResponseSplit, TypeUrl};

use super::changes::Change;
use super::context::Context;
use super::delay_chains::{self, Delay, Delays, Link};
use super::plan::{Key, Plan};
use super::times::Limit;
use super::warming::Warming;
use super::{SafeTimes, Status};
use crate::Event;

/// The delayed resources of all types, requested or not. The client keeps their previous versions, or has none.
#[derive(Debug, Default)]
pub(super) struct DelayedUpdates {
    updates: BTreeMap<Key, Update>,
    pub(super) warming: Warming,
}

#[derive(Debug)]
struct Update {
    delay: Delay,
    began: Duration,
    /// The client was subscribed to the resource during the delay. Only such delays are reported.
    subscribed: bool,
}

impl DelayedUpdates {
    pub(super) fn is_empty(&self) -> bool {
        self.updates.is_empty()
    }

    pub(super) fn contains(&self, key: &Key) -> bool {
        self.updates.contains_key(key)
    }

    pub(super) fn any_subscribed(&self) -> bool {
        self.updates.values().any(|update| update.subscribed)
    }

    pub(super) fn names<'a>(&'a self, url: &'a TypeUrl) -> impl Iterator<Item = &'a Name> {
        let keys = self.updates.keys();
        keys.filter_map(move |(of, name)| (of == url).then_some(name))
    }

    /// The names that keep their previous state. Some resources take the place of others, such as listeners with the same
    /// port, and must change in the same response. A delayed new one therefore delays all additions and removals.
    pub(super) fn kept(&self, change: &Change<'_>) -> Vec<Name> {
        let mut kept: Vec<_> = self.names(change.url()).cloned().collect();
        let is_new = |name: &Name| change.from.held(name).is_none();
        let take_places = change.resource_type.split() != ResponseSplit::RemovalsLast;
        if take_places && kept.iter().any(is_new) && !change.diff.removals().is_empty() {
            let upserts = change.diff.upserts().iter().map(Resource::name);
            kept.extend(upserts.filter(|name| is_new(name)).cloned());
            kept.extend_from_slice(change.diff.removals());
        }
        kept
    }

    /// Whether a response of this turn may have ended a delay.
    pub(super) fn is_outdated(&self, cx: &Context<'_>) -> bool {
        !self.is_empty() && self.warming.is_outdated(cx)
    }

    pub(super) fn deadline(&self, times: &SafeTimes) -> Option<Duration> {
        let updates = self.updates.values();
        updates.filter_map(|update| update.deadline(times)).min()
    }

    /// Starts all time limits again.
    pub(super) fn restart(&mut self, now: Duration) {
        for update in self.updates.values_mut() {
            update.delay.since = now;
        }
    }

    /// Ends all delays.
    pub(super) fn clear(&mut self, now: Duration, plan: &mut Plan) {
        for (key, update) in core::mem::take(&mut self.updates) {
            plan.events.extend(update.ended(key, now, true));
        }
    }

    /// Decides which of the changed referrers are delayed. `resumes` is set while a client reconnects.
    pub(super) fn plan(
        &mut self,
        cx: &Context<'_>,
        changes: &[Change<'_>],
        resumes: bool,
        plan: &mut Plan,
    ) {
        self.warming.begin(cx);
        let mut updates = BTreeMap::new();
        for (key, delay) in self.delays(cx, changes, resumes) {
            let previous = self.updates.remove(&key);
            let is_reported = previous.as_ref().is_some_and(|update| update.subscribed);
            let is_subscribed = |of: &Change<'_>| *of.url() == key.0 && of.is_subscribed(&key.1);
            let update = Update {
                delay,
                began: previous.map_or(cx.now, |update| update.began),
                subscribed: is_reported || changes.iter().any(is_subscribed),
            };
            if update.deadline(cx.times).is_some_and(|at| at <= cx.now) {
                let is_active = update.delay.limit == Limit::Nack;
                self.warming.time_out(update.delay.limit);
                plan.events.extend(update.ended(key, cx.now, is_active));
                continue;
            }
            if update.subscribed && !is_reported {
                plan.events.push(Event::UpdateDelayed {
                    type_url: key.0.clone(),
                    name: key.1.clone(),
                    awaits: update.delay.awaits.clone(),
                });
            }
            updates.insert(key, update);
        }
        self.clear(cx.now, plan);
        self.updates = updates;
    }

    /// The resources that newly refer to a cluster which is not active, directly or through other resources.
    fn delays(&mut self, cx: &Context<'_>, changes: &[Change<'_>], resumes: bool) -> Delays {
        let (mut delays, mut links, mut awaited) = (Delays::new(), Vec::new(), BTreeMap::new());
        let clusters = cx.target.set(cx.cluster_type.url());
        let Some(clusters) = clusters.filter(|_| !subscribes_by_name(cx)) else {
            return delays;
        };
        for change in changes {
            change.new_references(cx, |reference| {
                let name = reference.name();
                let referrer = (change.url().clone(), reference.referrer().clone());
                if reference.target() != cx.cluster_type.url() {
                    let target = (reference.target().clone(), name.clone());
                    return links.push(Link { referrer, target });
                }
                // Missing clusters do not delay resources.
                let Some(cluster) = clusters.get(name) else {
                    return;
                };
                let status = awaited.entry(name.clone());
                let status = *status.or_insert_with(|| self.warming.status(cx, cluster, resumes));
                if status == Status::Acked {
                    return;
                }
                let limit = self.warming.limit(cx, cluster, status);
                let delay = delays.entry(referrer).or_insert_with_key(|key| Delay {
                    since: self.since(key, cx.now),
                    limit,
                    awaits: name.clone(),
                    nacked: false,
                });
                delay.limit = delay.limit.max(limit);
                if status == Status::Nacked {
                    (delay.nacked, delay.awaits) = (true, name.clone());
                }
            });
        }
        self.warming.end(cx, awaited);
        delay_chains::follow(&mut delays, &links, |key| self.since(key, cx.now));
        delays
    }

    /// The start of a time limit. It does not restart when the resource changes again.
    fn since(&self, key: &Key, now: Duration) -> Duration {
        let running = self.updates.get(key).filter(|update| !update.delay.nacked);
        running.map_or(now, |update| update.delay.since)
    }
}

impl Update {
    fn deadline(&self, times: &SafeTimes) -> Option<Duration> {
        let delay = &self.delay;
        (!delay.nacked).then(|| delay.since.saturating_add(times.limit(delay.limit)))
    }

    fn ended(&self, (type_url, name): Key, now: Duration, ready: bool) -> Option<Event> {
        self.subscribed.then(|| Event::UpdateDelayEnded {
            type_url,
            name,
            waited: now.saturating_sub(self.began),
            ready,
        })
    }
}

/// Whether the client subscribes to clusters by name, and so only after it has received routes to them. Before it requests
/// clusters, its listeners decide: a client uses names for both or for neither.
fn subscribes_by_name(cx: &Context<'_>) -> bool {
    let listeners = || cx.requested(cx.config.type_with(Draining::KeepsVersion)?);
    let deciding = cx.clusters().or_else(listeners);
    deciding.is_some_and(|client| !client.is_wildcard())
}
