//! Failover between backends that differ in host name, TLS and credentials.
//!
//! The route's `priority_group` specifier sends each attempt of a request to another cluster. These clusters are not the backends
//! themselves, but one *attempt cluster* in front of each, for three reasons:
//!
//! - Envoy does not retry if a cluster has no endpoint. An attempt cluster then falls through to an endpoint that refuses connections.
//! - All attempts share the request's headers. An attempt cluster removes the credentials of the earlier ones.
//! - Envoy allows three concurrent retries by default, and each request is a retry during an outage.

use std::collections::BTreeSet;

use portolan_core::internal::fnv32;
use portolan_types::Any;
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::cluster::v3::cluster::{
    ClusterDiscoveryType, CustomClusterType, LbPolicy,
};
use portolan_types::envoy::config::core::v3::address::Address as AddressKind;
use portolan_types::envoy::config::core::v3::{Address, Pipe, TypedExtensionConfig};
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::{
    ClusterSpecifier, HostRewriteSpecifier,
};
use portolan_types::envoy::config::route::v3::{
    ClusterSpecifierPlugin, RetryPolicy, Route, RouteAction,
};

use super::cluster::{http_options, with_upstream_filters};
use super::credentials::{end_with_codec, headers_set_by, removing};
use super::partial_messages::{
    CompositeCluster, CompositeMember, GroupMember, PriorityGroup, PriorityGroups,
};
use super::{
    ClusterExt as _, InvalidSetting, aggregate_cluster, endpoint, retry_policy, route,
    static_cluster,
};

/// Each attempt cluster lists its backend once for each earlier attempt, so the size grows with the square of this number.
const MAX_BACKENDS: usize = 16;

/// Envoy's default buffer. The edge settings would otherwise lower it to 32 KiB.
const RETRIED_BODY_BYTES: u64 = 1024 * 1024;

/// It is no socket, so a connection fails immediately and never reaches another program.
const REFUSING_PATH: &str = "/dev/null";

/// Sends a request to the first of these clusters, and to the next one if a cluster has no endpoint, refuses or resets the
/// connection, or responds with a 5xx status. It needs Envoy 1.40, and gRPC clients do not support it.
///
/// Unlike in an [`aggregate_cluster`], each backend keeps its upstream filters, so it receives its own
/// [credential](super::ClusterExt::with_credential) and none of an earlier backend. Finish the backends before this call, which
/// copies their filters. Publish them and the result's [`clusters`](Failover::clusters), whose names start with `name` and a slash.
///
/// A backend that is a DNS cluster receives its DNS name as the `Host`, without a port. For another cluster, set the `hostname` of
/// its endpoints, or it receives the `Host` of the previous attempt, which for the first backend is the client's.
///
/// **A backend may have processed a request that Envoy sends again.** Envoy does not fail over once a response has started, nor if a
/// circuit breaker of the backend rejects the request.
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let pool = build::eds_cluster("pool");
/// let provider = build::strict_dns_cluster("provider", "api.example", 443)
///     .with_tls(&build::upstream_tls("api.example", "public-ca"))
///     .with_credential("authorization", "provider-key");
/// let failover = build::failover("chat", [&pool, &provider])?;
///
/// let clusters = failover.clusters().iter().chain([&pool, &provider]);
/// let host = build::virtual_host("models", ["*"], [failover.route("/")]);
/// # drop((clusters, host));
/// # Ok::<(), build::InvalidSetting>(())
/// ```
///
/// # Errors
/// There is no backend, or there are more than 16. Or a backend has `auto_sni`, which Envoy would derive from the client's `Host`.
#[doc(alias = "priority_group", alias = "refresh_cluster_on_retry")]
pub fn failover<'a>(
    name: impl Into<String>,
    backends: impl IntoIterator<Item = &'a Cluster>,
) -> Result<Failover, InvalidSetting> {
    Failover::new(&name.into(), &Vec::from_iter(backends))
}

/// The clusters and routes of a [`failover`].
#[derive(Clone, Debug)]
pub struct Failover {
    clusters: Vec<Cluster>,
    action: RouteAction,
}

