//! Classifies a change by the words of its two versions, in the terms of the manual. It shares no code with the server.

use std::collections::BTreeSet;

use portolan_core::Name;
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE, SCOPED_ROUTE,
};

use super::probe::{Bodies, CATCH_ALL, Key, PATHS, Route, needed_clusters, shares, values};

/// The change of some listeners, and of resources below them.
pub(super) struct Change<'a> {
    pub(super) old: &'a Bodies,
    pub(super) new: &'a Bodies,
    /// The added, changed and removed resources.
    pub(super) keys: BTreeSet<Key>,
}

/// The old and the new route of a path.
pub(super) type RoutePair<'a> = (Option<Route<'a>>, Option<Route<'a>>);

impl<'a> Change<'a> {
    pub(super) fn between(old: &'a Bodies, new: &'a Bodies) -> Self {
        let mut keys = BTreeSet::new();
        for key in old.0.keys().chain(new.0.keys()) {
            if !is_backend(key) && old.0.get(key) != new.0.get(key) {
                keys.insert(key.clone());
            }
        }
        Self { old, new, keys }
    }

    /// The part of the change that is in one unit with a resource.
    pub(super) fn unit_of(&self, key: &Key) -> Self {
        let mut links = Vec::new();
        for (from, body) in self.old.0.iter().chain(&self.new.0) {
            links.extend(linked(body).into_iter().map(|to| (from.clone(), to)));
        }
        // A shared resource joins two listeners only if it changes, or leads to a change.
        let mut affected = self.keys.clone();
        while let Some((from, _)) = links
            .iter()
            .find(|(from, to)| affected.contains(to) && !affected.contains(from))
        {
            affected.insert(from.clone());
        }
        let is_port = |(_, name): &Key| name.parse::<usize>().is_ok();
        links.retain(|(_, to)| affected.contains(to) || is_port(to));

        let mut unit = BTreeSet::from([key.clone()]);
        while let Some((from, to)) = links
            .iter()
            .find(|(from, to)| unit.contains(from) != unit.contains(to))
        {
            unit.extend([from.clone(), to.clone()]);
        }
        Self {
            keys: unit.intersection(&self.keys).cloned().collect(),
            ..*self
        }
    }

    /// The routes of each path. Returns `None` unless the resource is a route configuration of both versions.
    pub(super) fn routes(&self, key: &Key) -> Option<[RoutePair<'a>; PATHS]> {
        let old = self.old.0.get(key)?;
        let new = self.new.0.get(key)?;
        if key.0 != ROUTE {
            return None;
        }
        Some(std::array::from_fn(|path| {
            (Route::of(old, path), Route::of(new, path))
        }))
    }

    /// Whether the share of a cluster with endpoints falls.
    pub(super) fn leaves_endpoints(&self, (old, new): RoutePair<'_>) -> bool {
        let losing = gaining((new, old));
        losing.iter().any(|name| !self.is_empty(name))
    }

    pub(super) fn is_empty(&self, cluster: &str) -> bool {
        let assignment = self.new.0.get(&(ENDPOINT, Name::from(cluster)));
        assignment.is_some_and(|body| body == "empty")
    }
}

/// How the two versions of a virtual host differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostChange {
    Nothing,
    /// Only in clusters, weights and the details of a shift.
    Moves,
    /// Only by added routes that forward.
    AddedRoutes,
    Other,
}

impl HostChange {
    /// The change of the host that serves a path under the old words of a route configuration.
    pub(super) fn of_path(name: &str, old: &str, new: &str, path: usize) -> Self {
        let mut paths = Vec::from_iter(0..PATHS);
        if name.starts_with("r0") {
            let falls_through = Route::of(old, path).is_none() && old.contains(CATCH_ALL);
            paths = vec![if falls_through { 0 } else { path }];
        }
        let pairs = Vec::from_iter(
            paths
                .iter()
                .map(|path| (Route::of(old, *path), Route::of(new, *path))),
        );
        let is_new_host = pairs.iter().all(|(old, _)| old.is_none());
        let mut kinds = pairs
            .into_iter()
            .map(Self::of_route)
            .filter(|kind| *kind != Self::Nothing);
        let Some(first) = kinds.next() else {
            return Self::Nothing;
        };
        if is_new_host || kinds.any(|kind| kind != first) {
            return Self::Other;
        }
        first
    }

    fn of_route(pair: RoutePair<'_>) -> Self {
        let forwards = |route: Route<'_>| !shares(route.action).is_empty();
        match pair {
            (old, new) if old == new => Self::Nothing,
            (None, Some(new)) if forwards(new) && !new.is_broken => Self::AddedRoutes,
            (Some(old), Some(new)) if old.is_broken != new.is_broken => Self::Other,
            _ if !gaining(pair).is_empty() && pair.1.is_some_and(forwards) => Self::Moves,
            _ if is_equivalent(pair) => Self::Moves,
            _ => Self::Other,
        }
    }
}

pub(super) fn is_backend((url, _): &Key) -> bool {
    [CLUSTER, ENDPOINT].contains(url)
}

/// The clusters whose share rises, if both routes have the same match and forward their requests.
pub(super) fn gaining(pair: RoutePair<'_>) -> Vec<&str> {
    let (Some(old), Some(new)) = pair else {
        return Vec::new();
    };
    let before = shares(old.action);
    if old.is_rematched != new.is_rematched || before.is_empty() {
        return Vec::new();
    }
    let mut after = shares(new.action);
    after.retain(|name, share| Some(&*share) > before.get(name));
    after.into_keys().collect()
}

/// Whether two routes differ at most in clusters with the weight 0.
fn is_equivalent<'a>((old, new): RoutePair<'a>) -> bool {
    let effect = |route: Route<'a>| (shares(route.action), route.has_details, route.is_rematched);
    old.map(effect) == new.map(effect)
}

/// The resources that join the unit of this one. A port stands for the listeners that have it.
fn linked(body: &str) -> Vec<Key> {
    let mut keys = Vec::new();
    for (word, url) in [
        ("rds", ROUTE),
        ("own", ROUTE),
        ("ecds", EXTENSION_CONFIG),
        ("fcds", FILTER_CHAIN),
        ("port", LISTENER),
    ] {
        keys.extend(values(body, word).map(|name| (url.clone(), name.into())));
    }
    if values(body, "scopes").next().is_some() {
        keys.push((SCOPED_ROUTE, "s".into()));
    }
    if needed_clusters(body).contains(&"hop") {
        keys.push((LISTENER, "inner".into()));
    }
    keys
}
