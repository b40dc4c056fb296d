//! The resources that differ between two snapshots, without their secrets.

use portolan_core::internal::LogLimit;
use portolan_core::{Resource, ResourceSet, Snapshot, TypeUrl};
use portolan_files::Printer;
use portolan_files::internal::abridge;
use portolan_steering::Steering;

use super::fields::Fields;
use super::updates::{describe_updates, is_configuration};
use crate::api::{ChangeCounts, DifferenceEnd, DifferenceJson, DrainJson, ResourceChangeJson};
use crate::query::Query;
use crate::type_names::type_name;

/// The number of shown resources, and of shown drains.
const MAX_CHANGES: usize = 1_000;

/// The types that a comparison covers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Types<'a> {
    All,
    /// With the types that steering has declared.
    Configuration(Option<&'a Steering>),
}

/// The form of a large changed resource.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Contents {
    /// The unchanged elements of its lists have only their names. As JSON, 20,000 virtual hosts take hundreds of megabytes.
    Abridged,
    Whole,
}

impl Contents {
    pub(crate) fn requested_by(query: &Query<'_>) -> Self {
        match query.get("whole") {
            Some(_) => Self::Whole,
            None => Self::Abridged,
        }
    }
}

impl DifferenceJson {
    pub(crate) fn between(
        [(from, old), (to, new)]: [(DifferenceEnd, &Snapshot); 2],
        types: Types<'_>,
        contents: Contents,
    ) -> Self {
        let changes = changes(old, new, types);
        let mut drains: Vec<_> = changes.iter().flat_map(DrainJson::all).collect();
        let omitted_drains = drains.len().saturating_sub(MAX_CHANGES);
        drains.truncate(MAX_CHANGES);
        Self {
            from,
            to,
            omitted: changes.len().saturating_sub(MAX_CHANGES),
            changes: changes
                .into_iter()
                .take(MAX_CHANGES)
                .map(|change| ResourceChangeJson::of(change, contents))
                .collect(),
            drains: Some(drains),
            omitted_drains,
            #[cfg(feature = "explain")]
            requests: Some(serde_json::json!(
                portolan_explain::Evaluator::new(old)
                    .compare(&portolan_explain::Evaluator::new(new))
            )),
            #[cfg(not(feature = "explain"))]
            requests: None,
            also_changed: match types {
                Types::All => None,
                Types::Configuration(steering) => describe_updates(old, new, steering),
            },
        }
    }
}

impl ChangeCounts {
    pub(crate) fn between(old: &Snapshot, new: &Snapshot, types: Types<'_>) -> Self {
        Self::of(&changes(old, new, types))
    }

    pub(super) fn of(changes: &[ChangedResource]) -> Self {
        let mut counts = Self::default();
        for change in changes {
            match (&change.before, &change.after) {
                (None, _) => counts.added += 1,
                (_, None) => counts.removed += 1,
                _ => counts.changed += 1,
            }
        }
        counts
    }
}

/// A resource that differs between two snapshots.
pub(super) struct ChangedResource {
    pub(super) type_url: TypeUrl,
    pub(super) name: String,
    pub(super) before: Option<Resource>,
    pub(super) after: Option<Resource>,
}

impl ChangedResource {
    pub(super) fn title(&self) -> String {
        let verb = match (&self.before, &self.after) {
            (None, _) => "added",
            (_, None) => "removed",
            _ => "changed",
        };
        LogLimit::cut(format_args!(
            "{verb} {} {}",
            type_name(&self.type_url),
            self.name
        ))
    }
}

pub(super) fn changes(old: &Snapshot, new: &Snapshot, types: Types<'_>) -> Vec<ChangedResource> {
    let mut urls: Vec<_> = old.sets().chain(new.sets()).map(|(url, _)| url).collect();
    if let Types::Configuration(steering) = types {
        urls.retain(|url| is_configuration(url, steering));
    }
    urls.sort_unstable();
    urls.dedup();
    let nothing = ResourceSet::empty();
    let mut changes = Vec::new();
    for url in urls {
        let (old, new) = (
            old.set(url).unwrap_or(&nothing),
            new.set(url).unwrap_or(&nothing),
        );
        let diff = new.diff_from(old);
        let mut names: Vec<_> = diff.names().collect();
        names.sort_unstable();
        changes.extend(names.into_iter().map(|name| ChangedResource {
            type_url: url.clone(),
            name: name.to_string(),
            before: old.get(name).cloned(),
            after: new.get(name).cloned(),
        }));
    }
    changes
}

