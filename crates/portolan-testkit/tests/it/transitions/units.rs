//! Units, their time limits, and the cases in which the server does not delay them.

use portolan_core::well_known::{CLUSTER, ENDPOINT, FILTER_CHAIN, LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_core::{Facts, Name, Reference, References, Snapshot, TypeUrl};
use portolan_engine::{Event, RemovalDelayEnd, Transitions};
use portolan_testkit::fixture::{self, Fixture, FixtureReferences};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, PlainClient, Setup, TestSource};

use crate::transitions::harness::*;

fn route(pair: &Pair<CheckedEnvoy>) -> String {
    pair.client.envoy.routes()["r"].clone()
}

/// The route moves from `a` to a cluster without endpoints, and `a` is removed.
fn to_late() -> Vec<Fixture> {
    let mut all = routed_to("late");
    drop(all.remove(1));
    all
}

#[test]
fn listeners_on_other_ports_are_independent_and_so_are_their_removals() {
    let tcp = |name, port, to| fixture::tcp_listener(name).port(port).routes_to(to);
    for kind in EnvoyMux::ALL {
        let first = [
            fixture::static_cluster("a"),
            tcp("edited", 1, "a"),
            tcp("removed", 2, "a"),
            tcp("replaced", 3, "a"),
        ];
        let (source, mut pair) = serving(kind, first);
        let clusters = [fixture::static_cluster("a"), fixture::cluster("late")];
        let listeners = [tcp("edited", 1, "a").revision(2), tcp("new", 3, "late")];
        publish(&source, clusters.into_iter().chain(listeners));
        pair.advance(secs(1));
        let listeners = pair.client.envoy.listeners();
        assert_eq!(
            Vec::from_iter(listeners.keys().map(Name::as_str)),
            ["edited", "replaced"]
        );
        assert_eq!(listeners["edited"], "port=1 to=a rev=2");
    }
}

#[test]
fn a_virtual_host_waits_for_the_filter_of_its_listener() {
    let all = |listener: Fixture, host: Fixture| {
        [
            fixture::static_cluster("a"),
            listener,
            fixture::route("r", [""; 0]).discovers_hosts(),
            host,
        ]
    };
    let (listener, host) = (fixture::listener("l", "r"), fixture::virtual_host("r/h"));
    let source = TestSource::new();
    publish(&source, all(listener.clone(), host.clone()));
    let mut pair = Pair::open(PlainClient::delta(), &source, setup());
    for (url, name) in [
        (CLUSTER, "*"),
        (ENDPOINT, "auth"),
        (LISTENER, "*"),
        (ROUTE, "r"),
        (VIRTUAL_HOST, "r/h"),
    ] {
        pair.client.subscribe(&url, [name]);
    }
    pair.drive();
    let opened = all(listener.routes_to("auth"), host.routes_to("a"));
    publish(
        &source,
        opened.into_iter().chain([fixture::cluster("auth")]),
    );
    pair.advance(secs(1));
    assert_eq!(pair.client.resources(&VIRTUAL_HOST)["r/h"].body(), "");
    pair.advance(secs(1));
    assert_eq!(pair.client.resources(&VIRTUAL_HOST)["r/h"].body(), "to=a");
}

#[test]
fn a_filter_chain_waits_for_its_cluster_and_drains_from_the_old_one() {
    let all = |cluster| {
        let fixed = [
            fixture::static_cluster("other"),
            fixture::filter_chain("g").routes_to("other"),
            fixture::tcp_listener("l").uses_chain("f").uses_chain("g"),
        ];
        fixed.into_iter().chain([
            fixture::cluster(cluster),
            fixture::filter_chain("f").routes_to(cluster),
        ])
    };
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, all("a").chain([fixture::endpoints("a", 1)]));
        let chains = |pair: &Pair<CheckedEnvoy>| {
            let mut chains = pair.client.envoy.discovered(&FILTER_CHAIN);
            chains.sort();
            Vec::from_iter(chains.into_iter().map(|(_, body)| body))
        };
        publish(&source, all("b"));
        pair.advance(secs(1));
        assert_eq!(chains(&pair), ["to=a", "to=other"], "{kind:?}");
        source.put([fixture::endpoints("b", 1)]);
        pair.advance(DRAIN);
        assert_eq!(chains(&pair), ["to=b", "to=other"], "{kind:?}");
        assert_eq!(clusters(&pair), ["a", "b", "other"], "{kind:?}");
        pair.advance(times().grace_period());
        assert_eq!(clusters(&pair), ["b", "other"], "{kind:?}");
    }
}

#[test]
fn reconnects_do_not_extend_the_delay_of_a_removal() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, routed_to("b"));
        for second in (2..=30).step_by(2) {
            pair.advance(secs(2));
            assert_eq!(
                clusters(&pair) == ["b"],
                second >= 6,
                "{kind:?} {second}\n{}",
                pair.transcript()
            );
            pair.connect();
        }
    }
}

#[test]
fn an_urgent_publication_ends_all_delays_also_if_the_stream_skips_it_or_reconnects() {
    for (kind, reconnects) in EnvoyMux::ALL
        .into_iter()
        .flat_map(|kind| [(kind, false), (kind, true)])
    {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, to_late());
        pair.advance(secs(1));
        if reconnects {
            pair.disconnect();
        }
        source.publish(source.snapshot().as_ref().map(Snapshot::urgent).unwrap());
        source.put([fixture::runtime("later")]);
        if reconnects {
            pair.connect();
        }
        pair.drive();
        assert_eq!(route(&pair), "to=late", "{kind:?}");
        source.put([fixture::endpoints("late", 1)]);
        pair.advance(secs(5));
        assert_eq!(clusters(&pair), ["late"], "{kind:?}");

        source.put([fixture::cluster("next"), fixture::route("r", ["next"])]);
        pair.advance(secs(1));
        assert_eq!(
            route(&pair),
            "to=late",
            "the next publication is safe again"
        );
    }
}

