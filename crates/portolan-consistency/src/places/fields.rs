//! The fields that lead from a resource to its named parts. Findings need them without the `schema` feature too.

pub(super) const ANY: &str = "google.protobuf.Any";

const LISTENER: &str = "envoy.config.listener.v3.Listener";
const API_LISTENER: &str = "envoy.config.listener.v3.ApiListener";
const CHAIN: &str = "envoy.config.listener.v3.FilterChain";
const LISTENER_FILTER: &str = "envoy.config.listener.v3.ListenerFilter";
const NETWORK_FILTER: &str = "envoy.config.listener.v3.Filter";
const UDP_PROXY: &str = "envoy.extensions.filters.udp.udp_proxy.v3.UdpProxyConfig";
const SESSION_FILTER: &str =
    "envoy.extensions.filters.udp.udp_proxy.v3.UdpProxyConfig.SessionFilter";
const MANAGER: &str =
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
const UPGRADE: &str = "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager.UpgradeConfig";
const HTTP_FILTER: &str = "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter";
const SCOPES: &str = "envoy.extensions.filters.network.http_connection_manager.v3.ScopedRoutes";
const SCOPE_LIST: &str =
    "envoy.extensions.filters.network.http_connection_manager.v3.ScopedRouteConfigurationsList";
const ROUTER: &str = "envoy.extensions.filters.http.router.v3.Router";
const EXTENSION: &str = "envoy.config.core.v3.TypedExtensionConfig";

const SCOPE: &str = "envoy.config.route.v3.ScopedRouteConfiguration";
const ROUTES: &str = "envoy.config.route.v3.RouteConfiguration";
const HOST: &str = "envoy.config.route.v3.VirtualHost";
const ROUTE_LIST: &str = "envoy.config.route.v3.RouteList";
const ROUTE: &str = "envoy.config.route.v3.Route";

const MATCHER: &str = "xds.type.matcher.v3.Matcher";
const MATCHER_LIST: &str = "xds.type.matcher.v3.Matcher.MatcherList";
const FIELD_MATCHER: &str = "xds.type.matcher.v3.Matcher.MatcherList.FieldMatcher";
const MATCHER_TREE: &str = "xds.type.matcher.v3.Matcher.MatcherTree";
const MATCH_MAP: &str = "xds.type.matcher.v3.Matcher.MatcherTree.MatchMap";
const ON_MATCH: &str = "xds.type.matcher.v3.Matcher.OnMatch";
const ACTION: &str = "xds.core.v3.TypedExtensionConfig";

const CLUSTER: &str = "envoy.config.cluster.v3.Cluster";
const CLUSTER_FILTER: &str = "envoy.config.cluster.v3.Filter";
const HTTP_OPTIONS: &str = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";

pub(super) const FILTER: &str = "filter";

/// The message, its term in a finding, and the number of its `name` field.
const NAMED: &[(&str, &str, u32)] = &[
    (CHAIN, "filter chain", 7),
    (LISTENER_FILTER, FILTER, 1),
    (NETWORK_FILTER, FILTER, 1),
    (SESSION_FILTER, FILTER, 1),
    (HTTP_FILTER, FILTER, 1),
    (CLUSTER_FILTER, FILTER, 1),
    (HOST, "virtual host", 1),
    (ROUTE, "route", 14),
];

