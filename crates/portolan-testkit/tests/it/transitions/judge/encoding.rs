//! The published form of the judge's resources. Route configurations are Envoy's messages, because the planner compares their
//! virtual hosts and routes. All other resources are the words of fixtures.

use std::collections::BTreeSet;

use bytes::Bytes;
use portolan_core::well_known::{LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_core::{Facts, Reference, References, Resource, Strength, TypeUrl};
use portolan_engine::SessionConfig;
use portolan_testkit::fixture::FixtureReferences;

use super::probe::{CATCH_ALL, Key, PATHS, Route, is_bad, route_words, shares, split, values};
use crate::protobuf::field;

/// An entry of `weighted_clusters`.
fn weighted(cluster: &str, weight: u8) -> Vec<u8> {
    field(1, [field(1, cluster), field(2, [8, weight])].concat())
}

/// In `r0`, each path has an owner with a virtual host. In the others, the paths are routes of one host.
pub(super) fn encode((url, name): &Key, words: &str) -> Bytes {
    if *url != ROUTE {
        return words.to_owned().into();
    }
    let routes = Vec::from_iter((0..PATHS).map(|path| encode_route(words, path)));
    let routes_per_host = if name.starts_with("r0") { 1 } else { PATHS };
    let mut body = field(1, name.as_str());
    for (at, routes) in routes.chunks(routes_per_host).enumerate() {
        let host = format!("h{at}");
        let mut domain = host.as_str();
        let mut routes = routes.to_vec();
        if at == 0 && words.contains(CATCH_ALL) {
            domain = "*";
            routes.rotate_left(1);
        }
        let routes = routes.concat();
        if !routes.is_empty() {
            body.extend(field(
                2,
                [field(1, &host), field(2, domain), routes].concat(),
            ));
        }
    }
    if is_bad(words) && values(words, "broken").next().is_none() {
        body.extend(field(3, "bad"));
    }
    body.into()
}

/// The words of a route configuration whose hosts come from several of the `published` versions.
pub(super) fn decode_mix<'a>(
    resource: &Resource,
    published: impl Iterator<Item = &'a String>,
) -> Option<String> {
    let versions = Vec::from_iter(published.filter(|words| words.starts_with("routes")));
    let [first, second] =
        [0, 1].map(|path| BTreeSet::from_iter(versions.iter().map(|words| Route::of(words, path))));
    let has_catch_all = versions.iter().any(|words| words.contains(CATCH_ALL));
    let key = (resource.type_url().clone(), resource.name().clone());
    for routes in first
        .iter()
        .flat_map(|first| second.iter().map(|second| [*first, *second]))
    {
        for has_bad_settings in [false, true] {
            let words = route_words(routes, has_catch_all, has_bad_settings);
            if encode(&key, &words) == resource.body() {
                return Some(words);
            }
        }
    }
    None
}

/// An entry of `routes`, or no bytes if the path has no route.
fn encode_route(words: &str, path: usize) -> Vec<u8> {
    let Some(route) = Route::of(words, path) else {
        return Vec::new();
    };
    // path_separated_prefix, or prefix
    let specifier = if route.is_rematched { 14 } else { 1 };
    let is_catch_all = path == 0 && words.contains(CATCH_ALL);
    let prefix = if is_catch_all {
        "/".to_owned()
    } else {
        format!("/{path}")
    };
    let mut matcher = field(1, field(specifier, prefix));
    if route.is_broken {
        // metadata
        matcher.extend(field(4, field(1, "bad")));
    }
    let mut action = if let Some(cluster) = route.action.strip_prefix("to=") {
        field(1, cluster)
    } else if let Some((stable, canary, percent)) = split(route.action) {
        let entries = [weighted(stable, 100 - percent), weighted(canary, percent)];
        field(3, entries.concat())
    } else {
        // direct_response { status: 403 }
        return field(3, [matcher, field(7, [8, 147, 3])].concat());
    };
    let mut decorator = Vec::new();
    if route.has_details {
        let clusters = Vec::from_iter(shares(route.action).into_keys()).join("+");
        // host_rewrite_literal
        action.extend(field(6, &clusters));
        decorator = field(5, field(1, &clusters));
    }
    field(3, [matcher, field(2, action), decorator].concat())
}

/// Also reads `internal`, the listener behind a cluster, and `own`, a route configuration on a stream of its own.
#[derive(Debug, Default)]
pub(super) struct JudgeReferences {
    pub(super) envoy: SessionConfig,
    fixtures: FixtureReferences,
}

impl References for JudgeReferences {
    fn facts(&self, url: &TypeUrl, body: &Bytes) -> Facts {
        if [ROUTE, VIRTUAL_HOST].contains(url) {
            return self.envoy.references().facts(url, body);
        }
        let facts = self.fixtures.facts(url, body);
        let words = std::str::from_utf8(body).expect("words");
        let internal =
            |name| Reference::new(LISTENER, name, "internal").with_strength(Strength::Soft);
        let own = |name| Reference::new(ROUTE, name, "own").with_own_stream(true);
        let all = (facts.references().iter().cloned())
            .chain(values(words, "internal").map(internal))
            .chain(values(words, "own").map(own));
        Facts::new(Vec::from_iter(all), facts.ready_when()).with_empty(facts.is_empty())
    }

    fn addresses(&self, url: &TypeUrl, body: &Bytes) -> Option<Vec<String>> {
        // The internal listener has no socket.
        match body.starts_with(b"inner") {
            true => Some(Vec::new()),
            false => self.fixtures.addresses(url, body),
        }
    }
}
