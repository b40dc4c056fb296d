//! Short builders for common resources. The [table below](#from-task-to-call) leads from a task to its call.
//!
//! Each function returns an ordinary message of Envoy's API, so you can set its other fields. Each message has one trait
//! with its setters, such as [`ClusterExt`]; [`all_setters`] and `portolan::prelude` import them all. Resources refer to each other
//! through ADS, unless you pass another `ConfigSource`. Only [`route_configuration_from`] and [`vhds_host`] return an encoded resource.
//!
//! Access rules hold by default: listeners normalize paths, and rules by address trust no header. For a proxy behind a load
//! balancer, see [`with_trusted_hops`](HttpConnectionManagerExt::with_trusted_hops). For one that faces the internet, see
//! [`with_edge_settings`](ListenerExt::with_edge_settings).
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
//! use portolan_resources::build::all_setters::*;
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
#[cfg(feature = "http-filters")]
mod api_keys;
pub(crate) mod bootstrap;
mod client_address;
mod cluster;
mod compression;
mod config_source;
mod connection_manager;
mod cors;
mod credentials;
pub(crate) mod duration;
mod edge;
mod endpoint;
mod error;
mod escape;
#[cfg(feature = "http-filters")]
mod ext_authz;
#[cfg(feature = "http-filters")]
mod ext_proc;
mod extension;
mod failover;
mod filter_switch;
mod format;
mod global_rate_limit;
mod grpc_authority;
mod grpc_server;
mod health;
pub(crate) mod health_host;
mod jwt;
mod listener;
mod network_filters;
mod network_rbac;
mod origins;
mod overload;
mod partial_messages;
mod proxy_protocol;
mod rate_limit;
mod rbac;
mod redirection;
mod retry;
mod rewrite;
mod route;
mod route_scope;
mod route_setters;
mod secret;
mod shared_host;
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
#[cfg(feature = "http-filters")]
pub use api_keys::{api_key_auth, api_keys};
pub use bootstrap::{BootstrapExt, bootstrap, node};
pub use cluster::{
    ClusterExt, aggregate_cluster, eds_cluster, grpc_aggregate_cluster, static_cluster,
    strict_dns_cluster,
};
pub use compression::gzip;
pub use config_source::{ads, delta_service, file_source, rest_service, sotw_service};
pub use connection_manager::{HttpConnectionManagerExt, http_connection_manager};
pub use cors::{CorsPolicyExt, cors, cors_policy};
pub use duration::duration;
pub use endpoint::{LocalityExt, assignment, lb_endpoint, weighted_zone, zone, zoned_assignment};
pub use error::InvalidSetting;
#[cfg(feature = "http-filters")]
pub use ext_authz::{
    ExtAuthzExt, ext_authz, ext_authz_context, http_ext_authz, require_ext_authz, skip_ext_authz,
};
#[cfg(feature = "http-filters")]
pub use ext_proc::ext_proc;
pub use extension::{access_log, http_filter, listener_filter, network_filter, transport_socket};
pub use failover::{Failover, failover};
pub use format::Format;
pub use global_rate_limit::{global_rate_limit, limit_by_address, limit_by_header, limit_by_value};
pub use health::{
    HealthCheckExt, grpc_health_check, grpc_outlier_detection, http_health_check,
    outlier_detection, tcp_health_check,
};
pub use jwt::{
    JwtProviderExt, jwt_authentication, jwt_per_route, jwt_provider, require_jwt, skip_jwt,
};
pub use listener::{
    FilterChainExt, GRPC_SERVER_LISTENER_TEMPLATE, ListenerExt, api_listener, filter_chain,
    grpc_server_listener, http_filter_chain, http_listener, listener, tcp_listener,
};
pub use network_rbac::{network_rbac, network_rbac_with_proxy_protocol};
pub use origins::wildcard_cors_policy;
pub use rate_limit::{local_rate_limit, local_rate_limit_per_route};
pub use rbac::{
    RbacPolicyExt, authenticated, forwarded_range, rbac, rbac_per_route, rbac_policy, remote_range,
    skip_rbac,
};
pub use redirection::{Redirect, redirect};
pub use retry::RetryPolicyExt;
pub use route::{
    direct_response, host_redirect, https_redirect, prefix_redirect, prefix_route, retry_policy,
    route_configuration, split_route, virtual_host, weighted_backend, weighted_route,
};
pub use route_scope::{LiteralHeadersExt, RouteScopeExt};
pub use route_setters::HttpRouteExt;
pub use secret::{generic_secret, tls_certificate, trusted_ca, watched_tls_certificate};
pub use shared_host::{SharedVirtualHost, route_configuration_from};
pub use tcp_proxy::{tcp_proxy, weighted_tcp_proxy};
pub use tls::{
    DownstreamTlsExt, UpstreamTlsExt, downstream_tls, grpc_upstream_tls, upstream_tls,
    upstream_tls_from_file,
};
pub use udp::udp_listener;
pub use vhds::{vhds_host, vhds_route_configuration};

/// Every setter in one glob import. `portolan::prelude` includes this module.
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
/// Later releases add setters. If one collides with a method of your own extension trait, rename your method.
pub mod all_setters {
    // Without their names, so that a program's own `ClusterExt` does not shadow ours.
    #[cfg(feature = "http-filters")]
    pub use super::ExtAuthzExt as _;
    #[doc(no_inline)]
    pub use super::tcp::ProxyProtocolVersion;
    pub use super::{
        BootstrapExt as _, ClusterExt as _, CorsPolicyExt as _, DownstreamTlsExt as _,
        FileAccessLogExt as _, FilterChainExt as _, HealthCheckExt as _,
        HttpConnectionManagerExt as _, HttpRouteExt as _, JwtProviderExt as _, ListenerExt as _,
        LiteralHeadersExt as _, LocalityExt as _, RbacPolicyExt as _, RetryPolicyExt as _,
        RouteScopeExt as _, UpstreamTlsExt as _,
    };
}

/// Only the setters for the Gateway API's `HTTPRoute` and the usual policies beside it. The prelude has them too.
pub mod gateway {
    #[cfg(feature = "http-filters")]
    #[doc(no_inline)]
    pub use super::ExtAuthzExt;
    #[doc(no_inline)]
    pub use super::{
        ClusterExt, CorsPolicyExt, HealthCheckExt, HttpConnectionManagerExt, HttpRouteExt,
        LiteralHeadersExt, RetryPolicyExt, UpstreamTlsExt,
    };
}

/// Only the setters for the listeners of xDS-enabled gRPC servers. The prelude has them too.
pub mod grpc {
    #[doc(no_inline)]
    pub use super::ListenerExt;
}

/// Only the setters for the PROXY protocol, with which a TCP proxy passes on the address of its client. The prelude has
/// them too.
pub mod tcp {
    pub use super::proxy_protocol::ProxyProtocolVersion;
    #[doc(no_inline)]
    pub use super::{ClusterExt, ListenerExt};
}
