use std::time::Duration;

use portolan_core::{Node, Snapshot};
use portolan_steering::EventKind::{QuarantineEnded, Quarantined};
use portolan_steering::{HoldCause, MemoryStore, Steering, SteeringBuilder};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, Setup, fixture};

use crate::bed::{Envoy, GROUP, Replica, fleet, model, routes, run, with};

fn quarantining() -> SteeringBuilder {
    Steering::builder().with_quarantine()
}

fn with_bad(cluster: &str) -> Snapshot {
    with(&model(cluster), [fixture::static_cluster("x").bad()])
}

fn have_x(fleet: &[Envoy]) -> Vec<bool> {
    fleet
        .iter()
        .map(|envoy| envoy.client.clusters().contains_key("x"))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_nacked_resource_keeps_its_last_version_on_all_replicas_until_it_changes() {
    let store = MemoryStore::default();
    let (first, mut fleet) = fleet(quarantining().with_decisions(store.clone()), 9).await;
    first.publish(&with(
        &model("a"),
        [fixture::static_cluster("x").revision(1)],
    ));
    run(&mut fleet, 1).await;
    first.publish(&with_bad("b"));
    run(&mut fleet, 2).await;
    assert_eq!(routes(&fleet), "b".repeat(9));
    let second = Replica::start(quarantining().with_decisions(store));
    fleet.extend(second.envoys(9..10));
    let corrected = with(&model("c"), [fixture::static_cluster("x").revision(2)]);
    for (next, expected) in [(with_bad("c"), "rev=1"), (corrected, "rev=2")] {
        first.publish(&next);
        second.publish(&next);
        run(&mut fleet, 1).await;
        assert_eq!(routes(&fleet), "c".repeat(10));
        assert!(
            fleet
                .iter()
                .all(|envoy| envoy.client.clusters()["x"] == expected)
        );
    }
    assert!(!fleet[9].transcript().to_string().contains("NACK"));
    assert_eq!(second.events(), [Quarantined, QuarantineEnded]);
}

#[tokio::test(start_paused = true)]
async fn a_route_does_not_move_to_a_cluster_that_is_left_out() {
    let (replica, mut fleet) = fleet(quarantining(), 3).await;
    replica.publish(&with(
        &model("b"),
        [fixture::cluster("b").bad(), fixture::static_cluster("x")],
    ));
    run(&mut fleet, 90).await;
    assert!(replica.status().quarantine[0].is_left_out);
    fleet.extend(replica.envoys(3..4));
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "aaaa");
    assert_eq!(have_x(&fleet), [true; 4]);
}

