//! The resources that differ between two snapshots, without their secrets.

use portolan_core::{LogLimit, Resource, ResourceSet, Snapshot, TypeUrl};
use portolan_files::Printer;
use portolan_steering::Steering;

use super::fields::Fields;
use super::updates::{describe_updates, is_configuration};
use crate::api::{ChangeCounts, DifferenceEnd, DifferenceJson, DrainJson, ResourceChangeJson};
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

impl DifferenceJson {
    pub(crate) fn between(
        [(from, old), (to, new)]: [(DifferenceEnd, &Snapshot); 2],
        types: Types<'_>,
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
                .map(ResourceChangeJson::of)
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
    fn of(change: ChangedResource) -> Self {
        let show = |resource: Resource| {
            Printer::new().json(resource.type_url().as_str(), &resource.body())
        };
        let (before, after) = (change.before.map(show), change.after.map(show));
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
            fields: Some(fields.fields),
            omitted_fields: fields.omitted_fields,
        }
    }
}
