//! Short builders for common resources. The [table below](#from-task-to-call) leads from a task to its call.
//!
//! Each function returns an ordinary message of Envoy's API, so you can set its other fields. The traits in this module,
//! such as [`ClusterExt`], add setters to these messages; [`all_setters`] imports them all. Resources refer to each other
//! through ADS, unless you pass another `ConfigSource`. Only [`route_configuration_from`] and [`vhds_host`] return an encoded resource.
//!
//! Access rules hold by default: listeners normalize paths, and rules by address trust no header. For a proxy behind a load
//! balancer, see [`TrustedHopsExt`]. For one that faces the internet, see [`EdgeExt`].
//!
//! An argument is text, unless it is a [`Format`], or its name or its description says that it is a regex, a wildcard or a file. `SECURITY.md` in
//! the repository lists the builders that may take the text of a tenant.
//!
//! Envoy sends the cluster name as the `:authority` of its gRPC calls and health checks. If the name is not a valid authority,
//! the builders derive one: `platform/authorizer` becomes `platform-authorizer`.
//!
//! The builders are written for Envoy, and proxyless gRPC clients read only a part of its API. For them, use [`api_listener`],
//! [`eds_cluster`], [`grpc_aggregate_cluster`], [`grpc_upstream_tls`], [`grpc_outlier_detection`], endpoints, and forwarding routes with their matchers. They have none of the HTTP
//! filters, secrets, other TLS contexts, access logs, health checks and bootstraps of this module. Each setter that attaches one of these
//! states whether gRPC ignores or NACKs it. gRPC servers use a [`grpc_server_listener`], which can have mutual TLS and [`rbac()`].
//!
//! ```
//! use std::time::Duration;
//!
//! use portolan_resources::build;
//! use portolan_resources::build::setters::*;
//!
//! let cluster = build::eds_cluster("api")
//!     .with_http2()
//!     .with_health_check(build::http_health_check("/healthz"))
//!     .with_tls(&build::upstream_tls("api.internal", "internal-ca").with_alpn(["h2"]));
//!
//! let route = build::weighted_route("/", [("api", 95), ("api-canary", 5)])
//!     .with_timeout(Duration::from_secs(3))
//!     .with_retries(build::retry_policy("5xx,reset", 2));
//!
//! let manager = build::http_connection_manager("routes")
//!     .with_filter("limit", &build::local_rate_limit(100, Duration::from_secs(1)))
//!     .with_access_log(&build::file_access_log("/dev/stdout"));
//! let chain = build::http_filter_chain(&manager).with_tls(&build::downstream_tls("certificate"));
//! let listener = build::listener("ingress", "0.0.0.0:443".parse()?, [chain]);
//! # drop((cluster, route, listener));
//! # Ok::<(), std::net::AddrParseError>(())
//! ```
//!
#![doc = include_str!("tasks.md")]

mod access_log;
mod address;
mod address_rules;
mod bootstrap;
mod circuit_breaker;
mod client_address;
mod cluster;
mod compression;
mod config_source;
mod connection_manager;
mod cors;
mod duration;
mod edge;
mod endpoint;
mod error;
mod escape;
#[cfg(feature = "http-filters")]
mod ext_authz;
#[cfg(feature = "http-filters")]
mod ext_proc;
mod extension;
mod filter_config;
mod format;
pub mod gateway;
mod global_rate_limit;
pub mod grpc;
mod grpc_authority;
mod headers;
mod health;
mod health_host;
mod jwt;
mod listener;
mod name;
mod network_rbac;
mod origins;
mod overload;
mod partial_messages;
mod proxy_protocol;
mod rate_limit;
mod rbac;
mod redirection;
mod route;
mod route_action;
mod route_match;
mod secret;
mod shared_host;
pub mod tcp;
mod tcp_proxy;
#[cfg(test)]
mod tests;
mod text;
mod tls;
mod udp;
mod url;
mod vhds;

