//! Finds the extensions that a resource needs and an Envoy lacks.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use memchr::memmem::Finder;
use portolan_core::Resource;
use portolan_core::internal::protobuf::{self, Value, Wire};
use portolan_core::well_known::EXTENSION_CONFIG;
use prost_reflect::{Kind, MessageDescriptor};

use crate::schema::Schema;

/// The fields whose `Any` selects an extension by its type. A field with a wrapper stands for the `Any` in that wrapper.
///
/// Other fields would cause false findings. Envoy finds certificate validators and protocol options by their names, its node
/// lacks most actions and inputs of matchers, and metadata needs no extension.
const EXTENSION_POINTS: &[&str] = &[
    "envoy.config.accesslog.v3.AccessLog.typed_config",
    "envoy.config.cluster.v3.Cluster.CustomClusterType.typed_config",
    "envoy.config.cluster.v3.Cluster.typed_dns_resolver_config",
    "envoy.config.cluster.v3.Filter.typed_config",
    "envoy.config.cluster.v3.LoadBalancingPolicy.Policy.typed_extension_config",
    "envoy.config.core.v3.HealthCheck.CustomHealthCheck.typed_config",
    "envoy.config.core.v3.SubstitutionFormatString.formatters",
    "envoy.config.core.v3.TransportSocket.typed_config",
    "envoy.config.listener.v3.Filter.typed_config",
    "envoy.config.listener.v3.ListenerFilter.typed_config",
    "envoy.config.route.v3.ClusterSpecifierPlugin.extension",
    "envoy.config.route.v3.FilterConfig.config",
    "envoy.config.route.v3.Route.typed_per_filter_config",
    "envoy.config.route.v3.RouteConfiguration.typed_per_filter_config",
    "envoy.config.route.v3.VirtualHost.typed_per_filter_config",
    "envoy.config.route.v3.WeightedCluster.ClusterWeight.typed_per_filter_config",
    "envoy.config.trace.v3.Tracing.Http.typed_config",
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager.early_header_mutation_extensions",
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager.original_ip_detection_extensions",
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter.typed_config",
    "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext.custom_tls_certificate_selector",
];

const ANY: &str = "google.protobuf.Any";
const TYPED_CONFIG: &str = "envoy.config.core.v3.TypedExtensionConfig";
const FILTER_CONFIG: &str = "envoy.config.route.v3.FilterConfig";
const POLICIES: &str = "envoy.config.cluster.v3.LoadBalancingPolicy";
const TYPED_STRUCTS: [&str; 2] = ["xds.type.v3.TypedStruct", "udpa.type.v1.TypedStruct"];

const URL_PREFIX: &str = "type.googleapis.com/";

/// The limit of protobuf's parsers.
const MAX_DEPTH: usize = 100;

/// The full names of the configurations of extensions that a resource needs, and for which `has` returns `false`.
///
/// An extension that the resource marks as `is_optional` is not needed. Malformed parts have no findings.
pub fn missing_extensions(resource: &Resource, has: &dyn Fn(&str) -> bool) -> BTreeSet<String> {
    let url = resource.type_url();
    let body = resource.body();
    let mut search = ExtensionSearch {
        has,
        missing: BTreeSet::new(),
    };
    if mentions_other_type(&body, has)
        && let Some(message) = Schema::pool().get_message_by_name(url.message_name())
    {
        search.message(&message, &body, *url == EXTENSION_CONFIG, 0);
    }
    search.missing
}

/// Whether the bytes may have a type URL that is not listed. Most resources have none, so they need neither a walk nor the schema.
fn mentions_other_type(body: &[u8], has: &dyn Fn(&str) -> bool) -> bool {
    static PREFIX: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(URL_PREFIX));
    // A URL of less than 128 bytes follows the one byte of its length.
    let name_at = |at: usize| {
        let len = usize::from(*body.get(at.checked_sub(1)?)?);
        str::from_utf8(body.get(at + URL_PREFIX.len()..at + len)?).ok()
    };
    PREFIX
        .find_iter(body)
        .any(|at| !name_at(at).is_some_and(has))
}

