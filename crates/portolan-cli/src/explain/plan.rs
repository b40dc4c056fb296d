//! `portolan plan`

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use portolan::explain::RequestChangeKind;
use serde_json::{Value, json};

use super::assumptions::{Assumptions, HarmlessFilters};
use super::output::{fail, list, text};
use super::source::{ConfigFiles, place};
use crate::files::FileOptions;
use crate::print::say;

const MAX_CHANGES: usize = 200;
/// The exit code if no change fails the plan, but the search has gaps or cannot judge a change.
const INCOMPLETE: u8 = 3;

const DROPPED_FIELDS: &str = "the dumps differ in fields that are newer than this command; `portolan check` lists such fields";
const HARMLESS: &str = "The plan assumes that these filters are harmless, as declared:";
const CHANGED_CLUSTERS: &str =
    "These clusters have changed, so their requests can end differently:";

/// Lists the requests that two configurations treat differently, the worst first, each with a curl command.
///
/// A changed listener, route or filter whose effect the search cannot compute makes the plan incomplete. It lists at
/// most 200 requests. For each group, it stops after two billion steps, which are some seconds, or 64 MiB of regular
/// expressions, and reports that.
///
/// It also names the clusters whose settings or endpoints have changed. These do not affect the exit code.
///
/// Exit code: 0 if no change was found, 1 for a change, 2 if the files are invalid, 3 if no change fails the plan, but the search has
/// left something out or has found a change of the kind `unknown`.
#[derive(Debug, clap::Args)]
pub(crate) struct PlanArgs {
    /// The configuration before the change: a directory as `portolan serve` reads it, or a file such as a bootstrap or a config
    /// dump.
    old: PathBuf,
    /// The configuration after the change.
    new: PathBuf,
    /// Compare only this folder. Default: all folders.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Exit with 1 only for this kind of change, and for the kinds before it in this list.
    #[arg(long, value_name = "KIND", default_value = "settings", value_parser = kinds())]
    fail_on: usize,
    /// Print JSON instead of text.
    #[arg(long)]
    json: bool,
    /// Print Markdown, for a comment on a pull request.
    #[arg(long, conflicts_with = "json")]
    markdown: bool,
    #[command(flatten)]
    harmless: HarmlessFilters,
    #[command(flatten)]
    options: FileOptions,
}

fn kinds() -> impl clap::builder::TypedValueParser<Value = usize> {
    PossibleValuesParser::new(RequestChangeKind::NAMES.iter().map(|(_, name)| *name))
        .map(|name| rank(&name))
}

fn rank(kind: &str) -> usize {
    let mut names = RequestChangeKind::NAMES.iter();
    names
        .position(|(_, name)| *name == kind)
        .unwrap_or_default()
}

fn rank_of(change: &Value) -> usize {
    rank(change["kind"].as_str().unwrap_or_default())
}

pub(crate) fn plan(args: &PlanArgs) -> ExitCode {
    let plan = match compare(args) {
        Ok(plan) => plan,
        Err(error) => return fail(&error),
    };
    match (args.json, args.markdown) {
        (true, _) => say(format_args!("{plan:#}")),
        (_, true) => say(markdown(&plan)),
        _ => say([
            describe_requests(&plan, MAX_CHANGES),
            describe_clusters(&plan),
            describe_drains(&plan),
        ]
        .concat()
        .join("\n")),
    }
    let changes = list(&plan, "changes");
    // Such a change can be of any kind, so no `--fail-on` lets it pass.
    let has_unknown = changes.iter().any(|change| change["kind"] == "unknown");
    if changes.iter().any(|change| rank_of(change) <= args.fail_on) {
        ExitCode::FAILURE
    } else if list(&plan, "gaps").is_empty() && !has_unknown {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(INCOMPLETE)
    }
}