#[tokio::test(start_paused = true)]
async fn invalid_resources_of_several_types_in_the_first_model_are_left_out_until_released() {
    let replica = Replica::start(quarantining());
    replica.publish(&with(&with_bad("a"), [fixture::tcp_listener("t").bad()]));
    let mut fleet = replica.envoys(0..3);
    run(&mut fleet, 30).await;
    assert_eq!(replica.events(), [Quarantined; 2]);
    assert_eq!(routes(&fleet), "aaa");
    fleet
        .iter_mut()
        .for_each(|envoy| envoy.client.reject_when(|_| false));
    replica
        .0
        .steering()
        .release_quarantine(GROUP)
        .await
        .unwrap();
    run(&mut fleet, 1).await;
    assert_eq!(have_x(&fleet), [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_cluster_and_an_invalid_route_of_one_change_are_both_found() {
    let (replica, mut fleet) = fleet(quarantining(), 3).await;
    replica.publish(&with(&with_bad("a"), [fixture::route("r", ["a"]).bad()]));
    run(&mut fleet, 30).await;
    assert_eq!(replica.events(), [Quarantined; 2]);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_cluster_is_found_while_other_resources_change_every_second() {
    let (replica, mut fleet) = fleet(quarantining(), 3).await;
    for revision in 0..30 {
        let changes = [
            fixture::route("r", ["a"]).revision(revision),
            fixture::static_cluster("y").revision(revision),
        ];
        replica.publish(&with(&with_bad("a"), changes));
        run(&mut fleet, 1).await;
    }
    assert_eq!(replica.events(), [Quarantined]);
}

#[tokio::test(start_paused = true)]
async fn a_search_leaves_a_node_the_tenant_that_it_has_got_beside_an_invalid_route() {
    const STEP: Duration = Duration::from_millis(50);
    let tls = fixture::listener("tls", "first");
    let valid = with(&model("a"), [tls.clone(), fixture::route("first", ["a"])]);
    let invalid = with(&valid, [fixture::route("r", ["a"]).bad()]);
    let tenant = [
        tls.uses_routes("tenant").uses_secret("key"),
        fixture::route("tenant", ["a"]),
        fixture::secret("key"),
    ];
    let joined = with(&invalid, tenant);
    for (mux, arrival) in EnvoyMux::ALL
        .into_iter()
        .flat_map(|mux| (0..16).map(move |at| (mux, at)))
    {
        let replica = Replica::start(quarantining().with_quorum(1));
        replica.publish(&valid);
        let setup = Setup::default().with_latency(2 * STEP);
        let mut fleet = [Pair::open(EnvoyClient::new(mux), &replica.0, setup)];
        run(&mut fleet, 3).await;
        replica.publish(&invalid);
        let ([envoy], mut had_tenant) = (&mut fleet, false);
        for step in 0..100 {
            if step == arrival {
                replica.publish(&joined);
            }
            tokio::time::sleep(STEP).await;
            envoy.advance(STEP);
            let has_tenant = envoy.client.listeners()["tls"].contains("tenant")
                && envoy.client.routes().contains_key("tenant");
            assert!(
                has_tenant || !had_tenant,
                "{mux:?}, step {arrival}:\n{}",
                envoy.transcript()
            );
            had_tenant = has_tenant;
        }
        assert!(
            had_tenant,
            "{mux:?}, step {arrival}:\n{}",
            envoy.transcript()
        );
        assert_eq!(replica.events(), [Quarantined], "{mux:?}, step {arrival}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_quarantine_spares_client_versions_that_ack() {
    let (replica, mut fleet) = fleet(quarantining(), 0).await;
    for (number, version) in ["1.30", "1.30", "1.30", "1.40"].into_iter().enumerate() {
        let node = Node::new(format!("n{number}")).with_user_agent("envoy", version);
        fleet.push(replica.connect(node, EnvoyMux::Legacy));
    }
    fleet[3].client.reject_when(|_| false);
    run(&mut fleet, 1).await;
    replica.publish(&with_bad("b"));
    run(&mut fleet, 30).await;
    assert_eq!(
        replica.status().quarantine[0].clients.as_ref().unwrap(),
        &["envoy 1.30"]
    );
    assert_eq!(have_x(&fleet), [false, false, false, true]);
    assert_eq!(routes(&fleet), "bbbb");
}

#[tokio::test(start_paused = true)]
async fn a_minority_does_not_remove_a_resource_that_equal_clients_ack() {
    let (replica, mut fleet) = fleet(quarantining(), 7).await;
    fleet[3..]
        .iter_mut()
        .for_each(|envoy| envoy.client.reject_when(|_| false));
    replica.publish(&with_bad("a"));
    run(&mut fleet, 30).await;
    assert_eq!(have_x(&fleet[3..]), [true; 4]);
    assert!(replica.status().quarantine.is_empty());
    assert_eq!(replica.events(), []);
}

#[tokio::test(start_paused = true)]
async fn one_client_with_many_streams_and_node_ids_changes_nothing_for_others() {
    let steering = quarantining().with_voter(|node, _| node.cluster().to_owned());
    let (replica, mut fleet) = fleet(steering, 6).await;
    fleet[0].client.reject_when(|_| true);
    replica.publish(&with_bad("a"));
    run(&mut fleet, 60).await;
    assert_eq!(replica.events(), []);
    fleet.iter_mut().for_each(Envoy::skip);
    let mut other = [replica.connect(Node::new("other").with_cluster("other"), EnvoyMux::Delta)];
    other[0].client.reject_when(|_| false);
    run(&mut other, 1).await;
    assert_eq!(have_x(&other), [true]);
    run(&mut fleet, 1).await;
    fleet.iter_mut().for_each(Envoy::expect_quiet);
}

#[tokio::test(start_paused = true)]
async fn a_restart_without_a_store_does_not_delete_the_valid_version_of_a_nacked_resource() {
    let (mut replica, mut fleet) = fleet(quarantining(), 3).await;
    replica.publish(&with(&model("a"), [fixture::static_cluster("x")]));
    run(&mut fleet, 1).await;
    replica = Replica::start(quarantining());
    replica.publish(&with_bad("a"));
    fleet
        .iter_mut()
        .for_each(|envoy| envoy.connect_to(&replica.0));
    run(&mut fleet, 90).await;
    assert_eq!(have_x(&fleet), [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn running_nodes_keep_a_resource_that_new_nodes_have_voted_to_leave_out() {
    let invalid_parts = [
        fixture::listener("l", "r").bad(),
        fixture::cluster("a").bad(),
        fixture::route("r", ["a"]).bad(),
    ];
    for invalid in invalid_parts {
        let (_, mut fleet) = fleet(quarantining(), 3).await;
        let replica = Replica::start(quarantining());
        replica.publish(&with(&model("a"), [invalid]));
        let mut new = replica.envoys(3..6);
        // `run` would fail, because these nodes have a route to the invalid cluster until it is left out.
        for _ in 0..400 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            for envoy in &mut new {
                envoy.advance(Duration::from_millis(100));
            }
        }
        assert!(replica.status().quarantine[0].is_left_out);
        for envoy in &mut fleet {
            envoy.connect_to(&replica.0);
        }
        for _ in 0..90 {
            run(&mut fleet, 1).await;
            assert_eq!(routes(&fleet), "aaa");
            for envoy in &fleet {
                assert_eq!(envoy.client.listeners()["l"], "rds=r");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_resource_stays_left_out_for_nodes_that_reconnect_without_it() {
    let replica = Replica::start(quarantining());
    replica.publish(&with_bad("a"));
    let mut fleet = replica.envoys(0..3);
    run(&mut fleet, 30).await;
    let nacks = |envoy: &Envoy| envoy.transcript().to_string().matches("NACK").count();
    let before = Vec::from_iter(fleet.iter().map(nacks));
    for envoy in &mut fleet {
        envoy.connect_to(&replica.0);
    }
    run(&mut fleet, 5).await;
    replica.publish(&with_bad("b"));
    run(&mut fleet, 30).await;
    assert_eq!(routes(&fleet), "bbb");
    assert_eq!(Vec::from_iter(fleet.iter().map(nacks)), before);
}

/// The route moves from `a` to `b`, and the listener becomes invalid.
fn moved_beside_invalid_listener() -> Snapshot {
    let changes = [
        fixture::listener("l", "r").bad(),
        fixture::cluster("a"),
        fixture::endpoints("a", "first"),
    ];
    with(&model("b"), changes)
}

#[tokio::test(start_paused = true)]
async fn neither_a_probe_nor_the_quarantine_returns_a_route_to_a_backend_without_endpoints() {
    let (replica, mut fleet) = fleet(quarantining(), 3).await;
    let emptied = [fixture::no_endpoints("a")];
    replica.publish(&with(&moved_beside_invalid_listener(), emptied));
    for _ in 0..30 {
        run(&mut fleet, 1).await;
        assert_eq!(routes(&fleet), "bbb");
    }
    assert_eq!(replica.events(), []);
}

#[tokio::test(start_paused = true)]
async fn a_quarantine_ends_when_the_backend_of_a_withheld_move_loses_its_endpoints() {
    let (replica, mut fleet) = fleet(quarantining(), 3).await;
    replica.publish(&moved_beside_invalid_listener());
    run(&mut fleet, 30).await;
    assert_eq!(routes(&fleet), "aaa");
    let emptied = [fixture::no_endpoints("a")];
    replica.publish(&with(&moved_beside_invalid_listener(), emptied));
    for _ in 0..30 {
        run(&mut fleet, 1).await;
        assert_eq!(routes(&fleet), "bbb");
    }
    assert_eq!(replica.events(), [Quarantined, QuarantineEnded]);
}

#[tokio::test(start_paused = true)]
async fn the_quarantine_does_not_keep_a_route_on_a_deleted_backend() {
    let invalid_listener = || fixture::listener("l", "r").bad();
    let without_cluster = with(&model("b"), [invalid_listener()]);
    let without_assignment = with(&model("b"), [invalid_listener(), fixture::cluster("a")]);
    for deleted in [without_cluster, without_assignment] {
        for earlier in [
            model("a"),
            with(&model("a"), [invalid_listener()]),
            moved_beside_invalid_listener(),
        ] {
            let (replica, mut fleet) = fleet(quarantining(), 3).await;
            replica.publish(&earlier);
            run(&mut fleet, 30).await;
            replica.publish(&deleted);
            for _ in 0..30 {
                run(&mut fleet, 1).await;
                assert_eq!(routes(&fleet), "bbb");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_node_that_nacks_a_listener_does_not_get_an_earlier_one() {
    let (replica, mut fleet) = fleet(quarantining(), 3).await;
    replica.publish(&with(
        &model("a"),
        [fixture::listener("l", "r").revision(2)],
    ));
    run(&mut fleet, 1).await;
    fleet.extend(replica.envoys(3..4));
    fleet[3]
        .client
        .reject_when(|resource| resource.body().ends_with(b"rev=2"));
    for _ in 0..10 {
        run(&mut fleet, 1).await;
        assert!(fleet[3].client.listeners().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_listener_and_its_routes_are_quarantined_together() {
    let (listener, route) = (
        fixture::listener("l", "r").revision(2),
        fixture::route("r", ["a"]).revision(2),
    );
    for (change, other) in [
        (
            [listener.clone().bad(), route.clone()],
            "RouteConfiguration \"r\"",
        ),
        ([listener, route.bad()], "Listener \"l\""),
    ] {
        let (replica, mut fleet) = fleet(quarantining(), 3).await;
        replica.publish(&with(
            &with(&model("a"), change),
            [fixture::static_cluster("x")],
        ));
        run(&mut fleet, 5).await;
        fleet.extend(replica.envoys(3..4));
        run(&mut fleet, 1).await;
        assert_eq!(replica.status().quarantine[0].withheld_with, [other]);
        for envoy in &fleet {
            assert_eq!(
                [&envoy.client.listeners()["l"], &envoy.client.routes()["r"]],
                ["rds=r", "to=a"]
            );
        }
        assert_eq!(have_x(&fleet), [true; 4]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_quorum_of_new_nodes_does_not_delete_the_version_that_another_node_uses() {
    let store = MemoryStore::default();
    let replicas = [(); 2].map(|()| Replica::start(quarantining().with_decisions(store.clone())));
    replicas[0].publish(&with(&model("a"), [fixture::static_cluster("x")]));
    let mut fleet = replicas[0].envoys(0..1);
    run(&mut fleet, 1).await;
    replicas
        .iter()
        .for_each(|replica| _ = replica.publish(&with_bad("a")));
    fleet.extend(
        replicas[0]
            .envoys(1..4)
            .into_iter()
            .chain(replicas[1].envoys(4..7)),
    );
    run(&mut fleet, 90).await;
    assert_eq!(have_x(&fleet[..1]), [true]);
}

#[tokio::test(start_paused = true)]
async fn a_later_change_that_joins_a_quarantined_unit_reverts_nothing_that_nodes_have_acked() {
    let (replica, mut fleet) = fleet(quarantining(), 3).await;
    let moved = with(&with_bad("b"), [fixture::route("r", ["b"])]);
    for next in [with_bad("a"), moved.clone()] {
        replica.publish(&next);
        run(&mut fleet, 30).await;
    }
    replica.publish(&with(&moved, [fixture::route("r", ["b", "x"])]));
    for _ in 0..90 {
        run(&mut fleet, 1).await;
        assert_eq!(routes(&fleet), "bbb");
    }
}

/// Both replicas have quarantined `x`, and only the first one has the correction. The last three nodes are on the second one.
async fn half_corrected() -> ([Replica; 2], Vec<Envoy>) {
    let store = MemoryStore::default();
    let replicas = [(); 2].map(|()| Replica::start(quarantining().with_decisions(store.clone())));
    let mut fleet =
        Vec::from_iter((replicas[0].envoys(0..3).into_iter()).chain(replicas[1].envoys(3..6)));
    for next in [with_x(1), with_bad("a")] {
        replicas.iter().for_each(|it| _ = it.publish(&next));
        run(&mut fleet, 5).await;
    }
    assert_eq!(replicas[1].events(), [Quarantined]);
    fleet.iter_mut().for_each(Envoy::skip);
    replicas[0].publish(&with_x(2));
    run(&mut fleet, 30).await;
    assert_eq!(revisions_of_x(&fleet), "222111");
    (replicas, fleet)
}

fn with_x(revision: u32) -> Snapshot {
    with(
        &model("a"),
        [fixture::static_cluster("x").revision(revision)],
    )
}

fn revisions_of_x(fleet: &[Envoy]) -> String {
    let revision = |envoy: &Envoy| envoy.client.clusters()["x"].replace("rev=", "");
    fleet.iter().map(revision).collect()
}

#[tokio::test(start_paused = true)]
async fn a_replica_withholds_an_invalid_resource_until_it_has_the_correction_itself() {
    let (replicas, mut fleet) = half_corrected().await;
    fleet[3..].iter_mut().for_each(Envoy::expect_quiet);
    assert_eq!(replicas[0].holds(), []);
    assert_eq!(replicas[1].holds(), [HoldCause::Quarantine]);
    replicas[1].publish(&with_x(2));
    run(&mut fleet, 1).await;
    assert_eq!(revisions_of_x(&fleet), "222222");
    assert_eq!(replicas[0].events().last(), Some(&QuarantineEnded));
    assert_eq!(replicas[1].holds(), []);
}

#[tokio::test(start_paused = true)]
async fn a_release_on_any_replica_ends_the_quarantine_of_a_replica_without_the_correction() {
    for commanded in 0..2 {
        let (replicas, mut fleet) = half_corrected().await;
        fleet
            .iter_mut()
            .for_each(|envoy| envoy.client.reject_when(|_| false));
        let steering = replicas[commanded].0.steering();
        assert!(steering.try_release_quarantine(GROUP).await.unwrap());
        run(&mut fleet, 5).await;
        assert!(
            fleet[3..]
                .iter()
                .all(|it| it.client.clusters()["x"] != "rev=1")
        );
        assert_eq!(replicas[1].holds(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_resource_that_returns_is_sent_although_a_stopped_replica_kept_its_quarantine() {
    let ([first, second], mut fleet) = half_corrected().await;
    fleet.truncate(3);
    drop(second);
    fleet
        .iter_mut()
        .for_each(|envoy| envoy.client.reject_when(|_| false));
    first.publish(&with_bad("a"));
    run(&mut fleet, 5).await;
    assert!(
        fleet
            .iter()
            .all(|it| !it.client.clusters()["x"].starts_with("rev="))
    );
    assert_eq!(first.holds(), []);
}
