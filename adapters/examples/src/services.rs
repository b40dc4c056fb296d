//! The model in etcd: one key for each node group, with a JSON list of its services.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use portolan::prelude::*;
use portolan::translator::BoxError;
use portolan_etcd::Entries;
use serde::{Deserialize, Serialize};

/// The start of the keys. The name of the node group follows.
pub const PREFIX: &str = "/portolan/services/";

/// The services of each node group.
pub type Services = BTreeMap<String, Vec<Service>>;

/// A cluster and the route to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Service {
    /// The name of the cluster.
    pub name: String,
    /// The start of the paths of its requests.
    pub prefix: String,
    /// Its backends.
    pub endpoints: Vec<SocketAddr>,
}

impl Service {
    /// A service with one backend on this machine.
    pub fn local(name: impl Into<String>, prefix: &str, port: u16) -> Self {
        Self {
            name: name.into(),
            prefix: prefix.to_owned(),
            endpoints: vec![([127, 0, 0, 1], port).into()],
        }
    }
}

/// Builds the model from the keys.
pub fn read(entries: &Entries) -> Result<Services, String> {
    if entries.is_empty() {
        return Err(format!("no key starts with {PREFIX}"));
    }
    let groups = entries
        .iter()
        .map(|(group, json)| match serde_json::from_slice(json) {
            Ok(services) => Ok((group.clone(), services)),
            Err(error) => Err(format!("{PREFIX}{group}: {error}")),
        });
    groups.collect()
}

/// Builds the resources of a node group. Envoy chooses the port of the listener.
pub fn translate(
    model: &Services,
    group: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    let mut routes = Vec::new();
    for Service {
        name,
        prefix,
        endpoints,
    } in model.get(group).ok_or("the group has no key")?
    {
        routes.push(build::prefix_route(prefix, name));
        out.add(&build::eds_cluster(name))?
            .add(&build::assignment(name, endpoints.iter().copied()))?;
    }
    let all = build::virtual_host("all", ["*"], routes);
    out.add(&build::route_configuration("routes", [all]))?
        .add(&build::http_listener(
            "ingress",
            ([127, 0, 0, 1], 0).into(),
            "routes",
        ))?;
    Ok(())
}
