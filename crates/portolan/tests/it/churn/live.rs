use std::time::Duration;

use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET, VIRTUAL_HOST};
use portolan::prelude::*;
use portolan::tracked::PartState::{Live, Nacked, Pending};
use portolan::tracked::{Part, PartState, Reader, Table, Tables, Tracked};
use portolan_harness::{Delta, Sotw};
use tokio::time::sleep;

use super::gateway::{
    BACKEND, CERTIFICATE, MOMENT, Plane, ack_all, address, envoy, next_of, open, put, start, state,
    warm_cluster,
};

#[tokio::test(start_paused = true)]
async fn a_new_host_is_pending_until_its_secret_and_its_routes_are_answered() {
    for (first, last) in [(SECRET, ROUTE), (ROUTE, SECRET)] {
        for (error, verdict) in [(None, Live), (Some("invalid"), Nacked)] {
            let plane = start(&["old"]).await;
            let mut client = envoy(&plane, &["old"]).await;
            put(&plane, "new", 0).await;
            let listeners = warm_cluster(&mut client, "new").await;
            client.subscribe(&first, &["new"]);
            client.accept().await.unwrap();
            client.subscribe(&last, &["new"]);
            client.ack(&listeners);
            let reply = next_of(&mut client, &last).await;
            assert_eq!(state(&plane, "new").await, Pending, "{last}");
            assert_eq!(state(&plane, "old").await, Live, "{last}");

            client.answer(&reply, error);
            assert_eq!(state(&plane, "new").await, verdict, "{last}");
            assert_eq!(state(&plane, "old").await, Live, "{last}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_secret_is_pending_while_the_listener_that_names_it_is_in_flight() {
    let plane = start(&["old"]).await;
    let mut client = envoy(&plane, &["old"]).await;
    put(&plane, "new", 0).await;
    let _unanswered = warm_cluster(&mut client, "new").await;
    assert_eq!(plane.part_status(CERTIFICATE, "new").state(), Pending);
    assert_eq!(plane.part_status(CERTIFICATE, "old").state(), Live);
    assert_eq!(plane.part_status(BACKEND, "new").state(), Live);
}

#[tokio::test(start_paused = true)]
async fn a_part_that_gains_or_loses_a_name_does_not_wait_for_a_warming_cluster() {
    const SECRETS: Table<u16> = Table::new("secrets");
    const CLUSTERS: Table<()> = Table::new("clusters");
    const NAMESPACE: Part = Part::new("namespace", |_, model, out| {
        for (name, revision) in model.entries(SECRETS, "") {
            out.add(&build::watched_tls_certificate(
                name,
                format!("/{revision}"),
            ))?;
        }
        for name in model.keys(CLUSTERS, "") {
            out.add(&build::assignment(name, [address()]))?;
        }
        Ok(())
    });
    let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        model.include(NAMESPACE, "");
        for name in model.keys(CLUSTERS, "") {
            let tls = build::upstream_tls(name, "web");
            out.add(&build::eds_cluster(name).with_tls(&tls))?;
        }
        Ok(())
    });
    let plane = ControlPlane::builder(NodeCluster::default(), translator).start();
    let with_one_service = |model: &mut Tables| {
        model.insert(CLUSTERS, "web", ());
        model.insert(SECRETS, "web", 1);
    };
    plane.edit(with_one_service).await.unwrap();
    let mut client: Delta = open(&plane, "envoy").await;
    client.subscribe(&CLUSTER, &[]);
    client.subscribe(&ENDPOINT, &["web"]);
    client.subscribe(&SECRET, &["web"]);
    ack_all(&mut client).await;
    let slow = plane.edit(|model| model.insert(CLUSTERS, "slow", ()));
    slow.await.unwrap();
    let _warming = next_of(&mut client, &CLUSTER).await;
    client.subscribe(&ENDPOINT, &["slow"]);

    for (revision, has_spare) in [(2, true), (3, false)] {
        let edit = plane.edit(|model| {
            model.insert(SECRETS, "web", revision);
            if has_spare {
                model.insert(SECRETS, "spare", revision);
            } else {
                model.remove(SECRETS, "spare");
            }
        });
        edit.await.unwrap();
        ack_all(&mut client).await;
        assert_eq!(plane.part_status(NAMESPACE, "").state(), Live, "{revision}");
    }
}

/// The port of each listener. It has a route configuration of its name, with VHDS.
const LISTENERS: Table<u16> = Table::new("listeners");
/// The route configuration of each discovered host.
const DISCOVERED: Table<&str> = Table::new("discovered");

const DISCOVERED_HOST: Part = Part::new("discovered", |name, model, out| {
    let routes = model.get(DISCOVERED, name).unwrap();
    out.insert(build::vhds_host(
        routes,
        build::virtual_host(name, [name], []),
    ))?;
    Ok(())
});

fn with_vhds(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    for (name, port) in model.entries(LISTENERS, "") {
        out.add(&build::http_listener(
            name,
            (address().ip(), *port).into(),
            name,
        ))?
        .add(&build::vhds_route_configuration(name))?;
    }
    for name in model.keys(DISCOVERED, "") {
        model.include(DISCOVERED_HOST, name);
    }
    Ok(())
}

/// An Envoy with the listener `first` and its host `old`.
async fn start_with_vhds() -> (Plane, Delta) {
    let plane = ControlPlane::builder(NodeCluster::default(), Tracked::new(with_vhds)).start();
    let first = |model: &mut Tables| {
        model.insert(LISTENERS, "first", 8001);
        model.insert(DISCOVERED, "old", "first");
    };
    plane.edit(first).await.unwrap();
    let mut client: Delta = open(&plane, "envoy").await;
    for (url, names) in [
        (CLUSTER, &[][..]),
        (LISTENER, &[]),
        (ROUTE, &["first"]),
        (VIRTUAL_HOST, &[]),
    ] {
        client.subscribe(&url, names);
        ack_all(&mut client).await;
    }
    (plane, client)
}

async fn discovered(plane: &Plane, name: &str) -> PartState {
    sleep(MOMENT).await;
    plane.part_status(DISCOVERED_HOST, name).state()
}

#[tokio::test(start_paused = true)]
async fn a_discovered_host_is_pending_until_it_is_acked_behind_its_new_route_configuration() {
    let (plane, mut client) = start_with_vhds().await;
    let second = |model: &mut Tables| {
        model.insert(LISTENERS, "second", 8002);
        model.insert(DISCOVERED, "new", "second");
    };
    plane.edit(second).await.unwrap();
    let listeners = next_of(&mut client, &LISTENER).await;
    // Envoy ACKs the host, and ignores it.
    ack_all(&mut client).await;
    assert_eq!(discovered(&plane, "new").await, Pending);

    client.subscribe(&ROUTE, &["second"]);
    client.ack(&listeners);
    let routes = next_of(&mut client, &ROUTE).await;
    assert_eq!(discovered(&plane, "new").await, Pending);

    client.ack(&routes);
    let hosts = next_of(&mut client, &VIRTUAL_HOST).await;
    assert_eq!(discovered(&plane, "new").await, Pending);
    assert_eq!(discovered(&plane, "old").await, Live);

    client.ack(&hosts);
    assert_eq!(discovered(&plane, "new").await, Live);
}

/// The cluster to which the only service routes.
const TARGET: Table<&str> = Table::new("target");

const SERVICE: Part = Part::new("service", |name, model, out| {
    let cluster = *model.get(TARGET, "").unwrap();
    model.include(BACKEND, cluster);
    let host = build::virtual_host(name, [name], [build::prefix_route("/", cluster)]);
    let manager = build::http_connection_manager(name);
    out.add(&build::api_listener(name, &manager))?
        .add(&build::route_configuration(name, [host]))?;
    Ok(())
});

#[tokio::test(start_paused = true)]
async fn a_grpc_move_to_an_existing_cluster_is_pending_until_its_endpoints_are_acked() {
    let translator = Tracked::new(|_: &String, model: &Reader, _: &mut SnapshotBuilder| {
        model.include(SERVICE, "shop");
        model.include(BACKEND, "green");
        Ok(())
    });
    let plane = ControlPlane::builder(NodeCluster::default(), translator).start();
    let route_to = |cluster| plane.edit(move |model| model.insert(TARGET, "", cluster));
    route_to("blue").await.unwrap();
    let mut client: Sotw = open(&plane, "gRPC Go").await;
    for (url, name) in [
        (LISTENER, "shop"),
        (ROUTE, "shop"),
        (CLUSTER, "blue"),
        (ENDPOINT, "blue"),
    ] {
        client.subscribe(&url, &[name]);
        ack_all(&mut client).await;
    }
    sleep(Duration::from_secs(2)).await;

    route_to("green").await.unwrap();
    let publisher = plane.publisher();
    let state = || publisher.part_status_with_includes(SERVICE, "shop").state();
    for url in [CLUSTER, ENDPOINT] {
        ack_all(&mut client).await;
        assert_eq!(state(), Pending, "before {url}");
        client.subscribe(&url, &["blue", "green"]);
    }
    ack_all(&mut client).await;
    assert_eq!(state(), Live);
}

#[tokio::test(start_paused = true)]
async fn a_host_is_live_although_the_next_version_of_its_listener_is_delayed_before_the_ack() {
    let plane = start(&["first"]).await;
    let mut client = envoy(&plane, &["first"]).await;
    put(&plane, "shop", 2).await;
    let listeners = warm_cluster(&mut client, "shop").await;
    put(&plane, "blog", 4).await;
    let _warming = next_of(&mut client, &CLUSTER).await;
    client.subscribe(&SECRET, &["shop"]);
    client.subscribe(&ROUTE, &["shop"]);
    ack_all(&mut client).await;
    assert_eq!(state(&plane, "shop").await, Pending);
    client.ack(&listeners);
    assert_eq!(state(&plane, "shop").await, Live);
}

#[tokio::test(start_paused = true)]
async fn a_host_is_pending_while_a_settled_client_has_not_answered_its_new_subscription() {
    let plane = start(&["first", "shop"]).await;
    let mut client = envoy(&plane, &["first"]).await;
    client.subscribe(&SECRET, &["shop"]);
    let secrets = client.next().await.unwrap();
    assert_eq!(state(&plane, "shop").await, Pending);
    assert_eq!(state(&plane, "first").await, Live);
    client.ack(&secrets);
    assert_eq!(state(&plane, "shop").await, Live);
}

/// The NACK of the secret of `invalid` outlasts all rollbacks. The first one keeps `shop`, and the second one takes it.
#[cfg(feature = "steering")]
#[tokio::test(start_paused = true)]
async fn a_second_rollback_voids_the_acks_since_the_first_and_a_nack_restores_none() {
    use portolan::steering::{Steering, Until};

    use super::gateway::{builder, start_with};

    let hosts = ["first", "invalid", "shared-shop", "shared-blog"];
    let plane = start_with(builder().with_steering(Steering::builder()), &hosts[..2]).await;
    let steering = plane.steering().unwrap();
    let mut client = envoy(&plane, &hosts).await;
    put(&plane, "invalid", 1).await;
    let invalid = next_of(&mut client, &SECRET).await;
    client.nack(&invalid, "invalid");
    let mut targets = Vec::new();
    for host in &hosts[2..] {
        ack_all(&mut client).await;
        targets.push(steering.status("edge").unwrap().model);
        put(&plane, host, 0).await;
    }
    ack_all(&mut client).await;

    for (target, taken) in [(targets[1], "shared-blog"), (targets[0], "shared-shop")] {
        assert_eq!(state(&plane, taken).await, Live);
        let rollback = steering.rollback("edge", target, Until::Released);
        rollback.await.unwrap();
        ack_all(&mut client).await;
        steering.release("edge").await.unwrap();
        let listeners = next_of(&mut client, &LISTENER).await;
        ack_all(&mut client).await;
        assert_eq!(state(&plane, taken).await, Pending);
        assert_eq!(state(&plane, "first").await, Live);
        client.nack(&listeners, "port in use");
        assert_ne!(state(&plane, taken).await, Live);

        put(&plane, &format!("shared-after-{taken}"), 0).await;
        ack_all(&mut client).await;
        assert_eq!(state(&plane, taken).await, Live);
    }
}
