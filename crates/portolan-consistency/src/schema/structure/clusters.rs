use super::body::{Body, Field};
use super::endpoints::addresses;
use super::extension_kinds::{Kind, kind_of};
use super::formats::ENTRY_KEY;
use super::reporter::Reporter;
use super::unused::may_be_unused;
use super::{health_checks, routes, upstreams};

pub(super) const DISCOVERY_TYPE: Field = Field("type", 2);
pub(super) const CLUSTER_TYPE: Field = Field("cluster_type", 38);
pub(super) const EDS_CLUSTER_CONFIG: Field = Field("eds_cluster_config", 3);
pub(super) const EDS_CONFIG: Field = Field("eds_config", 1);
pub(super) const LB_POLICY: Field = Field("lb_policy", 6);
pub(super) const LOAD_BALANCING_POLICY: Field = Field("load_balancing_policy", 41);
pub(super) const LB_SUBSET_CONFIG: Field = Field("lb_subset_config", 22);
pub(super) const SUBSET_SELECTORS: Field = Field("subset_selectors", 3);
pub(super) const DNS_FAILURE_REFRESH_RATE: Field = Field("dns_failure_refresh_rate", 44);
pub(super) const RING_HASH_LB_CONFIG: Field = Field("ring_hash_lb_config", 23);
pub(super) const MINIMUM_RING_SIZE: Field = Field("minimum_ring_size", 1);
pub(super) const MAXIMUM_RING_SIZE: Field = Field("maximum_ring_size", 4);
pub(super) const MAGLEV_LB_CONFIG: Field = Field("maglev_lb_config", 52);
pub(super) const TABLE_SIZE: Field = Field("table_size", 1);
pub(super) const LOAD_ASSIGNMENT: Field = Field("load_assignment", 33);
pub(super) const ENDPOINTS: Field = Field("endpoints", 2);
pub(super) const LB_ENDPOINTS: Field = Field("lb_endpoints", 2);
pub(super) const HEALTH_CHECKS: Field = Field("health_checks", 8);
pub(super) const GRPC_HEALTH_CHECK: Field = Field("grpc_health_check", 11);
pub(super) const HTTP2_OPTIONS: Field = Field("http2_protocol_options", 14);
pub(super) const EXTENSION_OPTIONS: Field = Field("typed_extension_protocol_options", 36);
pub(super) const OPTIONS: Field = Field("value", 2);
pub(super) const AUTO_CONFIG: Field = Field("auto_config", 5);
pub(super) const TRANSPORT_SOCKET: Field = Field("transport_socket", 24);
pub(super) const TYPED_CONFIG: Field = Field("typed_config", 3);
pub(super) const TYPE_CONFIG: Field = Field("typed_config", 2);
pub(super) const BASE_EJECTION_TIME: Field = Field("base_ejection_time", 3);
pub(super) const MAX_EJECTION_TIME: Field = Field("max_ejection_time", 21);
pub(super) const RANGE_START: Field = Field("start", 1);
pub(super) const RANGE_END: Field = Field("end", 2);

/// `Cluster.DiscoveryType`.
const STATIC: u64 = 0;
const STRICT_DNS: u64 = 1;
const LOGICAL_DNS: u64 = 2;
const EDS: u64 = 3;
const ORIGINAL_DST: u64 = 4;

/// `Cluster.LbPolicy`.
const RING_HASH: u64 = 2;
const MAGLEV: u64 = 5;
const CLUSTER_PROVIDED: u64 = 6;
const LOAD_BALANCING_POLICY_CONFIG: u64 = 7;

/// Extensions that provide the load balancing policy of their clusters.
const PROVIDERS: [&str; 2] = [
    "envoy.extensions.clusters.aggregate.v3.ClusterConfig",
    "envoy.extensions.clusters.dynamic_forward_proxy.v3.ClusterConfig",
];

/// The options for HTTP in [`EXTENSION_OPTIONS`].
pub(super) const HTTP_PROTOCOL_OPTIONS: &str =
    "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";

/// The transport socket without TLS.
pub(super) const RAW_BUFFER: &str = "envoy.extensions.transport_sockets.raw_buffer.v3.RawBuffer";

/// The default sizes of a ring, and the default time of an ejection in nanoseconds.
const DEFAULT_MINIMUM_RING_SIZE: u64 = 1024;
const DEFAULT_MAXIMUM_RING_SIZE: u64 = 8 * 1024 * 1024;
const DEFAULT_EJECTION_TIME: i128 = 30_000_000_000;

