//! `portolan diff`

use portolan::admin::api::{DifferenceJson, ResourceChangeJson, SteeredGroupJson};

use super::Exit;
use super::output::Lines;
use crate::print::print_json;
use crate::remote::{Failure, Remote, encode, typed};

#[derive(Debug, clap::Args)]
pub(crate) struct DiffArgs {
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

pub(super) async fn run(args: DiffArgs, remote: &mut Remote, json: bool) -> Result<Exit, Failure> {
    let route = if args.publications {
        "diff"
    } else {
        "history/diff"
    };
    let mut path = format!("groups/{}/{route}?", encode(&args.group));
    for (name, value, default) in [("from", &args.from, "previous"), ("to", &args.to, "model")] {
        // Each route has its own defaults, and the one for publications takes only numbers.
        if value != default {
            path.push_str(&format!("{name}={}&", encode(value)));
        }
    }
    let diff = remote.get(&path).await?;
    if json {
        print_json(&diff);
        return Ok(Exit::Good);
    }
    let (diff, mut lines): (DifferenceJson, _) = (typed(&diff)?, Lines::default());
    lines.add(format_args!("From {} to {}:", diff.from, diff.to));
    describe(&diff, usize::MAX, &mut lines);
    if let Some(resources) = diff.also_changed {
        lines.gap();
        lines.add(format_args!(
            "Also changed, but no part of a configuration: {resources}. --publications shows the last change."
        ));
    }
    if !args.publications && [&args.from, &args.to].iter().any(|end| *end == "model") {
        // Without steering, this route has no group.
        let path = format!("steering/{}", encode(&args.group));
        let group = remote.read::<SteeredGroupJson>(&path).await;
        if group.is_ok_and(|group| group.restored) {
            lines.gap();
            lines.add("WARNING: the model may be older than the source, because the group has no nodes, or no valid source since the start");
        }
    }
    lines.print();
    Ok(Exit::Good)
}

/// Describes at most `max` resources, `max` fields of each, and `max` drains.
pub(super) fn describe(diff: &DifferenceJson, max: usize, lines: &mut Lines) {
    lines.gap();
    if diff.changes.is_empty() {
        return lines.add("No resource differs.");
    }
    for change in diff.changes.iter().take(max) {
        describe_change(change, max, lines);
    }
    lines.omitted(omitted(&diff.changes, diff.omitted, max), "resource");
    if let Some(requests) = &diff.requests {
        lines.gap();
        crate::explain::describe_requests(requests, max)
            .iter()
            .for_each(|line| lines.add(line));
    }
    let Some(drains) = &diff.drains else {
        return;
    };
    lines.gap();
    lines.add(if drains.is_empty() {
        "No listener drains its connections."
    } else {
        "Envoy drains the connections of:"
    });
    for drain in drains.iter().take(max) {
        let chain = drain
            .filter_chain
            .iter()
            .map(|chain| format!("filter chain {chain}"));
        let listener = drain.listener.iter().map(|name| format!("listener {name}"));
        let subject = Vec::from_iter(chain.chain(listener)).join(" of ");
        lines.add(format_args!("  {subject}"));
    }
    lines.omitted(omitted(drains, diff.omitted_drains, max), "drain");
}

fn describe_change(change: &ResourceChangeJson, max: usize, lines: &mut Lines) {
    let kind = &change.change;
    lines.add(format_args!("{kind} {} {}", change.type_name, change.name));
    if kind == "added" {
        let mut resource = change.after.clone().unwrap_or_default();
        resource
            .as_object_mut()
            .map(|fields| fields.remove("@type"));
        lines.add(format_args!("  + {resource}"));
    } else if kind == "changed" && change.fields.as_ref().is_some_and(Vec::is_empty) {
        lines.add("  only in its version, or in redacted or unknown fields");
    }
    let fields = change.fields.as_deref().unwrap_or_default();
    for field in fields.iter().take(max) {
        lines.add(format_args!("  {}", field.path));
        for (sign, value) in [('-', &field.before), ('+', &field.after)] {
            if let Some(value) = value {
                lines.add(format_args!("    {sign} {value}"));
            }
        }
    }
    lines.omitted(omitted(fields, change.omitted_fields, max), "field");
}

/// The entries that the control plane or this command leaves out.
fn omitted<T>(listed: &[T], unlisted: usize, max: usize) -> usize {
    unlisted.saturating_add(listed.len().saturating_sub(max))
}
