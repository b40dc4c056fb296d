//! `portolan diff`

use serde_json::Value;

use super::Exit;
use super::output::{Fields as _, Lines, print_json};
use crate::remote::{Failure, Remote, encode};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The node group.
    group: String,
    /// The configuration before the change.
    #[arg(default_value = "previous")]
    from: String,
    /// The configuration after the change.
    #[arg(default_value = "model")]
    to: String,
    /// FROM and TO are numbers of publications, which `portolan history` shows. Default: the last two. The difference then
    /// includes endpoints and secrets.
    #[arg(long)]
    publications: bool,
}

pub(super) async fn run(args: Args, remote: &mut Remote, json: bool) -> Result<Exit, Failure> {
    let route = if args.publications {
        "diff"
    } else {
        "history/diff"
    };
    let mut path = format!("groups/{}/{route}?", encode(&args.group));
    for (name, value, default) in [("from", &args.from, "previous"), ("to", &args.to, "model")] {
        path.extend((value != default).then(|| format!("{name}={}&", encode(value))));
    }
    let diff = remote.get(&path).await?;
    if json {
        print_json(&diff);
        return Ok(Exit::Good);
    }
    let mut lines = Lines::default();
    let end = |field| {
        diff[field]
            .as_str()
            .map_or_else(|| diff[field].to_string(), str::to_owned)
    };
    lines.add(format_args!("From {} to {}:", end("from"), end("to")));
    describe(&diff, usize::MAX, &mut lines);
    if let Some(resources) = diff["also_changed"].as_str() {
        lines.gap();
        lines.add(format_args!(
            "Also changed, but no part of a configuration: {resources}. --publications shows the last change."
        ));
    }
    lines.print();
    Ok(Exit::Good)
}

/// Describes at most `max` resources, `max` fields of each, and `max` drains.
pub(super) fn describe(diff: &Value, max: usize, lines: &mut Lines) {
    let omitted = |value: &Value, list, field| {
        value
            .number(field)
            .saturating_add(value.list(list).len().saturating_sub(max) as u64)
    };
    lines.gap();
    if diff.list("changes").is_empty() {
        return lines.add("No resource differs.");
    }
    for change in diff.list("changes").iter().take(max) {
        let [kind, type_name, name] = ["change", "type", "name"].map(|field| change.text(field));
        lines.add(format_args!("{kind} {type_name} {name}"));
        if kind == "added" {
            let mut resource = change["after"].clone();
            resource
                .as_object_mut()
                .map(|fields| fields.remove("@type"));
            lines.add(format_args!("  + {resource}"));
        } else if kind == "changed" && change["fields"].as_array().is_some_and(Vec::is_empty) {
            lines.add("  only in its version, or in redacted or unknown fields");
        }
        for field in change.list("fields").iter().take(max) {
            lines.add(format_args!("  {}", field.text("path")));
            for (sign, value) in [('-', &field["before"]), ('+', &field["after"])] {
                if !value.is_null() {
                    lines.add(format_args!("    {sign} {value}"));
                }
            }
        }
        lines.omitted(omitted(change, "fields", "omitted_fields"), "field");
    }
    lines.omitted(omitted(diff, "changes", "omitted"), "resource");
    if let Some(requests) = diff.get("requests") {
        lines.gap();
        crate::explain::describe_requests(requests, max)
            .iter()
            .for_each(|line| lines.add(line));
    }
    describe_drains(diff, max, lines);
    lines.omitted(omitted(diff, "drains", "omitted_drains"), "drain");
}

fn describe_drains(diff: &Value, max: usize, lines: &mut Lines) {
    lines.gap();
    match diff["drains"].as_array() {
        Some(drains) if drains.is_empty() => lines.add("No listener drains its connections."),
        Some(_) => lines.add("Envoy drains the connections of:"),
        None => {}
    }
    for drain in diff.list("drains").iter().take(max) {
        lines.add(
            match (drain["listener"].as_str(), drain["filter_chain"].as_str()) {
                (Some(listener), Some(chain)) => {
                    format!("  filter chain {chain} of listener {listener}")
                }
                (Some(listener), None) => format!("  listener {listener}"),
                (None, chain) => format!("  filter chain {}", chain.unwrap_or_default()),
            },
        );
    }
}
