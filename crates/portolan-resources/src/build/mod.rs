//! Short builders for common resources.
//!
//! Each function returns an ordinary message of Envoy's API, so you can set its other fields. The traits in this module,
//! such as [`ClusterExt`], add setters to these messages; [`setters`] imports all of them. Resources refer to each other
//! through ADS, unless you pass another `ConfigSource`.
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

mod access_log;
mod address;
mod bootstrap;
mod cluster;
mod connection_manager;
mod cors;
mod duration;
mod endpoint;
mod extension;
mod filter_config;
mod global_rate_limit;
mod health;
mod jwt;
mod listener;
mod rate_limit;
mod rbac;
mod route;
mod secret;
mod source;
mod text;
mod tls;

pub use access_log::{FileAccessLogExt, file_access_log};
pub use address::socket_address;
pub use bootstrap::{BootstrapExt, bootstrap, node};
pub use cluster::{ClusterExt, aggregate_cluster, eds_cluster, static_cluster, strict_dns_cluster};
pub use connection_manager::{HttpConnectionManagerExt, http_connection_manager};
pub use cors::{CorsPolicyExt, cors, cors_policy};
pub use endpoint::{LocalityExt, assignment, lb_endpoint, weighted_zone, zone, zoned_assignment};
pub use extension::{access_log, http_filter, listener_filter, network_filter, transport_socket};
pub use filter_config::FilterConfigExt;
pub use global_rate_limit::{global_rate_limit, limit_by_address, limit_by_header, limit_by_value};
pub use health::{
    HealthCheckExt, grpc_health_check, http_health_check, outlier_detection, tcp_health_check,
};
pub use jwt::{JwtProviderExt, jwt_authentication, jwt_provider};
pub use listener::{
    FilterChainExt, GRPC_SERVER_LISTENER_TEMPLATE, api_listener, filter_chain,
    grpc_server_listener, http_filter_chain, http_listener, listener, tcp_listener,
};
pub use rate_limit::local_rate_limit;
pub use rbac::{RbacPolicyExt, authenticated, rbac, rbac_policy, remote_range};
pub use route::{
    RouteExt, https_redirect, prefix_redirect, prefix_route, retry_policy, route_configuration,
    virtual_host, weighted_route,
};
pub use secret::{tls_certificate, trusted_ca, watched_tls_certificate};
pub use source::{ads, delta_service, file_source, rest_service, sotw_service};
pub use tls::{
    DownstreamTlsExt, UpstreamTlsExt, downstream_tls, upstream_tls, upstream_tls_from_file,
};

/// All setters of this module, for a glob import.
pub mod setters {
    pub use super::{
        BootstrapExt as _, ClusterExt as _, CorsPolicyExt as _, DownstreamTlsExt as _,
        FileAccessLogExt as _, FilterChainExt as _, FilterConfigExt as _, HealthCheckExt as _,
        HttpConnectionManagerExt as _, JwtProviderExt as _, LocalityExt as _, RbacPolicyExt as _,
        RouteExt as _, UpstreamTlsExt as _,
    };
}