impl Failover {
    fn new(name: &str, backends: &[&Cluster]) -> Result<Self, InvalidSetting> {
        check(backends)?;
        let filters = Vec::from_iter(
            backends
                .iter()
                .map(|backend| http_options(backend).unwrap_or_default().http_filters),
        );
        let headers = Vec::from_iter(filters.iter().map(|filters| headers_set_by(filters)));
        let prefix = format!("{name}/{:08x}", revision(backends, &headers));
        let refusing = format!("{prefix}/no-endpoint");

        let mut clusters = Vec::new();
        for (retries, (backend, mut filters)) in backends.iter().zip(filters).enumerate() {
            let name = format!("{prefix}/{}-{}", retries + 1, backend.name);
            let is_last = retries + 1 == backends.len();
            let mut cluster = if is_last {
                // An aggregate also serves the further retries of a policy that the user sets.
                aggregate_cluster(name, [&backend.name])
            } else {
                falling_through(name, retries, &backend.name, &refusing)
            };
            let earlier_headers = BTreeSet::from_iter(headers[..retries].iter().flatten());
            if !earlier_headers.is_empty() {
                filters.insert(0, removing("portolan.earlier_credentials", earlier_headers));
                end_with_codec(&mut filters);
            }
            if !filters.is_empty() {
                cluster = with_upstream_filters(cluster, |own| *own = filters);
            }
            // Each retry goes to another backend, whose own limits apply.
            clusters.push(cluster.with_max_retries(u32::MAX));
        }
        let action = action_for(&clusters);
        if backends.len() > 1 {
            clusters.push(refusing_cluster(refusing));
        }
        Ok(Self { clusters, action })
    }

    /// The clusters that the routes need besides the backends. Add each of them once.
    #[must_use]
    pub fn clusters(&self) -> &[Cluster] {
        &self.clusters
    }

    /// Routes requests whose path starts with `prefix` to the backends.
    ///
    /// The route's timeout, by default 15 s, covers all attempts. To fail over for further reasons, such as 429 or a slow response,
    /// pass a policy with a retry for each further backend to [`with_retries`](super::HttpRouteExt::with_retries).
    /// [`with_host_rewrite`](super::HttpRouteExt::with_host_rewrite) gives all backends one `Host`.
    ///
    /// Envoy keeps a request's body for the next attempt. A body above the route's `request_body_buffer_limit`, by default 1 MiB,
    /// does not fail over.
    #[must_use]
    pub fn route(&self, prefix: impl Into<String>) -> Route {
        Route {
            request_body_buffer_limit: Some(RETRIED_BODY_BYTES),
            ..route::route(prefix, Action::Route(self.action.clone()))
        }
    }
}

fn check(backends: &[&Cluster]) -> Result<(), InvalidSetting> {
    const CALL: &str = "failover";
    if !(1..=MAX_BACKENDS).contains(&backends.len()) {
        return Err(InvalidSetting::new(
            CALL,
            &backends.len(),
            "a failover has 1 to 16 backends",
        ));
    }
    for backend in backends {
        let options =
            http_options(backend).and_then(|options| options.upstream_http_protocol_options);
        if options.is_some_and(|options| options.auto_sni) {
            let rule = "a backend needs its server name in its TLS context, instead of auto_sni";
            return Err(InvalidSetting::new(CALL, &backend.name, rule));
        }
    }
    Ok(())
}

/// Renames all attempt clusters when the backends or their credential headers change. A request then never passes an old cluster
/// and a new one, which would not remove the old one's credential.
fn revision(backends: &[&Cluster], headers: &[BTreeSet<String>]) -> u32 {
    let mut text = String::new();
    for (backend, headers) in backends.iter().zip(headers) {
        text.push_str(&backend.name);
        for header in headers {
            text.push('\t');
            text.push_str(header);
        }
        text.push('\n');
    }
    fnv32(text.into_bytes())
}