fn compare(args: &PlanArgs) -> Result<Value, String> {
    let (old, new) = (
        ConfigFiles::load(&args.old, &args.options)?,
        ConfigFiles::load(&args.new, &args.options)?,
    );
    ConfigFiles::check_group(&[&old, &new], args.group.as_deref())?;
    let groups = groups_of([&old, &new], args.group.as_deref());
    let mut changes = Vec::new();
    let mut drains = Vec::new();
    let mut gaps = BTreeSet::new();
    let mut changed_clusters = Vec::new();
    let mut omitted = 0;
    let mut harmless = BTreeSet::new();
    if old.differ_in_dropped_fields(&new) {
        gaps.insert(DROPPED_FIELDS.to_owned());
    }
    let assumptions = Assumptions::new(&args.options.proxies(), &args.harmless);
    for &group in &groups {
        let [before, after] = [&old, &new].map(|side| assumptions.evaluator(side.snapshot(group)));
        let impact = before.compare(&after);
        let mut own: Vec<_> = impact
            .changes()
            .iter()
            .map(|change| json!(change))
            .collect();
        for (files, side) in [(&old, "before"), (&new, "after")] {
            let steps = own
                .iter_mut()
                .filter_map(|change| change[side]["steps"].as_array_mut());
            files.locate(group, steps.flatten());
        }
        // A change of the shared files appears in each folder.
        let group_name = (groups.len() > 1).then_some(group);
        let is_same = |one: &Value, other: &Value| {
            ["summary", "request"]
                .iter()
                .all(|field| one[field] == other[field])
        };
        own.into_iter()
            .for_each(|change| add(&mut changes, change, group_name, is_same));
        changes.sort_by_key(rank_of);
        omitted += impact.omitted() + changes.len().saturating_sub(MAX_CHANGES);
        changes.truncate(MAX_CHANGES);
        gaps.extend(impact.gaps().iter().cloned());
        harmless.extend(impact.harmless_filters().iter().cloned());
        for line in impact.changed_clusters() {
            if changed_clusters.len() < MAX_CHANGES && !changed_clusters.contains(line) {
                changed_clusters.push(line.clone());
            }
        }
        let is_same = |one: &Value, other: &Value| {
            ["listener", "filter_chain"]
                .iter()
                .all(|field| one[field] == other[field])
        };
        for drain in portolan::admin::drains_between(old.snapshot(group), new.snapshot(group)) {
            add(&mut drains, drain, group_name, is_same);
        }
    }
    let mut plan = json!({"changes": changes, "omitted": omitted, "gaps": gaps, "changed_clusters": changed_clusters, "drains": drains});
    if !harmless.is_empty() {
        plan["harmless_filters"] = json!(harmless);
    }
    Ok(plan)
}

/// The groups to compare. `None` has the nodes without a folder.
fn groups_of<'f>(
    sides: [&'f ConfigFiles; 2],
    chosen: Option<&'f str>,
) -> BTreeSet<Option<&'f str>> {
    if chosen.is_some() {
        return BTreeSet::from([chosen]);
    }
    let folders = sides.into_iter().flat_map(ConfigFiles::folders);
    let mut groups: BTreeSet<_> = folders.map(Some).collect();
    if groups.is_empty() || sides.into_iter().any(ConfigFiles::serves_without_folder) {
        groups.insert(None);
    }
    groups
}

/// Adds the entry, or its group to an equal entry. The group `null` has the nodes without a folder.
fn add(
    all: &mut Vec<Value>,
    entry: Value,
    group: Option<Option<&str>>,
    is_same: impl Fn(&Value, &Value) -> bool,
) {
    let Some(group) = group else {
        return all.push(entry);
    };
    let at = all
        .iter()
        .position(|other| is_same(other, &entry))
        .unwrap_or_else(|| {
            all.push(entry);
            all.len() - 1
        });
    all[at]["groups"] = [list(&all[at], "groups"), &[json!(group)]].concat().into();
}

/// At most `max` changes of an impact, and its gaps.
pub(crate) fn describe_requests(impact: &Value, max: usize) -> Vec<String> {
    let changes = list(impact, "changes");
    let mut lines = vec![heading(impact)];
    for change in changes.iter().take(max) {
        lines.push(format!(
            "  {:<13} {}",
            text(&change["kind"]),
            text(&change["summary"])
        ));
        lines.push(format!("  {:<13} {}", "", text(&change["request"]["curl"])));
        lines.extend(origin(change).map(|origin| format!("  {:<13} {origin}", "")));
    }
    let omitted = omitted(impact) + changes.len().saturating_sub(max);
    if omitted > 0 {
        lines.push(format!("  and {omitted} more, none of them worse"));
    }
    lines.extend(
        list(impact, "gaps")
            .iter()
            .map(|gap| format!("Incomplete: {}.", text(gap))),
    );
    let harmless: Vec<_> = list(impact, "harmless_filters").iter().map(text).collect();
    if !harmless.is_empty() {
        lines.push(format!("{HARMLESS} {}.", harmless.join(", ")));
    }
    lines
}

