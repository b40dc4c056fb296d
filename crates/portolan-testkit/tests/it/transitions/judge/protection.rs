//! A move that the rules let wait loses no request.
//!
//! The comparison with ordered transitions cannot find a missing wait, because these lose the request too. So this check derives from
//! the publications for how long a probe is protected. It reads none of the server's events. Suppose a publication at 1 s moves a
//! working route to a new cluster without an assignment:
//!
//! | at 5 s | the probe must not fail before |
//! |---|---|
//! | nothing happens, or another host changes | 21 s |
//! | its listener changes, or the old cluster loses its endpoints | 5 s |
//!
//! Each reason is one of `docs/internals/design/transitions.md`. A move is judged only if Envoy had the whole publication before it.

use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};

use super::change::{Change, HostChange, RoutePair, gaining, is_backend};
use super::config::OWN;
use super::history::{Clusters, How, Published, Run};
use super::probe::{
    Bodies, CATCH_ALL, Key, PATHS, PROBES, is_bad, is_on_demand, needed_clusters, shares, split,
    values,
};
use crate::transitions::harness::{SHORT_WAIT, times};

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
        let waits_alone = self.lets_host_wait(first, first);
        let mut end = first.at;
        if waits_alone {
            end += times().max_update_delay();
        } else if self.lets_unit_wait(first) {
            end += SHORT_WAIT;
        }
        for (previous, published) in publications.iter().zip(&publications[1..]) {
            let goes_on = if waits_alone {
                self.lets_host_wait(previous, published)
            } else {
                self.lets_unit_wait(published)
            };
            // The probe is unprotected once the move may have been sent.
            let is_same_move = failing_backend(&published.bodies, self.probe)
                == failing_backend(&previous.bodies, self.probe);
            let is_completed = failing_backend(&published.bodies, self.probe).is_none()
                && Change::between(&previous.bodies, &published.bodies)
                    .keys
                    .is_empty();
            if !goes_on
                || !(is_same_move || is_completed)
                || self.changes_own_route(previous, published)
            {
                return end.min(published.at);
            }
        }
        end
    }

    /// Whether a later publication changes the probe's path, on which the earlier move may already have arrived.
    fn changes_own_route(&self, previous: &Published, published: &Published) -> bool {
        let [before, after] =
            [previous, published].map(|publication| publication.bodies.probe(self.probe).1);
        let may_have_arrived = failing_backend(&previous.bodies, self.probe).is_none();
        let is_replaced = |(url, name): &Key| {
            *url == CLUSTER && is_replaced(&previous.bodies, &published.bodies, name)
        };
        may_have_arrived && (before != after || after.iter().any(is_replaced))
    }

    /// The change of the probe's unit from the old publication to this one, unless the probe can fail with any wait.
    fn unit<'p>(&'p self, published: &'p Published) -> Option<Change<'p>> {
        let new = &published.bodies;
        let listener = self.old.listener(self.probe)?;
        let unit = Change::between(self.old, new).unit_of(listener);
        let is_on_demand = |key: &Key| new.0.get(key).is_some_and(|words| is_on_demand(words));
        let can_wait = published.how == How::Connected
            && !self.old.probe(self.probe).0.is_failure()
            && new.listener(self.probe) == Some(listener)
            && !unit.keys.contains(&(ROUTE, format!("r{OWN}").into()))
            && !new.probe(self.probe).1.iter().any(is_on_demand)
            && self.can_start(&unit);
        can_wait.then_some(unit)
    }

    fn lets_unit_wait(&self, published: &Published) -> bool {
        self.unit(published)
            .is_some_and(|unit| !self.must_step_aside(&unit))
    }

    /// Whether the probe's host may wait by itself. The changes of other hosts do not count, even invalid ones.
    fn lets_host_wait(&self, previous: &Published, published: &Published) -> bool {
        let Some(unit) = self.unit(published) else {
            return false;
        };
        let [key] = &Vec::from_iter(&unit.keys)[..] else {
            return false;
        };
        let old_path = self.old.probe(self.probe).1;
        let (Some(routes), true) = (unit.routes(key), old_path.contains(key)) else {
            return false;
        };
        let (old, new) = (&unit.old.0[*key], &unit.new.0[*key]);
        let path = self.probe % PATHS;
        let is_harmless = matches!(
            HostChange::of_path(&key.1, old, new, path),
            HostChange::Moves | HostChange::AddedRoutes
        );
        let has_bad_settings = is_bad(new) && values(new, "broken").next().is_none();
        let exchanges_requests = old.contains(CATCH_ALL)
            && routes
                .iter()
                .any(|(old, new)| old.is_some() != new.is_some());
        if !is_harmless
            || has_bad_settings
            || (exchanges_requests && key.1.starts_with("r0"))
            || names(old, "hop")
            || names(new, "hop")
        {
            return false;
        }

        let own_routes = if key.1.starts_with("r0") && !old.contains(CATCH_ALL) {
            &routes[path..=path]
        } else {
            &routes[..]
        };
        if self.waits_for_endpoints_beside_other_move(&unit, own_routes) {
            return false;
        }
        let mut own_clusters = Vec::from_iter(
            own_routes
                .iter()
                .flat_map(|(old, _)| *old)
                .flat_map(|route| shares(route.action).into_keys()),
        );
        let fronts = unit.old.0.iter().filter(|(key, _)| key.0 != ROUTE);
        own_clusters.extend(fronts.flat_map(|(_, words)| needed_clusters(words)));
        own_clusters.into_iter().all(|cluster| {
            let assignment = (ENDPOINT, cluster.into());
            // Another route may have taken the cluster over.
            let is_scaled = [&previous.bodies, unit.new].iter().any(|bodies| {
                bodies
                    .0
                    .get(&assignment)
                    .is_some_and(|words| Some(words) != self.envoy.0.get(&assignment))
            });
            !is_scaled && !is_replaced(self.envoy, unit.new, cluster) && !unit.is_empty(cluster)
        })
    }

    /// A move to a cluster with endpoints does not wait long for an empty cluster of its host.
    fn waits_for_endpoints_beside_other_move(
        &self,
        unit: &Change<'_>,
        routes: &[RoutePair<'_>],
    ) -> bool {
        let failing = failing_backend(unit.new, self.probe);
        let mut targets = routes.iter().flat_map(|pair| gaining(*pair));
        failing.is_some_and(|((_, name), _)| unit.is_empty(&name))
            && targets.any(|name| !unit.is_empty(name))
    }

    fn must_step_aside(&self, unit: &Change<'_>) -> bool {
        let words = |key: &Key| unit.new.0.get(key).map_or("", String::as_str);
        if unit.keys.iter().any(|key| is_bad(words(key))) {
            return true;
        }
        let old_path = self.old.probe(self.probe).1;
        let mut used = self.envoy.0.values().flat_map(|body| needed_clusters(body));
        used.any(|cluster| {
            let is_own = old_path.contains(&(CLUSTER, cluster.into()));
            is_replaced(self.envoy, unit.new, cluster) && (is_own || !treats_alike(unit, cluster))
        })
    }

    /// Whether the server can expect that the cluster starts at which the probe would fail.
    fn can_start(&self, unit: &Change<'_>) -> bool {
        let Some(((url, name), words)) = failing_backend(unit.new, self.probe) else {
            return true;
        };
        if url == ENDPOINT && unit.is_empty(&name) {
            return self.leaves_working_backend(unit, &name);
        }
        // A cluster that is not published, or is static and empty, will never work.
        let can_start = url == ENDPOINT || words.is_some_and(is_bad);
        can_start && !self.envoy.0.contains_key(&(CLUSTER, name))
    }

    /// Only a route that leaves a working backend waits for an empty cluster.
    fn leaves_working_backend(&self, unit: &Change<'_>, cluster: &str) -> bool {
        let path = unit.new.probe(self.probe).1;
        let [.., user, _cluster, _assignment] = &path[..] else {
            return false;
        };
        let Some(routes) = unit.routes(user) else {
            return false;
        };
        let has_requests = needed_clusters(&self.old.0[user]).contains(&cluster);
        !has_requests && unit.leaves_endpoints(routes[self.probe % PATHS])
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

/// Whether these words name a cluster, with any weight.
fn names(words: &str, cluster: &str) -> bool {
    let mut splits = words.split(' ').filter_map(split);
    needed_clusters(words).contains(&cluster) || splits.any(|(_, canary, _)| canary == cluster)
}
