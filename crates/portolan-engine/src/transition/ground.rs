//! The ground on which a unit may wait. A unit without this ground is sent as `Transitions::Ordered` sends it.
//!
//! A unit may wait if all of these hold:
//!
//! | condition | checked in |
//! |---|---|
//! | The server knows one configuration that the client has, and no override has ended the delays. | `planner` |
//! | This stream delivers each changed resource that the old version uses. | here |
//! | The backends of the old version stay, or both versions treat their requests alike. | `backends` |
//! | The client has not combined two versions of the unit by a NACK. | `baseline` |
//!
//! It waits only briefly if requests already fail or wait under its old version.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use portolan_core::{Name, Reference, Resource, Snapshot};

use super::changes::TypeChange;
use super::context::Context;
use super::empty_clusters::is_empty;
use super::plan::Key;
use super::units::Unit;
use crate::{Event, StepAsideReason};

/// Why a unit is sent before its clusters are active.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Obstacle {
    reason: StepAsideReason,
    /// The responsible resource.
    cause: Option<Name>,
}

impl Obstacle {
    pub(super) fn by(reason: StepAsideReason, cause: &Name) -> Self {
        let cause = Some(cause.clone());
        Self { reason, cause }
    }

    pub(super) fn event(self, (type_url, name): Key, awaits: Option<Name>) -> Event {
        Event::SteppedAside {
            type_url,
            name,
            awaits,
            reason: self.reason,
            cause: self.cause,
        }
    }
}

impl From<StepAsideReason> for Obstacle {
    fn from(reason: StepAsideReason) -> Self {
        let cause = None;
        Self { reason, cause }
    }
}

/// The state of the client before the changes.
pub(super) struct Ground<'a> {
    pub(super) cx: &'a Context<'a>,
    pub(super) changes: &'a [TypeChange<'a>],
    pub(super) old: &'a Snapshot,
    /// Whether the client has requested all types that it will request on this stream.
    pub(super) has_all_types: bool,
    /// Whether the changes span a reconnect. The server does not know then which resources on other streams have changed.
    pub(super) spans_reconnect: bool,
}

impl Ground<'_> {
    /// Marks the units that must not wait, and those that may only wait briefly.
    pub(super) fn mark(&self, units: &mut [Unit]) {
        let pressures = self.pressures();
        for unit in units {
            if let Some(name) = self.on_other_stream(unit) {
                unit.obstacle = Some(Obstacle::by(StepAsideReason::OtherStream, &name));
            }
            let pressure = pressures.iter().find(|(key, _)| unit.has_member(key));
            unit.pressure = pressure.map(|(_, why)| why.clone());
        }
    }

    /// A resource of the unit that another stream changes at once.
    fn on_other_stream(&self, unit: &Unit) -> Option<Name> {
        let may_change = |key: &Key| self.spans_reconnect || unit.has_member(key);
        // No reference shows the stream of listeners. A client that has the routes but no listeners here gets them elsewhere.
        if let Some(url) = self.cx.listener_type()
            && self.has_all_types
            && self.cx.requested(url).is_none()
            && unit.first_subscribed(self.changes).is_some()
            && let Some((_, name)) =
                (unit.resources.iter()).find(|of| of.0 == *url && may_change(of))
        {
            return Some(name.clone());
        }
        let known = |(url, name): &Key| {
            let of = |snapshot: &'_ Snapshot| snapshot.set(url)?.get(name).cloned();
            let is_unknown = self.old.set(url).is_some_and(|set| set.is_pending(name));
            of(if is_unknown { self.cx.target } else { self.old })
        };
        let mut ahead = Vec::from_iter(unit.resources.iter().filter_map(known));
        let mut seen = BTreeSet::from_iter(unit.resources.iter().cloned());
        while let Some(resource) = ahead.pop() {
            for reference in self.to_referrers(&resource) {
                let is_meant =
                    |(url, name): &&Key| url == reference.target() && means(reference, name);
                if reference.is_on_own_stream()
                    && (self.spans_reconnect || unit.keys().any(|key| is_meant(&key)))
                {
                    return Some(reference.name().clone());
                }
                // The unit contains the way to each known change, but not to the unknown ones.
                if self.spans_reconnect {
                    let is_new =
                        |of: &Resource| seen.insert((of.type_url().clone(), of.name().clone()));
                    ahead.extend(self.below(reference).into_iter().filter(is_new));
                }
            }
        }
        None
    }

    fn to_referrers<'r>(&self, resource: &'r Resource) -> Vec<&'r Reference> {
        let (cx, all) = (self.cx, self.cx.facts(resource).references().iter());
        // Nearly all references are to clusters.
        let others = all.filter(|of| of.target() != cx.cluster_type.url());
        let is_referrer = |of: &&Reference| cx.is_referrer(&cx.config.types().get(of.target()));
        others.filter(is_referrer).collect()
    }

    /// The old versions of the resources that a reference means.
    fn below(&self, reference: &Reference) -> Vec<Resource> {
        let Some(set) = self.old.set(reference.target()) else {
            return Vec::new();
        };
        match reference.name().as_str() {
            "*" => set.iter().cloned().collect(),
            name => set.get(name).into_iter().cloned().collect(),
        }
    }

    /// The changed resources under whose old version requests fail or wait.
    fn pressures(&self) -> Vec<(Key, Obstacle)> {
        let (cx, mut found) = (self.cx, Vec::new());
        let clusters = self.old.set(cx.cluster_type.url());
        for change in self.changes {
            let (from, to) = (&change.from, change.to);
            to.for_each_dropped_reference(from, cx.config.references(), |of| {
                let left = clusters.filter(|_| of.target() == cx.cluster_type.url());
                let left = left.and_then(|clusters| clusters.get(of.name()));
                if left.is_some_and(|cluster| is_empty(cx, cluster)) {
                    let why = Obstacle::by(StepAsideReason::BackendLeft, of.name());
                    found.push((change.key(of.referrer()), why));
                }
            });
            // The lookup of an on-demand name has ended, and the request that caused it still has no answer.
            let is_awaited = |name: &&Name| {
                to.get(name).is_some_and(Resource::on_demand)
                    && change.is_subscribed(name)
                    && change.client.is_some_and(|client| !client.has(name))
            };
            for name in from.pending().filter(is_awaited) {
                let why = Obstacle::by(StepAsideReason::RequestWaits, name);
                found.push((change.key(name), why));
            }
        }
        found
    }
}

/// Whether a reference means the resource with this name: by that name, `*`, a glob collection, or a prefix that ends in `/`.
pub(super) fn means(reference: &Reference, name: &Name) -> bool {
    let pattern = reference.name();
    pattern == name
        || pattern.as_str() == "*"
        || (pattern.ends_with('/') && name.starts_with(pattern.as_str()))
        || name.glob().as_ref() == Some(pattern)
}
