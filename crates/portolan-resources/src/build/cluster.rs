use std::net::SocketAddr;
use std::time::Duration;

use portolan_types::envoy::config::cluster::v3::circuit_breakers::Thresholds;
use portolan_types::Any;
use portolan_types::envoy::config::cluster::v3::cluster::common_lb_config::{
    LocalityConfigSpecifier, LocalityWeightedLbConfig,
};
use portolan_types::envoy::config::cluster::v3::cluster::{
    ClusterDiscoveryType, ClusterProtocolSelection, CustomClusterType, DiscoveryType, DnsLookupFamily, EdsClusterConfig, LbPolicy,
};
use portolan_types::envoy::config::cluster::v3::load_balancing_policy::Policy;
use portolan_types::envoy::config::cluster::v3::{Cluster, LoadBalancingPolicy, OutlierDetection};
use portolan_types::envoy::config::core::v3::config_source::ConfigSourceSpecifier;
use portolan_types::envoy::config::core::v3::health_check::HealthChecker;
use portolan_types::envoy::config::core::v3::{
    ApiVersion, HealthCheck, Http2ProtocolOptions, KeepaliveSettings, RoutingPriority, SelfConfigSource,
    TypedExtensionConfig,
};
use portolan_types::envoy::extensions::clusters::aggregate::v3::ClusterConfig;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpFilter;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::UpstreamTlsContext;
use portolan_types::envoy::extensions::upstreams::http::v3::HttpProtocolOptions;
use portolan_types::envoy::extensions::upstreams::http::v3::http_protocol_options::explicit_http_config::ProtocolConfig;
use portolan_types::envoy::extensions::upstreams::http::v3::http_protocol_options::{
    ExplicitHttpConfig, UpstreamProtocolOptions, UseDownstreamHttpConfig,
};
use prost::Message as _;

use super::duration::duration;
use super::health::{follow_http2, offer_http2_in_grpc_checks};
use super::proxy_protocol::{ProxyProtocolVersion, behind_header, keeping_header};
use super::tls::tls_socket;
use super::{
    address, ads, config_source, credentials, edge, endpoint, grpc_authority, health_host,
};

/// The key of the HTTP options in `typed_extension_protocol_options`.
pub(super) const HTTP_OPTIONS: &str = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";

const DNS_CLUSTER: &str = "/envoy.extensions.clusters.dns.v3.DnsCluster";

/// An EDS cluster. Its endpoints are the [`assignment`](super::assignment) of the same name.
#[must_use]
pub fn eds_cluster(name: impl Into<String>) -> Cluster {
    Cluster {
        eds_cluster_config: Some(EdsClusterConfig {
            eds_config: Some(ads()),
            service_name: String::new(),
        }),
        ..of_type(name, DiscoveryType::Eds)
    }
}

/// A static cluster: the endpoints are part of the cluster. gRPC clients NACK it; give them an [`eds_cluster`].
#[must_use]
pub fn static_cluster(
    name: impl Into<String>,
    endpoints: impl IntoIterator<Item = SocketAddr>,
) -> Cluster {
    let cluster = of_type(name, DiscoveryType::Static);
    Cluster {
        load_assignment: Some(super::assignment(&cluster.name, endpoints)),
        ..cluster
    }
}

/// A cluster whose endpoints are all IPv4 addresses that DNS returns for a host name. If there are none, they are its IPv6
/// addresses. gRPC clients NACK it, because their only type for DNS is `LOGICAL_DNS`.
#[must_use]
pub fn strict_dns_cluster(name: impl Into<String>, host: impl Into<String>, port: u16) -> Cluster {
    let cluster = of_type(name, DiscoveryType::StrictDns);
    let host = endpoint::at(address::host_and_port(host.into(), port));
    Cluster {
        load_assignment: Some(endpoint::of(cluster.name.clone(), vec![host])),
        // Envoy's default ignores the IPv4 addresses of a name that has an IPv6 address, as `localhost` usually does.
        dns_lookup_family: DnsLookupFamily::V4Preferred.into(),
        ..cluster
    }
}