#[test]
fn an_operator_ends_the_delays_that_a_nack_causes() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = routed_to("b");
        next[0] = fixture::cluster("b").bad();
        publish(&source, next);
        pair.advance(secs(1));
        pair.take_events();
        pair.end_delays();
        pair.drive();
        assert_eq!((route(&pair), clusters(&pair)), ("to=b".into(), vec![]));
        let events = pair.take_events();
        let is_overridden = |event: &Event| {
            matches!(
                event,
                Event::RemovalDelayEnded {
                    reason: RemovalDelayEnd::Overridden,
                    ..
                }
            )
        };
        assert_eq!(
            (timeouts(&events), events.iter().any(is_overridden)),
            (1, true)
        );
    }
}

/// Envoy applies no cluster of a response with an undecodable one.
#[test]
fn a_removed_cluster_is_not_kept_in_a_version_that_the_client_nacked() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        source.put([fixture::cluster("a").garbled()]);
        pair.advance(secs(1));
        publish(&source, routed_to("b"));
        pair.advance(secs(1));
        assert_eq!(
            (route(&pair), clusters(&pair)),
            ("to=b".into(), vec!["b".into()])
        );
    }
}

#[test]
fn a_request_for_endpoints_shows_that_a_cluster_of_a_nacked_response_was_taken() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(
            &source,
            routed_to("b")
                .into_iter()
                .chain([fixture::cluster("unused").bad()]),
        );
        pair.advance(secs(10));
        expect_only(&pair, "b");
    }
}

#[test]
fn a_nack_of_another_listener_delays_no_removal() {
    for kind in EnvoyMux::ALL {
        let source = TestSource::new();
        publish(&source, inline(&["a"], "a"));
        let envoy = EnvoyClient::new(kind).with_named_errors(true);
        let mut pair = Pair::open(envoy, &source, setup());
        pair.drive();
        publish(
            &source,
            inline(&["b"], "b")
                .into_iter()
                .chain([fixture::tcp_listener("m").bad()]),
        );
        pair.advance(DRAIN + times().grace_period());
        assert_eq!(
            Vec::from_iter(pair.client.clusters().into_keys()),
            ["b".into()]
        );
    }
}

#[test]
fn old_and_new_clusters_together_do_not_exceed_the_size_limit() {
    let all = |prefix: &str| {
        let names: Vec<_> = (0..20).map(|at| format!("{prefix}{at}")).collect();
        let clusters = names
            .iter()
            .map(|name| fixture::static_cluster(&**name).revision(1));
        let routes = [fixture::listener("l", "r"), fixture::route("r", &names)];
        Vec::from_iter(clusters.chain(routes))
    };
    for (max, is_safe) in [(2_000, false), (4_000, true)] {
        let config = Setup::default_config().with_max_response(max);
        let setup =
            Setup::default().with_config(config.with_transitions(Transitions::Safe(times())));
        let (source, mut pair) = serving_with(EnvoyMux::Legacy, setup, all("old"));
        publish(&source, all("new"));
        pair.advance(secs(10));
        assert!(
            !pair
                .take_events()
                .iter()
                .any(|event| matches!(event, Event::Oversized { .. }))
        );
        assert_eq!(
            (clusters(&pair).len(), pair.client.faults.is_empty()),
            (20, is_safe)
        );
    }
}

/// Endpoints are on a stream of their own, and the cluster `mirror` only gets copies of requests.
#[derive(Debug)]
struct Sidelines;

impl References for Sidelines {
    fn facts(&self, type_url: &TypeUrl, body: &bytes::Bytes) -> Facts {
        let facts = FixtureReferences::default().facts(type_url, body);
        let mark = |of: &Reference| {
            let marked = of.clone().with_own_stream(*of.target() == ENDPOINT);
            marked.with_mirror(of.name().as_str() == "mirror")
        };
        Facts::new(
            Vec::from_iter(facts.references().iter().map(mark)),
            portolan_core::ReadyWhen::Acked,
        )
    }
}

#[test]
fn a_mirror_delays_nothing_and_endpoints_on_another_stream_need_only_the_ack_of_their_cluster() {
    for client in both() {
        let config = Setup::default_config().with_references(std::sync::Arc::new(Sidelines));
        let source = TestSource::new();
        publish(&source, routed_to("a"));
        let mut pair = Pair::open(client, &source, Setup::default().with_config(config));
        for (url, name) in [(CLUSTER, "*"), (ENDPOINT, "a"), (ROUTE, "r")] {
            pair.client.subscribe(&url, [name]);
        }
        pair.drive();
        source.put([fixture::cluster("b"), fixture::route("r", ["b"])]);
        pair.drive();
        assert_eq!(pair.client.resources(&ROUTE)["r"].body(), "to=b");
        pair.client.set_acks(false);
        source.put([
            fixture::cluster("mirror"),
            fixture::route("r", ["b", "mirror"]),
        ]);
        pair.drive();
        assert_eq!(pair.client.resources(&ROUTE)["r"].body(), "to=b to=mirror");
    }
}
