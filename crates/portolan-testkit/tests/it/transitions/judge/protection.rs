//! Without a reason to step aside, a move to a new cluster loses no request.
//!
//! The comparison with ordered transitions cannot find a missing wait, because these lose the request too. So this check derives from
//! the publications for how long a probe is protected. It reads none of the server's events. Suppose a publication at 1 s moves a
//! working route to a new cluster without an assignment:
//!
//! | at 5 s | the probe must not fail before |
//! |---|---|
//! | nothing happens | 21 s |
//! | another route of the unit changes | 7 s |
//! | the old cluster loses its endpoints | 5 s |
//!
//! Each reason is one of `docs/internals/design/transitions.md`. A move is judged only if Envoy had the whole publication before it.

use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};

use super::change::{Change, RoutePair, is_backend};
use super::config::OWN;
use super::evidence::SHORT_WAIT;
use super::history::{Clusters, How, Published, Run};
use super::probe::{
    Bodies, Key, PATHS, PROBES, is_bad, is_on_demand, needed_clusters, shares, split, values,
};
use crate::transitions::harness::times;

/// Returns the first finding.
pub(super) fn check_protection(run: &Run) -> Result<(), String> {
    if run.clusters == Clusters::Elsewhere {
        return Ok(());
    }
    let moments = &run.pair.client.moments;
    for position in 1..run.published.len() {
        let before = &run.published[position - 1];
        let later = &run.published[position..];
        let start = later[0].at;
        let (past, future) =
            moments.split_at(moments.partition_point(|moment| moment.since < start));
        let envoy = &past.last().expect("a first moment").bodies;
        if is_reconnecting(run, start) || !has_all_active(envoy, &before.bodies) {
            continue;
        }
        for probe in 0..PROBES {
            let request = Request {
                probe,
                old: &before.bodies,
                envoy,
            };
            let end = request.protected_until(later);
            for moment in future.iter().take_while(|moment| moment.since < end) {
                if let Some(((_, name), _)) = failing_backend(&moment.bodies, probe) {
                    let since = moment.since;
                    return Err(format!(
                        "lost: probe {probe} fails for {name} at {since:?}, and is protected from {start:?} to {end:?}"
                    ));
                }
            }
        }
    }
    Ok(())
}

/// Whether the server may not know Envoy's configuration yet.
fn is_reconnecting(run: &Run, now: Duration) -> bool {
    let mut reconnects = run
        .published
        .iter()
        .filter(|published| published.is_on_new_stream);
    reconnects.any(|published| (published.at..published.at + SHORT_WAIT).contains(&now))
}

/// Whether Envoy has each resource of a publication, and no other listener.
fn has_all_active(envoy: &Bodies, published: &Bodies) -> bool {
    let is_active = |(key, body): (&Key, &String)| envoy.0.get(key) == Some(body);
    let mut listeners = envoy.0.keys().filter(|key| key.0 == LISTENER);
    published.0.iter().all(is_active) && listeners.all(|key| published.0.contains_key(key))
}

/// The cluster or assignment at which a probe fails, with its words unless it is missing.
fn failing_backend(bodies: &Bodies, probe: usize) -> Option<(Key, Option<&str>)> {
    let (outcome, mut visited) = bodies.probe(probe);
    let last = visited
        .pop()
        .filter(|key| outcome.is_failure() && is_backend(key))?;
    let words = bodies.0.get(&last).map(String::as_str);
    Some((last, words))
}

/// A probe at the start of a change.
struct Request<'a> {
    probe: usize,
    /// The publication before the change.
    old: &'a Bodies,
    /// The same, and the resources whose removal is delayed.
    envoy: &'a Bodies,
}

