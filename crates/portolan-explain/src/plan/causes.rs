//! Decides which changes come from the same edit.
//!
//! A filter that is removed from a listener changes 40 routes, and is one edit. Two routes that each turn the filter off have
//! the same effect, but are two edits, and a reviewer must see both paths.

use std::collections::{BTreeSet, HashMap};

use super::edits::EditedMessage;
use super::filters::FilterLists;
use super::inputs::change_of_inputs;
use super::{RequestChange, RequestChangeKind};
use crate::model::digest;
use crate::model::rule::RouteRule;
use crate::request::split_port;
use crate::{Explanation, RequestOutcome};

/// The number of old routes up to which a new route has an entry of its own with each.
const MAX_PARTNERS: usize = 2;

#[derive(Default)]
pub(super) struct Causes {
    /// The routes that were added, removed or moved, or that have another `match`.
    lone_routes: HashMap<u64, LoneRoute>,
}

pub(super) struct LoneRoute {
    /// The digest of the parts of a request that its `match` reads, such as the names of headers.
    subjects: u64,
    /// The number of lone routes on the other side whose paths overlap with its own.
    partners: usize,
}

impl LoneRoute {
    pub(super) fn new(rule: &RouteRule, partners: usize) -> Self {
        let subjects: BTreeSet<_> = rule.clauses.iter().map(|clause| &clause.subject).collect();
        Self {
            subjects: digest(&subjects),
            partners,
        }
    }
}

impl Causes {
    /// `side` is 0 for the old configuration. `matcher` is the digest of the route's `match`.
    pub(super) fn add_lone_route(
        &mut self,
        side: usize,
        host: &str,
        matcher: u64,
        route: LoneRoute,
    ) {
        self.lone_routes
            .insert(route_id(side, host, matcher), route);
    }

    /// A digest that is equal for the changes of one edit.
    pub(super) fn of(&self, change: &RequestChange) -> u64 {
        let ways = change.sides().map(Explanation::assumed);
        let filters = FilterLists::new(ways[0], ways[1]);
        let has_no_listener = |way: &Explanation| way.outcome == RequestOutcome::NoListener;
        let request = &change.request;
        let cause = if ways.into_iter().any(has_no_listener) {
            digest(&(
                request.port(),
                request.server_name(),
                ways.map(|way| &way.listener),
            ))
        } else if ways.iter().any(|way| way.is_tcp) {
            digest(&(&change.effect, change.sides().map(Explanation::last_place)))
        } else if ways[0].inputs.route_match == ways[1].inputs.route_match {
            of_same_route(change, ways, &filters)
        } else {
            self.of_other_route(change, ways)
        };
        let mut lost = Vec::new();
        if change.kind == RequestChangeKind::FilterLost {
            lost = filters.lost();
        }
        digest(&(change.kind, change.has_same_error, lost, cause))
    }

    /// A new route can take requests from many others, so only the lone side counts.
    fn of_other_route(&self, change: &RequestChange, ways: [&Explanation; 2]) -> u64 {
        let lacks_host = |way: &Explanation| {
            way.outcome == RequestOutcome::NoRoute && way.virtual_host.is_none()
        };
        if ways.into_iter().any(lacks_host) {
            // Each domain that gains or loses its virtual host is an edit, in whichever spelling.
            let authority = change.request.authority();
            let domain = split_port(&authority).0.trim_end_matches('.');
            return digest(&(domain, ways.map(Explanation::virtual_host)));
        }
        let ids = [0, 1].map(|side| {
            let host = ways[side].virtual_host().unwrap_or_default();
            Some(route_id(side, host, ways[side].inputs.route_match?))
        });
        let lone = ids.map(|id| id.filter(|id| self.lone_routes.contains_key(id)));
        // After a routing header is renamed, a request with both headers can move from each old route to each new one. These
        // combinations share the entry of their old route.
        if let [Some(old), Some(new)] = lone.map(|id| self.lone_routes.get(&id?))
            && old.subjects != new.subjects
            && new.partners > MAX_PARTNERS
        {
            return digest(&lone[0]);
        }
        if lone != [None, None] {
            return digest(&lone);
        }
        // The edit is above the routes, such as `require_tls` or the normalization of paths.
        let opened_routes = (change.kind == RequestChangeKind::Opened).then_some(ids[0]);
        digest(&(
            ways.map(|way| (&way.virtual_host, way.reason())),
            opened_routes,
        ))
    }
}

fn route_id(side: usize, host: &str, matcher: u64) -> u64 {
    digest(&(side, host, matcher))
}

fn of_same_route(change: &RequestChange, ways: [&Explanation; 2], filters: &FilterLists) -> u64 {
    let [old, new] = ways;
    let settings = &change.settings;
    let mut parts = vec![
        digest(&change.filter_edits),
        digest(&EditedMessage::of_settings(
            [&old.settings, &new.settings],
            settings,
        )),
        digest(&settings),
    ];
    if change.kind == RequestChangeKind::Unknown {
        parts.push(digest(
            &change_of_inputs(ways, filters).map(|input| input.clause),
        ));
    }
    if old.listener != new.listener {
        parts.push(digest(&new.listener));
    }
    // These aspects are the same whatever else has changed in the route.
    if matches!(
        change.kind,
        RequestChangeKind::FilterAdded
            | RequestChangeKind::FilterConfig
            | RequestChangeKind::Settings
    ) {
        return digest(&parts);
    }
    if old.reason != new.reason || change.lacks_outcome() {
        parts.push(digest(&ways.map(Explanation::reason)));
    }
    let is_route_edited = old.inputs.route != new.inputs.route;
    let ends = ways.map(Explanation::to_string);
    if is_route_edited && ends[0] != ends[1] {
        parts.push(digest(&ends));
    }
    if change.kind == RequestChangeKind::FilterLost && !has_other_override(ways) {
        parts.push(digest(&(&new.listener, change.request.server_name())));
    } else if is_route_edited && (change.kind <= RequestChangeKind::Opened || old.path != new.path)
    {
        parts.push(digest(&(&new.virtual_host, new.inputs.route)));
    } else if change.kind == RequestChangeKind::FilterLost {
        parts.push(digest(&new.virtual_host));
    }
    digest(&parts)
}

fn has_other_override([old, new]: [&Explanation; 2]) -> bool {
    old.http_filters.iter().any(|before| {
        let mut after = new.http_filters.iter();
        after.any(|after| after.name == before.name && after.overrides != before.overrides)
    })
}
