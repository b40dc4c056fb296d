use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use kube::ResourceExt;
use portolan_resources::build;
use portolan_types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan_types::envoy::config::endpoint::v3::endpoint::AdditionalAddress;
use portolan_types::envoy::config::endpoint::v3::lb_endpoint::HostIdentifier;

pub(crate) const SERVICE_LABEL: &str = "kubernetes.io/service-name";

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
    /// It contains the ready endpoints with an IP address. If none is ready, it contains those that still serve while they
    /// terminate, as kube-proxy does. A pod with addresses of both families is one endpoint: it has the IPv4 address, and
    /// the IPv6 address as an additional one, which clients try next.
    ///
    /// The result is empty for a service without slices. Publish it nevertheless: a client keeps the endpoints of a removed
    /// assignment, and other pods reuse these addresses.
    #[must_use]
    pub fn load_assignment(
        &self,
        cluster: &str,
        namespace: &str,
        service: &str,
        port: &str,
    ) -> ClusterLoadAssignment {
        let slices = self.0.get(&(namespace.to_owned(), service.to_owned()));
        let slices = slices.into_iter().flatten().map(Arc::as_ref);
        load_assignment(cluster, slices, port)
    }
}

/// The properties of an address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place<'a> {
    zone: &'a str,
    /// The name and the uid of its pod.
    pod: Option<(&'a str, Option<&'a str>)>,
}

pub(crate) fn load_assignment<'a>(
    cluster: &str,
    slices: impl IntoIterator<Item = &'a EndpointSlice>,
    port: &str,
) -> ClusterLoadAssignment {
    let (mut ready, mut serving) = (BTreeSet::new(), BTreeSet::new());
    for (address, endpoint) in slices.into_iter().flat_map(|slice| addresses(slice, port)) {
        let conditions = endpoint.conditions.clone().unwrap_or_default();
        let target = endpoint.target_ref.as_ref();
        let place = Place {
            zone: endpoint.zone.as_deref().unwrap_or_default(),
            pod: target.and_then(|pod| Some((pod.name.as_deref()?, pod.uid.as_deref()))),
        };
        if conditions.ready != Some(false) {
            ready.insert((address, place));
        } else if conditions.terminating == Some(true) && conditions.serving != Some(false) {
            serving.insert((address, place));
        }
    }
    // An address can be in two slices for a moment, and gRPC NACKs duplicates.
    let unique = BTreeMap::from_iter(if ready.is_empty() { serving } else { ready });
    let mut zones = BTreeMap::<_, Vec<_>>::new();
    let (mut ipv4_of_pods, mut ipv6_of) = (BTreeMap::new(), BTreeMap::new());
    // IPv4 addresses sort first.
    for (address, Place { zone, pod }) in unique {
        if address.is_ipv4() {
            ipv4_of_pods.extend(pod.map(|pod| (pod, address)));
        } else if let Some(ipv4) = pod.and_then(|pod| ipv4_of_pods.remove(&pod)) {
            ipv6_of.insert(ipv4, address);
            continue;
        }
        zones.entry(zone).or_default().push(address);
    }
    let zones = zones.into_iter().map(|(zone, all)| {
        let mut locality = build::zone(zone, all.iter().copied());
        for (entry, address) in locality.lb_endpoints.iter_mut().zip(&all) {
            if let Some(ipv6) = ipv6_of.get(address)
                && let Some(HostIdentifier::Endpoint(endpoint)) = &mut entry.host_identifier
            {
                let address = Some(build::socket_address(*ipv6));
                endpoint.additional_addresses = vec![AdditionalAddress { address }];
            }
        }
        locality
    });
    build::zoned_assignment(cluster, zones)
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
            endpoints.load_assignment("c", "shop", "web", "http"),
            expected
        );
    }

    #[test]
    fn a_service_without_slices_has_an_empty_assignment() {
        let endpoints = Endpoints::new([slice(json!([{"addresses": ["10.0.0.1"]}]))]);
        let assignment = endpoints.load_assignment("c", "other", "web", "http");
        assert_eq!(assignment, build::assignment("c", []));
    }

    #[test]
    fn a_pod_with_both_families_is_one_endpoint() {
        let of = |pod: &str, ip: &str| json!({"addresses": [ip], "targetRef": {"name": pod, "uid": pod}});
        let ipv4 = slice(json!([of("both", "10.0.0.1"), of("old", "10.0.0.2")]));
        let ipv6 = slice(json!([of("both", "fd00::1"), of("new", "fd00::3")]));
        let at = |text: &str| text.parse().unwrap();
        let mut zone = build::zone("", ["10.0.0.1:80", "10.0.0.2:80", "[fd00::3]:80"].map(at));
        let Some(HostIdentifier::Endpoint(both)) = &mut zone.lb_endpoints[0].host_identifier else {
            panic!("{zone:?}");
        };
        let address = Some(build::socket_address(at("[fd00::1]:80")));
        both.additional_addresses = vec![AdditionalAddress { address }];
        let found = Endpoints::new([ipv6, ipv4]).load_assignment("c", "shop", "web", "http");
        assert_eq!(found, build::zoned_assignment("c", [zone]));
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
