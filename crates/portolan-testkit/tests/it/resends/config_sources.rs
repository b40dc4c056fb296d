//! Secrets, extension configurations and scoped routes are re-sent after a resource that refers to them through a new
//! `ConfigSource`, because Envoy keeps them by `ConfigSource` and does not request them again.

use portolan_core::TypeUrl;
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, SCOPED_ROUTE, SECRET,
};
use portolan_engine::Variant;
use portolan_engine::internal::SotwRequest;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{Pair, PlainClient, TestSource};

const VARIANTS: [Variant; 2] = [Variant::Sotw, Variant::Delta];

/// A parent, a child, and the reference between them.
#[derive(Clone)]
struct Kind {
    parent: fn(&'static str) -> Fixture,
    parent_type: TypeUrl,
    child: fn() -> Fixture,
    child_type: TypeUrl,
    subscribed: &'static str,
}

const KINDS: [Kind; 4] = [
    Kind {
        parent: |name| fixture::tcp_listener(name).uses_secret("c"),
        parent_type: LISTENER,
        child: || fixture::secret("c"),
        child_type: SECRET,
        subscribed: "c",
    },
    Kind {
        parent: |name| fixture::static_cluster(name).uses_secret("c"),
        parent_type: CLUSTER,
        child: || fixture::secret("c"),
        child_type: SECRET,
        subscribed: "c",
    },
    Kind {
        parent: |name| fixture::tcp_listener(name).uses_extension("c"),
        parent_type: LISTENER,
        child: || fixture::extension_config("c"),
        child_type: EXTENSION_CONFIG,
        subscribed: "c",
    },
    Kind {
        parent: |name| fixture::tcp_listener(name).uses_scopes(),
        parent_type: LISTENER,
        child: || fixture::scoped_route("c", "r"),
        child_type: SCOPED_ROUTE,
        subscribed: "*",
    },
];

/// A client that subscribes to all parents, and has the child through source 1.
fn client(kind: &Kind, variant: Variant) -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    source.put([(kind.parent)("p").source(1), (kind.child)()]);
    let mut pair = Pair::new(PlainClient::new(variant), &source);
    for (type_url, name) in [
        (&kind.parent_type, "*"),
        (&kind.child_type, kind.subscribed),
    ] {
        pair.client.subscribe(type_url, [name]);
        pair.drive();
    }
    (source, pair)
}

/// The types of the responses that the server sends now.
fn sent(pair: &mut Pair<PlainClient>) -> Vec<String> {
    let before = pair.transcript().lines().len();
    pair.drive();
    let lines = pair.transcript().lines()[before..].iter();
    let responses = lines.filter_map(|line| line.strip_prefix("< "));
    let types = responses.filter_map(|line| line.split(' ').next());
    types.map(str::to_owned).collect()
}

fn short_name(type_url: &TypeUrl) -> String {
    let types = portolan_core::ResourceTypes::well_known();
    types.get(type_url).short_name().to_owned()
}

/// Tests a change with each kind and variant. If `resent`, the child must be re-sent after the parent.
fn check(change: impl Fn(&Kind, &TestSource, &mut Pair<PlainClient>), resent: bool) {
    for kind in KINDS {
        for variant in VARIANTS {
            let (source, mut pair) = client(&kind, variant);
            change(&kind, &source, &mut pair);
            let mut expected = vec![short_name(&kind.parent_type)];
            expected.extend(resent.then(|| short_name(&kind.child_type)));
            assert_eq!(sent(&mut pair), expected, "{variant:?}");
        }
    }
}

#[test]
fn c439_a_child_is_re_sent_after_its_parent_changed_the_source() {
    let change = |kind: &Kind, source: &TestSource, _: &mut _| {
        source.put([(kind.parent)("p").source(2)]);
    };
    check(change, true);
}

#[test]
fn c440_a_child_is_not_re_sent_after_its_parent_kept_the_source() {
    let change = |kind: &Kind, source: &TestSource, _: &mut _| {
        source.put([(kind.parent)("p").source(1).revision(2)]);
    };
    check(change, false);
}

#[test]
fn c440_a_second_parent_with_the_same_source_does_not_re_send_the_child() {
    let change = |kind: &Kind, source: &TestSource, _: &mut _| {
        source.put([(kind.parent)("q").source(1)]);
    };
    check(change, false);
}

#[test]
fn c439_a_second_parent_with_another_source_re_sends_the_child() {
    let change = |kind: &Kind, source: &TestSource, _: &mut _| {
        source.put([(kind.parent)("q").source(2)]);
    };
    check(change, true);
}

#[test]
fn a_restored_source_re_sends_the_child() {
    let change = |kind: &Kind, source: &TestSource, pair: &mut Pair<PlainClient>| {
        source.put([(kind.parent)("p").source(2)]);
        sent(pair);
        source.put([(kind.parent)("p").source(1)]);
    };
    check(change, true);
}

#[test]
fn the_source_of_a_nacked_parent_is_new_for_its_next_version() {
    let change = |kind: &Kind, source: &TestSource, pair: &mut Pair<PlainClient>| {
        source.put([(kind.parent)("p").source(2).bad()]);
        sent(pair);
        source.put([(kind.parent)("p").source(2)]);
    };
    check(change, true);
}

