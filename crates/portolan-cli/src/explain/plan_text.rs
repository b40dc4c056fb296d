//! A plan for people: as text for a terminal, and as Markdown for a pull request.

use serde_json::Value;

use super::new_findings::NewFindings;
use super::output::{count, list, text};
use super::source::place;
use crate::findings::Found;
use crate::print::counted;

const MAX_FINDINGS: usize = 50;

const MISSING: &str =
    "After the change, these resources are missing, unless Envoy gets them from elsewhere:";
const HARMLESS: &str = "The plan assumes that these filters are harmless, as declared:";
const CHANGED_CLUSTERS: &str =
    "These clusters have changed, so their requests can end differently:";
const OTHER_RESOURCES: &str = "These resources differ, and the plan does not judge their content:";
const UNFOLLOWED: &str = "The plan covers only a part of the configuration:";
const DRAINS: &str = "Envoy drains the connections of:";
const REMEDY: &str = "If you know that the way stays the same, add";
/// Separates a gap from its remedy.
const REMEDY_OF_GAP: &str = "; if you know that the way stays the same, add ";

/// The reasons why a plan is not certain or not complete, and the flags that end them. Each appears once.
#[derive(Default)]
struct Doubts {
    of_edits: Vec<String>,
    gaps: Vec<String>,
    remedies: Vec<String>,
}

pub(super) fn for_terminal(plan: &Value, findings: &NewFindings) -> String {
    let mut lines = Vec::new();
    for (title, items) in finding_sections(findings) {
        add_section(&mut lines, &title, &items);
    }
    lines.extend(describe_requests(plan, usize::MAX));
    for (title, items) in resource_sections(plan) {
        add_section(&mut lines, title, &items);
    }
    if list(plan, "drains").is_empty() {
        lines.push("No listener drains its connections.".to_owned());
    }
    lines.join("\n")
}

fn add_section(lines: &mut Vec<String>, title: &str, items: &[String]) {
    if !items.is_empty() {
        lines.push(title.to_owned());
        lines.extend(items.iter().map(|item| format!("  {item}")));
    }
}

/// At most `max` edits of an impact, and its doubts.
pub(crate) fn describe_requests(impact: &Value, max: usize) -> Vec<String> {
    let (edits, omitted) = edits_of(impact, max);
    let mut lines = Vec::from_iter(heading(impact));
    for edit in edits {
        lines.push(format!("  {:<13} {}", text(&edit["kind"]), summary(edit)));
        let values = list(edit, "values").iter().map(text);
        let details = values.chain([text(&edit["request"]["curl"])]);
        let further = further_requests(edit).map(|curl| format!("also {curl}"));
        for detail in details
            .chain(origin(edit))
            .chain(further)
            .chain(extent(edit))
        {
            lines.push(format!("  {:<13} {detail}", ""));
        }
    }
    if omitted > 0 {
        lines.push(format!("  and {omitted} more, none of them worse"));
    }
    let doubts = Doubts::of(edits, list(impact, "gaps"));
    for doubt in &doubts.of_edits {
        lines.push(format!("Not certain: {doubt}."));
    }
    lines.extend(doubts.gaps.iter().map(|gap| format!("Incomplete: {gap}.")));
    if !doubts.remedies.is_empty() {
        lines.push(format!("{REMEDY} {}", doubts.remedies.join(" ")));
    }
    let harmless = texts(impact, "harmless_filters");
    if !harmless.is_empty() {
        lines.push(format!("{HARMLESS} {}.", harmless.join(", ")));
    }
    lines
}

pub(super) fn markdown(plan: &Value, findings: &NewFindings, unfollowed: &[String]) -> String {
    let mut blocks = Vec::new();
    for (title, items) in finding_sections(findings) {
        blocks.extend(markdown_section(&title, &items));
    }
    blocks.extend(heading(plan).map(|heading| format!("**{heading}**")));
    let (edits, omitted) = edits_of(plan, usize::MAX);
    let mut items = Vec::new();
    for edit in edits {
        let mut lines = vec![format!(
            "- **{}**: {}",
            text(&edit["kind"]),
            code(&summary(edit))
        )];
        let details = texts(edit, "values").into_iter().chain(origin(edit));
        lines.extend(details.map(|detail| code(&detail)));
        lines.push(code(&text(&edit["request"]["curl"])));
        lines.extend(further_requests(edit).map(|curl| format!("also {}", code(&curl))));
        lines.extend(extent(edit));
        // Two spaces end a line of the item.
        items.push(lines.join("  \n  "));
    }
    if omitted > 0 {
        items.push(format!("- and {omitted} more, none of them worse"));
    }
    if !items.is_empty() {
        blocks.push(items.join("\n"));
    }
    let doubts = Doubts::of(edits, list(plan, "gaps"));
    for doubt in &doubts.of_edits {
        blocks.push(format!("**Not certain:** {}", code(doubt)));
    }
    blocks.extend(markdown_section("The search is incomplete:", &doubts.gaps));
    if !doubts.remedies.is_empty() {
        blocks.push(format!("{REMEDY} {}", code(&doubts.remedies.join(" "))));
    }
    blocks.extend(markdown_section(HARMLESS, &texts(plan, "harmless_filters")));
    for (title, items) in resource_sections(plan) {
        blocks.extend(markdown_section(title, &items));
    }
    // The reader of a pull request does not see standard error.
    blocks.extend(markdown_section(UNFOLLOWED, unfollowed));
    blocks.join("\n\n")
}

