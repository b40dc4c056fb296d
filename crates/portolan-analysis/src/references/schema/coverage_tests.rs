//! Searches the schema for fields that name a cluster or a secret, so that a new Envoy API cannot add one unnoticed.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::tests::{POOL, described, field_at, table};
use super::{At, Message, ON_DEMAND_SELECTOR, SELECTOR_SOURCE};

/// Fields with names of clusters or secrets that are intentionally ignored, with the reasons. The name of a message or package
/// covers its secrets and its calls of services, but each field that itself names a cluster needs an entry.
const EXCUSED: &[(&str, &str)] = &[
    // Names of other objects.
    (
        "envoy.config.endpoint.v3.ClusterLoadAssignment.cluster_name",
        "its own name",
    ),
    (
        "envoy.config.endpoint.v3.ClusterStats.cluster_name",
        "a load report",
    ),
    (
        "envoy.config.endpoint.v3.ClusterStats.cluster_service_name",
        "a load report",
    ),
    (
        "envoy.config.core.v3.Node.cluster",
        "the name of a group of nodes",
    ),
    (
        "envoy.config.route.v3.RouteAction.cluster_header",
        "a header",
    ),
    (
        "envoy.config.route.v3.RouteAction.RequestMirrorPolicy.cluster_header",
        "a header",
    ),
    (
        "envoy.config.route.v3.WeightedCluster.ClusterWeight.cluster_header",
        "a header",
    ),
    (
        "envoy.extensions.filters.network.thrift_proxy.v3.RouteAction.cluster_header",
        "a header",
    ),
    (
        "envoy.config.route.v3.RouteAction.cluster_specifier_plugin",
        "a plugin of the same message",
    ),
    (
        "envoy.extensions.filters.http.fault.v3.HTTPFault.upstream_cluster",
        "a condition",
    ),
    (
        "envoy.extensions.filters.network.reverse_tunnel.v3.ReverseTunnel.validation",
        "conditions on the peer",
    ),
    (
        "envoy.extensions.filters.network.reverse_tunnel.v3.ReverseTunnel.required_cluster_name",
        "a condition on the peer",
    ),
    (
        "envoy.extensions.filters.network.reverse_tunnel.v3.Validation.cluster_id_format",
        "conditions on the peer",
    ),
    (
        "envoy.extensions.clusters.dynamic_modules.v3.ClusterConfig.cluster_name",
        "chooses code in the module",
    ),
    ("envoy.extensions.common.aws.v3", "credentials themselves"),
    (
        "envoy.extensions.filters.http.aws_lambda.v3",
        "credentials themselves",
    ),
    (
        "envoy.extensions.filters.http.aws_request_signing.v3",
        "credentials themselves",
    ),
    (
        "envoy.extensions.filters.network.redis_proxy.v3.AwsIam",
        "credentials themselves",
    ),
    (
        "envoy.extensions.filters.network.redis_proxy.v3.RedisProtocolOptions",
        "credentials themselves",
    ),
    (
        "envoy.extensions.health_checkers.redis.v3.Redis",
        "credentials themselves",
    ),
    // Not provided as a named resource of a well-known type.
    (
        "envoy.config.cluster.v3.Cluster.lrs_server",
        "takes load reports, and clusters work without it",
    ),
    (
        "envoy.config.listener.v3.Listener.fcds_config",
        "discovers filter chains, which are no well-known type",
    ),
    (
        "envoy.config.listener.v3.Listener.FcdsConfig",
        "discovers filter chains, which are no well-known type",
    ),
    (
        "envoy.extensions.access_loggers.filters.process_ratelimit.v3",
        "discovers token buckets, which are no well-known type",
    ),
    (
        "envoy.extensions.clusters.aggregate.v3.AggregateClusterResource",
        "discovers aggregates, which are no well-known type",
    ),
    (
        "envoy.extensions.filters.network.dubbo_proxy.v3.Drds",
        "discovers Dubbo routes, which are no well-known type",
    ),
    (
        "envoy.extensions.filters.network.dubbo_proxy.v3.DubboProxy.drds",
        "discovers Dubbo routes, which are no well-known type",
    ),
    (
        "envoy.extensions.filters.network.generic_proxy.v3.GenericRds",
        "discovers generic routes, which are no well-known type",
    ),
    (
        "envoy.extensions.filters.network.generic_proxy.v3.GenericProxy.generic_rds",
        "discovers generic routes, which are no well-known type",
    ),
    (
        "envoy.extensions.filters.network.thrift_proxy.v3.Trds",
        "discovers Thrift routes, which are no well-known type",
    ),
    (
        "envoy.extensions.filters.network.thrift_proxy.v3.ThriftProxy.trds",
        "discovers Thrift routes, which are no well-known type",
    ),
    // Names that depend on the request.
    (
        "envoy.extensions.router.cluster_specifiers.priority_group.v3.PriorityGroupsOverride",
        "the metadata of a request",
    ),
    (
        "envoy.extensions.filters.http.on_demand.v3",
        "clusters are named by requests",
    ),
    (
        "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy.on_demand",
        "clusters are named by connections",
    ),
    (
        "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy.OnDemand",
        "clusters are named by connections",
    ),
    // Requests do not fail without them.
    (
        "envoy.config.cluster.v3.Cluster.health_checks",
        "reports events of health checks",
    ),
    (
        "envoy.config.core.v3.HealthCheck",
        "reports events of health checks",
    ),
    (
        "envoy.config.core.v3.EventServiceConfig",
        "reports events of health checks",
    ),
    ("envoy.config.tap.v3", "copies traffic for debugging"),
    (
        "envoy.extensions.common.tap.v3",
        "copies traffic for debugging",
    ),
    (
        "envoy.extensions.filters.http.tap.v3",
        "copies traffic for debugging",
    ),
    (
        "envoy.extensions.transport_sockets.tap.v3.Tap.common_config",
        "copies traffic for debugging",
    ),
    (
        "envoy.config.trace.v3.TraceServiceConfig",
        "reports traces; configured in the bootstrap",
    ),
    (
        "envoy.extensions.tracers.opentelemetry.samplers.v3",
        "fetches rates of samples",
    ),
    (
        "envoy.extensions.filters.network.http_connection_manager.v3.ScopedRoutes.rds_config_source",
        "the scopes name their route configurations",
    ),
    // In extensions whose references are ignored.
    ("envoy.extensions.formatter", "formats of logs and headers"),
    (
        "envoy.extensions.http.early_header_mutation",
        "changes of headers",
    ),
    (
        "envoy.extensions.http.header_formatters",
        "formats of headers",
    ),
    (
        "envoy.extensions.health_checkers.dynamic_modules",
        "health checks",
    ),
    (
        "envoy.extensions.load_balancing_policies",
        "load balancing policies",
    ),
    ("envoy.extensions.matching", "conditions of matchers"),
    (
        "envoy.extensions.transport_sockets.tls.cert_validator",
        "validators of certificates",
    ),
    (
        "envoy.extensions.transport_sockets.tls.handshakers",
        "handshakers of TLS",
    ),
    // Envoy 1.40 lacks these extensions.
    (
        "envoy.extensions.local_address_selectors.dynamic_modules",
        "unreleased",
    ),
    (
        "envoy.extensions.transport_sockets.tls.cert_selectors.dynamic_modules",
        "unreleased",
    ),
    // Part of the bootstrap, which is not a resource.
    ("envoy.extensions.resource_monitors", "bootstrap"),
    ("envoy.extensions.bootstrap", "bootstrap"),
    ("envoy.extensions.config.validators", "bootstrap"),
    ("envoy.extensions.wasm.v3.WasmService", "bootstrap"),
];

