//! Counts how often a large route configuration is read or joined as a whole. A reader that ignores the shared hosts gives the right
//! result, so only these tests notice it.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::sync::Arc;
use std::time::Duration;

use portolan::ControlPlaneBuilder;
use portolan::build::SharedVirtualHost;
use portolan::core::ResourceBuilder;
use portolan::core::internal::WholeReads;
use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan::prelude::*;
use portolan::types::envoy::config::route::v3::VirtualHost;
use portolan_harness::{Delta, Sotw};

const GROUPS: [&str; 2] = ["first", "second"];

#[derive(Clone, Copy, Debug)]
enum Form {
    Message,
    SharedHosts,
}

#[derive(Clone, Copy, Debug)]
struct Mesh {
    form: Form,
    services: usize,
    /// The first services have endpoints.
    running: usize,
    timeout_seconds: u64,
}

impl Mesh {
    fn new(form: Form, services: usize) -> Self {
        Self {
            form,
            services,
            running: services,
            timeout_seconds: 1,
        }
    }

    fn host(self, number: usize) -> VirtualHost {
        let name = format!("service-{number}");
        let timeout = Duration::from_secs(self.timeout_seconds);
        let routes =
            ["/api", "/"].map(|path| build::prefix_route(path, &name).with_timeout(timeout));
        build::virtual_host(&name, [&name], routes)
    }

    fn routes(self, first_service: usize) -> ResourceBuilder {
        let hosts = (first_service..self.services).map(|number| self.host(number));
        match self.form {
            Form::Message => build::route_configuration("routes", hosts).to_resource(),
            Form::SharedHosts => {
                let hosts = Vec::from_iter(hosts.map(|host| SharedVirtualHost::new(&host)));
                build::route_configuration_from(&build::route_configuration("routes", []), &hosts)
            }
        }
    }
}

/// Each group has a different route configuration.
fn sidecar(mesh: &Mesh, group: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let address = ([127, 0, 0, 1], 8080).into();
    let first_service = usize::from(group != GROUPS[0]);
    for number in first_service..mesh.services {
        let name = format!("service-{number}");
        let endpoints = (number < mesh.running).then_some(address);
        out.add(&build::eds_cluster(&name))?
            .add(&build::assignment(&name, endpoints))?;
    }
    out.add(&build::http_listener("outbound", address, "routes"))?;
    out.insert(mesh.routes(first_service))?;
    Ok(())
}

/// ACKs each response, and subscribes to endpoints and routes as Envoy does, until routes arrive.
async fn receive_routes(stream: &mut Delta) {
    loop {
        let response = stream.accept().await.unwrap();
        let names = Vec::from_iter(response.resources.iter().map(|own| own.name.as_str()));
        if response.type_url == CLUSTER.as_str() && !names.is_empty() {
            stream.subscribe(&ENDPOINT, &names);
        } else if response.type_url == LISTENER.as_str() {
            stream.subscribe(&ROUTE, &["routes"]);
        } else if response.type_url == ROUTE.as_str() {
            return;
        }
    }
}

fn routes_in(snapshot: &Snapshot) -> Resource {
    snapshot.lookup(&ROUTE, "routes").present().unwrap().clone()
}

/// Publishes a first model, a change of all routes, a new service, and a new service without endpoints.
async fn assert_only_responses_join(builder: ControlPlaneBuilder<Mesh, NodeId>, form: Form) {
    let plane = builder.start();
    let first = Mesh::new(form, 40);
    let all_routes = Mesh {
        timeout_seconds: 2,
        ..first
    };
    let new_service = Mesh {
        services: 41,
        running: 41,
        ..all_routes
    };
    let without_endpoints = Mesh {
        services: 42,
        ..new_service
    };
    let mut streams = Vec::new();
    for group in GROUPS {
        plane.publisher().serve_group(&group.to_owned());
        let mut stream = Delta::open(plane.xds().ads(), group, &[]).await.unwrap();
        stream.subscribe(&CLUSTER, &[]);
        stream.subscribe(&LISTENER, &[]);
        streams.push(stream);
    }
    let mut published = Vec::new();
    for mesh in [first, all_routes, new_service, without_endpoints] {
        plane.publish(mesh).await.unwrap();
        for (group, stream) in GROUPS.into_iter().zip(&mut streams) {
            receive_routes(stream).await;
            published.push(routes_in(
                &plane.snapshots().get(&group.to_owned()).unwrap(),
            ));
        }
        for (number, routes) in published.iter().enumerate() {
            let reads = WholeReads::of(routes).unwrap();
            assert_eq!(
                (reads.bodies, reads.joins),
                (0, 1),
                "routes {number} after {mesh:?}"
            );
        }
    }
}