struct ExtensionSearch<'a> {
    has: &'a dyn Fn(&str) -> bool,
    missing: BTreeSet<String>,
}

impl ExtensionSearch<'_> {
    /// `is_point` is true if the field of this message is an extension point.
    fn message(&mut self, message: &MessageDescriptor, bytes: &[u8], is_point: bool, depth: usize) {
        if depth > MAX_DEPTH {
            return;
        }
        match message.full_name() {
            ANY => return self.any(bytes, is_point, depth),
            POLICIES if self.has_policy(bytes) => return,
            _ if is_optional(message, bytes) => return,
            _ => {}
        }
        let is_wrapper = message.is_map_entry() || message.full_name() == TYPED_CONFIG;
        for (number, value) in protobuf::fields(bytes).map_while(Result::ok) {
            if let Value::Bytes(value) = value
                && let Some(field) = message.get_field(number)
                && let Kind::Message(inner) = field.kind()
            {
                let is_point =
                    (is_point && is_wrapper) || EXTENSION_POINTS.contains(&field.full_name());
                self.message(&inner, value, is_point, depth + 1);
            }
        }
    }

    fn any(&mut self, any: &[u8], is_point: bool, depth: usize) {
        let (name, value) = unpack(any);
        if is_point && name != FILTER_CONFIG && !self.is_available(name) {
            self.missing.insert(name.to_owned());
        } else if let Some(message) = Schema::pool().get_message_by_name(name) {
            self.message(&message, value, false, depth + 1);
        }
    }

    /// Without a type of its own, a configuration selects its extension by name.
    fn is_available(&self, name: &str) -> bool {
        name.is_empty() || name.starts_with("google.protobuf.") || (self.has)(name)
    }

    /// Envoy uses the first load balancing policy that it has.
    fn has_policy(&self, policies: &[u8]) -> bool {
        let configs = protobuf::repeated(policies, 1).map(|policy| field(field(policy, 4), 2));
        configs.map(unpack).any(|(name, _)| self.is_available(name))
    }
}

/// The full name and the content of an `Any`. A `TypedStruct` has the name of the message that it stands for, and no content.
fn unpack(any: &[u8]) -> (&str, &[u8]) {
    fn name(message: &[u8]) -> &str {
        let url = str::from_utf8(field(message, 1)).unwrap_or_default();
        url.rsplit('/').next().unwrap_or(url)
    }
    let value = field(any, 2);
    if TYPED_STRUCTS.contains(&name(any)) {
        (name(value), &[])
    } else {
        (name(any), value)
    }
}

fn field(message: &[u8], number: u32) -> &[u8] {
    let last = protobuf::repeated(message, number).last();
    last.unwrap_or_default()
}