/// An aggregate cluster: sends requests to the first of its members that has healthy endpoints.
///
/// Envoy does not run the upstream filters of a member. For members with [credentials](ClusterExt::with_credential), or to
/// retry a failed request at the next member, use a [`failover`](super::failover()).
///
/// Most gRPC clients NACK its load balancing policy. Give them a [`grpc_aggregate_cluster`].
#[must_use]
pub fn aggregate_cluster<S: Into<String>>(
    name: impl Into<String>,
    members: impl IntoIterator<Item = S>,
) -> Cluster {
    let config = ClusterConfig {
        clusters: members.into_iter().map(Into::into).collect(),
    };
    let custom = CustomClusterType {
        name: "envoy.clusters.aggregate".to_owned(),
        typed_config: Some(Any::pack(&config)),
    };
    Cluster {
        name: name.into(),
        cluster_discovery_type: Some(ClusterDiscoveryType::ClusterType(custom)),
        lb_policy: LbPolicy::ClusterProvided as i32,
        ..Cluster::default()
    }
}

/// An [`aggregate_cluster`] that both gRPC clients and Envoy accept.
#[must_use]
pub fn grpc_aggregate_cluster<S: Into<String>>(
    name: impl Into<String>,
    members: impl IntoIterator<Item = S>,
) -> Cluster {
    // Envoy requires the policy of the cluster, which gRPC lacks. Each client takes the first policy of the list that it has.
    // The second one equals gRPC's default, for the versions that apply it to the members instead of theirs (gRFC A75).
    let round_robin = LoadBalancingPolicy {
        policies: vec![policy("round_robin", "RoundRobin", Vec::new())],
    };
    // `WrrLocality` needs a feature of `portolan-types`. Its only field has the number 1, which prost also gives to plain bytes.
    let by_locality = round_robin.encode_to_vec().encode_to_vec();
    let policies = vec![
        policy("cluster_provided", "ClusterProvided", Vec::new()),
        policy("wrr_locality", "WrrLocality", by_locality),
    ];
    Cluster {
        // grpc-go checks this field even if there is a list.
        lb_policy: LbPolicy::RoundRobin.into(),
        load_balancing_policy: Some(LoadBalancingPolicy { policies }),
        ..aggregate_cluster(name, members)
    }
}

/// One of Envoy's load balancing policies, with its encoded message.
fn policy(package: &str, message: &str, config: Vec<u8>) -> Policy {
    let family = "type.googleapis.com/envoy.extensions.load_balancing_policies";
    Policy {
        typed_extension_config: Some(TypedExtensionConfig {
            name: format!("envoy.load_balancing_policies.{package}"),
            typed_config: Some(Any {
                type_url: format!("{family}.{package}.v3.{message}"),
                value: config.into(),
            }),
        }),
    }
}

