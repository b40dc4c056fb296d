//! A unit that waits longer than the short wait has one of the two kinds of evidence, or a NACK.
//!
//! The check reads only the publications, the [messages](super::wire) and the ends of health checks. A resource *waits* if Envoy subscribes to it and lacks its
//! published version, which it has received under ordered transitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::Name;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER};

use super::change::Change;
use super::history::Published;
use super::probe::{Bodies, Key, is_bad, is_on_demand, needed_clusters, values};
use super::wire::Observed;
use crate::transitions::harness::secs;

pub(super) const SHORT_WAIT: Duration = secs(2);

/// A change that is published this soon after a reconnect may have been pending at the reconnect.
const RECONNECT: Duration = secs(1);

/// The facts of a period in which nothing changes.
pub(super) struct Scene<'a> {
    pub(super) from: Duration,
    pub(super) to: Duration,
    pub(super) published: &'a Published,
    pub(super) safe: &'a Observed,
    pub(super) ordered: &'a Observed,
    /// Envoy's active resources under safe transitions. No message shows when a health check ends.
    pub(super) active: &'a Bodies,
}

/// Follows the waits of one history.
pub(super) struct Waits {
    /// The time that messages may take.
    round_trips: Duration,
    /// Since when a resource waits without evidence.
    unproven_since: BTreeMap<Key, Duration>,
    /// Since when a change that Envoy lacks needs a cluster.
    needed_since: BTreeMap<Name, Duration>,
}

impl Waits {
    pub(super) fn new(round_trips: Duration) -> Self {
        Self {
            round_trips,
            unproven_since: BTreeMap::new(),
            needed_since: BTreeMap::new(),
        }
    }

    pub(super) fn check(&mut self, scene: &Scene<'_>) -> Result<(), String> {
        let lacking = scene.lacking_changes();
        let needed = scene.clusters_of(&lacking);
        self.needed_since.retain(|name, _| needed.contains(name));
        for name in needed {
            self.needed_since.entry(name).or_insert(scene.from);
        }

        let earlier = std::mem::take(&mut self.unproven_since);
        if scene.is_paced() {
            return Ok(());
        }
        // A new Envoy that got no listener before the publication has nothing that a wait could protect.
        let first_listener_at = scene.safe.first_listener_at;
        let is_starting = scene.safe.streams == 1
            && first_listener_at.is_none_or(|at| at > scene.published.at + self.round_trips);
        for key in lacking.iter().filter(|key| scene.waits(key)) {
            let mut limit = self.round_trips;
            if !is_starting {
                limit += SHORT_WAIT;
                if self.has_evidence(scene, &scene.unit_of(key, &lacking)) {
                    continue;
                }
            }
            // The server may be another one after a reconnect.
            let since = earlier.get(key).copied().unwrap_or(scene.from);
            let since = since.max(scene.safe.stream_start);
            self.unproven_since.insert(key.clone(), since);
            if scene.to > since + limit {
                let (name, to) = (&key.1, scene.to);
                return Err(format!(
                    "unproven: {name} waits without evidence from {since:?} to {to:?}"
                ));
            }
        }
        Ok(())
    }

    fn has_evidence(&self, scene: &Scene<'_>, unit: &BTreeSet<Key>) -> bool {
        for name in scene.clusters_of(unit) {
            let key = (CLUSTER, name);
            if scene.is_nacked(&key)
                || scene.awaits_removal(&key)
                || (self.is_on_its_way(scene, &key)
                    && !scene.is_new_service_beside_move(unit, &key.1))
            {
                return true;
            }
        }
        scene.only_shifts_to_empty(unit)
    }