impl Request<'_> {
    /// Until when the probe must not fail. The first of the publications has the change.
    fn protected_until(&self, publications: &[Published]) -> Duration {
        let first = &publications[0];
        let mut end = first.at + self.required_wait(first);
        for (previous, published) in publications.iter().zip(&publications[1..]) {
            if end <= published.at {
                break;
            }
            let mut wait = self.required_wait(published);
            let failing = failing_backend(&published.bodies, self.probe);
            let is_changed_again = !Change::between(&previous.bodies, &published.bodies)
                .keys
                .is_empty();
            let is_same_move = match failing {
                Some(_) => failing == failing_backend(&previous.bodies, self.probe),
                None => !is_changed_again,
            };
            if !is_same_move {
                wait = Duration::ZERO;
            } else if is_changed_again {
                wait = wait.min(SHORT_WAIT);
            }
            end = end.min(published.at + wait);
        }
        end
    }

    /// For how long the server must be ready to delay the change from the old publication to this one.
    fn required_wait(&self, published: &Published) -> Duration {
        let new = &published.bodies;
        let Some(listener) = self.old.listener(self.probe) else {
            return Duration::ZERO;
        };
        let unit = Change::between(self.old, new).unit_of(listener);
        if published.how != How::Connected
            || self.old.probe(self.probe).0.is_failure()
            || new.listener(self.probe) != Some(listener)
            || self.must_step_aside(&unit)
        {
            return Duration::ZERO;
        }
        let wait = self.wait_for_cluster(&unit);
        if leaves_empty_cluster(&unit) {
            return wait.min(SHORT_WAIT);
        }
        wait
    }

    fn must_step_aside(&self, unit: &Change<'_>) -> bool {
        let words = |key: &Key| unit.new.0.get(key).map_or("", String::as_str);
        let path = unit.new.probe(self.probe).1;
        let is_nacked = unit.keys.iter().any(|key| is_bad(words(key)));
        let uses_other_stream = unit.keys.contains(&(ROUTE, format!("r{OWN}").into()));
        let needs_cluster_on_demand = path.iter().any(|key| is_on_demand(words(key)));
        if is_nacked || uses_other_stream || needs_cluster_on_demand {
            return true;
        }
        let old_path = self.old.probe(self.probe).1;
        let mut used = self.envoy.0.values().flat_map(|body| needed_clusters(body));
        used.any(|cluster| {
            let is_own = old_path.contains(&(CLUSTER, cluster.into()));
            is_replaced(self.envoy, unit.new, cluster) && (is_own || !treats_alike(unit, cluster))
        })
    }

    /// The wait for the cluster at which the probe would fail.
    fn wait_for_cluster(&self, unit: &Change<'_>) -> Duration {
        let long_wait = times().max_update_delay();
        let Some(((url, name), words)) = failing_backend(unit.new, self.probe) else {
            return long_wait;
        };
        if url == ENDPOINT && unit.is_empty(&name) {
            return self.wait_for_endpoints(unit, &name);
        }
        // A cluster that is not published, or is static and empty, will never work.
        let can_start = url == ENDPOINT || words.is_some_and(is_bad);
        // The requests of an added route can have had a backend under a catch-all route.
        let was_served = self.old.probe(self.probe).0.is_served();
        if !can_start || self.envoy.0.contains_key(&(CLUSTER, name.clone())) {
            Duration::ZERO
        } else if !was_served && unit.is_new_service_beside_move(&name) {
            SHORT_WAIT
        } else {
            long_wait
        }
    }

    /// Only a route that leaves a working backend waits for an empty cluster.
    fn wait_for_endpoints(&self, unit: &Change<'_>, cluster: &str) -> Duration {
        let path = unit.new.probe(self.probe).1;
        let [.., user, _cluster, _assignment] = &path[..] else {
            return Duration::ZERO;
        };
        let Some(routes) = unit.routes(user) else {
            return Duration::ZERO;
        };
        let has_requests = needed_clusters(&self.old.0[user]).contains(&cluster);
        if has_requests || !unit.leaves_endpoints(routes[self.probe % PATHS]) {
            return Duration::ZERO;
        }
        if unit.only_shifts_to_empty() {
            times().max_update_delay()
        } else {
            SHORT_WAIT
        }
    }
}

/// Whether a cluster changes, appears, is removed while it is still named, or keeps none of its endpoints.
fn is_replaced(old: &Bodies, new: &Bodies, cluster: &str) -> bool {
    let key = (CLUSTER, cluster.into());
    if !new.0.contains_key(&key) {
        return old.0.contains_key(&key) && new.0.values().any(|body| names(body, cluster));
    }
    let assignment = (ENDPOINT, cluster.into());
    let [old_host, new_host] =
        [old, new].map(|bodies| values(bodies.0.get(&assignment)?, "host").next());
    old.0.get(&key) != new.0.get(&key) || old_host != new_host
}

/// Whether a unit changes only the clusters and weights of routes that have nothing to do with a cluster.
fn treats_alike(unit: &Change<'_>, cluster: &str) -> bool {
    let mut old_resources = unit.old.0.iter();
    if old_resources.any(|(key, body)| key.0 != ROUTE && names(body, cluster)) {
        // All routes below a filter use its cluster.
        return false;
    }
    let is_unrelated = |(old, new): RoutePair<'_>| {
        let (Some(old), Some(new)) = (old, new) else {
            return old == new;
        };
        let has_only_other_clusters = [old, new].iter().all(|route| {
            let may_reach_cluster = names(route.action, cluster) || names(route.action, "hop");
            !route.has_details && !shares(route.action).is_empty() && !may_reach_cluster
        });
        old == new || (has_only_other_clusters && old.is_rematched == new.is_rematched)
    };
    let mut resources = unit.keys.iter().map(|key| unit.routes(key));
    resources.all(|routes| routes.is_some_and(|routes| routes.into_iter().all(is_unrelated)))
}

/// Whether a resource of the unit no longer names an empty cluster to which it sent requests.
fn leaves_empty_cluster(unit: &Change<'_>) -> bool {
    unit.keys.iter().any(|key| {
        let [old, new] =
            [unit.old, unit.new].map(|bodies| bodies.0.get(key).map_or("", String::as_str));
        let mut used = needed_clusters(old).into_iter();
        used.any(|cluster| unit.is_empty(cluster) && !names(new, cluster))
    })
}

/// Whether these words name a cluster, with any weight.
fn names(words: &str, cluster: &str) -> bool {
    let mut splits = words.split(' ').filter_map(split);
    needed_clusters(words).contains(&cluster) || splits.any(|(_, canary, _)| canary == cluster)
}
