//! The rules for a cluster that a gRPC client requests.

use super::faults::{Faults, MessagePath};
use super::filters::{Side, is_typed_struct};
use super::listeners::is_same_stream;
use super::tls;
use crate::schema::no_effect::fault::Fault;
use crate::schema::no_effect::fields::{
    balancer, balancers, by_locality, cluster, custom_type, eds, extension, outliers, ring,
    ring_options, source,
};
use crate::schema::structure::Body;

const AGGREGATE: &str = "envoy.extensions.clusters.aggregate.v3.ClusterConfig";

/// The values of `Cluster.type`.
const STATIC: u64 = 0;
const STRICT_DNS: u64 = 1;
const LOGICAL_DNS: u64 = 2;
const EDS: u64 = 3;

/// The values of `Cluster.lb_policy`.
const RING_HASH: u64 = 2;
const RANDOM: u64 = 3;
const MAGLEV: u64 = 5;
const CLUSTER_PROVIDED: u64 = 6;

/// `XX_HASH` is the default in the options of a cluster, but not in the extension.
const XX_HASH_IN_OPTIONS: u64 = 0;
const XX_HASH_IN_EXTENSION: u64 = 1;

/// The extensions of gRFC A52, A58 and A62 that have no further rule.
const PLAIN_BALANCERS: [&str; 4] = [
    "envoy.extensions.load_balancing_policies.client_side_weighted_round_robin.v3.ClientSideWeightedRoundRobin",
    "envoy.extensions.load_balancing_policies.least_request.v3.LeastRequest",
    "envoy.extensions.load_balancing_policies.pick_first.v3.PickFirst",
    "envoy.extensions.load_balancing_policies.round_robin.v3.RoundRobin",
];

/// gRPC reads nested policies to this depth (gRFC A52).
const MAX_DEPTH: usize = 16;

pub(super) fn check(config: Body<'_>, faults: &mut Faults) {
    let config = config.indexed();
    check_discovery(config, format_args!(""), faults);
    match config.message(cluster::BALANCERS) {
        Some(list) => check_balancers(
            list,
            MAX_DEPTH,
            format_args!("load_balancing_policy."),
            faults,
        ),
        None => check_lb_policy(config, format_args!(""), faults),
    }
    if let Some(socket) = config.message(cluster::SOCKET) {
        tls::check_socket(
            socket,
            Side::Client,
            format_args!("transport_socket."),
            faults,
        );
    }
    if config.has(cluster::SOCKET_MATCHES) {
        let fault = Fault::new(
            "gRPC for Go and Java NACKs this field, and the C core ignores it",
            "use one transport_socket, such as that of grpc_upstream_tls",
        );
        faults.add(format_args!(""), cluster::SOCKET_MATCHES.0, fault);
    }
    if let Some(detection) = config.message(cluster::OUTLIERS) {
        check_outliers(detection, format_args!("outlier_detection."), faults);
    }
}

/// gRFC A27 and A37.
fn check_discovery(config: Body<'_>, place: MessagePath<'_>, faults: &mut Faults) {
    const REMEDY: &str =
        "use eds_cluster with an assignment, grpc_aggregate_cluster, or the type LOGICAL_DNS";
    let reports = config.message(cluster::LOAD_REPORTS);
    if reports.is_some_and(|server| !server.has(source::SELF)) {
        let fault = Fault::new(
            "is not self, which gRPC NACKs",
            "use `self: {}`, as with_load_reports does",
        );
        faults.add(place, cluster::LOAD_REPORTS.0, fault);
    }
    if let Some(custom) = config.message(cluster::CUSTOM_TYPE) {
        if !matches!(custom.any(custom_type::CONFIG), Some((AGGREGATE, _))) {
            let fault = Fault::new("is no aggregate, so gRPC NACKs the cluster", REMEDY);
            faults.add(place, cluster::CUSTOM_TYPE.0, fault);
        }
        return;
    }
    let kind = match config.number(cluster::DISCOVERY) {
        LOGICAL_DNS => return,
        EDS => {
            let options = config.message(cluster::EDS).unwrap_or(Body::EMPTY);
            if !is_same_stream(options.message(eds::SOURCE)) {
                let fault = Fault::new(
                    "is neither ads nor self, which gRPC NACKs",
                    "use `ads: {}`, as eds_cluster does",
                );
                faults.add(place, "eds_cluster_config.eds_config", fault);
            }
            return;
        }
        STATIC => "STATIC, the default",
        STRICT_DNS => "STRICT_DNS",
        _ => "neither EDS nor LOGICAL_DNS",
    };
    let fault = Fault::new(format!("is {kind}, so gRPC NACKs the cluster"), REMEDY);
    faults.add(place, cluster::DISCOVERY.0, fault);
}

