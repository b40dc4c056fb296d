//! The changes of what the filters and the other opaque parts on the way of a request can read.
//! The evaluator does not run them, so each change can open a path.

use super::RequestChangeKind;
use super::filters::FilterLists;
use crate::Explanation;
use crate::evaluate::inputs::Part;
use crate::model::filter_use::{FilterUse, Role};
use crate::model::readers::Stage;
use crate::model::sight::Sight;

/// The settings of a route, its virtual host or its route configuration that decide nothing about whether a request passes.
/// All settings that neither list has can be read by each filter.
const INERT_SETTINGS: &[&str] = &[
    "decorator",
    "flush_timeout",
    "hash_policy",
    "hedge_policy",
    "idle_timeout",
    "max_grpc_timeout",
    "max_stream_duration",
    "priority",
    "request_mirror_policies",
    "retry_policy",
    "stat_prefix",
    "the missing clusters",
    "the route behind the health check",
    "timeout",
    "tracing",
    "vhds",
];

/// The router applies these after all HTTP filters.
const APPLIED_BY_ROUTER: &[&str] = &[
    "append_x_forwarded_host",
    "cluster_not_found_response_code",
    "direct_response",
    "early_data_policy",
    "host_rewrite_specifier",
    "include_attempt_count_in_response",
    "include_request_attempt_count",
    "metadata_match",
    "most_specific_header_mutations_wins",
    "path_rewrite",
    "request_headers_to_add",
    "request_headers_to_remove",
    "response_headers_to_add",
    "response_headers_to_remove",
    "the choice of the cluster",
    "the rewrite or the redirect",
    "weighted_clusters",
];

/// The overrides for the filters of an upgrade or a cluster.
pub(super) const OTHER_OVERRIDES: &str = "typed_per_filter_config";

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
    let reader = reader_of(sides, Part::Chain, Sight::Names)?;
    Some(InputChange {
        kind: RequestChangeKind::Unknown,
        clause: format!("{reader} can read the new name of the filter {renamed}"),
    })
}

fn of_spelling(sides: [&Explanation; 2]) -> Option<InputChange> {
    if sides[0].inputs.spelling? == sides[1].inputs.spelling? {
        return None;
    }
    let reader = filter_that_sees(sides, Sight::Request);
    let reader = reader.or_else(|| opaque_reader(sides, Stage::BeforeRouter))?;
    Some(InputChange {
        kind: RequestChangeKind::Unknown,
        clause: format!("{reader} sees another spelling of the path or the host"),
    })
}

fn of_part_names(sides: [&Explanation; 2]) -> Option<InputChange> {
    for (old, new) in sides[0].inputs.names.iter().zip(&sides[1].inputs.names) {
        if old.name != new.name
            && let Some(reader) = reader_of(sides, new.part, Sight::Names)
        {
            return Some(InputChange {
                kind: RequestChangeKind::Unknown,
                clause: format!("{reader} can read the other name of {}", new.part.title()),
            });
        }
    }
    None
}

fn of_settings(sides: [&Explanation; 2]) -> Option<InputChange> {
    let mut changes = Vec::new();
    for setting in sides[0].settings.differences(&sides[1].settings) {
        changes.extend(of_setting(sides, setting));
    }
    changes.into_iter().min_by_key(|change| change.kind)
}

fn of_setting(sides: [&Explanation; 2], setting: &str) -> Option<InputChange> {
    // The place of a setting follows its field.
    let field = setting.split(" of the virtual host").next()?;
    let field = field.split(" of the route configuration").next()?;
    if INERT_SETTINGS.contains(&field) {
        return None;
    }
    let is_applied_by_router = APPLIED_BY_ROUTER.contains(&field);
    let opaque = if is_applied_by_router || field == OTHER_OVERRIDES {
        opaque_reader(sides, Stage::AfterRouter)
    } else {
        reader_of(sides, Part::Route, Sight::Settings)
    };
    let (kind, reader) = match opaque {
        Some(reader) => (RequestChangeKind::Unknown, reader),
        None if is_applied_by_router => return None,
        None if field == OTHER_OVERRIDES => (
            RequestChangeKind::FilterConfig,
            "a filter of an upgrade or a cluster",
        ),
        None => (
            RequestChangeKind::FilterConfig,
            filter_that_sees(sides, Sight::Request)?,
        ),
    };
    let clause = format!("{reader} can depend on {setting}");
    Some(InputChange { kind, clause })
}

/// The first filter or opaque part that sees at least this much of a part of the way.
pub(super) fn reader_of(sides: [&Explanation; 2], part: Part, least: Sight) -> Option<&str> {
    let mut found = filter_that_sees(sides, least);
    // The filters of a connection see no route.
    if found.is_none() && matches!(part, Part::Listener | Part::Chain) {
        let filters = sides.into_iter().flat_map(|side| &side.connection_filters);
        found = reader(filters, least);
    }
    let mut others = sides.into_iter().flat_map(|side| &side.inputs.readers);
    found.or_else(|| Some(others.find(|other| other.sight >= least)?.title.as_str()))
}

fn filter_that_sees(sides: [&Explanation; 2], least: Sight) -> Option<&str> {
    reader(sides.into_iter().flat_map(http_filters), least)
}

/// The title of the first one at this stage or a later one.
fn opaque_reader(sides: [&Explanation; 2], earliest: Stage) -> Option<&str> {
    let mut readers = sides.into_iter().flat_map(|side| &side.inputs.readers);
    let found = readers.find(|reader| reader.stage >= earliest)?;
    Some(&found.title)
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