fn is_optional(message: &MessageDescriptor, bytes: &[u8]) -> bool {
    let flag = message.get_field_by_name("is_optional");
    let value = flag.and_then(|field| protobuf::last(bytes, field.number(), Wire::Varint).ok()?);
    value
        .and_then(Value::varint)
        .is_some_and(|number| number != 0)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_reflect::DynamicMessage;

    use super::*;

    const LISTENER: &str = "envoy.config.listener.v3.Listener";
    const CLUSTER: &str = "envoy.config.cluster.v3.Cluster";
    const ROUTES: &str = "envoy.config.route.v3.RouteConfiguration";
    const MANAGER: &str =
        "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";

    /// In `text`, `NEW` is the configuration of an extension that the node lacks, and `OLD` of one that it has.
    fn is_missing(message: &'static str, text: &str) -> bool {
        let text = text
            .replace("NEW", "{ type_url: 'type.googleapis.com/example.New' }")
            .replace("OLD", "{ type_url: 'type.googleapis.com/example.Old' }");
        let body = DynamicMessage::parse_text_format(Schema::known(message), &text).unwrap();
        let url = format!("{URL_PREFIX}{message}").leak();
        let url = portolan_core::TypeUrl::from_static(url);
        let resource = Resource::builder(url, "name", body.encode_to_vec()).build();
        let has = |name: &str| ["example.Old", MANAGER].contains(&name);
        let missing = missing_extensions(&resource.unwrap(), &has);
        assert!(missing.iter().all(|it| it == "example.New"), "{missing:?}");
        !missing.is_empty()
    }

    #[test]
    fn each_extension_point_is_a_field_of_the_schema() {
        for point in EXTENSION_POINTS {
            let (message, name) = point.rsplit_once('.').unwrap();
            let field = Schema::known(message).get_field_by_name(name).expect(point);
            let kind = field.kind();
            let inner = kind.as_message().expect(point).full_name();
            assert!(
                field.is_map() || [ANY, TYPED_CONFIG].contains(&inner),
                "{point}"
            );
        }
    }

    #[test]
    fn a_filter_is_needed_unless_it_is_optional_or_selected_by_name() {
        let written = |wrapper: &str| {
            format!("typed_config {{ [{URL_PREFIX}{wrapper}] {{ type_url: 'a/example.New' }} }}")
        };
        for (filter, expected) in [
            ("typed_config NEW", true),
            ("typed_config OLD", false),
            ("typed_config NEW is_optional: true", false),
            (&written(TYPED_STRUCTS[0]), true),
            (&written(TYPED_STRUCTS[1]), true),
            (
                "typed_config { type_url: 'type.googleapis.com/google.protobuf.Empty' }",
                false,
            ),
        ] {
            let manager = format!("[{URL_PREFIX}{MANAGER}] {{ http_filters {{ {filter} }} }}");
            let text = format!("filter_chains {{ filters {{ typed_config {{ {manager} }} }} }}");
            assert_eq!(is_missing(LISTENER, &text), expected, "{filter}");
        }
        assert!(is_missing(TYPED_CONFIG, "typed_config NEW"));
    }

    #[test]
    fn the_override_of_a_filter_is_needed_unless_it_is_optional() {
        let wrapped = |text| format!("{{ [{URL_PREFIX}{FILTER_CONFIG}] {{ {text} }} }}");
        for (value, expected) in [
            ("NEW".to_owned(), true),
            (wrapped("config NEW"), true),
            (wrapped("config NEW is_optional: true"), false),
            (wrapped("disabled: true"), false),
        ] {
            let entry = format!("typed_per_filter_config {{ key: 'a' value {value} }}");
            let text = format!("virtual_hosts {{ routes {{ {entry} }} }}");
            assert_eq!(is_missing(ROUTES, &text), expected, "{value}");
        }
    }

    #[test]
    fn one_load_balancing_policy_is_enough() {
        let policy = |it| format!("policies {{ typed_extension_config {{ typed_config {it} }} }}");
        let cluster = |policies: String| format!("load_balancing_policy {{ {policies} }}");
        assert!(is_missing(CLUSTER, &cluster(policy("NEW"))));
        assert!(!is_missing(
            CLUSTER,
            &cluster(policy("NEW") + &policy("OLD"))
        ));
    }

    #[test]
    fn metadata_protocol_options_and_matchers_need_no_listed_extension() {
        for (message, text) in [
            (
                CLUSTER,
                "metadata { typed_filter_metadata { key: 'a' value NEW } }",
            ),
            (
                CLUSTER,
                "typed_extension_protocol_options { key: 'a' value NEW }",
            ),
            (
                ROUTES,
                "virtual_hosts { matcher { on_no_match { action { typed_config NEW } } } }",
            ),
            (ROUTES, "name: 'type.googleapis.com/example.New'"),
        ] {
            assert!(!is_missing(message, text), "{text}");
        }
    }
}