#[test]
fn c441_a_secret_is_re_sent_after_the_endpoints_of_a_new_cluster() {
    for variant in VARIANTS {
        let (source, mut pair) = client(&KINDS[1], variant);
        pair.client.subscribe(&ENDPOINT, ["*"]);
        pair.drive();
        source.put([fixture::cluster("a").uses_secret("c").source(2)]);
        assert_eq!(sent(&mut pair), ["CDS"], "{variant:?}");
        // Another cluster fetches it through the same source, and may have its endpoints first.
        source.put([fixture::cluster("b").uses_secret("c").source(2)]);
        assert_eq!(sent(&mut pair), ["CDS"], "{variant:?}");
        source.put([fixture::endpoints("b", 1)]);
        assert_eq!(sent(&mut pair), ["EDS", "SDS"], "{variant:?}");
        source.put([fixture::endpoints("a", 1)]);
        assert_eq!(sent(&mut pair), ["EDS"], "{variant:?}");
        source.put([fixture::endpoints("a", 2)]);
        assert_eq!(sent(&mut pair), ["EDS"], "{variant:?}");
    }
}

#[test]
fn c441_a_secret_of_the_first_clusters_is_re_sent_only_if_it_preceded_their_endpoints() {
    for (variant, has_endpoints) in VARIANTS.into_iter().flat_map(|v| [(v, false), (v, true)]) {
        let source = TestSource::new();
        source.put([
            fixture::cluster("a").uses_secret("c").source(1),
            fixture::secret("c"),
        ]);
        source.put(has_endpoints.then(|| fixture::endpoints("a", 1)));
        let mut pair = Pair::new(PlainClient::new(variant), &source);
        for (type_url, name) in [(CLUSTER, "*"), (ENDPOINT, "a"), (SECRET, "c")] {
            pair.client.subscribe(&type_url, [name]);
            pair.drive();
        }
        source.put([fixture::endpoints("a", 2)]);
        let expected: &[_] = if has_endpoints {
            &["EDS"]
        } else {
            &["EDS", "SDS"]
        };
        assert_eq!(sent(&mut pair), expected, "{variant:?}");
    }
}

#[test]
fn a_hundred_clusters_with_a_new_source_re_send_their_secret_once() {
    for variant in VARIANTS {
        let (source, mut pair) = client(&KINDS[1], variant);
        let clusters = |source| {
            (0..100).map(move |i| {
                let cluster = fixture::static_cluster(format!("c{i}"));
                cluster.uses_secret("c").source(source)
            })
        };
        source.put(clusters(1));
        assert_eq!(sent(&mut pair), ["CDS"], "{variant:?}");
        source.put(clusters(2));
        assert_eq!(sent(&mut pair), ["CDS", "SDS"], "{variant:?}");
    }
}

#[test]
fn children_are_re_sent_after_parents_that_changed_during_a_disconnect() {
    let orders = |kind: Kind| [(kind.clone(), true), (kind, false)];
    for (kind, parent_is_sent_first) in KINDS.into_iter().flat_map(orders) {
        let (source, mut pair) = client(&kind, Variant::Delta);
        let version = |type_url: &TypeUrl, name| {
            let snapshot = source.snapshot().unwrap();
            let set = snapshot.set(type_url).unwrap();
            set.get(name).unwrap().version().to_string()
        };
        let parent = version(&kind.parent_type, "p");
        let child = version(&kind.child_type, "c");
        pair.disconnect();
        source.put([(kind.parent)("p").source(2)]);
        pair.connect();
        // The client has the child in the current version, and requests it before or after the parent was sent.
        pair.client
            .resume(&kind.parent_type, ["*"], [("p", &*parent)]);
        let mut order = Vec::new();
        if parent_is_sent_first {
            order.extend(sent(&mut pair));
        }
        pair.client
            .resume(&kind.child_type, [kind.subscribed], [("c", &*child)]);
        order.extend(sent(&mut pair));
        let expected = [&kind.parent_type, &kind.child_type].map(short_name);
        assert_eq!(order, expected);
    }
}

#[test]
fn scoped_routes_are_re_sent_if_their_source_changed_during_a_disconnect() {
    let scopes = &KINDS[3];
    for listeners_are_answered_first in [true, false] {
        let (source, mut pair) = client(scopes, Variant::Sotw);
        let mut received = pair.client.received().iter().rev();
        let scoped = received.find(|response| response.type_url == SCOPED_ROUTE);
        let version = scoped.unwrap().version.to_string();
        pair.disconnect();
        source.put([(scopes.parent)("p").source(2)]);
        pair.connect();
        pair.client.subscribe(&LISTENER, ["*"]);
        let mut order = Vec::new();
        if listeners_are_answered_first {
            order.extend(sent(&mut pair));
        }
        let mut request = SotwRequest::default();
        request.type_url = SCOPED_ROUTE.to_string();
        request.version = version;
        pair.client.send(request);
        order.extend(sent(&mut pair));
        assert_eq!(order, ["LDS", "SRDS"]);
    }
}