fn names_one(field: &FieldDescriptor) -> bool {
    names_cluster(field) || (field.kind() == Kind::String && field.name().contains("secret"))
}

/// Whether the field has text or text keys and its name indicates a cluster, or it is the `name` in a list of clusters.
fn names_cluster(field: &FieldDescriptor) -> bool {
    let message = field.parent_message();
    let mut beside = message
        .parent_message()
        .into_iter()
        .flat_map(|outer| Vec::from_iter(outer.fields()));
    let is_entry = field.name() == "name"
        && beside.any(|list| list.name() == "clusters" && held(&list).as_ref() == Some(message));
    let kind = match field.kind() {
        Kind::Message(entry) if entry.is_map_entry() => entry.map_entry_key_field().kind(),
        kind => kind,
    };
    kind == Kind::String && (field.name().contains("cluster") || is_entry)
}

/// The message type of a field or of the values in a map.
fn held(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    match field.kind().as_message()? {
        entry if entry.is_map_entry() => entry.map_entry_value_field().kind().as_message().cloned(),
        message => Some(message.clone()),
    }
}

/// Messages with a path to the name of a cluster or secret that does not contain an `Any`.
fn leading() -> BTreeMap<String, MessageDescriptor> {
    const BOOTSTRAP: [&str; 3] = [
        "envoy.config.bootstrap.",
        "envoy.config.metrics.",
        "envoy.extensions.stat_sinks.",
    ];
    let is_sent = |message: &MessageDescriptor| {
        let name = message.full_name();
        let is_configuration =
            name.starts_with("envoy.config.") || name.starts_with("envoy.extensions.");
        is_configuration
            && !message.is_map_entry()
            && !BOOTSTRAP.iter().any(|b| name.starts_with(b))
    };
    let mut leading = BTreeMap::new();
    loop {
        let leads = |field: FieldDescriptor| {
            names_one(&field) || held(&field).is_some_and(|m| leading.contains_key(m.full_name()))
        };
        let found = POOL
            .all_messages()
            .filter(is_sent)
            .filter(|m| m.fields().any(leads));
        let found: BTreeMap<_, _> = found.map(|m| (m.full_name().to_owned(), m)).collect();
        if found.len() == leading.len() {
            return leading;
        }
        leading = found;
    }
}

