use std::collections::{BTreeMap, BTreeSet};

use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan::translator::BoxError;
use portolan::types::envoy::config::core::v3::address::Address;
use portolan::types::envoy::config::core::v3::socket_address::PortSpecifier;
use portolan::types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan::types::envoy::config::endpoint::v3::lb_endpoint::HostIdentifier;
use portolan::types::envoy::config::route::v3::RouteConfiguration;
use portolan::types::envoy::config::route::v3::route::Action;
use portolan::types::envoy::config::route::v3::route_action::ClusterSpecifier;
use portolan::types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};
use portolan::types::google::rpc::Status;
use prost::Message;

/// The state of a [`SimulatedNode`](super::SimulatedNode).
#[derive(Debug, Default)]
pub struct Holdings {
    /// The port of the replica that has accepted the open stream.
    pub replica: Option<u16>,
    /// The clusters that the routes refer to.
    pub routed: Vec<String>,
    /// The port of the first endpoint of each cluster.
    pub ports: BTreeMap<String, u16>,
    /// The version of each resource, by type and name.
    pub versions: BTreeMap<String, BTreeMap<String, String>>,
    /// The number of accepted streams.
    pub streams: usize,
    /// The number of NACKs. The node NACKs responses with a resource named `invalid`.
    pub nacks: usize,
    /// The number of received resources.
    pub received: usize,
    /// The resources that the node received in the version that it had.
    pub resent: Vec<String>,
    /// The responses after which a route had no cluster with endpoints.
    pub broken: Vec<String>,
}

impl Holdings {
    /// Records a new stream, and returns its first requests.
    pub(super) fn resume(&mut self, replica: u16) -> Vec<DeltaDiscoveryRequest> {
        self.replica = Some(replica);
        self.streams += 1;
        let routes = self.names(&LISTENER).first().map(|_| "routes".to_owned());
        let subscriptions = [
            (CLUSTER, vec!["*".to_owned()]),
            (ENDPOINT, Vec::from_iter(self.names(&CLUSTER))),
            (LISTENER, vec!["*".to_owned()]),
            (ROUTE, Vec::from_iter(routes)),
        ];
        let resume = |(url, names): (TypeUrl, Vec<String>)| {
            let versions = self.versions.get(url.as_str()).cloned();
            (!names.is_empty()).then(|| DeltaDiscoveryRequest {
                initial_resource_versions: versions.into_iter().flatten().collect(),
                ..subscribe(&url, names)
            })
        };
        subscriptions.into_iter().filter_map(resume).collect()
    }

    /// Applies a response. Returns the changes of subscriptions and the ACK.
    pub(super) fn apply(
        &mut self,
        response: DeltaDiscoveryResponse,
    ) -> Result<Vec<DeltaDiscoveryRequest>, BoxError> {
        let (url, removed) = (response.type_url, response.removed_resources);
        let mut answer = DeltaDiscoveryRequest {
            type_url: url.clone(),
            response_nonce: response.nonce,
            ..DeltaDiscoveryRequest::default()
        };
        if response.resources.iter().any(|one| one.name == "invalid") {
            self.nacks += 1;
            answer.error_detail = Some(Status {
                message: "unsupported".to_owned(),
                ..Status::default()
            });
            return Ok(vec![answer]);
        }
        let versions = self.versions.entry(url.clone()).or_default();
        let mut added = Vec::new();
        for resource in response.resources {
            let (name, body) = (resource.name, resource.resource.unwrap_or_default().value);
            self.received += 1;
            match versions.insert(name.clone(), resource.version.clone()) {
                Some(old) if old == resource.version => self.resent.push(format!("{url} {name}")),
                Some(_) => {}
                None => added.push(name.clone()),
            }
            if url == ROUTE.as_str() {
                self.routed = clusters(RouteConfiguration::decode(&*body)?);
            } else if url == ENDPOINT.as_str() {
                self.ports.remove(&name);
                let port = first_port(&ClusterLoadAssignment::decode(&*body)?);
                self.ports.extend(port.map(|port| (name, port)));
            }
        }
        versions.retain(|name, _| !removed.contains(name));
        // Like Envoy, the node keeps endpoints for as long as their cluster.
        let clusters = self.names(&CLUSTER);
        self.ports.retain(|name, _| clusters.contains(name));
        if let Some(endpoints) = self.versions.get_mut(ENDPOINT.as_str()) {
            endpoints.retain(|name, _| clusters.contains(name));
        }
        if let Some(name) = self
            .routed
            .iter()
            .find(|name| !self.ports.contains_key(*name))
        {
            let (stream, received) = (self.streams, self.received);
            self.broken.push(format!(
                "{name} of {clusters:?} after {url}, stream {stream}, resource {received}"
            ));
        }

        let mut requests = Vec::new();
        if url == CLUSTER.as_str() && added.len() + removed.len() > 0 {
            requests.push(DeltaDiscoveryRequest {
                resource_names_unsubscribe: removed,
                ..subscribe(&ENDPOINT, added)
            });
        } else if url == LISTENER.as_str() && !added.is_empty() {
            requests.push(subscribe(&ROUTE, vec!["routes".to_owned()]));
        }
        requests.push(answer);
        Ok(requests)
    }

    fn names(&self, url: &TypeUrl) -> BTreeSet<String> {
        let versions = self.versions.get(url.as_str()).into_iter();
        versions.flat_map(BTreeMap::keys).cloned().collect()
    }
}

fn subscribe(url: &TypeUrl, names: Vec<String>) -> DeltaDiscoveryRequest {
    DeltaDiscoveryRequest {
        type_url: url.to_string(),
        resource_names_subscribe: names,
        ..DeltaDiscoveryRequest::default()
    }
}

fn clusters(routes: RouteConfiguration) -> Vec<String> {
    let routes = routes
        .virtual_hosts
        .into_iter()
        .flat_map(|host| host.routes);
    let clusters = routes.filter_map(|route| {
        if let Action::Route(action) = route.action?
            && let ClusterSpecifier::Cluster(name) = action.cluster_specifier?
        {
            return Some(name);
        }
        None
    });
    clusters.collect()
}

fn first_port(assignment: &ClusterLoadAssignment) -> Option<u16> {
    let first = assignment.endpoints.first()?.lb_endpoints.first()?;
    if let Some(HostIdentifier::Endpoint(endpoint)) = &first.host_identifier
        && let Some(Address::SocketAddress(socket)) = &endpoint.address.as_ref()?.address
        && let Some(PortSpecifier::PortValue(port)) = socket.port_specifier
    {
        return port.try_into().ok();
    }
    None
}
