use super::body::{Body, NamedField};
use super::endpoints::addresses;
use super::extension_kinds::{Kind, kind_of};
use super::formats::ENTRY_KEY;
use super::reporter::Reporter;
use super::unused::may_be_unused;
use super::{balancers, health_checks, routes, upstreams};

pub(super) const DISCOVERY_TYPE: NamedField = NamedField("type", 2);
pub(super) const CLUSTER_TYPE: NamedField = NamedField("cluster_type", 38);
pub(super) const EDS_CLUSTER_CONFIG: NamedField = NamedField("eds_cluster_config", 3);
pub(super) const EDS_CONFIG: NamedField = NamedField("eds_config", 1);
pub(super) const DNS_FAILURE_REFRESH_RATE: NamedField = NamedField("dns_failure_refresh_rate", 44);
pub(super) const LOAD_ASSIGNMENT: NamedField = NamedField("load_assignment", 33);
pub(super) const ENDPOINTS: NamedField = NamedField("endpoints", 2);
pub(super) const LB_ENDPOINTS: NamedField = NamedField("lb_endpoints", 2);
pub(super) const HEALTH_CHECKS: NamedField = NamedField("health_checks", 8);
pub(super) const GRPC_HEALTH_CHECK: NamedField = NamedField("grpc_health_check", 11);
pub(super) const HTTP2_OPTIONS: NamedField = NamedField("http2_protocol_options", 14);
pub(super) const EXTENSION_OPTIONS: NamedField = NamedField("typed_extension_protocol_options", 36);
pub(super) const OPTIONS: NamedField = NamedField("value", 2);
pub(super) const AUTO_CONFIG: NamedField = NamedField("auto_config", 5);
pub(super) const TRANSPORT_SOCKET: NamedField = NamedField("transport_socket", 24);
pub(super) const TYPED_CONFIG: NamedField = NamedField("typed_config", 3);
pub(super) const TYPE_CONFIG: NamedField = NamedField("typed_config", 2);
pub(super) const BASE_EJECTION_TIME: NamedField = NamedField("base_ejection_time", 3);
pub(super) const MAX_EJECTION_TIME: NamedField = NamedField("max_ejection_time", 21);
pub(super) const RANGE_START: NamedField = NamedField("start", 1);
pub(super) const RANGE_END: NamedField = NamedField("end", 2);

/// `Cluster.DiscoveryType`.
const STATIC: u64 = 0;
pub(super) const STRICT_DNS: u64 = 1;
const LOGICAL_DNS: u64 = 2;
const EDS: u64 = 3;
pub(super) const ORIGINAL_DST: u64 = 4;

/// The options for HTTP in [`EXTENSION_OPTIONS`].
pub(super) const HTTP_PROTOCOL_OPTIONS: &str =
    "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";

/// The transport socket without TLS.
pub(super) const RAW_BUFFER: &str = "envoy.extensions.transport_sockets.raw_buffer.v3.RawBuffer";

pub(super) const PROXY_PROTOCOL: &str =
    "envoy.extensions.transport_sockets.proxy_protocol.v3.ProxyProtocolUpstreamTransport";
pub(super) const INNER_SOCKET: NamedField = NamedField("transport_socket", 2);

/// The default time of an ejection in nanoseconds.
const DEFAULT_EJECTION_TIME: i128 = 30_000_000_000;

pub(super) fn cluster(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    let cluster = cluster.indexed();
    if !cluster.has(CLUSTER_TYPE) {
        let discovery = cluster.number(DISCOVERY_TYPE);
        discovery_type(cluster, discovery, reporter);
        if let Some(rate) = cluster.message(DNS_FAILURE_REFRESH_RATE)
            && [STRICT_DNS, LOGICAL_DNS].contains(&discovery)
        {
            routes::intervals(rate, "dns_failure_refresh_rate.max_interval", reporter);
        }
    }
    balancers::cluster(cluster, reporter);
    if reporter.is_for_envoy {
        protocols(cluster, reporter);
        health_checks::names(cluster, reporter);
        health_checks::protocols(cluster, reporter);
    }
}

