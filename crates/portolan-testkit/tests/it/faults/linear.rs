//! Faults of linear caches: incomplete responses, versions, and batches.

use std::time::Duration;

use portolan_cache::{LinearCache, LinearCacheReader, LinearCacheWriter};
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Name, ResourceError, TypeUrl};
use portolan_engine::Variant;
use portolan_testkit::fixture::Fixture;
use portolan_testkit::{Pair, PlainClient, fixture};

use crate::faults::bed::both;

/// A cache of one type without a publication.
fn cache(url: &TypeUrl) -> (LinearCacheWriter, LinearCacheReader) {
    LinearCache::new(url.clone()).split()
}

/// A cache with these resources.
fn with(
    url: &TypeUrl,
    resources: impl IntoIterator<Item = Fixture>,
) -> (LinearCacheWriter, LinearCacheReader) {
    let (writer, reader) = cache(url);
    let resources = resources.into_iter().map(Into::into);
    let published = writer.replace_all(resources);
    let _ = published.expect("names of a test differ");
    (writer, reader)
}

fn upsert(writer: &LinearCacheWriter, resource: Fixture) {
    let published = writer.upsert(resource.into());
    let _ = published.expect("a fixture has a name and a type");
}

fn received(pair: &Pair<PlainClient>) -> usize {
    pair.client.received().len()
}

