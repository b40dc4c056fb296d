//! The changes of what the filters of a request can read. The evaluator does not run them, so each can open a path.

use super::RequestChangeKind;
use super::filters::FilterLists;
use crate::Explanation;
use crate::evaluate::inputs::Part;
use crate::model::filter_use::{FilterUse, Role};
use crate::model::sight::Sight;

/// The settings of a route, its virtual host or its route configuration that filters read, or that decide which filters run.
/// The router adds and removes the headers of a route after all filters, so these are not among them.
const READ_BY_FILTERS: [&str; 4] = [
    "internal_only_headers",
    "metadata",
    "rate_limits",
    "upgrade_configs",
];

/// The least kind that a change has because of these inputs, and a clause that gives the reason.
pub(super) struct InputChange {
    pub(super) kind: RequestChangeKind,
    pub(super) clause: String,
}

/// Returns the worst one.
pub(super) fn change_of_inputs(
    sides: [&Explanation; 2],
    filters: &FilterLists,
) -> Option<InputChange> {
    let changes = [
        of_filter_names(sides, filters),
        of_spelling(sides),
        of_part_names(sides),
        of_settings(sides),
    ];
    let changes = changes.into_iter().flatten();
    changes.min_by_key(|change| change.kind)
}

fn of_filter_names(sides: [&Explanation; 2], filters: &FilterLists) -> Option<InputChange> {
    let renamed = filters.renamed().first()?;
    let reader = reader_of_names(sides, Part::Chain)?;
    Some(InputChange {
        kind: RequestChangeKind::Unknown,
        clause: format!("{reader} can read the new name of the filter {renamed}"),
    })
}

fn of_spelling(sides: [&Explanation; 2]) -> Option<InputChange> {
    if sides[0].inputs.spelling? == sides[1].inputs.spelling? {
        return None;
    }
    let reader = reader(sides.into_iter().flat_map(http_filters), Sight::Request)?;
    Some(InputChange {
        kind: RequestChangeKind::Unknown,
        clause: format!("{reader} sees another spelling of the path or the host"),
    })
}

fn of_part_names(sides: [&Explanation; 2]) -> Option<InputChange> {
    let mut changes = Vec::new();
    for (old, new) in sides[0].inputs.names.iter().zip(&sides[1].inputs.names) {
        if old.name != new.name
            && let Some(reader) = reader_of_names(sides, new.part)
        {
            // Each new route takes requests from one with another name, which must not make each such plan unknown.
            let kind = if old.conditions == new.conditions {
                RequestChangeKind::Unknown
            } else {
                RequestChangeKind::FilterConfig
            };
            let clause = format!("{reader} can read the other name of {}", new.part.title());
            changes.push(InputChange { kind, clause });
        }
    }
    changes.into_iter().min_by_key(|change| change.kind)
}

fn of_settings(sides: [&Explanation; 2]) -> Option<InputChange> {
    let changed = sides[0].settings.differences(&sides[1].settings);
    let kind = RequestChangeKind::FilterConfig;
    if changed.contains(&"typed_per_filter_config") {
        let clause = "a filter of an upgrade or a cluster can have another configuration".into();
        return Some(InputChange { kind, clause });
    }
    // The place of a setting follows its field.
    let is_read = |name: &&str| READ_BY_FILTERS.contains(&name.split(' ').next().unwrap_or(name));
    let setting = changed.into_iter().find(is_read)?;
    let reader = reader(sides.into_iter().flat_map(http_filters), Sight::Request)?;
    let clause = format!("{reader} can depend on {setting}");
    Some(InputChange { kind, clause })
}

fn reader_of_names(sides: [&Explanation; 2], part: Part) -> Option<&str> {
    let mut filters: Vec<_> = sides.into_iter().flat_map(http_filters).collect();
    // The filters of a connection see no route.
    if matches!(part, Part::Listener | Part::Chain) {
        filters.extend(sides.iter().flat_map(|side| &side.connection_filters));
    }
    let has_format = sides.iter().any(|side| side.inputs.route_reads_names);
    reader(filters, Sight::Names).or_else(|| has_format.then_some("a format in the routes"))
}

fn http_filters(side: &Explanation) -> impl Iterator<Item = &FilterUse> {
    side.http_filters.iter().chain(&side.inputs.upgrade_filters)
}

/// The name of the first filter that runs and sees at least this much.
fn reader<'f>(filters: impl IntoIterator<Item = &'f FilterUse>, least: Sight) -> Option<&'f str> {
    let mut filters = filters.into_iter();
    let found = filters.find(|filter| filter.role != Role::Idle && filter.sight >= least)?;
    Some(&found.name)
}