/// The comment for a pull request whose files cannot be compared. The error is escaped already.
pub(super) fn markdown_of_failure(error: &str) -> String {
    let lines: Vec<_> = error.lines().map(str::to_owned).collect();
    markdown_section("The files cannot be compared:", &lines).unwrap_or_default()
}

/// An indented item belongs to the one before it.
fn markdown_section(title: &str, items: &[String]) -> Option<String> {
    if items.is_empty() {
        return None;
    }
    let mut section = format!("**{title}**\n");
    for item in items {
        section += &match item.strip_prefix("  ") {
            Some(detail) => format!("\n  - {}", code(detail)),
            None => format!("\n- {}", code(item)),
        };
    }
    Some(section)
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

impl Doubts {
    fn of(edits: &[Value], gaps: &[Value]) -> Self {
        let mut doubts = Self::default();
        for edit in edits {
            if let Some(doubt) = edit.get("doubt") {
                add_once(&mut doubts.of_edits, &text(doubt));
            }
            for flag in texts(edit, "remedies") {
                add_once(&mut doubts.remedies, &flag);
            }
        }
        for gap in gaps.iter().map(text) {
            match gap.split_once(REMEDY_OF_GAP) {
                Some((reason, flags)) => {
                    add_once(&mut doubts.gaps, reason);
                    add_once(&mut doubts.remedies, flags);
                }
                None => doubts.gaps.push(gap),
            }
        }
        doubts
    }
}

fn add_once(all: &mut Vec<String>, text: &str) {
    if all.iter().all(|known| known != text) {
        all.push(text.to_owned());
    }
}

fn texts(value: &Value, field: &str) -> Vec<String> {
    list(value, field).iter().map(text).collect()
}

/// The first `max` edits, and the number of the others.
fn edits_of(impact: &Value, max: usize) -> (&[Value], usize) {
    let all = list(impact, "edits");
    let omitted = count(impact, "omitted_edits");
    let (shown, rest) = all.split_at(all.len().min(max));
    (shown, omitted.saturating_add(rest.len()))
}

fn heading(impact: &Value) -> Option<String> {
    let has = |field| !list(impact, field).is_empty();
    let (_, edits) = edits_of(impact, 0);
    let heading = match edits {
        0 if has("gaps") => "The search has listed no change for requests, but it is incomplete.",
        // No request takes the routes of a configuration that Envoy refuses.
        0 if has("errors") => return None,
        // The search does not compute the effect of each missing resource.
        0 if has("warnings") => return None,
        0 if has("changed_clusters") || has("other_resources") => {
            "The routes are unchanged, but other resources differ."
        }
        0 => "No difference for requests was found.",
        1 => "1 change for requests:",
        _ => return Some(format!("{edits} changes for requests, the worst first:")),
    };
    Some(heading.to_owned())
}

fn finding_sections(findings: &NewFindings) -> [(String, Vec<String>); 2] {
    let errors = counted(findings.errors.len(), "error");
    [
        (
            format!("The change adds {errors} to the configuration:"),
            finding_lines(&findings.errors),
        ),
        (MISSING.to_owned(), finding_lines(&findings.warnings)),
    ]
}

fn finding_lines(findings: &[Found]) -> Vec<String> {
    let mut lines = Vec::new();
    for found in findings.iter().take(MAX_FINDINGS) {
        lines.extend(found.to_string().lines().map(str::to_owned));
    }
    if findings.len() > MAX_FINDINGS {
        lines.push(format!("and {} more", findings.len() - MAX_FINDINGS));
    }
    lines
}

fn resource_sections(plan: &Value) -> [(&'static str, Vec<String>); 3] {
    let mut clusters = Vec::new();
    for line in list(plan, "changed_clusters") {
        clusters.push(text(line));
        let values = texts(&plan["cluster_values"], line.as_str().unwrap_or_default());
        clusters.extend(values.iter().map(|value| format!("  {value}")));
    }
    [
        (CHANGED_CLUSTERS, clusters),
        (OTHER_RESOURCES, texts(plan, "other_resources")),
        (DRAINS, list(plan, "drains").iter().map(drain).collect()),
    ]
}

fn summary(edit: &Value) -> String {
    let mark = if edit["doubt"].is_null() {
        ""
    } else {
        " (not certain)"
    };
    format!("{}{mark}", text(&edit["summary"]))
}

fn further_requests(edit: &Value) -> impl Iterator<Item = String> {
    list(edit, "further_requests")
        .iter()
        .map(|request| text(&request["curl"]))
}

fn extent(edit: &Value) -> Option<String> {
    let unnamed = if list(edit, "further_requests").is_empty() {
        ("further_routes", "further route")
    } else {
        ("omitted_requests", "further path")
    };
    let mut parts = Vec::new();
    for (field, thing) in [unnamed, ("further_listeners", "further listener")] {
        if count(edit, field) > 0 {
            parts.push(format!("and {}", counted(count(edit, field), thing)));
        }
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// The last place of the way on each side, and the groups.
fn origin(edit: &Value) -> Option<String> {
    let places = ["before", "after"].map(|side| Some(format!("{side}: {}", place(&edit[side])?)));
    let parts: Vec<_> = places.into_iter().flatten().chain(groups(edit)).collect();
    (!parts.is_empty()).then(|| parts.join(", "))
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
    let mut subject = Vec::new();
    for (title, field) in [("filter chain", "filter_chain"), ("listener", "listener")] {
        if !drain[field].is_null() {
            subject.push(format!("{title} {}", text(&drain[field])));
        }
    }
    let subject = subject.join(" of ");
    match groups(drain) {
        Some(groups) => format!("{subject}, {groups}"),
        None => subject,
    }
}