/// Fault: a change of one cluster was sent alone, and clients deleted all others.
#[test]
fn b10_a_linear_cache_sends_complete_responses_for_clusters_and_listeners() {
    let make: [fn(&'static str) -> Fixture; 2] = [fixture::static_cluster, fixture::tcp_listener];
    for (url, make) in [CLUSTER, LISTENER].into_iter().zip(make) {
        let (writer, reader) = with(&url, ["a", "b", "c"].map(make));
        let mut pairs = [&[][..], &["a", "b"]].map(|names: &[&str]| {
            let mut pair = Pair::new(PlainClient::sotw(), &reader);
            pair.client.subscribe(&url, names.iter().copied());
            pair
        });
        let mut after = |expected: [&[&str]; 2]| {
            for (pair, expected) in pairs.iter_mut().zip(expected) {
                pair.drive();
                let last = pair.client.received().last().expect("it was answered");
                let names: Vec<_> = last.resources.iter().map(|r| r.name().as_str()).collect();
                assert_eq!(names, expected, "{url}");
            }
        };
        after([&["a", "b", "c"], &["a", "b"]]);
        upsert(&writer, make("a").revision(2));
        after([&["a", "b", "c"], &["a", "b"]]);
        let _ = writer.remove("b");
        after([&["a", "c"], &["a"]]);
        for name in ["a", "c"] {
            let _ = writer.remove(name);
        }
        after([&[], &[]]);
    }
}

/// Fault: versions were counters, so different content could have the same version after a restart.
#[test]
fn b15_a_linear_cache_derives_versions_from_content() {
    let serve = |revision| with(&LISTENER, [fixture::tcp_listener("l").revision(revision)]);
    for (revision, expected) in [(1, 0), (2, 1)] {
        for client in both() {
            let (_writer, reader) = serve(1);
            let mut pair = Pair::new(client, &reader);
            pair.client.subscribe(&LISTENER, []);
            pair.drive();
            let response = pair.client.received()[0].clone();
            let (_restarted, reader) = serve(revision);
            pair.connect_to(&reader);
            match response.variant {
                Variant::Delta => {
                    let version = pair.client.resources(&LISTENER)["l"].version().clone();
                    pair.client.resume(&LISTENER, [], [("l", version.as_str())]);
                }
                _ => {
                    let mut request = pair.client.sotw_request(&LISTENER, [""; 0]);
                    (request.version, request.nonce) =
                        (response.version.to_string(), String::new());
                    pair.client.send(request);
                }
            }
            pair.drive();
            let responses = pair.client.received()[1..].iter();
            let resent: usize = responses.map(|later| later.resources.len()).sum();
            assert_eq!(resent, expected, "revision {revision}");
        }
    }
}

/// Fault: a newly subscribed resource was not sent, because it was older than the client's version.
#[test]
fn b16_a_linear_cache_sends_an_unchanged_resource_to_a_new_subscription() {
    for client in both() {
        let endpoints = ["a", "b"].map(|name| fixture::endpoints(name, "1"));
        let (writer, reader) = with(&ENDPOINT, endpoints);
        let mut pair = Pair::new(client, &reader);
        pair.client.subscribe(&ENDPOINT, ["a"]);
        pair.drive();
        pair.client.subscribe(&ENDPOINT, ["a", "b"]);
        pair.drive();
        assert_eq!(
            pair.client.resource_names(&ENDPOINT),
            ["a", "b"].map(Into::into)
        );
        upsert(&writer, fixture::endpoints("b", "2"));
        pair.drive();
        assert_eq!(received(&pair), 3, "later changes are sent");
    }
}

/// Fault: one kind of cache did not answer for a type without resources, and another one did before the first
/// publication.
#[test]
fn b31_b32_a_linear_cache_answers_for_an_empty_type_once_it_is_published() {
    for url in [CLUSTER, LISTENER] {
        for client in both() {
            let (writer, reader) = cache(&url);
            let mut pair = Pair::new(client, &reader);
            pair.client.subscribe(&url, []);
            let _ = writer.remove("a");
            pair.advance(Duration::from_mins(1));
            assert_eq!(received(&pair), 0);
            let _ = writer.replace_all([]).expect("an empty set is valid");
            pair.advance(Duration::from_mins(1));
            assert_eq!(received(&pair), 1, "{url}");
            assert!(pair.client.received()[0].resources.is_empty());
        }
    }
}

/// Fault: resources that an update did not mention were deleted.
#[test]
fn b43_an_update_of_a_linear_cache_keeps_the_other_resources() {
    for client in both() {
        let names = ["a", "b", "c"];
        let endpoints = names.map(|name| fixture::endpoints(name, "1"));
        let (writer, reader) = with(&ENDPOINT, endpoints);
        let mut pair = Pair::new(client, &reader);
        pair.client.subscribe(&ENDPOINT, names);
        pair.drive();
        upsert(&writer, fixture::endpoints("a", "2"));
        pair.drive();
        let responses = pair.client.received().last().expect("there is a response");
        assert_eq!((responses.resources.len(), responses.removed.len()), (1, 0));
        assert_eq!(pair.client.resource_names(&ENDPOINT), names.map(Into::into));
    }
}

/// Fault: each change of a batch caused a response.
#[test]
fn b69_a_batch_is_one_response_per_stream() {
    for names in [&["*"][..], &["old-0", "old-1", "new-0", "new-1"]] {
        for client in both() {
            let old = (0..15).map(|n| fixture::endpoints(format!("old-{n}"), "1"));
            let (writer, reader) = with(&ENDPOINT, old);
            let mut pair = Pair::new(client, &reader);
            pair.client.subscribe(&ENDPOINT, names.iter().copied());
            pair.drive();
            let before = received(&pair);
            let edited = writer.batch(|edit| {
                for n in 0..10 {
                    edit.upsert(fixture::endpoints(format!("new-{n}"), "1").into())?;
                    // A stream that read the cache now would see half of the batch.
                    pair.drive();
                }
                for n in 0..5 {
                    edit.remove(format!("old-{n}"));
                    pair.drive();
                }
                Ok::<_, ResourceError>(())
            });
            let _ = edited.expect("fixtures have names and types");
            assert_eq!(received(&pair), before);
            pair.advance(Duration::from_mins(1));
            assert_eq!(received(&pair), before + 1);
            let received = pair.client.resource_names(&ENDPOINT);
            let new = received
                .iter()
                .filter(|name| name.starts_with("new-"))
                .count();
            assert_eq!(new, if names == ["*"] { 10 } else { 2 });
        }
    }
}

/// Fault: every name that ends in `/*` was treated as a glob, and matched all names with the same prefix.
#[test]
fn b70_only_an_xdstp_name_can_be_a_glob() {
    let name = |rest: &str| format!("xdstp://a/envoy.config.route.v3.RouteConfiguration/{rest}");
    let route = |name: String| fixture::route(name, [""; 0]);
    let all = ["foo/x", "foo/y?k=v", "foo/x/deep", "foobar/x"].map(|rest| route(name(rest)));
    let plain = ["rc/*", "rc/b"].map(|name| route(name.to_owned()));
    let (writer, reader) = with(&ROUTE, all.into_iter().chain(plain));
    let mut pair = Pair::new(PlainClient::delta(), &reader);
    pair.client.subscribe(&ROUTE, [name("foo/*").as_str()]);
    pair.drive();
    assert_eq!(pair.client.resource_names(&ROUTE), [name("foo/x").into()]);
    upsert(&writer, route(name("foo/z")));
    upsert(&writer, route("rc/c".to_owned()));
    pair.drive();
    let globbed = ["foo/x", "foo/z"].map(|rest| name(rest).into());
    assert_eq!(pair.client.resource_names(&ROUTE), globbed);
    pair.client.subscribe(&ROUTE, ["rc/*"]);
    pair.drive();
    let [x, z] = globbed;
    assert_eq!(pair.client.resource_names(&ROUTE), ["rc/*".into(), x, z]);
    assert_eq!(Name::from(name("x?b=1&a=2")), Name::from(name("x?a=2&b=1")));
}