pub use access_log::{FileAccessLogExt, file_access_log, grpc_access_log};
pub use address::socket_address;
pub use bootstrap::{AuthorityExt, BootstrapExt, bootstrap, node};
#[doc(hidden)]
pub use bootstrap::{RAISED_REGEX_LIMIT, default_runtime};
pub use circuit_breaker::CircuitBreakerExt;
pub use client_address::TrustedHopsExt;
pub use cluster::{
    ClusterExt, aggregate_cluster, eds_cluster, grpc_aggregate_cluster, static_cluster,
    strict_dns_cluster,
};
pub use compression::gzip;
pub use config_source::{ads, delta_service, file_source, rest_service, sotw_service};
pub use connection_manager::{HostPortExt, HttpConnectionManagerExt, http_connection_manager};
pub use cors::{CorsPolicyExt, cors, cors_policy};
#[doc(hidden)]
pub use duration::MAX_DURATION_SECONDS;
pub use duration::duration;
pub use edge::EdgeExt;
pub use endpoint::{
    EndpointHealthExt, LocalityExt, assignment, lb_endpoint, weighted_zone, zone, zoned_assignment,
};
pub use error::InvalidSetting;
#[cfg(feature = "http-filters")]
pub use ext_authz::{ext_authz, ext_authz_context, http_ext_authz, require_ext_authz};
#[cfg(feature = "http-filters")]
pub use ext_proc::ext_proc;
pub use extension::{access_log, http_filter, listener_filter, network_filter, transport_socket};
pub use filter_config::FilterConfigExt;
pub use format::Format;
pub use global_rate_limit::{global_rate_limit, limit_by_address, limit_by_header, limit_by_value};
pub use headers::HeadersExt;
pub use health::{
    HealthCheckExt, grpc_health_check, grpc_outlier_detection, http_health_check,
    outlier_detection, tcp_health_check,
};
#[doc(hidden)]
pub use health_host::is_valid_host_header;
pub use jwt::{JwtProviderExt, jwt_authentication, jwt_per_route, jwt_provider, require_jwt};
pub use listener::{
    FilterChainExt, GRPC_SERVER_LISTENER_TEMPLATE, api_listener, filter_chain,
    grpc_server_listener, http_filter_chain, http_listener, listener, tcp_listener,
};
pub use name::NamedExt;
pub use network_rbac::{network_rbac, network_rbac_with_proxy_protocol};
pub use origins::wildcard_cors_policy;
pub use overload::OverloadExt;
pub use rate_limit::{local_rate_limit, local_rate_limit_per_route};
pub use rbac::{RbacPolicyExt, authenticated, rbac, rbac_per_route, rbac_policy, remote_range};
pub use redirection::{Redirect, redirect};
pub use route::{
    RouteExt, https_redirect, prefix_redirect, prefix_route, retry_policy, route_configuration,
    split_route, virtual_host, weighted_backend, weighted_route,
};
pub use route_action::{RouteActionExt, direct_response, host_redirect};
pub use route_match::RouteMatchExt;
pub use secret::{tls_certificate, trusted_ca, watched_tls_certificate};
pub use shared_host::{SharedVirtualHost, route_configuration_from};
pub use tcp_proxy::{tcp_proxy, weighted_tcp_proxy};
pub use tls::{
    DownstreamTlsExt, SecretSourceExt, UpstreamTlsExt, downstream_tls, grpc_upstream_tls,
    upstream_tls, upstream_tls_from_file,
};
pub use udp::udp_listener;
pub use vhds::{vhds_host, vhds_route_configuration};

/// Every builder trait in one glob import: [`setters`], [`gateway`], [`tcp`], [`grpc`] and
/// [`InitialFetchExt`](all_setters::InitialFetchExt).
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let route = build::prefix_route("/", "web").with_literal_request_header("x-discount", "10%");
/// let cluster = build::eds_cluster("web").with_http2().with_proxy_protocol(ProxyProtocolVersion::V2);
/// let listener = build::grpc_server_listener("0.0.0.0:50051".parse()?).with_mutual_tls("mesh")?;
/// # drop((route, cluster, listener));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// Later releases add their traits here. If you define extension traits for Envoy's messages, a new setter can collide with one of
/// your methods; import the individual modules to avoid that.
pub mod all_setters {
    pub use super::bootstrap::InitialFetchExt;
    #[doc(no_inline)]
    pub use super::{gateway::*, grpc::*, setters::*, tcp::*};
}

/// The basic setters, which the prelude also imports. [`all_setters`] adds those of [`gateway`], [`tcp`] and [`grpc`].
pub mod setters {
    pub use super::headers::LiteralHeadersExt as _;
    pub use super::{
        AuthorityExt as _, BootstrapExt as _, CircuitBreakerExt as _, ClusterExt as _,
        CorsPolicyExt as _, DownstreamTlsExt as _, EdgeExt as _, EndpointHealthExt as _,
        FileAccessLogExt as _, FilterChainExt as _, FilterConfigExt as _, HeadersExt as _,
        HealthCheckExt as _, HostPortExt as _, HttpConnectionManagerExt as _, JwtProviderExt as _,
        LocalityExt as _, NamedExt as _, OverloadExt as _, RbacPolicyExt as _, RouteActionExt as _,
        RouteExt as _, RouteMatchExt as _, SecretSourceExt as _, TrustedHopsExt as _,
        UpstreamTlsExt as _,
    };
}

mod sealed {
    use portolan_types::envoy::config::bootstrap::v3::Bootstrap;
    use portolan_types::envoy::config::cluster::v3::Cluster;
    use portolan_types::envoy::config::core::v3::HealthCheck;
    use portolan_types::envoy::config::endpoint::v3::LocalityLbEndpoints;
    use portolan_types::envoy::config::listener::v3::{FilterChain, Listener};
    use portolan_types::envoy::config::route::v3::weighted_cluster::ClusterWeight;
    use portolan_types::envoy::config::route::v3::{
        RetryPolicy, Route, RouteConfiguration, VirtualHost,
    };
    use portolan_types::envoy::extensions::filters::http::cors::v3::CorsPolicy;
    use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
    use portolan_types::envoy::extensions::transport_sockets::tls::v3::{
        DownstreamTlsContext, UpstreamTlsContext,
    };

    /// Other crates cannot implement a trait with this supertrait, so a new setter in it breaks no program.
    #[expect(unnameable_types, reason = "that is its purpose")]
    pub trait Sealed: Sized {}

    impl Sealed for Bootstrap {}
    impl Sealed for Cluster {}
    impl Sealed for ClusterWeight {}
    impl Sealed for CorsPolicy {}
    impl Sealed for DownstreamTlsContext {}
    impl Sealed for FilterChain {}
    impl Sealed for HealthCheck {}
    impl Sealed for HttpConnectionManager {}
    impl Sealed for Listener {}
    impl Sealed for LocalityLbEndpoints {}
    impl Sealed for RetryPolicy {}
    impl Sealed for Route {}
    impl Sealed for RouteConfiguration {}
    impl Sealed for UpstreamTlsContext {}
    impl Sealed for VirtualHost {}
}