fn builder() -> ControlPlaneBuilder<Mesh, NodeId> {
    ControlPlane::builder(NodeId::default(), sidecar)
}

#[tokio::test]
async fn a_sidecars_routes_are_joined_only_for_their_response() {
    for form in [Form::Message, Form::SharedHosts] {
        assert_only_responses_join(builder(), form).await;
    }
}

#[cfg(feature = "schema")]
#[tokio::test]
async fn no_check_reads_a_sidecars_whole_routes() {
    let limit = portolan::consistency::schema::RegexLimit::ENVOY_DEFAULT;
    for form in [Form::Message, Form::SharedHosts] {
        assert_only_responses_join(builder().with_all_checks(limit), form).await;
    }
}

#[cfg(feature = "store")]
#[tokio::test]
async fn steering_and_its_store_do_not_read_a_sidecars_whole_routes() {
    use portolan::steering::{DiskStore, Steering};

    let folder = tempfile::tempdir().unwrap();
    let store = DiskStore::open(folder.path().join("state")).unwrap();
    let steering = Steering::builder().with_disk(store);
    assert_only_responses_join(builder().with_steering(steering), Form::SharedHosts).await;
}

#[cfg(feature = "schema")]
#[tokio::test]
async fn an_edit_of_a_tracked_gateway_does_not_read_its_whole_routes() {
    use portolan::tracked::{Part, Reader, Table, Tables, Tracked};

    const TIMEOUTS: Table<u64> = Table::new("timeouts");
    const HOST: Part<SharedVirtualHost> = Part::new("host", |name, model, _| {
        model.name_virtual_host(name);
        let timeout = Duration::from_secs(*model.get(TIMEOUTS, name).ok_or("no such host")?);
        let route = build::prefix_route("/", "web").with_timeout(timeout);
        Ok(SharedVirtualHost::new(&build::virtual_host(
            name,
            [name],
            [route],
        )))
    });
    fn gateway(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
        let mut hosts = Vec::new();
        for name in model.keys(TIMEOUTS, "") {
            hosts.push(model.include_last_good(HOST, name)?);
        }
        let base = build::route_configuration("routes", []);
        out.insert(build::route_configuration_from(&base, &hosts))?;
        let address = ([127, 0, 0, 1], 8080).into();
        out.add(&build::http_listener("edge", address, "routes"))?
            .add(&build::static_cluster("web", [address]))?;
        Ok(())
    }

    let plane = ControlPlane::builder(NodeId::default(), Tracked::new(gateway)).start();
    let group = "edge".to_owned();
    plane.publisher().serve_group(&group);
    let mut model = Tables::new();
    model.replace(TIMEOUTS, (0..1100).map(|at| (format!("site-{at}"), 1)));
    plane.publish(model).await.unwrap();
    let mut published = vec![routes_in(&plane.snapshots().get(&group).unwrap())];
    for site in ["site-7", "new-site"] {
        let edit = plane.edit(|model| model.insert(TIMEOUTS, site, 2));
        edit.await.unwrap();
        published.push(routes_in(&plane.snapshots().get(&group).unwrap()));
    }
    let reads = Vec::from_iter(published.iter().map(WholeReads::of));
    assert_eq!(reads, [Some(WholeReads::default()); 3]);
}

#[tokio::test]
async fn clients_of_a_bare_cache_that_read_at_different_times_share_the_joined_routes() {
    // Shared hosts are joined for their references, and for the first two responses.
    for (form, joins) in [(Form::Message, 0), (Form::SharedHosts, 3)] {
        let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
        let xds = XdsServer::builder(Arc::new(reader)).build();
        let routes = Mesh::new(form, 2000).routes(0).build().unwrap();
        let mut snapshot = Snapshot::builder();
        snapshot.put_entry(routes.clone());
        let _ = writer.set(&"edge".to_owned(), snapshot.build());
        for _ in 0..4 {
            let mut delta = Delta::open(xds.ads(), "edge", &[]).await.unwrap();
            delta.subscribe(&ROUTE, &["routes"]);
            assert_eq!(delta.accept_names().await, ["routes"]);
            drop(delta);
            let mut sotw = Sotw::open(xds.ads(), "edge", &[]).await.unwrap();
            sotw.subscribe(&ROUTE, &["routes"]);
            assert_eq!(sotw.accept().await.unwrap().resources.len(), 1);
        }
        let reads = WholeReads::of(&routes).unwrap();
        assert!(reads.joins <= joins, "{form:?}: {reads:?}");
    }
}
