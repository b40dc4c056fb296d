//! The fields by which a virtual host or a route selects requests, and can reject them.

use super::At;

/// The fields of a virtual host, other than its routes, by which it can reject a request.
pub(crate) const HOST_RESTRICTIONS: [At; 4] = [
    At("require_tls", 4),
    At("typed_per_filter_config", 15),
    HOST_MATCHER,
    At("route_specifiers", 26),
];
pub(crate) const HOST_MATCHER: At = At("matcher", 21);

/// The mirrors of a route configuration, a virtual host and a `RouteAction`, and the header by which one chooses its cluster.
pub(crate) const SHARED_MIRRORS: At = At("request_mirror_policies", 13);
pub(crate) const HOST_MIRRORS: At = At("request_mirror_policies", 22);
pub(crate) const ROUTE_MIRRORS: At = At("request_mirror_policies", 30);
pub(crate) const MIRROR_HEADER: At = At("cluster_header", 5);

/// The plugins of a route configuration, by which its routes can choose their cluster.
pub(crate) const SHARED_PLUGINS: At = At("cluster_specifier_plugins", 12);

pub(crate) const ROUTE_MATCH: At = At("match", 1);
pub(crate) const ROUTE_NAME: At = At("name", 14);

/// The actions of a route that do not forward a request.
pub(crate) const LOCAL_ACTIONS: [At; 4] = [
    At("redirect", 3),
    DIRECT_RESPONSE,
    At("filter_action", 17),
    At("non_forwarding_action", 18),
];
pub(crate) const DIRECT_RESPONSE: At = At("direct_response", 7);

/// The fields by which a `RouteAction` follows the redirect of a backend, and selects a virtual host again.
pub(crate) const INTERNAL_REDIRECTS: [At; 2] = [
    At("internal_redirect_policy", 34),
    At("internal_redirect_action", 26),
];

/// The fields by which a route, and one of its weighted clusters, configure the extensions that see a request.
pub(crate) const ROUTE_OVERRIDES: [At; 2] = [FILTER_OVERRIDES, At("route_specifiers", 21)];
pub(crate) const FILTER_OVERRIDES: At = At("typed_per_filter_config", 13);
pub(crate) const WEIGHT_OVERRIDES: At = At("typed_per_filter_config", 10);

/// The timeouts and retries of a `RouteAction`. They have no effect on where a request goes, or on whether it is allowed.
pub(crate) const ROUTE_TUNING: [At; 9] = [
    At("timeout", 8),
    At("idle_timeout", 24),
    At("flush_timeout", 42),
    At("max_stream_duration", 36),
    At("max_grpc_timeout", 23),
    At("grpc_timeout_offset", 28),
    At("retry_policy", 9),
    At("retry_policy_typed_config", 33),
    At("hedge_policy", 27),
];

/// The fields of a `RouteMatch` that select paths. A valid route has exactly one.
pub(crate) const PATH_SPECIFIERS: [At; 6] = [
    PATH_PREFIX,
    EXACT_PATH,
    PATH_SEGMENTS,
    PATH_REGEX,
    At("connect_matcher", 12),
    At("path_match_policy", 15),
];
pub(crate) const PATH_PREFIX: At = At("prefix", 1);
pub(crate) const EXACT_PATH: At = At("path", 2);
pub(crate) const PATH_SEGMENTS: At = At("path_separated_prefix", 14);
pub(crate) const PATH_REGEX: At = At("safe_regex", 10);
/// The expression in a `RegexMatcher`.
pub(crate) const REGEX: At = At("regex", 2);

#[cfg(test)]
mod tests {
    use prost_reflect::Kind;

    use super::*;
    use crate::references::schema::tests::{at_end, described, field_at};

    #[test]
    fn the_fields_of_routing_match_the_schema() {
        let messages: [(&str, &[At]); 12] = [
            ("VirtualHost", &HOST_RESTRICTIONS),
            ("RouteConfiguration", &[SHARED_MIRRORS, SHARED_PLUGINS]),
            ("VirtualHost", &[HOST_MIRRORS]),
            ("RouteAction", &[ROUTE_MIRRORS]),
            ("RouteAction", &INTERNAL_REDIRECTS),
            ("RouteAction.RequestMirrorPolicy", &[MIRROR_HEADER]),
            ("Route", &[ROUTE_MATCH, ROUTE_NAME]),
            ("Route", &LOCAL_ACTIONS),
            ("Route", &ROUTE_OVERRIDES),
            ("RouteMatch", &PATH_SPECIFIERS),
            ("RouteAction", &ROUTE_TUNING),
            ("WeightedCluster.ClusterWeight", &[WEIGHT_OVERRIDES]),
        ];
        for (message, fields) in messages {
            let message = described(&format!("envoy.config.route.v3.{message}"));
            for At(name, number) in fields {
                field_at(&message, name, *number);
            }
        }
        let route_match = described("envoy.config.route.v3.RouteMatch");
        assert_eq!(at_end(&route_match, &[PATH_REGEX, REGEX]), Kind::String);
        let specifiers = route_match.oneofs().next().unwrap().fields().count();
        assert_eq!(specifiers, PATH_SPECIFIERS.len());
        let route = described("envoy.config.route.v3.Route");
        let actions = route.oneofs().next().unwrap().fields().count();
        assert_eq!(actions, LOCAL_ACTIONS.len() + 1);
    }
}