/// A composite cluster takes the member at the position of the attempt, or the next one that has an endpoint. An aggregate would
/// also divert a share of the requests while some of the backend's endpoints are unhealthy.
fn falling_through(name: String, retries: usize, backend: &str, refusing: &str) -> Cluster {
    let members = std::iter::repeat_n(backend, retries + 1).chain([refusing]);
    let clusters = members
        .map(|name| CompositeMember {
            name: name.to_owned(),
        })
        .collect();
    let composite = CustomClusterType {
        name: "envoy.clusters.composite".to_owned(),
        typed_config: Some(Any::pack(&CompositeCluster { clusters })),
    };
    Cluster {
        name,
        cluster_discovery_type: Some(ClusterDiscoveryType::ClusterType(composite)),
        lb_policy: LbPolicy::ClusterProvided.into(),
        ..Cluster::default()
    }
}

fn refusing_cluster(name: String) -> Cluster {
    let pipe = Pipe {
        path: REFUSING_PATH.to_owned(),
        ..Pipe::default()
    };
    let refusing = endpoint::at(Address {
        address: Some(AddressKind::Pipe(pipe)),
    });
    let cluster = Cluster {
        load_assignment: Some(endpoint::of(name.clone(), vec![refusing])),
        ..static_cluster(name, [])
    };
    // Envoy does not retry a request that a circuit breaker rejects.
    cluster
        .with_max_connections(u32::MAX)
        .with_max_pending_requests(u32::MAX)
}

fn action_for(attempts: &[Cluster]) -> RouteAction {
    let group = |cluster: &Cluster| PriorityGroup {
        name: cluster.name.clone(),
        clusters: vec![GroupMember {
            cluster_name: cluster.name.clone(),
            weight: Some(1),
        }],
    };
    let priority_groups = attempts.iter().map(group).collect();
    let plugin = ClusterSpecifierPlugin {
        extension: Some(TypedExtensionConfig {
            name: "envoy.router.cluster_specifier_plugin.priority_group".to_owned(),
            typed_config: Some(Any::pack(&PriorityGroups { priority_groups })),
        }),
        ..ClusterSpecifierPlugin::default()
    };
    RouteAction {
        cluster_specifier: Some(ClusterSpecifier::InlineClusterSpecifierPlugin(plugin)),
        host_rewrite_specifier: Some(HostRewriteSpecifier::AutoHostRewrite(true)),
        retry_policy: Some(RetryPolicy {
            refresh_cluster_on_retry: true,
            // This condition includes failed connections, resets and the timeout of an attempt.
            ..retry_policy("5xx", attempts.len() as u32 - 1)
        }),
        ..RouteAction::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::{HttpRouteExt as _, eds_cluster};

    fn names(backends: [&Cluster; 2]) -> BTreeSet<String> {
        let clusters = failover("chat", backends).unwrap().clusters;
        clusters.into_iter().map(|cluster| cluster.name).collect()
    }

    #[test]
    fn only_other_backends_or_credential_headers_rename_the_clusters() {
        let with_key = |header, secret| eds_cluster("a").with_credential(header, secret);
        let a = with_key("authorization", "key");
        let b = eds_cluster("b");
        let before = names([&a, &b]);
        assert_eq!(before.len(), 3);
        assert_eq!(
            before,
            names([&with_key("authorization", "next").with_http2(), &b])
        );
        assert!(before.is_disjoint(&names([&with_key("x-key", "key"), &b])));
        assert!(before.is_disjoint(&names([&b, &a])));
    }

    #[test]
    fn a_custom_retry_policy_still_changes_the_backend() {
        let failover = failover("chat", [&eds_cluster("a"), &eds_cluster("b")]).unwrap();
        let route = failover.route("/").with_retries(retry_policy("reset", 1));
        let Some(Action::Route(action)) = route.action else {
            panic!("the route does not forward");
        };
        let policy = action.retry_policy.unwrap();
        assert!(policy.refresh_cluster_on_retry && policy.retry_on == "reset");
    }

    #[test]
    fn a_failover_has_1_to_16_backends() {
        let pool = eds_cluster("pool");
        let is_valid = [0, 1, 16, 17].map(|count| failover("chat", vec![&pool; count]).is_ok());
        assert_eq!(is_valid, [false, true, true, false]);
    }
}