fn discovery_type(cluster: Body<'_>, discovery: u64, reporter: &mut Reporter<'_>) {
    let eds = cluster.message(EDS_CLUSTER_CONFIG);
    match (discovery, eds) {
        (EDS, eds) if !eds.is_some_and(|config| config.has(EDS_CONFIG)) => reporter.envoy(
            "eds_cluster_config.eds_config",
            "must be set, since the type is EDS",
            "set the source of the endpoints, for example ads",
        ),
        (EDS, _) | (_, None) => {}
        _ => reporter.envoy(
            "eds_cluster_config",
            "does not apply, since the type is not EDS",
            "remove it, or set the type to EDS",
        ),
    }
    let assignment = cluster.message(LOAD_ASSIGNMENT);
    match discovery {
        STATIC => {
            if let Some(assignment) = assignment {
                addresses(assignment, "load_assignment.", reporter);
            }
        }
        LOGICAL_DNS => {
            let localities = assignment
                .into_iter()
                .flat_map(|assignment| assignment.all(ENDPOINTS));
            let endpoints = localities
                .map(|locality| locality.all(LB_ENDPOINTS).count())
                .sum::<usize>();
            if endpoints != 1 {
                let says = format!(
                    "must have one endpoint, since the type is LOGICAL_DNS, and has {endpoints}"
                );
                reporter.envoy(
                    "load_assignment",
                    says,
                    "use STRICT_DNS for several endpoints",
                );
            }
        }
        ORIGINAL_DST if assignment.is_some() => reporter.envoy(
            "load_assignment",
            "does not apply, since the type is ORIGINAL_DST",
            "remove it",
        ),
        _ => {}
    }
}

/// The intervals between failed DNS requests. The check of a cluster covers its own, which only DNS clusters read.
pub(super) fn refresh_rate(rate: Body<'_>, reporter: &mut Reporter<'_>) {
    if reporter.parent != "envoy.config.cluster.v3.Cluster" {
        routes::back_off(rate, reporter);
    }
}

fn protocols(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    negotiation(cluster, reporter);
    for entry in cluster.all(EXTENSION_OPTIONS) {
        let (name, options) = entry.any(OPTIONS).unwrap_or(("", Body::EMPTY));
        // Envoy finds these options by their key, and does not compare the type of a message without fields.
        let key = entry.text(ENTRY_KEY);
        let may_have_defaults = key.starts_with("envoy.filters.network.")
            || key.starts_with("envoy.extensions.upstreams.tcp.");
        if may_have_defaults && options.as_bytes().is_empty() {
            continue;
        }
        // Network filters such as the Thrift proxy have options too.
        let is_wrong = match kind_of(name) {
            Some(kind) => !matches!(kind, Kind::ProtocolOptions | Kind::NetworkFilter),
            None => key == HTTP_PROTOCOL_OPTIONS && name.starts_with("envoy.config."),
        };
        if is_wrong && !may_be_unused(Kind::ProtocolOptions, reporter.location) {
            let path = format!("{}[{key:.100?}]", EXTENSION_OPTIONS.0);
            let says = format!("must have protocol options, and has the type {name}");
            reporter.envoy(path, says, "use a type such as HttpProtocolOptions");
        }
    }
    upstreams::http_options(cluster, reporter);
}

/// Clients negotiate the version of HTTP during the TLS handshake.
fn negotiation(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    let options = cluster
        .all(EXTENSION_OPTIONS)
        .filter_map(|entry| entry.any(OPTIONS));
    let mut options = options.filter(|(name, _)| *name == HTTP_PROTOCOL_OPTIONS);
    if !options.any(|(_, options)| options.has(AUTO_CONFIG)) {
        return;
    }
    if lacks_alpn(cluster.message(TRANSPORT_SOCKET)) {
        reporter.envoy(
            "transport_socket",
            "must use TLS, since the options of the cluster have auto_config",
            "set a TLS context, or choose the version of HTTP with explicit_http_config",
        );
    }
}

/// Whether a cluster's socket certainly cannot negotiate a protocol. The socket for the PROXY protocol delegates to its inner one.
pub(super) fn lacks_alpn(socket: Option<Body<'_>>) -> bool {
    let Some(mut socket) = socket else {
        return true;
    };
    loop {
        match socket.any(TYPED_CONFIG) {
            Some((RAW_BUFFER, _)) => return true,
            Some((PROXY_PROTOCOL, wrapper)) if let Some(inner) = wrapper.message(INNER_SOCKET) => {
                socket = inner;
            }
            _ => return false,
        }
    }
}

/// The ranges of statuses of an HTTP health check, which exclude their end.
pub(super) fn statuses(range: Body<'_>, reporter: &mut Reporter<'_>) {
    if reporter.parent != "envoy.config.core.v3.HealthCheck.HttpHealthCheck" {
        return;
    }
    let [start, end] = [RANGE_START, RANGE_END].map(|field| range.number(field) as i64);
    if start < 100 || end > 600 || start >= end {
        let says = format!("must have 100 <= start < end <= 600, and is from {start} to {end}");
        reporter.envoy(
            "",
            says,
            "the end is excluded: the status 200 alone is from 200 to 201",
        );
    }
}

pub(super) fn outlier_detection(detection: Body<'_>, reporter: &mut Reporter<'_>) {
    let base = detection
        .duration(BASE_EJECTION_TIME)
        .unwrap_or(DEFAULT_EJECTION_TIME);
    if detection
        .duration(MAX_EJECTION_TIME)
        .is_some_and(|max| max < base)
    {
        let says = "must not be less than base_ejection_time, which is 30s by default";
        reporter.envoy("max_ejection_time", says, "set both times");
    }
}