fn describe_clusters(plan: &Value) -> Vec<String> {
    let clusters = list(plan, "changed_clusters");
    if clusters.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![CHANGED_CLUSTERS.to_owned()];
    lines.extend(clusters.iter().map(|line| format!("  {}", text(line))));
    lines
}

fn describe_drains(plan: &Value) -> Vec<String> {
    let drains: Vec<_> = list(plan, "drains")
        .iter()
        .map(|entry| format!("  {}", drain(entry)))
        .collect();
    if drains.is_empty() {
        vec!["No listener drains its connections.".to_owned()]
    } else {
        [vec!["Envoy drains the connections of:".to_owned()], drains].concat()
    }
}

fn markdown(plan: &Value) -> String {
    let mut lines = vec![format!("**{}**", heading(plan)), String::new()];
    for change in list(plan, "changes") {
        lines.push(format!(
            "- **{}**: {}  ",
            text(&change["kind"]),
            code(&text(&change["summary"]))
        ));
        lines.extend(origin(change).map(|origin| format!("  {}  ", code(&origin))));
        lines.push(format!("  {}", code(&text(&change["request"]["curl"]))));
    }
    lines.extend(
        (omitted(plan) > 0).then(|| format!("- and {} more, none of them worse", omitted(plan))),
    );
    let gaps = list(plan, "gaps").iter().map(text).collect::<Vec<_>>();
    let drains = list(plan, "drains").iter().map(drain).collect();
    let clusters = list(plan, "changed_clusters").iter().map(text).collect();
    let harmless = list(plan, "harmless_filters").iter().map(text).collect();
    for (title, items) in [
        (CHANGED_CLUSTERS, clusters),
        ("The search is incomplete:", gaps),
        (HARMLESS, harmless),
        ("Envoy drains the connections of:", drains),
    ] {
        if !items.is_empty() {
            lines.push(format!("\n**{title}**\n"));
            lines.extend(items.iter().map(|item| format!("- {}", code(item))));
        }
    }
    lines.join("\n")
}

/// A code span, so that names from the files cannot become links, mentions or HTML.
fn code(text: &str) -> String {
    let longest = text
        .split(|c| c != '`')
        .map(str::len)
        .max()
        .unwrap_or_default();
    let fence = "`".repeat(longest + 1);
    let space = if longest > 0 { " " } else { "" };
    format!("{fence}{space}{text}{space}{fence}")
}

fn heading(impact: &Value) -> String {
    match list(impact, "changes").len() + omitted(impact) {
        0 if list(impact, "gaps").is_empty() => "No difference for requests was found.".to_owned(),
        0 => "The search has listed no change for requests, but it is incomplete.".to_owned(),
        1 => "1 change for requests:".to_owned(),
        count => format!("{count} changes for requests, the worst first:"),
    }
}

fn omitted(impact: &Value) -> usize {
    impact["omitted"]
        .as_u64()
        .and_then(|count| count.try_into().ok())
        .unwrap_or_default()
}

/// The last place of the way on each side, and the groups.
fn origin(change: &Value) -> Option<String> {
    let last = |side| list(&change[side], "steps").iter().rev().find_map(place);
    let places = [("before", last("before")), ("after", last("after"))].into_iter();
    let places = places.filter_map(|(side, place)| Some(format!("{side}: {}", place?)));
    let parts: Vec<_> = places.chain(groups(change)).collect();
    if parts.is_empty() {
        return None;
    }
    Some(parts.join(", "))
}

fn groups(entry: &Value) -> Option<String> {
    let name = |group: &Value| {
        if group.is_null() {
            "(no folder)".to_owned()
        } else {
            text(group)
        }
    };
    let names: Vec<_> = list(entry, "groups").iter().map(name).collect();
    match names.len() {
        0 => None,
        1..=5 => Some(format!("groups: {}", names.join(" "))),
        count => Some(format!("{count} groups")),
    }
}

fn drain(drain: &Value) -> String {
    let part = |title, field| {
        drain
            .get(field)
            .filter(|value| !value.is_null())
            .map(|value| format!("{title} {}", text(value)))
    };
    let parts: Vec<_> = [
        part("filter chain", "filter_chain"),
        part("listener", "listener"),
    ]
    .into_iter()
    .flatten()
    .collect();
    [parts.join(" of ")]
        .into_iter()
        .chain(groups(drain))
        .collect::<Vec<_>>()
        .join(", ")
}