impl ResourceChangeJson {
    fn of(change: ChangedResource, contents: Contents) -> Self {
        let url = change.type_url.as_str();
        let mut bodies =
            [&change.before, &change.after].map(|side| side.as_ref().map(Resource::body));
        let shortened = match (&bodies, contents) {
            ([Some(before), Some(after)], Contents::Abridged) => abridge(url, [before, after]),
            _ => None,
        };
        let abridged = shortened.is_some();
        if let Some(shortened) = shortened {
            bodies = shortened.map(|body| Some(body.into()));
        }
        let [before, after] = bodies.map(|side| side.map(|body| Printer::new().json(url, &body)));
        // Only redacted values are compared, so that the paths reveal nothing about a secret either.
        let (kind, fields) = match (&before, &after) {
            (None, _) => ("added", Fields::default()),
            (_, None) => ("removed", Fields::default()),
            (Some(before), Some(after)) => ("changed", Fields::between(before, after)),
        };
        Self {
            type_name: type_name(&change.type_url).into_owned(),
            name: change.name,
            change: kind.to_owned(),
            before,
            after,
            abridged,
            fields: Some(fields.fields),
            omitted_fields: fields.omitted_fields,
        }
    }
}

#[cfg(test)]
mod tests {
    use portolan_resources::{TypedResource as _, build};
    use portolan_types::Any;
    use portolan_types::envoy::config::listener::v3::filter::ConfigType;
    use portolan_types::envoy::config::route::v3::{Route, RouteConfiguration};
    use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
    use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::RouteSpecifier;
    use serde_json::json;

    use super::*;

    fn route(number: usize) -> Route {
        build::prefix_route(format!("/{number:0>400}"), "web")
    }

    /// The first host is large by itself, and its routes have no names.
    fn table() -> RouteConfiguration {
        let large = build::virtual_host("large", ["large"], (0..100).map(route));
        let small = (0..20)
            .map(|at| build::virtual_host(format!("h{at}"), [format!("h{at}")], [route(at)]));
        build::route_configuration("routes", [large].into_iter().chain(small))
    }

    fn by_itself(table: RouteConfiguration) -> Resource {
        table.to_resource().build().unwrap()
    }

    fn in_a_listener(table: RouteConfiguration) -> Resource {
        let manager = HttpConnectionManager {
            route_specifier: Some(RouteSpecifier::RouteConfig(table)),
            ..HttpConnectionManager::default()
        };
        let mut listener = build::http_listener("in", ([127, 0, 0, 1], 80).into(), "routes");
        listener.filter_chains[0].filters[0].config_type =
            Some(ConfigType::TypedConfig(Any::pack(&manager)));
        listener.to_resource().build().unwrap()
    }

    #[test]
    fn an_abridged_resource_has_the_changed_fields_of_the_whole_one() {
        let edits: [fn(&mut RouteConfiguration); 9] = [
            |table| table.virtual_hosts[7].routes[0] = route(1_000),
            |table| table.virtual_hosts.swap(3, 12),
            |table| drop(table.virtual_hosts.remove(5)),
            |table| table.virtual_hosts[5].name = "h9".to_owned(),
            |table| table.virtual_hosts[0].routes.swap(10, 90),
            |table| table.virtual_hosts[0].routes.insert(50, route(1_000)),
            |table| table.virtual_hosts[0].routes.insert(50, route(49)),
            |table| table.virtual_hosts[0].routes.insert(50, Route::default()),
            |table| drop(table.virtual_hosts[0].routes.remove(0)),
        ];
        for (number, edit) in edits.into_iter().enumerate() {
            for resource_of in [by_itself, in_a_listener] {
                let mut edited = table();
                edit(&mut edited);
                let [before, after] = [table(), edited].map(resource_of);
                let [abridged, whole] = [Contents::Abridged, Contents::Whole].map(|contents| {
                    let change = ChangedResource {
                        type_url: before.type_url().clone(),
                        name: before.name().to_string(),
                        before: Some(before.clone()),
                        after: Some(after.clone()),
                    };
                    json!(ResourceChangeJson::of(change, contents))
                });
                assert_ne!(whole["fields"], json!([]), "edit {number}");
                assert_eq!(abridged["fields"], whole["fields"], "edit {number}");
                assert!(abridged["abridged"] == true && whole["abridged"].is_null());
                let [short, long] =
                    [abridged, whole].map(|change| change["after"].to_string().len());
                assert!(short * 4 < long, "edit {number}: {short} of {long} bytes");
            }
        }
    }
}
