//! Faults of caches that are served together. The combination must behave like a single cache.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use portolan_cache::internal::Step;
use portolan_cache::{
    LinearCache, LinearCacheWriter, MuxCache, OnDemandCache, Resolution, SnapshotCache,
};
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{
    Announced, Node, NodeId, Peer, Publication, ResourceError, ResourceTypes, Snapshot, Source,
    TypeUrl, View,
};
use portolan_engine::SessionConfig;
use portolan_engine::internal::{Fetch, Response, Scope, SotwRequest};
use portolan_testkit::fixture::Fixture;
use portolan_testkit::{Pair, PlainClient, Setup, fixture};

use crate::faults::bed::both;

/// A union of two linear caches of one type, without a publication.
fn union(url: &TypeUrl) -> ([LinearCacheWriter; 2], MuxCache) {
    let [first, second] = [(); 2].map(|()| LinearCache::new(url.clone()).split());
    let mut mux = MuxCache::builder();
    let parts = [
        mux.part("first", Arc::new(first.1)),
        mux.part("second", Arc::new(second.1)),
    ];
    mux.route(url.clone(), parts);
    ([first.0, second.0], mux.build())
}

/// A union with these resources, which alternate between the two caches.
fn with(
    url: &TypeUrl,
    resources: impl IntoIterator<Item = Fixture>,
) -> ([LinearCacheWriter; 2], MuxCache) {
    let (parts, mux) = union(url);
    let (mut first, mut second) = (Vec::new(), Vec::new());
    for (at, resource) in resources.into_iter().enumerate() {
        let part = if at % 2 == 0 { &mut first } else { &mut second };
        part.push(resource.into());
    }
    for (part, resources) in parts.iter().zip([first, second]) {
        let published = part.replace_all(resources);
        let _ = published.expect("names of a test differ");
    }
    (parts, mux)
}

fn upsert(part: &LinearCacheWriter, resource: Fixture) {
    let published = part.upsert(resource.into());
    let _ = published.expect("a fixture has a name and a type");
}

fn received(pair: &Pair<PlainClient>) -> usize {
    pair.client.received().len()
}