/// The message, the name and the number of its field, and the message in that field. For a map, that is the message of its values.
const FIELDS: &[(&str, &str, u32, &str)] = &[
    (LISTENER, "filter_chains", 3, CHAIN),
    (LISTENER, "listener_filters", 9, LISTENER_FILTER),
    (LISTENER, "api_listener", 19, API_LISTENER),
    (LISTENER, "default_filter_chain", 25, CHAIN),
    (CHAIN, "filters", 3, NETWORK_FILTER),
    (UDP_PROXY, "session_filters", 11, SESSION_FILTER),
    (MANAGER, "route_config", 4, ROUTES),
    (MANAGER, "http_filters", 5, HTTP_FILTER),
    (MANAGER, "upgrade_configs", 23, UPGRADE),
    (MANAGER, "scoped_routes", 31, SCOPES),
    (UPGRADE, "filters", 2, HTTP_FILTER),
    (ROUTER, "upstream_http_filters", 8, HTTP_FILTER),
    (SCOPES, "scoped_route_configurations_list", 4, SCOPE_LIST),
    (SCOPE_LIST, "scoped_route_configurations", 1, SCOPE),
    (SCOPE, "route_configuration", 5, ROUTES),
    (ROUTES, "virtual_hosts", 2, HOST),
    (HOST, "routes", 3, ROUTE),
    (HOST, "matcher", 21, MATCHER),
    (MATCHER, "matcher_list", 1, MATCHER_LIST),
    (MATCHER, "matcher_tree", 2, MATCHER_TREE),
    (MATCHER, "on_no_match", 3, ON_MATCH),
    (MATCHER_LIST, "matchers", 1, FIELD_MATCHER),
    (FIELD_MATCHER, "on_match", 2, ON_MATCH),
    (MATCHER_TREE, "exact_match_map", 2, MATCH_MAP),
    (MATCHER_TREE, "prefix_match_map", 3, MATCH_MAP),
    (MATCH_MAP, "map", 1, ON_MATCH),
    (ON_MATCH, "matcher", 1, MATCHER),
    (ON_MATCH, "action", 2, ACTION),
    (ROUTE_LIST, "routes", 1, ROUTE),
    (CLUSTER, "typed_extension_protocol_options", 36, ANY),
    (CLUSTER, "filters", 40, CLUSTER_FILTER),
    (HTTP_OPTIONS, "http_filters", 6, HTTP_FILTER),
];

/// The message, and the number of its `Any` field. A path has the type of the content instead of the field's name.
const PACKED: &[(&str, u32)] = &[
    (API_LISTENER, 1),
    (LISTENER_FILTER, 3),
    (NETWORK_FILTER, 4),
    (HTTP_FILTER, 4),
    (EXTENSION, 2),
    (ACTION, 2),
];

/// The term for a message with a name, and the number of its `name` field.
pub(super) fn name_field(message: &str) -> Option<(&'static str, u32)> {
    let (_, term, number) = NAMED.iter().find(|(own, ..)| *own == message)?;
    Some((term, *number))
}

/// The number of a field, and the message in it.
pub(super) fn nested_field(message: &str, field: &str) -> Option<(u32, &'static str)> {
    let mut all = FIELDS.iter();
    let (.., number, content) = all.find(|(own, name, ..)| *name == field && *own == message)?;
    Some((*number, content))
}

pub(super) fn packed_field(message: &str) -> Option<u32> {
    let (_, number) = PACKED.iter().find(|(own, _)| *own == message)?;
    Some(*number)
}

#[cfg(test)]
mod tests {
    use prost_reflect::{DescriptorPool, FieldDescriptor};

    use super::*;

    fn content_of(field: &FieldDescriptor) -> String {
        let message = field.kind().as_message().unwrap().clone();
        if message.is_map_entry() {
            return content_of(&message.map_entry_value_field());
        }
        message.full_name().to_owned()
    }

    #[test]
    fn each_field_on_the_way_to_a_name_is_in_the_schema() {
        let pool = DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET).unwrap();
        let field = |message: &str, number: u32| {
            let described = pool.get_message_by_name(message).expect(message);
            described.get_field(number).expect(message)
        };
        for (message, _, number) in NAMED {
            assert_eq!(field(message, *number).name(), "name", "{message}");
        }
        for (message, name, number, content) in FIELDS {
            let field = field(message, *number);
            assert_eq!((field.name(), &*content_of(&field)), (*name, *content));
        }
        for (message, number) in PACKED {
            assert_eq!(content_of(&field(message, *number)), ANY, "{message}");
        }
    }
}
