//! The setters for a cluster and its parts.

use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::cluster::v3::cluster::LbPolicy;
use portolan_types::envoy::config::core::v3::HealthCheck;
use portolan_types::envoy::config::core::v3::health_check::HealthChecker;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::UpstreamTlsContext;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::tls_parameters::TlsProtocol;

use crate::build::sealed::Sealed;

/// The balancers for [affinity](super::HttpRouteExt#affinity). A request without affinity gets a random endpoint.
///
/// The last setter for a balancer applies. For an aggregate cluster, set the balancers of its members.
pub trait HashBalancerExt: Sealed {
    /// Chooses the endpoint on a hash ring, so a change of the endpoints moves few sessions. gRPC clients accept it.
    #[must_use]
    #[doc(alias = "lb_policy")]
    fn with_ring_hash(self) -> Self;

    /// Chooses the endpoint in a Maglev table. It spreads sessions more evenly than a ring, but a change of the endpoints moves more
    /// of them. gRPC clients NACK it.
    #[must_use]
    #[doc(alias = "lb_policy")]
    fn with_maglev(self) -> Self;
}

impl HashBalancerExt for Cluster {
    fn with_ring_hash(mut self) -> Self {
        self.lb_policy = LbPolicy::RingHash.into();
        self
    }

    fn with_maglev(mut self) -> Self {
        self.lb_policy = LbPolicy::Maglev.into();
        self
    }
}

/// The setter for the version of TLS to a backend.
pub trait TlsVersionExt: Sealed {
    /// Offers TLS 1.3 beside 1.2. Envoy's default for clusters is only 1.2, so a backend that requires 1.3 gives 503.
    ///
    /// gRPC clients NACK it, and do not need it.
    #[must_use]
    #[doc(alias = "tls_maximum_protocol_version")]
    fn with_tls_1_3(self) -> Self;
}

impl TlsVersionExt for UpstreamTlsContext {
    fn with_tls_1_3(mut self) -> Self {
        let context = self.common_tls_context.get_or_insert_default();
        let parameters = context.tls_params.get_or_insert_default();
        parameters.tls_maximum_protocol_version = TlsProtocol::TlSv13.into();
        self
    }
}

/// The setter for health checks of backends that serve several hosts.
pub trait HealthHostExt: Sealed {
    /// Sets the `Host` of an HTTP check, or the `:authority` of a gRPC check. Default: the cluster name. If that is invalid,
    /// its separators become dashes.
    ///
    /// It has no effect on a TCP check. gRPC clients ignore health checks.
    #[must_use]
    #[doc(alias = "authority")]
    fn with_host(self, host: impl Into<String>) -> Self;
}

impl HealthHostExt for HealthCheck {
    fn with_host(mut self, host: impl Into<String>) -> Self {
        match &mut self.health_checker {
            Some(HealthChecker::HttpHealthCheck(check)) => check.host = host.into(),
            Some(HealthChecker::GrpcHealthCheck(check)) => check.authority = host.into(),
            _ => {}
        }
        self
    }
}