/// Setters for clusters.
///
/// # Balancers
/// The last setter for a balancer applies. For an aggregate cluster, set the balancers of its members. Ring hash and
/// Maglev serve [affinity](super::HttpRouteExt#affinity), and choose a random endpoint for a request without affinity.
///
/// # Circuit breakers
/// The `with_max_…` setters are circuit breakers. Each limit applies in each client, to requests of the default
/// priority. gRPC clients use only [`with_max_requests`](Self::with_max_requests).
pub trait ClusterExt: Sized {
    /// Uses HTTP/2 for the endpoints and their HTTP health checks, as gRPC services require. gRPC clients do not need it.
    ///
    /// Through TLS, a gRPC service also needs [`with_alpn(["h2"])`](super::UpstreamTlsExt::with_alpn).
    #[must_use]
    #[doc(
        alias = "http2_protocol_options",
        alias = "typed_extension_protocol_options"
    )]
    fn with_http2(self) -> Self;

    /// Uses HTTP/2 for the endpoints, and sends a ping on each connection every `interval`. Closes the connection if the
    /// endpoint does not respond within `timeout`. gRPC clients ignore it.
    #[must_use]
    #[doc(alias = "connection_keepalive")]
    fn with_keepalive(self, interval: Duration, timeout: Duration) -> Self;

    /// Uses TLS for the endpoints, see [`upstream_tls`](super::upstream_tls). A cluster with the
    /// [PROXY protocol](Self::with_proxy_protocol) keeps it.
    ///
    /// gRPC clients need [`grpc_upstream_tls`](super::grpc_upstream_tls), because they take certificates only from the providers in
    /// their bootstrap. They NACK the other contexts.
    #[must_use]
    #[doc(alias = "transport_socket")]
    fn with_tls(self, tls: &UpstreamTlsContext) -> Self;

    /// Sets `header` of each request to the value of a [`generic_secret`](super::generic_secret), such as `Bearer` and a key.
    ///
    /// The backend receives neither the client's value of that header, nor its `authorization` or `x-api-key`. Call it once for
    /// each header. The cluster warms until Envoy has the secret, and Envoy responds with 401 while the secret is missing or empty.
    ///
    /// An access log that prints `header` shows the secret. Health checks and TCP proxies do not send it, and neither does an
    /// [`aggregate_cluster`] of this cluster. gRPC clients ignore it.
    #[must_use]
    #[doc(alias = "credential_injector")]
    fn with_credential(self, header: impl AsRef<str>, secret: impl Into<String>) -> Self;

    /// Adds a health check, such as [`http_health_check`](super::http_health_check). gRPC clients ignore it.
    ///
    /// Envoy drops an endpoint as soon as you remove it from the assignment, because another service may take over its address. To
    /// keep it for as long as it passes the check, set the cluster's `ignore_health_on_host_removal` to `false` afterwards. A DNS
    /// cluster keeps such an endpoint by default, so that it survives an empty DNS answer.
    ///
    /// Through TLS, a gRPC check offers `h2`, unless the check or the TLS context lists its own protocols.
    #[must_use]
    #[doc(alias = "health_checks")]
    fn with_health_check(self, check: HealthCheck) -> Self;

    /// Ejects endpoints whose responses are errors, see [`outlier_detection`](super::outlier_detection), and for gRPC clients
    /// [`grpc_outlier_detection`](super::grpc_outlier_detection).
    #[must_use]
    fn with_outlier_detection(self, detection: OutlierDetection) -> Self;

    /// Sends each request to the endpoint with fewer active requests, of two that are chosen at random.
    ///
    /// `grpcio` and the other clients on gRPC's C core NACK it.
    #[must_use]
    #[doc(alias = "lb_policy")]
    fn with_least_request(self) -> Self;

    /// Distributes requests by the weights of the localities. Envoy ignores these weights by default; gRPC clients always use them.
    #[must_use]
    #[doc(alias = "locality_weighted_lb_config")]
    fn with_locality_weights(self) -> Self;

    /// Makes gRPC clients report the load of this cluster to the control plane. For Envoy, use
    /// [`BootstrapExt::with_load_reports`](super::BootstrapExt::with_load_reports).
    #[must_use]
    #[doc(alias = "lrs_server")]
    fn with_load_reports(self) -> Self;

    /// Chooses the endpoint on a hash ring, so a change of the endpoints moves few sessions. gRPC clients accept it.
    #[must_use]
    #[doc(alias = "lb_policy")]
    fn with_ring_hash(self) -> Self;

    /// Chooses the endpoint in a Maglev table. It spreads sessions more evenly than a ring, but a change of the endpoints moves more
    /// of them. gRPC clients NACK it.
    #[must_use]
    #[doc(alias = "lb_policy")]
    fn with_maglev(self) -> Self;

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

    /// Starts each connection to an endpoint with a PROXY header that names the client. If the listener has read such a header,
    /// Envoy passes its address on. The connections of health checks have a header too.
    ///
    /// The header precedes the TLS handshake, whether you call [`with_tls`](super::ClusterExt::with_tls) before or after this
    /// setter. It also precedes the sockets that the cluster has in `transport_socket_matches` so far.
    ///
    /// An endpoint that does not expect the header reads it as data from the client. HTTP clients no longer share the connections
    /// to an endpoint, so prefer `x-forwarded-for` for them. gRPC clients NACK it, and UDP datagrams get no header.
    #[must_use]
    fn with_proxy_protocol(self, version: ProxyProtocolVersion) -> Self;

    /// Applies the [settings for an edge proxy](super::ListenerExt::with_edge_settings) to this cluster. Values that you have set remain.
    #[must_use]
    fn with_edge_settings(self) -> Self;
}

impl ClusterExt for Cluster {
    fn with_http2(self) -> Self {
        with_http2_options(self, |_| {})
    }

    fn with_keepalive(self, interval: Duration, timeout: Duration) -> Self {
        let keepalive = KeepaliveSettings {
            interval: Some(duration(interval)),
            timeout: Some(duration(timeout)),
            ..KeepaliveSettings::default()
        };
        with_http2_options(self, |http2| http2.connection_keepalive = Some(keepalive))
    }

