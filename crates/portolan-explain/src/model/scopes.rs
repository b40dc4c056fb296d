//! Scoped routes: headers form a key, and the key selects a route configuration.

use std::collections::HashMap;

use portolan_core::Snapshot;
use portolan_core::well_known::SCOPED_ROUTE;
use portolan_types::envoy::config::route::v3::ScopedRouteConfiguration;
use portolan_types::envoy::config::route::v3::scoped_route_configuration::key::fragment;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::ScopedRoutes;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::scoped_routes::ConfigSpecifier;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::scoped_routes::scope_key_builder::fragment_builder::{
    self, HeaderValueExtractor, header_value_extractor::ExtractType,
};
use prost::Message as _;

use super::FieldPlace;
use super::intake::Prepared;
use super::manager::RouteSource;
use super::table::RouteTable;

#[derive(Debug)]
pub(crate) struct ScopeModel {
    pub(crate) extractors: Vec<HeaderValueExtractor>,
    pub(crate) scopes: Vec<RouteScope>,
    /// The position of the first scope with each key.
    by_key: HashMap<Vec<String>, usize>,
}

#[derive(Debug)]
pub(crate) struct RouteScope {
    pub(crate) name: String,
    pub(crate) place: FieldPlace,
    pub(crate) routes: RouteSource,
    pub(crate) is_on_demand: bool,
    key: Vec<String>,
}

impl ScopeModel {
    pub(crate) fn new(config: ScopedRoutes, manager: &FieldPlace, snapshot: &Snapshot) -> Self {
        let fragments = config
            .scope_key_builder
            .unwrap_or_default()
            .fragments
            .into_iter();
        let extractors = fragments.filter_map(|fragment| fragment.r#type);
        let scopes: Vec<_> = match config.config_specifier {
            Some(ConfigSpecifier::ScopedRouteConfigurationsList(list)) => {
                let field =
                    "scoped_routes.scoped_route_configurations_list.scoped_route_configurations";
                let scopes = list.scoped_route_configurations.into_iter().enumerate();
                scopes
                    .map(|(at, scope)| (scope, manager.field(format_args!("{field}[{at}]"))))
                    .collect()
            }
            _ => {
                let all = snapshot
                    .set(&SCOPED_ROUTE)
                    .into_iter()
                    .flat_map(|set| set.iter());
                all.filter_map(|resource| {
                    Some((
                        ScopedRouteConfiguration::decode(resource.body()).ok()?,
                        FieldPlace::of(resource),
                    ))
                })
                .collect()
            }
        };
        let scope = |(scope, place): (ScopedRouteConfiguration, FieldPlace)| {
            let key = scope
                .key
                .unwrap_or_default()
                .fragments
                .into_iter()
                .filter_map(|fragment| fragment.r#type);
            RouteScope {
                name: scope.name,
                key: key.map(|fragment::Type::StringKey(key)| key).collect(),
                is_on_demand: scope.on_demand,
                routes: match scope.route_configuration {
                    Some(table) => {
                        let place = place.field("route_configuration");
                        RouteSource::Inline(Box::new(RouteTable::new(table, place, snapshot)))
                    }
                    None => RouteSource::Named(scope.route_configuration_name),
                },
                place,
            }
        };
        let scopes: Vec<_> = scopes.into_iter().map(scope).collect();
        let mut by_key = HashMap::new();
        for (at, scope) in scopes.iter().enumerate() {
            by_key.entry(scope.key.clone()).or_insert(at);
        }
        Self {
            extractors: extractors
                .map(|fragment_builder::Type::HeaderValueExtractor(extractor)| extractor)
                .collect(),
            scopes,
            by_key,
        }
    }

    /// The error is the name of a header whose value is unknown.
    pub(crate) fn find(&self, request: &Prepared<'_>) -> Result<Option<&RouteScope>, &str> {
        let mut key = Vec::new();
        for extractor in &self.extractors {
            let values = request.header(&extractor.name.to_ascii_lowercase());
            let values = values.ok_or(extractor.name.as_str())?;
            match values.first().and_then(|value| extract(extractor, value)) {
                Some(fragment) => key.push(fragment.to_owned()),
                None => return Ok(None),
            }
        }
        Ok(self.by_key.get(&key).map(|at| &self.scopes[*at]))
    }

    /// Headers that select a scope.
    pub(crate) fn headers_for(&self, scope: &RouteScope) -> Vec<(String, String)> {
        let mut elements = Vec::<(&HeaderValueExtractor, Vec<String>)>::new();
        for (extractor, fragment) in self.extractors.iter().zip(&scope.key) {
            let known = elements
                .iter()
                .position(|(known, _)| known.name == extractor.name);
            let at = known.unwrap_or_else(|| {
                elements.push((extractor, Vec::new()));
                elements.len() - 1
            });
            let elements = &mut elements[at].1;
            match &extractor.extract_type {
                Some(ExtractType::Element(it)) => {
                    elements.push(format!("{}{}{fragment}", it.key, it.separator))
                }
                Some(ExtractType::Index(at @ ..1_000)) => {
                    elements.resize(elements.len().max(*at as usize + 1), "x".to_owned());
                    elements[*at as usize].clone_from(fragment);
                }
                _ => {}
            }
        }
        let header = |(extractor, all): (&HeaderValueExtractor, Vec<String>)| {
            (
                extractor.name.to_ascii_lowercase(),
                all.join(&extractor.element_separator),
            )
        };
        elements.into_iter().map(header).collect()
    }
}

fn extract<'v>(extractor: &HeaderValueExtractor, value: &'v str) -> Option<&'v str> {
    let elements: Vec<_> = match extractor.element_separator.as_str() {
        "" => vec![value],
        separator => value.split(separator).collect(),
    };
    match extractor.extract_type.as_ref()? {
        ExtractType::Index(at) => elements.get(*at as usize).copied(),
        ExtractType::Element(wanted) => elements.into_iter().find_map(|element| {
            let (key, value) = element
                .split_once(&wanted.separator)
                .unwrap_or((element, ""));
            (key == wanted.key).then_some(value)
        }),
    }
}
