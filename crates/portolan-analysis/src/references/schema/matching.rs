//! Messages that contain other kinds of messages: match trees and nested extensions.

use super::{At, Discovers, Field, Holds, Message, any, field, many, one, repeated};

pub(super) static TYPED_EXTENSION_CONFIG: Message =
    Message::new("envoy.config.core.v3.TypedExtensionConfig", TYPED_CONFIG);

pub(super) const IN_ANY: &[&Message] = &[
    &EXTENSION_WITH_MATCHER,
    &EXTENSION_WITH_MATCHER_PER_ROUTE,
    &COMPOSITE,
    &COMPOSITE_PER_ROUTE,
    &EXECUTE_FILTER_ACTION,
    &IP_MATCHER,
    &SERVER_NAME_MATCHER,
];

static ACTION: Message = Message::new("xds.core.v3.TypedExtensionConfig", TYPED_CONFIG);

const TYPED_CONFIG: &[Field] = &[any("typed_config", 2)];

pub(crate) static MATCHER: Message = Message::new(
    "xds.type.matcher.v3.Matcher",
    &[
        one("matcher_list", 1, &MATCHER_LIST),
        one("matcher_tree", 2, &MATCHER_TREE),
        one("on_no_match", 3, &ON_MATCH),
    ],
);

static MATCHER_LIST: Message = Message::new(
    "xds.type.matcher.v3.Matcher.MatcherList",
    &[many("matchers", 1, &FIELD_MATCHER)],
);

static FIELD_MATCHER: Message = Message::new(
    "xds.type.matcher.v3.Matcher.MatcherList.FieldMatcher",
    &[one("on_match", 2, &ON_MATCH)],
);

static MATCHER_TREE: Message = Message::new(
    "xds.type.matcher.v3.Matcher.MatcherTree",
    &[
        one("exact_match_map", 2, &MATCH_MAP),
        one("prefix_match_map", 3, &MATCH_MAP),
        one("custom_match", 4, &ACTION),
    ],
);

static MATCH_MAP: Message = Message::new(
    "xds.type.matcher.v3.Matcher.MatcherTree.MatchMap",
    &[repeated(field(
        "map",
        1,
        Holds::Entry(&Holds::Message(&ON_MATCH)),
    ))],
);

static IP_MATCHER: Message = Message::new(
    "xds.type.matcher.v3.IPMatcher",
    &[many("range_matchers", 1, &IP_RANGE_MATCHER)],
);

static IP_RANGE_MATCHER: Message = Message::new(
    "xds.type.matcher.v3.IPMatcher.IPRangeMatcher",
    &[one("on_match", 2, &ON_MATCH)],
);

static SERVER_NAME_MATCHER: Message = Message::new(
    "xds.type.matcher.v3.ServerNameMatcher",
    &[many("domain_matchers", 1, &DOMAIN_MATCHER)],
);

static DOMAIN_MATCHER: Message = Message::new(
    "xds.type.matcher.v3.ServerNameMatcher.DomainMatcher",
    &[one("on_match", 2, &ON_MATCH)],
);

static ON_MATCH: Message = Message::new(
    "xds.type.matcher.v3.Matcher.OnMatch",
    &[one("matcher", 1, &MATCHER), one("action", 2, &ACTION)],
);

static EXTENSION_WITH_MATCHER: Message = Message::new(
    "envoy.extensions.common.matching.v3.ExtensionWithMatcher",
    &[
        one("xds_matcher", 3, &MATCHER),
        one("extension_config", 2, &TYPED_EXTENSION_CONFIG),
    ],
);

static EXTENSION_WITH_MATCHER_PER_ROUTE: Message = Message::new(
    "envoy.extensions.common.matching.v3.ExtensionWithMatcherPerRoute",
    &[one("xds_matcher", 1, &MATCHER)],
);

static COMPOSITE: Message = Message::new(
    "envoy.extensions.filters.http.composite.v3.Composite",
    &[
        repeated(field(
            "named_filter_chains",
            1,
            Holds::Entry(&Holds::Message(&COMPOSITE_CHAIN)),
        )),
        one("matcher", 2, &MATCHER),
    ],
);

static COMPOSITE_PER_ROUTE: Message = Message::new(
    "envoy.extensions.filters.http.composite.v3.CompositePerRoute",
    &[one("matcher", 1, &MATCHER)],
);

static EXECUTE_FILTER_ACTION: Message = Message::new(
    "envoy.extensions.filters.http.composite.v3.ExecuteFilterAction",
    &[
        one("typed_config", 1, &TYPED_EXTENSION_CONFIG),
        one("dynamic_config", 2, &DYNAMIC_CONFIG),
        one("filter_chain", 4, &COMPOSITE_CHAIN),
    ],
);

static DYNAMIC_CONFIG: Message = Message {
    name: "envoy.extensions.filters.http.composite.v3.DynamicConfig",
    fields: &[one("config_discovery", 2, &EXTENSION_SOURCE)],
    discovers: Some(Discovers::extension(
        &[At("config_discovery", 2), At("config_source", 1)],
        &[At("config_discovery", 2), At("default_config", 2)],
    )),
};

static COMPOSITE_CHAIN: Message = Message::new(
    "envoy.extensions.filters.http.composite.v3.FilterChainConfiguration",
    &[many("typed_config", 1, &TYPED_EXTENSION_CONFIG)],
);

pub(super) static EXTENSION_SOURCE: Message = Message::new(
    "envoy.config.core.v3.ExtensionConfigSource",
    &[any("default_config", 2)],
);