    fn with_tls(mut self, tls: &UpstreamTlsContext) -> Self {
        let present = self.transport_socket.as_ref();
        self.transport_socket = Some(keeping_header(present, tls_socket(tls)));
        offer_http2_in_grpc_checks(&mut self);
        self
    }

    fn with_credential(self, header: impl AsRef<str>, secret: impl Into<String>) -> Self {
        with_upstream_filters(self, |filters| {
            credentials::inject(filters, header.as_ref(), secret.into())
        })
    }

    fn with_health_check(mut self, mut check: HealthCheck) -> Self {
        match &mut check.health_checker {
            Some(HealthChecker::GrpcHealthCheck(grpc)) if grpc.authority.is_empty() => {
                grpc.authority = grpc_authority::for_cluster(&self.name);
            }
            Some(HealthChecker::HttpHealthCheck(http)) if http.host.is_empty() => {
                http.host = health_host::for_cluster(&self.name);
            }
            _ => {}
        }
        if http2_options(&self).is_some() {
            follow_http2(&mut check);
        }
        if !uses_dns(&self) {
            self.ignore_health_on_host_removal = true;
        }
        self.health_checks.push(check);
        offer_http2_in_grpc_checks(&mut self);
        self
    }

    fn with_outlier_detection(mut self, detection: OutlierDetection) -> Self {
        self.outlier_detection = Some(detection);
        self
    }

    fn with_least_request(mut self) -> Self {
        self.lb_policy = LbPolicy::LeastRequest as i32;
        self
    }

    fn with_locality_weights(mut self) -> Self {
        let weights =
            LocalityConfigSpecifier::LocalityWeightedLbConfig(LocalityWeightedLbConfig {});
        let config = self.common_lb_config.get_or_insert_default();
        config.locality_config_specifier = Some(weights);
        self
    }

    fn with_load_reports(mut self) -> Self {
        let server = SelfConfigSource {
            transport_api_version: ApiVersion::V3 as i32,
        };
        self.lrs_server = Some(config_source::of(ConfigSourceSpecifier::Self_(server)));
        self
    }

    fn with_ring_hash(mut self) -> Self {
        self.lb_policy = LbPolicy::RingHash.into();
        self
    }

    fn with_maglev(mut self) -> Self {
        self.lb_policy = LbPolicy::Maglev.into();
        self
    }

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

    fn with_proxy_protocol(mut self, version: ProxyProtocolVersion) -> Self {
        self.transport_socket = Some(behind_header(self.transport_socket.take(), version));
        for entry in &mut self.transport_socket_matches {
            entry.transport_socket = Some(behind_header(entry.transport_socket.take(), version));
        }
        self
    }

    fn with_edge_settings(mut self) -> Self {
        self.per_connection_buffer_limit_bytes
            .get_or_insert(edge::BUFFER_LIMIT);
        match http2_options(&self) {
            Some(_) => with_http2_options(self, edge::limit_windows),
            None => self,
        }
    }
}

/// Selects HTTP/2 and changes its options. The other HTTP options remain, so setters apply in any order.
pub(super) fn with_http2_options(
    mut cluster: Cluster,
    change: impl FnOnce(&mut Http2ProtocolOptions),
) -> Cluster {
    let mut http2 = http2_options(&cluster).unwrap_or_default();
    change(&mut http2);
    let explicit = ExplicitHttpConfig {
        protocol_config: Some(ProtocolConfig::Http2ProtocolOptions(http2)),
    };
    let options = HttpProtocolOptions {
        upstream_protocol_options: Some(UpstreamProtocolOptions::ExplicitHttpConfig(explicit)),
        ..http_options(&cluster).unwrap_or_default()
    };
    let all = &mut cluster.typed_extension_protocol_options;
    all.insert(HTTP_OPTIONS.to_owned(), Any::pack(&options));
    cluster.health_checks.iter_mut().for_each(follow_http2);
    cluster
}

/// The options of a cluster that always uses HTTP/2.
pub(super) fn http2_options(cluster: &Cluster) -> Option<Http2ProtocolOptions> {
    match http_options(cluster)?.upstream_protocol_options? {
        UpstreamProtocolOptions::ExplicitHttpConfig(ExplicitHttpConfig {
            protocol_config: Some(ProtocolConfig::Http2ProtocolOptions(options)),
        }) => Some(options),
        _ => None,
    }
}

