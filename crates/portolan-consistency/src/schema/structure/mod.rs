//! Requirements between fields, which the schema does not declare and clients check.
//!
//! The [walk](super::walk) calls the check of each message that has one. A check reads the encoded fields that it needs
//! and allocates only for what it must compare.

mod body;
mod clusters;
mod endpoints;
mod extensions;
mod filters;
mod listeners;
mod matches;
mod patterns;
mod routes;
#[cfg(test)]
mod tests;
mod tls;

use std::sync::atomic::{AtomicU8, Ordering};

pub(super) use self::body::Body;
use super::Rule;

/// Checks a message. Reports each problem.
type Check = fn(Body<'_>, &mut Reporter<'_>);

/// The checks by message.
const CHECKS: &[(&str, Check)] = &[
    ("envoy.config.cluster.v3.Cluster", clusters::cluster),
    (
        "envoy.config.cluster.v3.Cluster.RefreshRate",
        routes::back_off,
    ),
    (
        "envoy.config.cluster.v3.OutlierDetection",
        clusters::outlier_detection,
    ),
    (
        "envoy.config.endpoint.v3.ClusterLoadAssignment",
        endpoints::assignment,
    ),
    ("envoy.config.listener.v3.FilterChain", filters::network),
    ("envoy.config.listener.v3.Listener", listeners::listener),
    (
        "envoy.config.route.v3.RetryPolicy.RetryBackOff",
        routes::back_off,
    ),
    ("envoy.config.route.v3.Route", routes::route),
    ("envoy.config.route.v3.RouteAction", routes::action),
    (
        "envoy.config.route.v3.RouteAction.RequestMirrorPolicy",
        routes::mirror,
    ),
    (
        "envoy.config.route.v3.RouteConfiguration",
        routes::configuration,
    ),
    ("envoy.config.route.v3.VirtualHost", routes::virtual_host),
    (
        "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
        filters::http,
    ),
    (
        "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext",
        tls::common,
    ),
    (
        "envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext",
        tls::downstream,
    ),
    (
        "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
        tls::upstream,
    ),
    ("envoy.type.matcher.v3.RegexMatcher", patterns::regex),
    (
        "envoy.config.accesslog.v3.AccessLog",
        extensions::access_log,
    ),
    ("envoy.config.cluster.v3.Filter", extensions::cluster_filter),
    (
        "envoy.config.core.v3.TransportSocket",
        extensions::transport_socket,
    ),
    (
        "envoy.config.listener.v3.Filter",
        extensions::network_filter,
    ),
    (
        "envoy.config.listener.v3.ListenerFilter",
        extensions::listener_filter,
    ),
    (
        "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter",
        extensions::http_filter,
    ),
    (
        "envoy.extensions.filters.network.thrift_proxy.v3.ThriftFilter",
        extensions::thrift_filter,
    ),
];

/// The check of a message, found by name on first use.
#[derive(Debug)]
pub(super) struct Slot(AtomicU8);

impl Slot {
    const UNKNOWN: u8 = u8::MAX;
    const NONE: u8 = u8::MAX - 1;

    pub(super) const fn new() -> Self {
        Self(AtomicU8::new(Self::UNKNOWN))
    }

    #[inline]
    pub(super) fn get(&self, message: &str) -> Option<Check> {
        match self.0.load(Ordering::Relaxed) {
            Self::NONE => None,
            Self::UNKNOWN => self.find(message),
            at => Some(CHECKS[usize::from(at)].1),
        }
    }

    #[cold]
    fn find(&self, message: &str) -> Option<Check> {
        let at = CHECKS.iter().position(|(name, _)| *name == message);
        let slot = at
            .and_then(|at| u8::try_from(at).ok())
            .unwrap_or(Self::NONE);
        self.0.store(slot, Ordering::Relaxed);
        at.map(|at| CHECKS[at].1)
    }
}

/// A field that a check reads, with its name and number.
#[derive(Clone, Copy, Debug)]
struct Field(&'static str, u32);

/// Receives the problems of a message.
pub(super) struct Reporter<'a> {
    /// Whether the message is a whole resource, not a part of one.
    pub(super) is_resource: bool,
    pub(super) report: &'a mut dyn FnMut(Problem),
}

/// Fields that do not fit together.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) rule: Rule,
    /// The path from the message to the field. Empty: the message itself.
    pub(super) path: String,
    pub(super) says: String,
    pub(super) remedy: &'static str,
}

impl Reporter<'_> {
    /// Reports a problem for which Envoy rejects the resource.
    fn envoy(&mut self, path: impl Into<String>, says: impl Into<String>, remedy: &'static str) {
        self.report(Rule::Structure, path.into(), says.into(), remedy);
    }

    /// Reports a problem for which only gRPC clients reject the resource.
    fn grpc(&mut self, path: impl Into<String>, says: impl Into<String>, remedy: &'static str) {
        self.report(Rule::GrpcStructure, path.into(), says.into(), remedy);
    }

    fn report(&mut self, rule: Rule, path: String, says: String, remedy: &'static str) {
        (self.report)(Problem {
            rule,
            path,
            says,
            remedy,
        });
    }
}
