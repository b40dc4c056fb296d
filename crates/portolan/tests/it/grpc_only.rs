//! A tracked group with resources that only gRPC accepts, such as a virtual host without a name.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::types::envoy::config::route::v3::RouteConfiguration;
use portolan::types::prost::Message;

/// The name and the domain of the host in each route configuration.
const HOSTS: Table<(&str, &str)> = Table::new("hosts");
const LISTENERS: Table<()> = Table::new("listeners");
/// The key of an API listener that violates Envoy's schema.
const INVALID_FOR_ENVOY: &str = "invalid";

const ROUTES: Part = Part::new("routes", |key, model, out| {
    let &(name, domain) = model.get(HOSTS, key).unwrap();
    out.add(&build::route_configuration(
        key,
        [build::virtual_host(name, [domain], [])],
    ))?;
    Ok(())
});

const LISTENER: Part = Part::new("listener", |key, _, out| {
    if key == "envoy" {
        out.add(&build::http_listener(key, "127.0.0.1:80".parse()?, key))?;
        return Ok(());
    }
    let mut listener = build::api_listener(key, &build::http_connection_manager("grpc"));
    if key == INVALID_FOR_ENVOY {
        listener.max_connections_to_accept_per_socket_event = Some(0);
    }
    out.add(&listener)?;
    Ok(())
});

fn group(_: &String, model: &Reader, _: &mut SnapshotBuilder) -> Result<(), BoxError> {
    model
        .keys(HOSTS, "")
        .for_each(|key| model.include(ROUTES, key));
    model
        .keys(LISTENERS, "")
        .for_each(|key| model.include(LISTENER, key));
    Ok(())
}

type Plane = ControlPlane<Tables, String>;

async fn start() -> Plane {
    let plane = ControlPlane::builder(NodeCluster::default(), Tracked::new(group))
        .with_all_checks(RegexLimit::RAISED)
        .with_publish_loop(|publish_loop| publish_loop.with_mass_deletion_guard(None))
        .start();
    plane.publisher().serve_group(&"mesh".to_owned());
    let first = |model: &mut Tables| {
        model.insert(HOSTS, "grpc", ("", "first"));
        model.insert(HOSTS, "envoy", ("web", "web"));
        model.insert(LISTENERS, "grpc", ());
    };
    plane.edit(first).await.unwrap();
    assert_eq!(published(&plane), (1, "first".into()));
    plane
}

/// The number of listeners, and the domain for gRPC.
fn published(plane: &Plane) -> (usize, String) {
    let snapshot = plane.snapshots().get(&"mesh".to_owned()).unwrap();
    let routes = snapshot
        .lookup(&well_known::ROUTE, "grpc")
        .present()
        .unwrap();
    let routes = RouteConfiguration::decode(routes.body()).unwrap();
    (
        snapshot.set(&well_known::LISTENER).unwrap().len(),
        routes.virtual_hosts[0].domains.concat(),
    )
}

#[tokio::test(start_paused = true)]
async fn the_first_envoy_listener_fails_until_envoy_can_use_the_group() {
    let plane = start().await;
    plane
        .edit(|model| model.insert(LISTENERS, "envoy", ()))
        .await
        .unwrap();
    let error = plane.part_status(LISTENER, "envoy").error.unwrap();
    assert!(error.message().contains("only gRPC has read"), "{error}");

    plane
        .edit(|model| model.insert(HOSTS, "grpc", ("", "second")))
        .await
        .unwrap();
    assert_eq!(published(&plane), (1, "second".into()));
    assert_eq!(plane.part_status(ROUTES, "grpc").error, None);

    plane
        .edit(|model| model.insert(HOSTS, "grpc", ("named", "third")))
        .await
        .unwrap();
    assert_eq!(published(&plane), (2, "third".into()));
    assert_eq!(plane.part_status(LISTENER, "envoy").error, None);
}

#[tokio::test(start_paused = true)]
async fn the_last_grpc_listener_stays_while_its_resources_do() {
    let plane = start().await;
    plane
        .edit(|model| {
            model.remove(LISTENERS, "grpc");
        })
        .await
        .unwrap();
    assert_eq!(published(&plane), (1, "first".into()));
    assert!(plane.part_status(ROUTES, "grpc").error.is_some());

    plane
        .edit(|model| model.insert(HOSTS, "grpc", ("named", "second")))
        .await
        .unwrap();
    assert_eq!(published(&plane), (0, "second".into()));
}

#[tokio::test(start_paused = true)]
async fn the_first_envoy_listener_fails_until_envoy_accepts_each_api_listener() {
    let plane = start().await;
    let add_api_listener = |model: &mut Tables| {
        model.insert(HOSTS, "grpc", ("named", "first"));
        model.insert(LISTENERS, INVALID_FOR_ENVOY, ());
    };
    plane.edit(add_api_listener).await.unwrap();
    assert_eq!(published(&plane), (2, "first".into()));

    let add_envoy = |model: &mut Tables| {
        model.insert(HOSTS, "grpc", ("named", "second"));
        model.insert(LISTENERS, "envoy", ());
    };
    plane.edit(add_envoy).await.unwrap();
    assert_eq!(published(&plane), (2, "second".into()));
    let error = plane.part_status(LISTENER, "envoy").error.unwrap();
    assert!(error.message().contains("only gRPC has read"), "{error}");
    assert_eq!(plane.part_status(LISTENER, INVALID_FOR_ENVOY).error, None);

    let remove_api_listener = |model: &mut Tables| {
        model.remove(LISTENERS, INVALID_FOR_ENVOY);
    };
    plane.edit(remove_api_listener).await.unwrap();
    assert_eq!(plane.part_status(LISTENER, "envoy").error, None);
    let snapshot = plane.snapshots().get(&"mesh".to_owned()).unwrap();
    assert!(
        snapshot
            .lookup(&well_known::LISTENER, "envoy")
            .present()
            .is_some()
    );
}
