use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use kube::ResourceExt;
use portolan_resources::build;
use portolan_types::envoy::config::endpoint::v3::ClusterLoadAssignment;

const SERVICE_LABEL: &str = "kubernetes.io/service-name";

/// `EndpointSlice`s by namespace and service.
#[derive(Clone, Debug, Default)]
pub struct Endpoints(BTreeMap<(String, String), Vec<Arc<EndpointSlice>>>);

impl Endpoints {
    /// Groups slices by their label `kubernetes.io/service-name`. Ignores slices without this label.
    pub fn new(slices: impl IntoIterator<Item = Arc<EndpointSlice>>) -> Self {
        let mut services = Self::default();
        for slice in slices {
            if let Some(service) = slice.labels().get(SERVICE_LABEL) {
                let key = (slice.namespace().unwrap_or_default(), service.clone());
                services.0.entry(key).or_default().push(slice);
            }
        }
        services
    }

    /// The endpoints of a service for `cluster`, with a locality for each zone. `port` is the name of the service's port,
    /// or empty if the port has no name. The result does not depend on the order of slices or endpoints.
    ///
    /// It contains the ready endpoints with an IP address, of both families. If none is ready, it contains those that still
    /// serve while they terminate, as kube-proxy does.
    ///
    /// Returns `None` if the service has no slice. Publish no assignment then, so that new routes wait for the endpoints.
    #[must_use]
    pub fn assignment(
        &self,
        cluster: &str,
        namespace: &str,
        service: &str,
        port: &str,
    ) -> Option<ClusterLoadAssignment> {
        let slices = self.0.get(&(namespace.to_owned(), service.to_owned()))?;
        let (mut ready, mut serving) = (BTreeSet::new(), BTreeSet::new());
        for (address, endpoint) in slices.iter().flat_map(|slice| addresses(slice, port)) {
            let conditions = endpoint.conditions.clone().unwrap_or_default();
            let zone = endpoint.zone.as_deref().unwrap_or_default();
            if conditions.ready != Some(false) {
                ready.insert((address, zone));
            } else if conditions.terminating == Some(true) && conditions.serving != Some(false) {
                serving.insert((address, zone));
            }
        }
        // An address can be in two slices for a moment, and gRPC NACKs duplicates.
        let unique = BTreeMap::from_iter(if ready.is_empty() { serving } else { ready });
        let mut zones = BTreeMap::<_, Vec<_>>::new();
        for (address, zone) in unique {
            zones.entry(zone).or_default().push(address);
        }
        let zones = zones.into_iter().map(|(zone, all)| build::zone(zone, all));
        Some(build::zoned_assignment(cluster, zones))
    }
}

fn addresses<'a>(
    slice: &'a EndpointSlice,
    name: &str,
) -> impl Iterator<Item = (SocketAddr, &'a Endpoint)> {
    let mut ports = slice.ports.iter().flatten();
    let port = ports.find(|port| port.name.as_deref().unwrap_or_default() == name);
    let port = port.and_then(|port| u16::try_from(port.port?).ok());
    // The field is a list or an optional list, depending on the version feature of `k8s-openapi`.
    let endpoints: Option<&Vec<Endpoint>> = (&slice.endpoints).into();
    endpoints.into_iter().flatten().filter_map(move |endpoint| {
        // Kubernetes defines no meaning for further addresses.
        let ip = endpoint.addresses.first()?.parse().ok()?;
        Some((SocketAddr::new(ip, port?), endpoint))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn slice(endpoints: Value) -> Arc<EndpointSlice> {
        let slice = json!({
            "metadata": {"namespace": "shop", "labels": {SERVICE_LABEL: "web"}},
            "addressType": "IPv4",
            "ports": [{"name": "metrics", "port": 90}, {"name": "http", "port": 80}],
            "endpoints": endpoints,
        });
        Arc::new(serde_json::from_value(slice).unwrap())
    }

    fn assert_zones(slices: &[&Arc<EndpointSlice>], zones: &[(&str, &[u8])]) {
        let endpoints = Endpoints::new(slices.iter().copied().cloned());
        let address = |host: &u8| SocketAddr::from(([10, 0, 0, *host], 80));
        let zones = zones
            .iter()
            .map(|(zone, hosts)| build::zone(*zone, hosts.iter().map(address)));
        let expected = build::zoned_assignment("c", zones);
        assert_eq!(
            endpoints.assignment("c", "shop", "web", "http"),
            Some(expected)
        );
        assert_eq!(endpoints.assignment("c", "other", "web", "http"), None);
    }

    #[test]
    fn slices_are_merged_in_any_order_without_duplicates() {
        let at = |host: u8, zone| json!({"addresses": [format!("10.0.0.{host}")], "zone": zone});
        let first = slice(json!([at(3, "a"), at(2, "a")]));
        let second = slice(json!([at(1, "a"), at(2, "b"), {"addresses": ["web.example"]}]));
        for slices in [[&first, &second], [&second, &first]] {
            assert_zones(&slices, &[("a", &[1, 3]), ("b", &[2])]);
        }
    }

    #[test]
    fn terminating_endpoints_serve_only_if_none_is_ready() {
        let with = |ip, conditions| slice(json!([{"addresses": [ip], "conditions": conditions}]));
        let ready = with("10.0.0.1", json!({"ready": true}));
        let starts = with("10.0.0.2", json!({"ready": false}));
        let ends = with(
            "10.0.0.3",
            json!({"ready": false, "serving": true, "terminating": true}),
        );
        assert_zones(&[&ready, &starts, &ends], &[("", &[1])]);
        assert_zones(&[&starts, &ends], &[("", &[3])]);
        assert_zones(&[&starts], &[]);
    }
}