    fn is_on_its_way(&self, scene: &Scene<'_>, key @ (_, name): &Key) -> bool {
        let observed = scene.safe;
        let Some(published) = scene.bodies().0.get(key) else {
            return false;
        };
        if is_on_demand(published) && !observed.subscribes_by_name(key) {
            return false;
        }
        if observed.received.0.get(key) != Some(published) {
            return true;
        }
        if observed.clusters_with_assignment.contains(name) {
            let has_slow_check = values(published, "first-check").next().is_some();
            return has_slow_check && scene.active.0.get(key) != Some(published);
        }
        let needed_since = self.needed_since[name];
        if observed.has_unknown_past && needed_since <= observed.stream_start + RECONNECT {
            // Envoy has not requested clusters, so one of them is warming, and the server cannot know which.
            return true;
        }
        let Some(answered) = observed.answered_clusters.get(name) else {
            return true;
        };
        // Envoy also answers when its wait for an assignment has timed out. A wait that began earlier continues.
        let needs_assignment = values(published, "eds").next().is_some();
        needs_assignment && *answered + self.round_trips >= needed_since
    }
}

impl Scene<'_> {
    fn bodies(&self) -> &Bodies {
        &self.published.bodies
    }

    /// The changes of listeners and of the resources below them that Envoy has neither received nor reported.
    fn lacking_changes(&self) -> BTreeSet<Key> {
        let received = &self.safe.received.0;
        let mut lacking = BTreeSet::new();
        for (key, body) in &self.bodies().0 {
            // A repair can restore the version that Envoy has reported. The server then has nothing to send.
            let has_version =
                received.get(key) == Some(body) || self.safe.kept.0.get(key) == Some(body);
            if ![CLUSTER, ENDPOINT].contains(&key.0) && !has_version {
                lacking.insert(key.clone());
            }
        }
        // Other removals follow the listeners that drain.
        for key in received.keys() {
            if key.0 == LISTENER && !self.bodies().0.contains_key(key) {
                lacking.insert(key.clone());
            }
        }
        lacking
    }

    fn waits(&self, key: &Key) -> bool {
        self.safe.subscribes(key) && self.ordered.received.0.get(key) == self.bodies().0.get(key)
    }

    /// Whether changes of clusters wait for Envoy's answer. All other types wait behind them, with any kind of transitions.
    fn is_paced(&self) -> bool {
        let is_unsent = |(key, body): (&Key, &String)| {
            key.0 == CLUSTER && !is_on_demand(body) && self.safe.received.0.get(key) != Some(body)
        };
        self.safe.withholds_answer && self.bodies().0.iter().any(is_unsent)
    }

    /// The lacking changes that belong to the same unit as `key`.
    fn unit_of(&self, key: &Key, lacking: &BTreeSet<Key>) -> BTreeSet<Key> {
        if self.safe.streams > 1 {
            // A server that does not know the references of Envoy's versions joins all changes.
            return lacking.clone();
        }
        self.change(lacking.clone()).unit_of(key).keys
    }

    /// The clusters that get requests from the published versions of these resources.
    fn clusters_of(&self, keys: &BTreeSet<Key>) -> BTreeSet<Name> {
        let bodies = keys.iter().filter_map(|key| self.bodies().0.get(key));
        let names = bodies.flat_map(|body| needed_clusters(body));
        names.map(Name::from).collect()
    }

    fn is_nacked(&self, cluster: &Key) -> bool {
        let received = self.safe.received.0.get(cluster);
        received.is_some_and(|body| is_bad(body))
    }

    /// Whether Envoy has a removed cluster, whose removal the server cannot send before the request for clusters.
    fn awaits_removal(&self, cluster: &Key) -> bool {
        !self.safe.has_requested(&CLUSTER)
            && !self.bodies().0.contains_key(cluster)
            && self.safe.received.0.contains_key(cluster)
    }

    /// The change of these resources from the versions that Envoy received.
    fn change(&self, keys: BTreeSet<Key>) -> Change<'_> {
        Change {
            old: &self.safe.received,
            new: self.bodies(),
            keys,
        }
    }

    fn only_shifts_to_empty(&self, unit: &BTreeSet<Key>) -> bool {
        let subscribed = unit.iter().filter(|key| self.safe.subscribes(key));
        self.change(subscribed.cloned().collect())
            .only_shifts_to_empty()
    }

    /// After a reconnect, the server may not know the old routes, and so cannot recognise an added one.
    fn is_new_service_beside_move(&self, unit: &BTreeSet<Key>, cluster: &str) -> bool {
        self.safe.streams == 1
            && self
                .change(unit.clone())
                .is_new_service_beside_move(cluster)
    }
}
