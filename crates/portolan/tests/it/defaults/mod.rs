//! A control plane that sets no option.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod first_model;
mod missing;
mod parts;
mod readiness;
mod restarts;
mod waits;
mod withdrawals;

use std::net::SocketAddr;

use portolan::ControlPlaneBuilder;
use portolan::core::ResourceBuilder;
use portolan::prelude::*;

const ADDRESS: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 80);

type Model = Vec<ResourceBuilder>;
type Plane = ControlPlane<Model, String>;

fn builder() -> ControlPlaneBuilder<Model, NodeCluster> {
    let translate = |model: &Model, _: &String, out: &mut SnapshotBuilder| {
        for resource in model {
            out.insert(resource.clone())?;
        }
        Ok::<_, ResourceError>(())
    };
    ControlPlane::builder(NodeCluster::default(), translate)
}

fn edge() -> String {
    "edge".to_owned()
}

/// Starts a control plane with the registered group `edge`.
fn registered(builder: ControlPlaneBuilder<Model, NodeCluster>) -> Plane {
    let plane = builder.start();
    plane.publisher().serve_group(&edge());
    plane
}

fn cluster(name: &str) -> ResourceBuilder {
    build::static_cluster(name, [ADDRESS]).to_resource()
}

/// A TCP listener with its cluster.
fn proxy(name: &str) -> Model {
    let listener = build::tcp_listener("tcp", ADDRESS, name);
    vec![listener.to_resource(), cluster(name)]
}

/// The reasons in the status of a control plane.
fn problems<M>(plane: &ControlPlane<M, String>) -> Vec<String> {
    let problems = plane.publisher().status().problems();
    let reasons = problems.iter().map(|problem| problem.reason.to_string());
    reasons.collect()
}
