//! Reads the discovered filters of a resource, and the type of an extension configuration.

use portolan_core::well_known::EXTENSION_CONFIG;
use portolan_core::{Name, References, Resource};
use portolan_resources::reflect::with_typed_structs_converted;

use crate::schema::location::Location;
use crate::schema::messages::message_named;
use crate::schema::nested::for_each_nested;
use crate::schema::plan::Message;
use crate::schema::structure::{Body, NamedField};
use crate::schema::walk::MAX_DEPTH;

pub(super) const EXTENSION_SOURCE: &str = "envoy.config.core.v3.ExtensionConfigSource";
const CONFIG_SOURCE: NamedField = NamedField("config_source", 1);
pub(super) const TYPE_URLS: NamedField = NamedField("type_urls", 4);
/// The specifiers of a `ConfigSource` that name the server of the resource itself.
const SAME_SERVER: [NamedField; 2] = [NamedField("ads", 3), NamedField("self", 5)];

/// Each message with an `ExtensionConfigSource` has the name of the extension configuration in this field.
const FILTER_NAME: NamedField = NamedField("name", 1);
const TYPED_CONFIG: NamedField = NamedField("typed_config", 2);

const TYPED_STRUCTS: [&str; 2] = ["xds.type.v3.TypedStruct", "udpa.type.v1.TypedStruct"];
const INNER_TYPE: NamedField = NamedField("type_url", 1);

const METADATA: &str = "envoy.config.core.v3.Metadata";
const OVERRIDE: &str = "envoy.config.route.v3.FilterConfig";
const OVERRIDE_DISABLED: NamedField = NamedField("disabled", 3);

/// A filter that requests its configuration from this server.
#[derive(Debug)]
pub(crate) struct DiscoveredFilter {
    /// The path to `config_discovery`.
    pub(super) path: String,
    pub(super) name: Name,
    /// The full names of the messages in `type_urls`.
    pub(super) accepted_types: Vec<String>,
}

/// `None` if the resource has no such filter.
pub(super) fn filters_of(
    resource: &Resource,
    reader: &dyn References,
) -> Option<Vec<DiscoveredFilter>> {
    let converted = with_typed_structs_converted(resource);
    let resource = converted.as_ref().unwrap_or(resource);
    // The references spare most resources the walk. They cannot replace it, because they have only the first filter of each name.
    let mut targets = resource.facts(reader).targets();
    if !targets.any(|url| *url == EXTENSION_CONFIG) {
        return None;
    }
    let plan = message_named(resource.type_url().message_name())?;
    let mut filters = Vec::new();
    collect(
        plan,
        Body::new(&resource.body()),
        &Location::START,
        &mut filters,
    );
    (!filters.is_empty()).then_some(filters)
}

fn collect(
    plan: &'static Message,
    body: Body<'_>,
    location: &Location<'_>,
    filters: &mut Vec<DiscoveredFilter>,
) {
    let is_unused =
        plan.name == METADATA || (plan.name == OVERRIDE && body.number(OVERRIDE_DISABLED) != 0);
    if is_unused || location.depth > MAX_DEPTH {
        return;
    }
    for_each_nested(plan, body, location, |plan, nested, location| {
        // An empty list of types already violates the schema.
        if plan.name == EXTENSION_SOURCE && is_from_same_server(nested) && nested.has(TYPE_URLS) {
            let types = nested.all(TYPE_URLS).map(|url| full_name(url.as_text()));
            filters.push(DiscoveredFilter {
                path: location.path(),
                name: Name::from(body.text(FILTER_NAME)),
                accepted_types: types.map(str::to_owned).collect(),
            });
        }
        collect(plan, nested, location, filters);
    });
}

fn is_from_same_server(extension_source: Body<'_>) -> bool {
    let source = extension_source.message(CONFIG_SOURCE);
    source.is_some_and(|source| SAME_SERVER.iter().any(|field| source.has(*field)))
}

/// The full name of the type that Envoy compares with `type_urls`. It unwraps one `TypedStruct`.
pub(super) fn type_of(extension_config: &[u8]) -> Option<&str> {
    let (name, config) = Body::new(extension_config).any(TYPED_CONFIG)?;
    if TYPED_STRUCTS.contains(&name) {
        return Some(full_name(config.text(INNER_TYPE)));
    }
    Some(name)
}

/// Envoy accepts a type URL with any prefix, or without one.
fn full_name(type_url: &str) -> &str {
    type_url.rsplit_once('/').map_or(type_url, |(_, name)| name)
}