/// gRFC A42. Only the C core lacks `LEAST_REQUEST`.
fn check_lb_policy(config: Body<'_>, place: MessagePath<'_>, faults: &mut Faults) {
    let (policy, remedy) = match config.number(cluster::LB_POLICY) {
        RANDOM => ("RANDOM", "use the default, ROUND_ROBIN"),
        MAGLEV => ("MAGLEV", "use RING_HASH, as with_ring_hash does"),
        CLUSTER_PROVIDED => (
            "CLUSTER_PROVIDED",
            "remove lb_policy, and list ClusterProvided for Envoy and then RoundRobin for gRPC in load_balancing_policy, as grpc_aggregate_cluster does",
        ),
        RING_HASH => {
            let options = config.message(cluster::RING).unwrap_or(Body::EMPTY);
            if options.number(ring_options::FUNCTION) != XX_HASH_IN_OPTIONS {
                faults.add(place, "ring_hash_lb_config.hash_function", other_hash());
            }
            return;
        }
        _ => return,
    };
    let fault = Fault::new(format!("is {policy}, so gRPC NACKs the cluster"), remedy);
    faults.add(place, cluster::LB_POLICY.0, fault);
}

/// gRPC takes the first policy that it has. A `TypedStruct` can name one that the application has registered.
fn check_balancers(
    list: Body<'_>,
    levels_left: usize,
    place: MessagePath<'_>,
    faults: &mut Faults,
) {
    let Some(levels_left) = levels_left.checked_sub(1) else {
        return;
    };
    for (at, policy) in list.all(balancers::POLICIES).enumerate() {
        let named = policy.message(balancer::EXTENSION).unwrap_or(Body::EMPTY);
        match named.any(extension::CONFIG) {
            Some((ring::TYPE, config)) => {
                if config.number(ring::FUNCTION) != XX_HASH_IN_EXTENSION {
                    let field =
                        format!("policies[{at}].typed_extension_config.ring_hash.hash_function");
                    faults.add(place, &field, other_hash());
                }
                return;
            }
            Some((by_locality::TYPE, config)) => {
                return check_balancers(
                    config.message(by_locality::INNER).unwrap_or(Body::EMPTY),
                    levels_left,
                    format_args!(
                        "{place}policies[{at}].typed_extension_config.wrr_locality.endpoint_picking_policy."
                    ),
                    faults,
                );
            }
            Some((message, _))
                if PLAIN_BALANCERS.contains(&message) || is_typed_struct(message) =>
            {
                return;
            }
            _ => {}
        }
    }
    let fault = Fault::new(
        "gRPC has none of these policies, and NACKs the cluster",
        "append RoundRobin, WrrLocality, RingHash or PickFirst; each client takes the first policy that it has",
    );
    faults.add(place, balancers::POLICIES.0, fault);
}

fn other_hash() -> Fault {
    Fault::new(
        "is not XX_HASH, so gRPC NACKs the cluster; only its C core accepts DEFAULT_HASH",
        "set XX_HASH, or use with_ring_hash",
    )
}

/// gRPC has only the two algorithms of gRFC A50.
fn check_outliers(detection: Body<'_>, place: MessagePath<'_>, faults: &mut Faults) {
    let for_grpc = [
        outliers::ENFORCES_RATE,
        outliers::RATE_HOSTS,
        outliers::RATE_VOLUME,
        outliers::RATE_FACTOR,
        outliers::PERCENTAGE,
        outliers::ENFORCES_PERCENTAGE,
        outliers::PERCENTAGE_HOSTS,
        outliers::PERCENTAGE_VOLUME,
    ];
    if for_grpc.into_iter().any(|field| detection.has(field)) {
        return;
    }
    let counts = [outliers::ERRORS, outliers::GATEWAY_ERRORS];
    let is_set = |field: &_| detection.wrapped(*field).unwrap_or(0) > 0;
    if let Some(field) = counts.into_iter().find(is_set) {
        let fault = Fault::new(
            "gRPC ignores this field, so consecutive failures eject no endpoint",
            "set failure_percentage_threshold and enforcing_failure_percentage, as grpc_outlier_detection does",
        );
        faults.add_ignored(place, field.0, fault);
    }
}