/// Changes the upstream HTTP filters. The other HTTP options remain, so setters apply in any order.
pub(super) fn with_upstream_filters(
    mut cluster: Cluster,
    change: impl FnOnce(&mut Vec<HttpFilter>),
) -> Cluster {
    let mut options = http_options(&cluster).unwrap_or_else(|| legacy_options(&cluster));
    change(&mut options.http_filters);
    let all = &mut cluster.typed_extension_protocol_options;
    all.insert(HTTP_OPTIONS.to_owned(), Any::pack(&options));
    cluster
}

/// The typed form of a cluster's older HTTP fields, which Envoy ignores beside typed options.
#[expect(
    deprecated,
    reason = "a cluster that the user has built can have these fields"
)]
fn legacy_options(cluster: &Cluster) -> HttpProtocolOptions {
    let http1 = cluster.http_protocol_options.clone();
    let http2 = cluster.http2_protocol_options.clone();
    let versions =
        if cluster.protocol_selection == ClusterProtocolSelection::UseDownstreamProtocol as i32 {
            UpstreamProtocolOptions::UseDownstreamProtocolConfig(UseDownstreamHttpConfig {
                http_protocol_options: http1,
                http2_protocol_options: http2,
                ..UseDownstreamHttpConfig::default()
            })
        } else {
            let version = match http2 {
                Some(http2) => ProtocolConfig::Http2ProtocolOptions(http2),
                None => ProtocolConfig::HttpProtocolOptions(http1.unwrap_or_default()),
            };
            UpstreamProtocolOptions::ExplicitHttpConfig(ExplicitHttpConfig {
                protocol_config: Some(version),
            })
        };
    HttpProtocolOptions {
        common_http_protocol_options: cluster.common_http_protocol_options,
        upstream_http_protocol_options: cluster.upstream_http_protocol_options.clone(),
        upstream_protocol_options: Some(versions),
        ..HttpProtocolOptions::default()
    }
}

fn uses_dns(cluster: &Cluster) -> bool {
    match &cluster.cluster_discovery_type {
        Some(ClusterDiscoveryType::Type(discovery)) => [
            DiscoveryType::StrictDns as i32,
            DiscoveryType::LogicalDns as i32,
        ]
        .contains(discovery),
        Some(ClusterDiscoveryType::ClusterType(custom)) => {
            let config = custom.typed_config.as_ref();
            config.is_some_and(|config| config.type_url.ends_with(DNS_CLUSTER))
        }
        _ => false,
    }
}

pub(super) fn http_options(cluster: &Cluster) -> Option<HttpProtocolOptions> {
    let options = cluster.typed_extension_protocol_options.get(HTTP_OPTIONS)?;
    options.unpack().ok()
}

fn of_type(name: impl Into<String>, discovery: DiscoveryType) -> Cluster {
    Cluster {
        name: name.into(),
        cluster_discovery_type: Some(ClusterDiscoveryType::Type(discovery as i32)),
        ..Cluster::default()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selecting_http2_keeps_the_keepalive() {
        let second = Duration::from_secs(1);
        let cluster = eds_cluster("web").with_keepalive(second, second);
        assert_eq!(cluster.clone().with_http2(), cluster);
    }

    #[test]
    fn a_credential_and_http2_apply_in_any_order() {
        let web = || eds_cluster("web");
        assert_eq!(
            web().with_http2().with_credential("x-key", "key"),
            web().with_credential("x-key", "key").with_http2()
        );
    }

    #[test]
    #[expect(deprecated, reason = "the test is about such a field")]
    fn a_credential_keeps_the_http2_of_the_older_field() {
        let mut cluster = eds_cluster("web");
        cluster.http2_protocol_options = Some(Http2ProtocolOptions::default());
        assert!(http2_options(&cluster.with_credential("x-key", "key")).is_some());
    }

    #[test]
    fn only_a_dns_cluster_keeps_removed_endpoints_that_pass_their_check() {
        let drops = |cluster: Cluster| {
            let checked = cluster.with_health_check(crate::build::tcp_health_check());
            checked.ignore_health_on_host_removal
        };
        assert!(drops(eds_cluster("web")));
        assert!(!drops(strict_dns_cluster("web", "web.example", 80)));
        assert!(!drops(of_type("web", DiscoveryType::LogicalDns)));
    }
}
