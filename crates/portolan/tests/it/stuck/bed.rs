//! A control plane for the group `edge`, and models of services.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, mpsc};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use portolan::ControlPlaneBuilder;
use portolan::core::well_known::{CLUSTER, ENDPOINT};
use portolan::core::{ResourceBuilder, Snapshot, TypeUrl};
use portolan::prelude::*;
use portolan::resources::TypedResource;
use portolan::translator::{
    BoxError, Feed, Gate, GateError, ModelSource, Proposal, PublishError, PublishReport,
};
use portolan::types::envoy::config::route::v3::VirtualHost;
use serde_json::Value;
use tokio::sync::watch;
use tower::ServiceExt as _;

pub(super) type Plane = ControlPlane<Model, String>;
pub(super) type Builder = ControlPlaneBuilder<Model, NodeId>;

#[derive(Clone, Default)]
pub(super) struct Model {
    resources: Vec<ResourceBuilder>,
    fault: Option<Fault>,
}

#[derive(Clone)]
pub(super) enum Fault {
    Error,
    Panic,
    /// Blocks until the sender is dropped.
    Hang(Arc<Mutex<mpsc::Receiver<()>>>),
}

impl Model {
    /// The services `s0`, `s1` and so on. Each has a virtual host, a cluster, and one endpoint with this port.
    pub(super) fn services(count: usize, port: u16) -> Self {
        let names: Vec<_> = (0..count).map(|number| format!("s{number}")).collect();
        let model = Self::default()
            .with(&build::http_listener("ingress", address(80), "routes"))
            .with_hosts(names.iter().map(|name| host(name, name)));
        names.iter().fold(model, |model, name| {
            model
                .with(&build::eds_cluster(name))
                .with_endpoints(name, [port])
        })
    }

    pub(super) fn faulty(fault: Fault) -> Self {
        Self {
            resources: Vec::new(),
            fault: Some(fault),
        }
    }

    /// Adds a resource, or replaces the one with its name.
    pub(super) fn with(self, message: &impl TypedResource) -> Self {
        self.with_encoded(message.to_resource())
    }

    pub(super) fn with_encoded(mut self, resource: ResourceBuilder) -> Self {
        self.resources.push(resource);
        self
    }

    pub(super) fn with_hosts(self, hosts: impl IntoIterator<Item = VirtualHost>) -> Self {
        self.with(&build::route_configuration("routes", hosts))
    }

    pub(super) fn with_endpoints(self, name: &str, ports: impl IntoIterator<Item = u16>) -> Self {
        self.with(&build::assignment(name, ports.into_iter().map(address)))
    }

    /// Adds a listener whose route configuration does not exist.
    pub(super) fn with_missing_routes(self) -> Self {
        self.with(&build::http_listener(
            "other",
            address(81),
            "no-such-routes",
        ))
    }

    pub(super) fn without(mut self, type_url: &TypeUrl, name: &str) -> Self {
        self.resources.retain(|resource| {
            let resource = resource.clone().build().unwrap();
            resource.type_url() != type_url || resource.name().as_str() != name
        });
        self
    }
}

pub(super) fn address(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

pub(super) fn host(name: &str, cluster: &str) -> VirtualHost {
    build::virtual_host(name, [name], [build::prefix_route("/", cluster)])
}

pub(super) fn translate(
    model: &Model,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    match &model.fault {
        None => {}
        Some(Fault::Error) => return Err("no such backend".into()),
        Some(Fault::Panic) => panic!("index out of bounds"),
        Some(Fault::Hang(released)) => drop(released.lock().unwrap().recv()),
    }
    for resource in &model.resources {
        out.upsert(resource.clone())?;
    }
    Ok(())
}

pub(super) fn edge() -> String {
    "edge".to_owned()
}

pub(super) fn builder() -> Builder {
    ControlPlane::builder(NodeId::default(), translate)
}

/// Starts a control plane, and publishes a first model for `edge`.
pub(super) async fn start(builder: Builder, first: Model) -> Plane {
    let plane = builder.start();
    plane.publisher().serve_group(&edge());
    plane.publish(first).await.unwrap();
    plane
}

/// Publishes a model that must not pass.
pub(super) async fn denied(plane: &Plane, model: Model) -> Arc<PublishReport> {
    match plane.publish(model).await {
        Err(PublishError::NotPublished(reports)) => Arc::clone(reports.get(&edge()).unwrap()),
        other => panic!("{other:?}"),
    }
}

pub(super) fn served(plane: &Plane) -> Snapshot {
    plane.snapshots().get(&edge()).unwrap()
}

pub(super) fn clusters(plane: &Plane) -> usize {
    served(plane).set(&CLUSTER).unwrap().len()
}

/// Whether the group has exactly this resource.
pub(super) fn serves(plane: &Plane, message: &impl TypedResource) -> bool {
    let (expected, served) = (message.to_resource().build().unwrap(), served(plane));
    let found = served
        .lookup(expected.type_url(), expected.name())
        .present();
    found.is_some_and(|found| found.body() == expected.body())
}

/// The clusters whose only endpoint has this port.
pub(super) fn on_port(plane: &Plane, port: u16) -> Vec<String> {
    let served = served(plane);
    let names = served
        .set(&ENDPOINT)
        .unwrap()
        .iter()
        .map(|r| r.name().to_string());
    let has_port = |name: &String| serves(plane, &build::assignment(name, [address(port)]));
    names.filter(has_port).collect()
}

pub(super) async fn get(routes: &Router, path: &str) -> Value {
    let client = axum::extract::ConnectInfo(SocketAddr::from(([127, 0, 0, 1], 1)));
    let request = Request::get(path).extension(client);
    let request = request.body(Body::empty()).unwrap();
    let response = routes.clone().oneshot(request).await.unwrap();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    serde_json::from_slice(&body).unwrap()
}

/// Denies a snapshot with the cluster `forbidden`.
#[derive(Debug)]
pub(super) struct ByName;

impl Gate<String> for ByName {
    fn check(&self, proposal: &Proposal<'_, String>) -> Result<(), GateError> {
        match proposal.next().lookup(&CLUSTER, "forbidden").present() {
            Some(_) => Err(GateError::new("this name is reserved")),
            None => Ok(()),
        }
    }
}

/// The state of a [`Database`].
#[derive(Clone)]
pub(super) enum Content {
    Valid(Model),
    Invalid,
    Away,
    Hanging,
}

pub(super) struct Database(pub(super) watch::Receiver<Content>);

impl ModelSource for Database {
    type Model = Model;

    async fn watch(&mut self, feed: &mut Feed<Model>) -> Result<Infallible, BoxError> {
        loop {
            let content = self.0.borrow_and_update().clone();
            match content {
                Content::Valid(model) => feed.update(|| Ok::<_, BoxError>(model)).await,
                Content::Invalid => feed.update(|| Err("row 7 has no port")).await,
                Content::Away => return Err("connection refused".into()),
                Content::Hanging => {}
            }
            self.0.changed().await?;
        }
    }
}
