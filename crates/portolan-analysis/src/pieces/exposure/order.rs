//! Compares two lists of routes, in which the first match wins.
//!
//! The *reach* of a new route is the last old position from which it can take requests. If an old route has the same match, no
//! such request got past it, so the reach is its position. A route *overtakes* an old route within its reach if it is now in
//! front of that route, and their paths overlap.

use std::collections::BTreeMap;

use super::prefixes::{Mark, Prefixes};
use super::route::Route;

/// The reach of a route whose match is new.
pub(super) const UNLIMITED: usize = usize::MAX;

/// The old routes whose requests the new list may reject, each with the route that causes this. An edited or removed route is its
/// own cause.
pub(super) fn exposed_routes<'a>(
    old: &[Route<'a>],
    new: &[Route<'a>],
) -> Vec<(Route<'a>, Route<'a>)> {
    let mut position_of_match = BTreeMap::new();
    let mut unpaired = BTreeMap::new();
    for (position, route) in old.iter().enumerate() {
        position_of_match.entry(route.matcher()).or_insert(position);
        // Only the first of equal routes receives requests.
        unpaired.entry(route.without_tuning()).or_insert(position);
    }
    // For each new route, its position in the old list.
    let mut old_positions = Vec::new();
    for route in new {
        old_positions.push(unpaired.remove(&route.without_tuning()));
    }
    let mut lost = Vec::from_iter(unpaired.into_values());
    lost.sort_unstable();
    let mut exposed = Vec::from_iter(lost.into_iter().map(|at| (old[at], old[at])));

    let first_behind = first_old_positions_behind(&old_positions);
    let mut front = Front::default();
    for (index, route) in new.iter().enumerate() {
        if let Some(position) = old_positions[index]
            && let Some(overtaker) = front.overtaker_of(*route, position)
        {
            exposed.push((old[position], new[overtaker]));
        }
        let reach = position_of_match.get(&route.matcher()).copied();
        let reach = reach.unwrap_or(UNLIMITED);
        // Most routes keep their order, and leaving them out keeps the index small.
        if first_behind[index].is_some_and(|first| first <= reach) {
            front.add(*route, index, reach);
        }
    }
    exposed
}

/// For each new route, the lowest old position among the routes behind it.
fn first_old_positions_behind(old_positions: &[Option<usize>]) -> Vec<Option<usize>> {
    let mut result = vec![None; old_positions.len()];
    let mut first: Option<usize> = None;
    for (index, position) in old_positions.iter().enumerate().rev() {
        result[index] = first;
        if let Some(position) = *position {
            first = Some(first.unwrap_or(position).min(position));
        }
    }
    result
}

/// The new routes in front of some position.
#[derive(Debug, Default)]
pub(super) struct Front {
    /// The routes that answer a request themselves, or override a filter.
    restricting: Prefixes,
    plain: Prefixes,
}

impl Front {
    /// Adds a route, which the caller knows by `index`.
    pub(super) fn add(&mut self, route: Route<'_>, index: usize, reach: usize) {
        let prefixes = if route.answers_itself() || route.overrides_filter() {
            &mut self.restricting
        } else {
            &mut self.plain
        };
        for prefix in route.prefixes() {
            prefixes.insert(&prefix, Mark { reach, index });
        }
    }

    /// The index of a route that overtakes the old route at `position`, and may reject requests that the old one allows.
    pub(super) fn overtaker_of(&self, route: Route<'_>, position: usize) -> Option<usize> {
        // An override can turn a filter off, and a plain route in front then turns the filter on again.
        let plain_routes_count = !self.plain.is_empty() && route.overrides_filter();
        if self.restricting.is_empty() && !plain_routes_count {
            return None;
        }
        let mut farthest = None;
        for prefix in route.prefixes() {
            farthest = farthest.max(self.restricting.greatest_overlapping(&prefix));
            if plain_routes_count {
                farthest = farthest.max(self.plain.greatest_overlapping(&prefix));
            }
        }
        let overtaker = farthest.filter(|mark| mark.reach >= position)?;
        Some(overtaker.index)
    }
}
