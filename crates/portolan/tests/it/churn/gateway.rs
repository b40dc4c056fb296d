//! Each host has a filter chain, a secret, a route configuration, a cluster and endpoints. All of them have its name, unless
//! the host shares a backend.

use std::net::SocketAddr;
use std::time::Duration;

use portolan::ControlPlaneBuilder;
use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan::prelude::*;
use portolan::tracked::{Part, PartState, Reader, Table, Tables, Tracked};
use portolan::types::envoy::config::listener::v3::FilterChain;
use portolan::types::envoy::service::discovery::v3::DeltaDiscoveryResponse;
use portolan_harness::{Delta, Request, Stream};
use tokio::time::{sleep, timeout};

/// With a paused clock, this time passes only when all other work is done.
pub(super) const MOMENT: Duration = Duration::from_millis(1);

/// The revision of each host. It is the name of the virtual host, and a part of the certificate's path.
pub(super) const HOSTS: Table<u64> = Table::new("hosts");
/// The part of a host with this revision fails.
pub(super) const FAILING: u64 = u64::MAX;

pub(super) const HOST: Part<FilterChain> = Part::new("host", host);
pub(super) const CERTIFICATE: Part = Part::new("certificate", certificate);
pub(super) const BACKEND: Part = Part::new("backend", backend);

pub(super) type Builder = ControlPlaneBuilder<Tables, NodeCluster>;
pub(super) type Plane = ControlPlane<Tables, String>;

pub(super) fn address() -> SocketAddr {
    ([127, 0, 0, 1], 1).into()
}

/// A host whose name starts with `shared` uses the backend of the host `first`, so no transition delays its chain.
pub(super) fn backend_of(host: &str) -> &str {
    if host.starts_with("shared") {
        "first"
    } else {
        host
    }
}

fn backend(name: &str, _: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    out.add(&build::eds_cluster(name))?
        .add(&build::assignment(name, [address()]))?;
    Ok(())
}

fn certificate(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let revision = model.get(HOSTS, name).ok_or("there is no such host")?;
    out.add(&build::watched_tls_certificate(
        name,
        format!("/{revision}"),
    ))?;
    Ok(())
}

fn host(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<FilterChain, BoxError> {
    model.name_filter_chain(name);
    let revision = *model.get(HOSTS, name).ok_or("there is no such host")?;
    if revision == FAILING {
        return Err("the host is invalid".into());
    }
    model.include(CERTIFICATE, name);
    model.include(BACKEND, backend_of(name));
    let route = build::prefix_route("/", backend_of(name));
    let all = build::virtual_host(revision.to_string(), ["*"], [route]);
    out.add(&build::route_configuration(name, [all]))?;
    let mut chain = build::http_filter_chain(&build::http_connection_manager(name))
        .with_server_names([name])
        .with_tls(&build::downstream_tls(name));
    name.clone_into(&mut chain.name);
    Ok(chain)
}

pub(super) fn group(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let names = model.keys(HOSTS, "");
    let chains = names.filter_map(|name| model.include_last_good(HOST, name).ok());
    out.add(&build::listener("https", address(), chains))?;
    Ok(())
}

/// Starts a plane whose registered group `edge` has these hosts in revision 0.
pub(super) async fn start(hosts: &[&str]) -> Plane {
    start_with(builder(), hosts).await
}

pub(super) fn builder() -> Builder {
    ControlPlane::builder(NodeCluster::default(), Tracked::new(group))
}

/// Like [`start`], with further settings.
pub(super) async fn start_with(builder: Builder, hosts: &[&str]) -> Plane {
    let plane = builder.start();
    plane.publisher().serve_group(&"edge".to_owned());
    let add_hosts = |model: &mut Tables| {
        for name in hosts {
            model.insert(HOSTS, name, 0);
        }
    };
    plane.edit(add_hosts).await.unwrap();
    plane
}

pub(super) async fn put(plane: &Plane, name: &str, revision: u64) {
    let edit = plane.edit(|model| model.insert(HOSTS, name, revision));
    edit.await.unwrap();
}

pub(super) async fn delete(plane: &Plane, name: &str) {
    plane.edit(|model| model.remove(HOSTS, name)).await.unwrap();
}

/// The state of a host with its includes, after the server has read all requests.
pub(super) async fn state(plane: &Plane, name: &str) -> PartState {
    sleep(MOMENT).await;
    let publisher = plane.publisher();
    publisher.part_status_with_includes(HOST, name).state()
}

pub(super) async fn open<Q: Request>(plane: &Plane, user_agent: &str) -> Stream<Q> {
    let mut node = build::node("proxy", "edge");
    user_agent.clone_into(&mut node.user_agent_name);
    let client = Stream::open_as(plane.xds().ads(), node, &[]).await;
    client.unwrap().reading_ahead()
}

/// An Envoy that has ACKed all resources of these hosts.
pub(super) async fn envoy(plane: &Plane, hosts: &[&str]) -> Delta {
    let mut client = open(plane, "envoy").await;
    client.subscribe(&CLUSTER, &[]);
    client.subscribe(&LISTENER, &[]);
    for url in [ENDPOINT, SECRET, ROUTE] {
        client.subscribe(&url, hosts);
    }
    ack_all(&mut client).await;
    client
}

pub(super) async fn receive<Q: Request>(client: &mut Stream<Q>) -> Option<Q::Response> {
    Some(timeout(MOMENT, client.next()).await.ok()?.unwrap())
}

pub(super) async fn ack_all<Q: Request>(client: &mut Stream<Q>) {
    while let Some(response) = receive(client).await {
        client.ack(&response);
    }
}

/// ACKs the responses in front of the next one of a type, and returns that one unanswered.
pub(super) async fn next_of(client: &mut Delta, url: &TypeUrl) -> DeltaDiscoveryResponse {
    loop {
        let response = client.next().await.unwrap();
        if response.type_url == url.as_str() {
            return response;
        }
        client.ack(&response);
    }
}

/// Warms the cluster of a new host, and returns the unanswered listener with its chain.
pub(super) async fn warm_cluster(client: &mut Delta, name: &str) -> DeltaDiscoveryResponse {
    let clusters = next_of(client, &CLUSTER).await;
    client.subscribe(&ENDPOINT, &[name]);
    client.ack(&clusters);
    let mut listeners = None;
    while let Some(response) = receive(client).await {
        if response.type_url == LISTENER.as_str() {
            listeners = Some(response);
        } else {
            client.ack(&response);
        }
    }
    listeners.unwrap()
}