pub(super) fn cluster(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    let cluster = cluster.indexed();
    match cluster.message(CLUSTER_TYPE) {
        Some(extension) => {
            let (name, _) = extension.any(TYPE_CONFIG).unwrap_or(("", extension));
            // gRPC NACKs CLUSTER_PROVIDED.
            if reporter.is_for_envoy
                && PROVIDERS.contains(&name)
                && cluster.number(LB_POLICY) != CLUSTER_PROVIDED
                && !cluster.has(LOAD_BALANCING_POLICY)
            {
                let says = "must be CLUSTER_PROVIDED with this type of cluster";
                let remedy = "set CLUSTER_PROVIDED; if gRPC uses this aggregate too, list ClusterProvided and then RoundRobin in load_balancing_policy instead";
                reporter.envoy("lb_policy", says, remedy);
            }
        }
        None => {
            let discovery = cluster.number(DISCOVERY_TYPE);
            discovery_type(cluster, discovery, reporter);
            if let Some(rate) = cluster.message(DNS_FAILURE_REFRESH_RATE)
                && [STRICT_DNS, LOGICAL_DNS].contains(&discovery)
            {
                routes::intervals(rate, "dns_failure_refresh_rate.max_interval", reporter);
            }
            // A typed policy replaces `lb_policy`, but this type of cluster still reads that field.
            if !cluster.has(LOAD_BALANCING_POLICY) || discovery == ORIGINAL_DST {
                provided_policy(cluster, discovery, reporter);
            }
        }
    }
    policy(cluster, reporter);
    if reporter.is_for_envoy {
        protocols(cluster, reporter);
        health_checks::names(cluster, reporter);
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

/// Only a cluster that finds its endpoints per connection provides its own load balancing policy.
fn provided_policy(cluster: Body<'_>, discovery: u64, reporter: &mut Reporter<'_>) {
    let is_provided = cluster.number(LB_POLICY) == CLUSTER_PROVIDED;
    let is_original_dst = discovery == ORIGINAL_DST;
    if is_provided && !is_original_dst {
        let says = "cannot be CLUSTER_PROVIDED with this type";
        reporter.envoy("lb_policy", says, "use another policy");
    } else if is_original_dst && !is_provided {
        let says = "must be CLUSTER_PROVIDED, since the type is ORIGINAL_DST";
        reporter.envoy("lb_policy", says, "set CLUSTER_PROVIDED");
    }
}

fn policy(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    if cluster.has(LOAD_BALANCING_POLICY) {
        return;
    }
    match cluster.number(LB_POLICY) {
        RING_HASH => {
            let config = cluster.message(RING_HASH_LB_CONFIG).unwrap_or(Body::EMPTY);
            let minimum = config
                .wrapped(MINIMUM_RING_SIZE)
                .unwrap_or(DEFAULT_MINIMUM_RING_SIZE);
            let maximum = config
                .wrapped(MAXIMUM_RING_SIZE)
                .unwrap_or(DEFAULT_MAXIMUM_RING_SIZE);
            if minimum > maximum {
                let says = format!(
                    "must be at least minimum_ring_size, which is {minimum}, and is {maximum}"
                );
                reporter.envoy(
                    "ring_hash_lb_config.maximum_ring_size",
                    says,
                    "set both sizes",
                );
            }
        }
        MAGLEV => {
            let size = cluster
                .message(MAGLEV_LB_CONFIG)
                .and_then(|config| config.wrapped(TABLE_SIZE));
            if let Some(size) = size.filter(|size| !is_prime(*size)) {
                let says = format!("must be a prime number, and is {size}");
                reporter.envoy(
                    "maglev_lb_config.table_size",
                    says,
                    "use a prime number such as 65537",
                );
            }
        }
        CLUSTER_PROVIDED if has_subsets(cluster) => {
            reporter.envoy(
                "lb_subset_config",
                "does not apply to CLUSTER_PROVIDED",
                "remove it",
            );
        }
        LOAD_BALANCING_POLICY_CONFIG => {
            let says = "must be set, since lb_policy is LOAD_BALANCING_POLICY_CONFIG";
            reporter.envoy("load_balancing_policy", says, "set the policy");
        }
        _ => {}
    }
}

fn has_subsets(cluster: Body<'_>) -> bool {
    let config = cluster.message(LB_SUBSET_CONFIG);
    config.is_some_and(|config| config.has(SUBSET_SELECTORS))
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
    let socket = cluster.message(TRANSPORT_SOCKET);
    let socket = socket.map(|socket| socket.any(TYPED_CONFIG).map_or("", |(name, _)| name));
    if socket.is_none_or(|name| name == RAW_BUFFER) {
        reporter.envoy(
            "transport_socket",
            "must use TLS, since the options of the cluster have auto_config",
            "set a TLS context, or choose the version of HTTP with explicit_http_config",
        );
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

/// The schema limits the number to 5,000,011.
fn is_prime(number: u64) -> bool {
    let mut divisors = (2..).take_while(|divisor| divisor * divisor <= number);
    number > 1 && !divisors.any(|divisor| number.is_multiple_of(divisor))
}