/// Fault: a change of one cluster was sent alone, and clients deleted all others.
#[test]
fn b10_a_union_sends_complete_responses_for_clusters_and_listeners() {
    let make: [fn(&'static str) -> Fixture; 2] = [fixture::static_cluster, fixture::tcp_listener];
    for (url, make) in [CLUSTER, LISTENER].into_iter().zip(make) {
        let (parts, mux) = with(&url, ["a", "b", "c"].map(make));
        let mut pair = Pair::new(PlainClient::sotw(), &mux);
        pair.client.subscribe(&url, []);
        let mut after = |expected: &[&str]| {
            pair.drive();
            let last = pair.client.received().last().expect("it was answered");
            let names: Vec<_> = last.resources.iter().map(|r| r.name().as_str()).collect();
            assert_eq!(names, expected, "{url}");
        };
        after(&["a", "b", "c"]);
        upsert(&parts[0], make("a").revision(2));
        after(&["a", "b", "c"]);
        let _ = parts[1].remove("b");
        after(&["a", "c"]);
        let _ = parts[0].remove("a");
        let _ = parts[0].remove("c");
        after(&[]);
    }
}

/// Fault: one kind of cache did not answer for a type without resources, and another one did before the first
/// publication.
#[test]
fn b31_b32_b33_a_union_answers_for_an_empty_type_once_all_its_caches_are_published() {
    for url in [CLUSTER, LISTENER] {
        for client in both() {
            let (parts, mux) = union(&url);
            let mut pair = Pair::new(client, &mux);
            pair.client.subscribe(&url, []);
            for (part, expected) in parts.iter().zip([0, 1]) {
                pair.advance(Duration::from_mins(1));
                assert_eq!(received(&pair), 0, "a cache is not published yet");
                let _ = part.replace_all([]).expect("an empty set is valid");
                pair.advance(Duration::from_mins(1));
                assert_eq!(received(&pair), expected, "{url}");
            }
            assert!(pair.client.received()[0].resources.is_empty());
        }
    }
}

/// Fault: each change of a batch caused a response.
#[test]
fn b69_a_batch_in_a_part_is_one_response_per_stream() {
    for client in both() {
        let (parts, mux) = with(&CLUSTER, ["a", "b", "c"].map(fixture::static_cluster));
        let mut pair = Pair::new(client, &mux);
        pair.client.subscribe(&CLUSTER, ["*"]);
        pair.drive();
        let before = received(&pair);
        let edited = parts[0].batch(|edit| {
            for name in ["d", "e"] {
                edit.upsert(fixture::static_cluster(name).into())?;
                pair.drive();
            }
            edit.remove("a");
            Ok::<_, ResourceError>(())
        });
        let _ = edited.expect("fixtures have names and types");
        pair.advance(Duration::from_mins(1));
        assert_eq!(received(&pair), before + 1);
        let waiting = pair.client.resource_names(&CLUSTER);
        assert_eq!(waiting, ["b", "c", "d", "e"].map(Into::into));
    }
}

/// Fault: caches supported a fixed list of types, and users had to copy a cache to add one.
#[test]
fn b89_a_custom_type_needs_no_configuration_in_a_union() {
    let url = TypeUrl::from("type.googleapis.com/acme.v1.Widget");
    for client in both() {
        let (parts, mux) = union(&url);
        let put = |part: usize, name: &str, body: &'static str| {
            let widget = portolan_core::Resource::builder(url.clone(), name, body);
            let _ = parts[part].upsert(widget).expect("it has a name");
        };
        put(0, "a", "1");
        put(1, "b", "1");
        let mut pair = Pair::new(client, &mux);
        pair.client.subscribe(&url, ["*"]);
        pair.drive();
        assert_eq!(pair.client.resources(&url).len(), 2);
        put(1, "b", "2");
        pair.drive();
        assert_eq!(pair.client.resources(&url)["b"].body(), "2");
        assert_eq!(received(&pair), 2);
    }
}

/// Fault: some caches treated an empty first request as a wildcard although that was switched off.
#[test]
fn b92_an_empty_first_request_to_a_union_is_no_wildcard_if_that_is_switched_off() {
    for client in both() {
        let (_parts, mux) = with(&CLUSTER, ["a", "b"].map(fixture::static_cluster));
        let config = Setup::default_config().with_legacy_wildcard(false);
        let mut pair = Pair::open(client, &mux, Setup::default().with_config(config));
        pair.client.subscribe(&CLUSTER, []);
        pair.advance(Duration::from_mins(1));
        assert_eq!(received(&pair), 0);
        pair.client.subscribe(&CLUSTER, ["*"]);
        pair.drive();
        assert_eq!(pair.client.resources(&CLUSTER).len(), 2);
    }
}

/// Fault: combined caches supported streams, but no fetches.
#[test]
fn b68_combined_caches_support_fetches() {
    let (clusters, by_group) = SnapshotCache::new(NodeId::default()).split();
    let (endpoints, by_name) = LinearCache::new(ENDPOINT).split();
    let resolved = OnDemandCache::new(SnapshotCache::new(NodeId::default()), [ROUTE]);
    let (_routes, on_demand, resolutions) = resolved.with_base(Snapshot::empty()).split();
    let mut mux = MuxCache::builder();
    let part = mux.part("clusters", Arc::new(by_group));
    mux.route(CLUSTER, [part]);
    let part = mux.part("endpoints", Arc::new(by_name));
    mux.route(ENDPOINT, [part]);
    let part = mux.part("routes", Arc::new(on_demand));
    mux.route(ROUTE, [part]);
    let mux = mux.build();

    let mut snapshot = Snapshot::builder();
    let _ = snapshot.insert(fixture::static_cluster("a").into());
    let _ = clusters.set(&"n".to_owned(), snapshot.build());
    assert_eq!(Call::new(&mux, &CLUSTER, &[], "").names(), ["a"]);

    upsert(&endpoints, fixture::endpoints("a", "1"));
    let first = Call::new(&mux, &ENDPOINT, &["a"], "").answer();
    let waiting = Call::new(&mux, &ENDPOINT, &["a"], first.version.as_str());
    assert!(waiting.fetch.has(&waiting.answer()) && !waiting.is_woken(&mux));
    upsert(&endpoints, fixture::endpoints("a", "2"));
    assert!(waiting.is_woken(&mux) && !waiting.fetch.has(&waiting.answer()));

    let pending = Call::new(&mux, &ROUTE, &["r"], "");
    assert!(pending.fetch.waits(&pending.load()));
    let Some(Step::Resolve(ticket, _)) = resolutions.next(Duration::ZERO) else {
        panic!("the name is not looked up");
    };
    let found = Resolution::found(fixture::route("r", ["a"]).build());
    resolutions.answer(ticket, found, Duration::ZERO);
    assert!(pending.is_woken(&mux) && !pending.fetch.waits(&pending.load()));
    assert_eq!(pending.names(), ["r"]);
}

/// A call of a `Fetch` method, as a server handles it.
struct Call {
    fetch: Fetch,
    view: Box<dyn View>,
    woken: Arc<Woken>,
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Call {
    fn new(mux: &MuxCache, url: &TypeUrl, names: &[&'static str], version: &str) -> Self {
        let mut request = SotwRequest::default();
        request.names = names
            .iter()
            .map(|n| Bytes::from_static(n.as_bytes()))
            .collect();
        request.version = version.to_owned();
        let scope = Scope::Single(ResourceTypes::well_known().get(url));
        let fetch = Fetch::new(&request, &scope, &SessionConfig::default());
        let fetch = fetch.expect("the request is valid");
        let woken = Arc::<Woken>::default();
        let waker = Waker::from(Arc::clone(&woken));
        let node = Arc::new(Node::new("n"));
        let view = mux.open(&node, &Peer::unknown(), waker);
        let mut view = view.expect("every node is served");
        view.subscription_changed(&fetch.subscription());
        Self { fetch, view, woken }
    }

    fn load(&self) -> Publication {
        self.view.load().expect("a part has published something")
    }

    fn answer(&self) -> Response {
        let answer = self.fetch.answer(&self.load());
        answer.expect("the snapshot covers the type")
    }

    fn names(&self) -> Vec<String> {
        let answer = self.answer();
        let names = answer.resources.iter().map(|r| r.name().to_string());
        names.collect()
    }

    fn is_woken(&self, mux: &MuxCache) -> bool {
        while mux.announce(usize::MAX) == Announced::More {}
        self.woken.0.swap(false, Ordering::Relaxed)
    }
}
