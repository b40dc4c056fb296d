//! Compares the table with the schema that the messages are generated from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use prost_reflect::{Cardinality, DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

use super::*;

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET).expect("the committed set decodes")
});

const ANY_MESSAGE: &str = "google.protobuf.Any";

/// All messages in the table by full name.
fn table() -> BTreeMap<&'static str, &'static Message> {
    let roots = ROOTS.iter().map(|(_, message)| *message);
    let in_any = IN_ANY.iter().flat_map(|family| family.iter().copied());
    let mut ahead: Vec<_> = roots.chain(in_any).chain([&NAMED_SERVER]).collect();
    let mut table = BTreeMap::new();
    while let Some(message) = ahead.pop() {
        if table.insert(message.name, message).is_none() {
            ahead.extend(
                message
                    .fields
                    .iter()
                    .filter_map(|field| inner(&field.holds)),
            );
        }
    }
    table
}

fn inner(holds: &'static Holds) -> Option<&'static Message> {
    match holds {
        Holds::Message(message) => Some(message),
        Holds::Entry(holds) => inner(holds),
        Holds::Name(..) | Holds::SelectedSecret | Holds::Any => None,
    }
}

pub(super) fn described(name: &str) -> MessageDescriptor {
    let message = POOL.get_message_by_name(name);
    message.unwrap_or_else(|| panic!("{name} is not in the schema"))
}

/// The field with this number, if it has the same name in the schema.
pub(super) fn field_at(message: &MessageDescriptor, name: &str, number: u32) -> FieldDescriptor {
    let field = message.get_field(number);
    let field = field.unwrap_or_else(|| panic!("{}.{name}", message.full_name()));
    assert_eq!(field.name(), name, "{}", message.full_name());
    field
}

fn holds(kind: &Kind, holds: &Holds) -> bool {
    match (holds, kind) {
        (Holds::Name(..) | Holds::SelectedSecret, Kind::String) => true,
        (Holds::Message(message), Kind::Message(described)) => {
            message.name == described.full_name()
        }
        (Holds::Any, Kind::Message(described)) => described.full_name() == ANY_MESSAGE,
        (Holds::Entry(value), Kind::Message(entry)) => {
            entry.is_map_entry()
                && entry.map_entry_key_field().kind() == Kind::String
                && self::holds(&entry.map_entry_value_field().kind(), value)
        }
        _ => false,
    }
}

pub(super) fn at_end(message: &MessageDescriptor, way: &[At]) -> Kind {
    let mut kind = Kind::Message(message.clone());
    for At(name, number) in way {
        let Kind::Message(message) = kind else {
            panic!("{name} is in no message");
        };
        let field = field_at(&message, name, *number);
        assert_ne!(field.cardinality(), Cardinality::Repeated, "{name}");
        kind = field.kind();
    }
    kind
}

fn is_message(kind: &Kind, name: &str) -> bool {
    kind.as_message()
        .is_some_and(|message| message.full_name() == name)
}

#[test]
fn each_entry_of_the_table_matches_the_schema() {
    for (name, message) in table() {
        let described = described(name);
        assert!(message.fields.len() <= MAX_FIELDS, "{name}");
        for field in message.fields {
            let theirs = field_at(&described, field.name, field.number);
            let repeated = theirs.cardinality() == Cardinality::Repeated;
            assert_eq!(field.repeated, repeated, "{name}.{}", field.name);
            assert!(holds(&theirs.kind(), &field.holds), "{name}.{}", field.name);
            if let Needed::If(at) | Needed::Unless(at) = field.needed {
                let kind = at_end(&described, &[at]);
                assert!(is_switch(&kind), "{name}.{}", at.0);
            }
        }
    }
}

fn is_switch(kind: &Kind) -> bool {
    *kind == Kind::Bool || is_message(kind, "google.protobuf.BoolValue")
}

#[test]
fn discovered_resources_have_a_config_source_and_a_name() {
    for (name, message) in table() {
        let Some(discovers) = &message.discovers else {
            continue;
        };
        let described = described(name);
        let source = at_end(&described, discovers.source);
        assert!(
            is_message(&source, "envoy.config.core.v3.ConfigSource"),
            "{name}"
        );
        assert_eq!(at_end(&described, discovers.named), Kind::String, "{name}");
        if let Unnamed::Namesake(at) = discovers.unnamed {
            assert_eq!(at_end(&described, &[at]), Kind::String, "{name}");
        }
        if let Some((at, value)) = discovers.only_if {
            let kind = at_end(&described, &[at]);
            let choices = kind.as_enum().expect("a choice").clone();
            assert!(
                choices.get_value(i32::try_from(value).unwrap()).is_some(),
                "{name}"
            );
        }
        if !discovers.softened_by.is_empty() {
            at_end(&described, discovers.softened_by);
        }
    }
}

#[test]
fn all_specifiers_of_a_config_source_are_known() {
    let source = described("envoy.config.core.v3.ConfigSource");
    let specifier = source
        .oneofs()
        .find(|o| o.name() == "config_source_specifier");
    for field in specifier.expect("there is one").fields() {
        let known = CONFIG_SOURCE.iter().find(|(at, _)| at.1 == field.number());
        assert_eq!(known.expect("it is known").0.0, field.name());
    }
    let cluster = described("envoy.config.cluster.v3.Cluster");
    for field in [HEALTH_CHECKS, DISCOVERY_TYPE, CLUSTER_TYPE] {
        field_at(&cluster, field.0, field.1);
    }
}

#[test]
fn the_fields_of_filter_chain_discovery_match_the_schema() {
    let listener = described("envoy.config.listener.v3.Listener");
    let source = at_end(&listener, &CHAIN_SOURCE);
    assert!(is_message(&source, "envoy.config.core.v3.ConfigSource"));
    assert!(is_message(
        &at_end(&listener, &[CHAIN_MATCHER]),
        MATCHER.name
    ));
    let chain = field_at(&listener, INLINE_CHAINS.0, INLINE_CHAINS.1).kind();
    let name = at_end(chain.as_message().unwrap(), &[CHAIN_NAME]);
    assert_eq!(name, Kind::String);
}

#[test]
fn the_fields_that_pieces_read_match_the_schema() {
    let messages: [(&str, &[At]); 12] = [
        ("endpoint.v3.ClusterLoadAssignment", &[ASSIGNMENT_POLICY]),
        ("endpoint.v3.ClusterLoadAssignment.Policy", &[STALE_AFTER]),
        ("listener.v3.Listener", &LISTENER_TUNING),
        (
            "listener.v3.Listener",
            &[DEFAULT_CHAIN, UDP_LISTENER, BIND_TO_PORT],
        ),
        ("listener.v3.FilterChain", &[CHAIN_MATCH]),
        ("route.v3.RouteConfiguration", &[INLINE_HOSTS]),
        ("route.v3.VirtualHost", &[HOST_NAME, DOMAINS, ROUTES]),
        ("route.v3.Route", &[ROUTE_ACTION_FIELD]),
        ("route.v3.RouteAction", &NAMED_CLUSTERS),
        ("route.v3.RouteAction", &CHOSEN_CLUSTERS),
        ("route.v3.WeightedCluster", &[CLUSTER_WEIGHTS]),
        (
            "route.v3.WeightedCluster.ClusterWeight",
            &[WEIGHTED_NAME, WEIGHT, WEIGHT_HEADER],
        ),
    ];
    for (message, fields) in messages {
        for At(name, number) in fields {
            field_at(
                &described(&format!("envoy.config.{message}")),
                name,
                *number,
            );
        }
    }
}

#[test]
fn the_fields_of_shifts_match_the_schema() {
    let weights = (&CLUSTER_WEIGHT, &shifts::WEIGHT_DETAILS[..]);
    for (message, fields) in shifts::BESIDE_DETAILS.into_iter().chain([weights]) {
        for At(name, number) in fields {
            field_at(&described(message.name), name, *number);
        }
    }
}

/// If the table contains a message, it must contain all of its fields that can contain references, except for these.
#[test]
fn no_field_with_a_known_message_is_missing() {
    const LEFT_OUT: &[&str] = &[
        // Selects a filter chain by name.
        "envoy.config.listener.v3.Listener.filter_chain_matcher",
        // Selects the parts of the client certificate to forward.
        "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager.forward_client_cert_matcher",
        // Selects the value to match.
        "xds.type.matcher.v3.Matcher.MatcherTree.input",
        // Only the address of an endpoint can name an internal listener.
        "envoy.config.listener.v3.Listener.address",
        "envoy.config.cluster.v3.Cluster.dns_resolvers",
        "envoy.extensions.transport_sockets.http_11_proxy.v3.Http11ProxyUpstreamTransport.default_proxy_address",
        // Envoy does not implement it.
        "envoy.config.endpoint.v3.ClusterLoadAssignment.named_endpoints",
        // Envoy 1.40 lacks it.
        "envoy.extensions.filters.network.dynamic_modules.v3.DynamicModuleNetworkFilter.access_log",
        // Selects a bucket.
        "envoy.extensions.filters.http.rate_limit_quota.v3.RateLimitQuotaFilterConfig.bucket_matchers",
    ];
    let table = table();
    let mut forgotten = Vec::new();
    for (name, message) in &table {
        for theirs in described(name).fields() {
            let known = message.fields.iter().any(|f| f.number == theirs.number());
            let kind = theirs.kind();
            let leads = kind.as_message().is_some_and(|m| {
                table.contains_key(m.full_name())
                    && m.full_name() != "envoy.config.core.v3.TypedExtensionConfig"
                    && m.full_name() != "envoy.config.core.v3.ConfigSource"
            });
            if leads && !known && !LEFT_OUT.contains(&theirs.full_name()) {
                forgotten.push(theirs.full_name().to_owned());
            }
        }
    }
    assert_eq!(forgotten, Vec::<String>::new());
}

#[test]
fn message_names_are_unique() {
    let families = IN_ANY.iter().flat_map(|family| family.iter());
    let mut known = BTreeSet::new();
    for message in families {
        assert!(known.insert(message.name), "{}", message.name);
        assert!(in_any(message.name).is_some_and(|found| found.name == message.name));
    }
    assert_eq!(in_any("acme.v1.Widget").map(|m| m.name), None);
}

/// Fields with names of clusters or secrets that are intentionally ignored, with the reasons. A name without a field is
/// a whole message.
const EXCUSED: &[(&str, &str)] = &[
    // Names of other objects.
    (
        "envoy.config.endpoint.v3.ClusterLoadAssignment.cluster_name",
        "its own name",
    ),
    ("envoy.config.endpoint.v3.ClusterStats", "a load report"),
    ("envoy.config.core.v3.Node", "the name of a group of nodes"),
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
        "envoy.extensions.filters.network.reverse_tunnel.v3.Validation",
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
        "envoy.extensions.router.cluster_specifiers.priority_group",
        "a plugin that chooses the cluster for each request",
    ),
    (
        "envoy.extensions.router.route_specifiers.dynamic_modules",
        "a module that chooses the route for each request",
    ),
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

/// Whether the name of the field indicates a cluster or a secret, or the field is the `name` in a list of clusters.
fn names_one(field: &FieldDescriptor) -> bool {
    let names = |word| field.name().contains(word);
    let message = field.parent_message();
    let mut beside = message
        .parent_message()
        .into_iter()
        .flat_map(|outer| Vec::from_iter(outer.fields()));
    let is_entry = field.name() == "name"
        && beside.any(|list| list.name() == "clusters" && held(&list).as_ref() == Some(message));
    field.kind() == Kind::String && (names("cluster") || names("secret") || is_entry)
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
            let is_whole = |rest: String| rest.is_empty() || rest.starts_with('.');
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
