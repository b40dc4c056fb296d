use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::cluster::v3::circuit_breakers::Thresholds;
use portolan_types::envoy::config::core::v3::RoutingPriority;

use super::sealed::Sealed;

/// Setters for the circuit breakers of a cluster. Each limit applies in each client, to requests of the default priority.
///
/// gRPC clients use only [`with_max_requests`](Self::with_max_requests).
pub trait CircuitBreakerExt: Sealed {
    /// Limits the connections to all endpoints together; further HTTP requests wait. Default: 1,024.
    ///
    /// For HTTP, Envoy exceeds the limit to give each endpoint one connection in each worker. At the limit, a
    /// [`tcp_proxy`](super::tcp_proxy) resets each further connection at once, and a [`udp_listener`](super::udp_listener) drops the
    /// datagrams of further sessions.
    #[must_use]
    #[doc(alias = "circuit_breakers")]
    fn with_max_connections(self, limit: u32) -> Self;

    /// Limits the requests that wait for a connection; Envoy responds to further ones with 503. Default: 1,024.
    #[must_use]
    #[doc(alias = "circuit_breakers")]
    fn with_max_pending_requests(self, limit: u32) -> Self;

    /// Limits the requests in progress; Envoy responds to further ones with 503. Default: 1,024.
    #[must_use]
    #[doc(alias = "circuit_breakers")]
    fn with_max_requests(self, limit: u32) -> Self;

    /// Limits the retries in progress; further failed requests are not retried. Default: 3.
    #[must_use]
    #[doc(alias = "circuit_breakers")]
    fn with_max_retries(self, limit: u32) -> Self;
}

impl CircuitBreakerExt for Cluster {
    fn with_max_connections(mut self, limit: u32) -> Self {
        thresholds(&mut self).max_connections = Some(limit);
        self
    }

    fn with_max_pending_requests(mut self, limit: u32) -> Self {
        thresholds(&mut self).max_pending_requests = Some(limit);
        self
    }

    fn with_max_requests(mut self, limit: u32) -> Self {
        thresholds(&mut self).max_requests = Some(limit);
        self
    }

    fn with_max_retries(mut self, limit: u32) -> Self {
        thresholds(&mut self).max_retries = Some(limit);
        self
    }
}

/// Envoy reads only the first entry of a priority, so all setters share it.
fn thresholds(cluster: &mut Cluster) -> &mut Thresholds {
    let all = &mut cluster.circuit_breakers.get_or_insert_default().thresholds;
    let is_default = |entry: &Thresholds| entry.priority == RoutingPriority::Default as i32;
    let at = all.iter().position(is_default).unwrap_or_else(|| {
        all.push(Thresholds::default());
        all.len() - 1
    });
    &mut all[at]
}
