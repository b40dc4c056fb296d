//! A change outside a waiting host arrives within the short wait of its arrival under ordered transitions.
//!
//! A host may wait longer while Envoy's version and the published one differ only by moves, or only by added routes. Suppose a
//! publication at 1 s moves a host to a cluster without an assignment:
//!
//! | at 5 s | the host must have arrived by |
//! |---|---|
//! | nothing happens, or it moves again | 23 s, because it can meet a neighbour's short wait at the end |
//! | it also blocks a path, or its listener gets a filter | 7 s |

use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ROUTE};

use super::change::{HostChange, is_backend};
use super::history::{Clusters, How, Published};
use super::probe::{Bodies, Moment, PATHS, is_bad, needed_clusters};
use crate::transitions::harness::{SHORT_WAIT, times};

/// The facts about one probe in a period in which nothing changes.
pub(super) struct Scene<'a> {
    pub(super) from: Duration,
    pub(super) to: Duration,
    pub(super) probe: usize,
    pub(super) envoy: &'a Moment,
    pub(super) newest: &'a Published,
    pub(super) clusters: Clusters,
    /// The newest publication whose listeners and routes Envoy follows for the probe.
    pub(super) reached: usize,
    /// Whether it follows a later one under ordered transitions.
    pub(super) is_behind: bool,
}

/// Follows how long one probe misses a change.
#[derive(Clone, Copy, Default)]
pub(super) struct Lateness {
    reached: usize,
    /// Since when the probe is behind without a reason for a long wait.
    short_since: Option<Duration>,
    /// Since when its host waits, without the time of a NACK.
    long_since: Option<Duration>,
}

impl Lateness {
    /// Returns whether the change is overdue at the end of the scene. `round_trips` is the time that messages may take.
    pub(super) fn is_overdue(&mut self, scene: &Scene<'_>, round_trips: Duration) -> bool {
        if !scene.is_behind || scene.reached != self.reached {
            *self = Self {
                reached: scene.reached,
                ..Self::default()
            };
        }
        if !scene.is_behind {
            return false;
        }
        let waits_for_nothing = scene.newest.is_overridden()
            || scene.newest.how == How::NewProxy
            || scene.clusters == Clusters::Elsewhere;
        if waits_for_nothing {
            let since = *self.short_since.get_or_insert(scene.from);
            return scene.to > since.max(scene.newest.at) + round_trips;
        }
        let Some(change) = scene.waiting_host() else {
            let since = *self.short_since.get_or_insert(scene.from);
            return scene.to > since + SHORT_WAIT + round_trips;
        };
        self.short_since = None;
        if change == HostChange::Moves && uses_invalid_cluster(&scene.newest.bodies) {
            self.long_since = None;
            return false;
        }
        let since = *self.long_since.get_or_insert(scene.from);
        scene.to > since + times().max_update_delay() + SHORT_WAIT + round_trips
    }
}

impl Scene<'_> {
    /// The change of the first changed resource on the probe's path, if that is a host that may wait.
    fn waiting_host(&self) -> Option<HostChange> {
        let (active, published) = (&self.envoy.bodies, &self.newest.bodies);
        let path = self.probe % PATHS;
        for key in active.probe(self.probe).1 {
            let old = active.0.get(&key);
            let new = published.0.get(&key);
            // Under both kinds of transitions, Envoy keeps the old version of a resource that it rejects.
            if is_backend(&key)
                || old == new
                || (key.0 != ROUTE && self.envoy.rejected.contains(&key))
            {
                continue;
            }
            if key.0 != ROUTE {
                return None;
            }
            match HostChange::of_path(&key.1, old?, new?, path) {
                HostChange::Nothing => {}
                HostChange::Other => return None,
                change => return Some(change),
            }
        }
        None
    }
}

fn uses_invalid_cluster(bodies: &Bodies) -> bool {
    let mut used = bodies.0.values().flat_map(|body| needed_clusters(body));
    used.any(|name| {
        bodies
            .0
            .get(&(CLUSTER, name.into()))
            .is_some_and(|body| is_bad(body))
    })
}
