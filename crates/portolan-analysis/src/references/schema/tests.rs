//! Compares the table with the schema that the messages are generated from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use prost_reflect::{Cardinality, DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

use super::*;

pub(super) static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET).expect("the committed set decodes")
});

const ANY_MESSAGE: &str = "google.protobuf.Any";

/// All messages in the table by full name.
pub(super) fn table() -> BTreeMap<&'static str, &'static Message> {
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
fn the_fields_of_priority_groups_match_the_schema() {
    let config = at_end(&described(CLUSTER_SPECIFIER_PLUGIN.name), &PLUGIN_CONFIG);
    assert!(is_message(&config, ANY_MESSAGE));
    let member = "envoy.extensions.router.cluster_specifiers.priority_group.v3.ClusterWeight";
    field_at(&described(member), "cluster_name", WEIGHTED_NAME.1);
    let overrides = at_end(&described(PRIORITY_GROUPS.name), &[GROUP_OVERRIDES]);
    assert_eq!(overrides, Kind::String);
    field_at(&described(member), WEIGHT.0, WEIGHT.1);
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
