use portolan::resources::build;
use portolan::types::envoy::config::core::v3::ConfigSource;
use portolan::types::envoy::config::route::v3::ScopedRouteConfiguration;
use portolan::types::envoy::config::route::v3::scoped_route_configuration::Key;
use portolan::types::envoy::config::route::v3::scoped_route_configuration::key::{Fragment, fragment};
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::scoped_routes::scope_key_builder::fragment_builder::{
    HeaderValueExtractor, Type, header_value_extractor::ExtractType,
};
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::scoped_routes::scope_key_builder::FragmentBuilder;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::scoped_routes::{
    ConfigSpecifier, ScopeKeyBuilder,
};
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::{
    ScopedRds, ScopedRoutes,
};

/// Scoped routes that are discovered from `source`. The value of a header selects the scope, up to its first colon.
#[must_use]
pub fn scoped_routes(header: &str, source: ConfigSource) -> ScopedRoutes {
    let extractor = HeaderValueExtractor {
        name: header.to_owned(),
        element_separator: ":".to_owned(),
        extract_type: Some(ExtractType::Index(0)),
    };
    let scoped_rds = ScopedRds {
        scoped_rds_config_source: Some(source),
        ..ScopedRds::default()
    };
    ScopedRoutes {
        name: "scopes".to_owned(),
        scope_key_builder: Some(ScopeKeyBuilder {
            fragments: vec![FragmentBuilder {
                r#type: Some(Type::HeaderValueExtractor(extractor)),
            }],
        }),
        rds_config_source: Some(build::ads()),
        config_specifier: Some(ConfigSpecifier::ScopedRds(scoped_rds)),
    }
}

/// The scope for a value of the header, with the name of its route configuration.
#[must_use]
pub fn scope(value: &str, routes: &str) -> ScopedRouteConfiguration {
    ScopedRouteConfiguration {
        name: format!("scope-{value}"),
        route_configuration_name: routes.to_owned(),
        key: Some(Key {
            fragments: vec![Fragment {
                r#type: Some(fragment::Type::StringKey(value.to_owned())),
            }],
        }),
        ..ScopedRouteConfiguration::default()
    }
}
