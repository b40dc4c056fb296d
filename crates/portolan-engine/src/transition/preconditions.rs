//! The preconditions of a delay. A unit that does not meet them is sent as `Transitions::Ordered` sends it.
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
use super::units::{Obstacle, Unit};
use crate::StepAsideReason;

/// The facts about the client by which the preconditions are checked.
pub(super) struct Preconditions<'a> {
    pub(super) cx: &'a Context<'a>,
    pub(super) changes: &'a [TypeChange<'a>],
    pub(super) old: &'a Snapshot,
    /// Whether the client has requested all types that it will request on this stream.
    pub(super) has_all_types: bool,
    /// Whether the changes span a reconnect. The server does not know then which resources on other streams have changed.
    pub(super) spans_reconnect: bool,
}

impl Preconditions<'_> {
    /// Marks the units that must not wait, and those that may only wait briefly.
    pub(super) fn mark(&self, units: &mut [Unit]) {
        let short_wait_causes = self.short_wait_causes();
        for unit in units {
            if let Some(name) = self.on_other_stream(unit) {
                unit.obstacle = Some(Obstacle::by(StepAsideReason::OtherStream, &name));
            }
            let short_wait_cause = short_wait_causes
                .iter()
                .find(|(key, _)| unit.has_member(key));
            unit.short_wait_cause = short_wait_cause.map(|(_, why)| why.clone());
        }
    }

    /// A resource of the unit that another stream changes at once.
    fn on_other_stream(&self, unit: &Unit) -> Option<Name> {
        if let Some(listener) = self.listener_on_other_stream(unit) {
            return Some(listener.clone());
        }
        let mut unvisited = Vec::from_iter(
            unit.resources
                .iter()
                .filter_map(|key| self.old_version(key)),
        );
        let mut seen = BTreeSet::from_iter(unit.resources.iter().cloned());
        while let Some(resource) = unvisited.pop() {
            for reference in self.to_referrers(&resource) {
                let is_target =
                    |(url, name): &Key| url == reference.target() && means(reference, name);
                // After a reconnect, any resource of another stream may have changed.
                if reference.is_on_own_stream()
                    && (self.spans_reconnect || unit.keys().any(is_target))
                {
                    return Some(reference.name().clone());
                }
                // The unit contains the path to each known change, but not to the unknown ones.
                if self.spans_reconnect {
                    for used in self.below(reference) {
                        if seen.insert((used.type_url().clone(), used.name().clone())) {
                            unvisited.push(used);
                        }
                    }
                }
            }
        }
        None
    }

    /// No reference shows the stream of listeners. A client that has the routes but no listeners here gets them elsewhere.
    fn listener_on_other_stream<'u>(&self, unit: &'u Unit) -> Option<&'u Name> {
        let listener_type = self.cx.listener_type()?;
        let lacks_listeners = self.has_all_types && self.cx.requested(listener_type).is_none();
        if !lacks_listeners || unit.first_subscribed(self.changes).is_none() {
            return None;
        }
        for key @ (url, name) in &unit.resources {
            if url == listener_type && (self.spans_reconnect || unit.has_member(key)) {
                return Some(name);
            }
        }
        None
    }

    /// The client's version of a resource. If that is unknown, the published one is the best guess for its references.
    fn old_version(&self, (url, name): &Key) -> Option<Resource> {
        let is_unknown = self.old.set(url).is_some_and(|set| set.is_pending(name));
        let snapshot = if is_unknown { self.cx.target } else { self.old };
        snapshot.set(url)?.get(name).cloned()
    }

    fn to_referrers<'r>(&self, resource: &'r Resource) -> Vec<&'r Reference> {
        let cx = self.cx;
        let all = cx.facts(resource).references().iter();
        // Nearly all references are to clusters.
        let others = all.filter(|reference| reference.target() != cx.cluster_type.url());
        let is_referrer =
            |reference: &&Reference| cx.is_referrer(&cx.config.types().get(reference.target()));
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
    fn short_wait_causes(&self) -> Vec<(Key, Obstacle)> {
        let cx = self.cx;
        let mut found = Vec::new();
        let clusters = self.old.set(cx.cluster_type.url());
        for change in self.changes {
            let TypeChange { from, to, .. } = change;
            to.for_each_dropped_reference(from, cx.config.references(), |dropped| {
                // The old version leads to a cluster without endpoints, so a long wait would only prolong its failures.
                if dropped.target() == cx.cluster_type.url()
                    && let Some(cluster) =
                        clusters.and_then(|clusters| clusters.get(dropped.name()))
                    && is_empty(cx, cluster)
                {
                    let why = Obstacle::by(StepAsideReason::BackendLeft, dropped.name());
                    found.push((change.key(dropped.referrer()), why));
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