/// The fields on the paths to each `ConfigSource` for discovery.
fn sources(table: &BTreeMap<&'static str, &'static Message>) -> BTreeSet<String> {
    let selector = described(ON_DEMAND_SELECTOR.name);
    let [At(name, number)] = SELECTOR_SOURCE;
    let mut sources = BTreeSet::from([field_at(&selector, name, number).full_name().to_owned()]);
    for (name, message) in table {
        let way = message
            .discovers
            .iter()
            .flat_map(|discovers| discovers.source);
        let mut described = described(name);
        for At(_, number) in way {
            let field = described.get_field(*number).unwrap();
            sources.insert(field.full_name().to_owned());
            described = field.kind().as_message().unwrap().clone();
        }
    }
    sources
}

#[test]
fn each_field_with_a_cluster_or_secret_is_in_the_table_or_ignored_with_a_reason() {
    let (table, leading) = (table(), leading());
    let sources = sources(&table);
    let is_followed = |message: &str, field: &FieldDescriptor| {
        let fields = table.get(message).map_or(&[][..], |message| message.fields);
        let mut fields = fields.iter();
        fields.any(|f| f.number == field.number()) || sources.contains(field.full_name())
    };
    let mut used = vec![false; EXCUSED.len()];
    let mut forgotten = Vec::new();
    for (name, message) in &leading {
        for field in message.fields() {
            let leads = names_one(&field)
                || held(&field).is_some_and(|m| leading.contains_key(m.full_name()));
            if !leads || is_followed(name, &field) {
                continue;
            }
            let rest = |excused: &str| field.full_name().strip_prefix(excused).map(str::to_owned);
            let is_whole =
                |rest: String| rest.is_empty() || (rest.starts_with('.') && !names_cluster(&field));
            match EXCUSED
                .iter()
                .position(|(excused, _)| rest(excused).is_some_and(is_whole))
            {
                Some(at) => used[at] = true,
                None => forgotten.push(field.full_name().to_owned()),
            }
        }
    }
    assert_eq!(forgotten, Vec::<String>::new());
    let unused = EXCUSED.iter().zip(used).filter(|(_, used)| !used);
    assert_eq!(
        unused.map(|((excused, _), _)| *excused).collect::<Vec<_>>(),
        Vec::<&str>::new()
    );
}
