use std::net::SocketAddr;

use portolan_types::envoy::config::core::v3::{Address, HealthStatus, Locality};
use portolan_types::envoy::config::endpoint::v3::lb_endpoint::HostIdentifier;
use portolan_types::envoy::config::endpoint::v3::{
    ClusterLoadAssignment, Endpoint, LbEndpoint, LocalityLbEndpoints,
};

use super::socket_address;

/// The endpoints of an EDS cluster, all in one locality.
///
/// Publish an empty assignment for a service without endpoints: if you remove the assignment instead, clients keep the
/// previous endpoints. Requests to an empty cluster fail, so safe transitions delay a route that moves there from a
/// working backend, by default for up to 20 s.
#[must_use]
pub fn assignment(
    cluster: impl Into<String>,
    endpoints: impl IntoIterator<Item = SocketAddr>,
) -> ClusterLoadAssignment {
    of(
        cluster.into(),
        endpoints.into_iter().map(lb_endpoint).collect(),
    )
}

/// The endpoints of an EDS cluster in several [`zone`]s.
#[must_use]
pub fn zoned_assignment(
    cluster: impl Into<String>,
    zones: impl IntoIterator<Item = LocalityLbEndpoints>,
) -> ClusterLoadAssignment {
    ClusterLoadAssignment {
        cluster_name: cluster.into(),
        endpoints: zones.into_iter().collect(),
        ..ClusterLoadAssignment::default()
    }
}

/// The endpoints in one zone. The weight of the zone is the number of its endpoints, and its priority is the highest.
///
/// An empty zone has weight 1, because a weight of 0 is invalid.
#[must_use]
pub fn zone(
    zone: impl Into<String>,
    endpoints: impl IntoIterator<Item = SocketAddr>,
) -> LocalityLbEndpoints {
    let locality = Locality {
        zone: zone.into(),
        ..Locality::default()
    };
    in_locality(locality, endpoints.into_iter().map(lb_endpoint).collect())
}

/// The endpoints in one zone, with their weights, which must not be 0. Envoy sends each endpoint requests in proportion to its
/// weight. `grpcio` ignores the weights of endpoints, unless the cluster has a hash ring. To split its calls, use zones or a
/// [`weighted_route`](super::weighted_route).
///
/// The weight of the zone is the sum of these weights. For endpoints without a zone, use the name `""`.
#[must_use]
pub fn weighted_zone(
    zone: impl Into<String>,
    endpoints: impl IntoIterator<Item = (SocketAddr, u32)>,
) -> LocalityLbEndpoints {
    let (addresses, weights): (Vec<_>, Vec<_>) = endpoints.into_iter().unzip();
    let mut locality = self::zone(zone, addresses);
    let sum = weights.iter().copied().fold(0, u32::saturating_add);
    for (endpoint, weight) in locality.lb_endpoints.iter_mut().zip(weights) {
        endpoint.load_balancing_weight = Some(weight);
    }
    locality.with_weight(sum.max(1))
}

/// One endpoint.
#[must_use]
pub fn lb_endpoint(address: SocketAddr) -> LbEndpoint {
    at(socket_address(address))
}

/// Setters for the endpoints of a locality. Adding draining or unhealthy endpoints does not change the locality's weight.
pub trait LocalityExt: Sized {
    /// Sets the region of the zone. Envoy prefers endpoints in its own zone only if the regions are equal too.
    #[must_use]
    fn with_region(self, region: impl Into<String>) -> Self;

    /// Sets the share of requests that this locality receives, among those with the same priority.
    ///
    /// gRPC clients use it. Envoy does with [`ClusterExt::with_locality_weights`](super::ClusterExt::with_locality_weights).
    #[must_use]
    #[doc(alias = "load_balancing_weight")]
    fn with_weight(self, weight: u32) -> Self;

    /// Sets the priority. 0 is the highest; clients use the next one when too few endpoints are healthy. Priorities
    /// must not have gaps.
    #[must_use]
    fn with_priority(self, priority: u32) -> Self;

    /// Adds endpoints that shut down. They finish their requests, and get no new ones while other endpoints are healthy.
    #[must_use]
    #[doc(alias = "health_status")]
    fn with_draining(self, endpoints: impl IntoIterator<Item = SocketAddr>) -> Self;

    /// Adds endpoints that fail your own health checks. Their share of the requests can move to the next priority.
    ///
    /// If less than half of the endpoints are healthy, Envoy by default sends requests to the unhealthy ones too.
    #[must_use]
    #[doc(alias = "health_status")]
    fn with_unhealthy(self, endpoints: impl IntoIterator<Item = SocketAddr>) -> Self;
}

impl LocalityExt for LocalityLbEndpoints {
    fn with_region(mut self, region: impl Into<String>) -> Self {
        self.locality.get_or_insert_default().region = region.into();
        self
    }

    fn with_weight(mut self, weight: u32) -> Self {
        self.load_balancing_weight = Some(weight);
        self
    }

    fn with_priority(mut self, priority: u32) -> Self {
        self.priority = priority;
        self
    }

    fn with_draining(self, endpoints: impl IntoIterator<Item = SocketAddr>) -> Self {
        with_health(self, HealthStatus::Draining, endpoints)
    }

    fn with_unhealthy(self, endpoints: impl IntoIterator<Item = SocketAddr>) -> Self {
        with_health(self, HealthStatus::Unhealthy, endpoints)
    }
}

fn with_health(
    mut zone: LocalityLbEndpoints,
    status: HealthStatus,
    endpoints: impl IntoIterator<Item = SocketAddr>,
) -> LocalityLbEndpoints {
    let endpoints = endpoints.into_iter().map(|address| LbEndpoint {
        health_status: status.into(),
        ..lb_endpoint(address)
    });
    zone.lb_endpoints.extend(endpoints);
    zone
}

pub(super) fn at(address: Address) -> LbEndpoint {
    LbEndpoint {
        host_identifier: Some(HostIdentifier::Endpoint(Endpoint {
            address: Some(address),
            ..Endpoint::default()
        })),
        ..LbEndpoint::default()
    }
}

pub(super) fn of(cluster_name: String, lb_endpoints: Vec<LbEndpoint>) -> ClusterLoadAssignment {
    let endpoints = if lb_endpoints.is_empty() {
        Vec::new()
    } else {
        vec![in_locality(Locality::default(), lb_endpoints)]
    };
    zoned_assignment(cluster_name, endpoints)
}

/// gRPC clients reject endpoints without a locality, and ignore those of a locality without a weight.
fn in_locality(locality: Locality, lb_endpoints: Vec<LbEndpoint>) -> LocalityLbEndpoints {
    let weight = u32::try_from(lb_endpoints.len()).unwrap_or(u32::MAX);
    LocalityLbEndpoints {
        locality: Some(locality),
        lb_endpoints,
        load_balancing_weight: Some(weight.max(1)),
        ..LocalityLbEndpoints::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_have_a_locality_with_a_weight() {
        let address = SocketAddr::from(([10, 0, 0, 1], 80));
        let assignment = assignment("web", [address, address]);
        let [locality] = &*assignment.endpoints else {
            panic!("{assignment:?}");
        };
        assert_eq!(locality.locality, Some(Locality::default()));
        assert_eq!(locality.load_balancing_weight, Some(2));
        assert_eq!(zone("a", []).load_balancing_weight, Some(1));
        let weighted = weighted_zone("a", [(address, 3), (address, 4)]);
        assert_eq!(weighted.load_balancing_weight, Some(7));
        assert_eq!(weighted.lb_endpoints[1].load_balancing_weight, Some(4));
    }
}
