//! The text of `portolan status`.

use std::cmp::Reverse;
use std::time::SystemTime;

use portolan::admin::api::{
    Attention, NameListJson, NodeCounts, NodeJson, NodeRole, NodeState, ProblemJson, Remedy,
    StageJson, TypeVerdictJson,
};

use super::Exit;
use super::output::{Lines, age, parse_time, quote};
use super::overview::{FleetOverview, ListedRollout};
use crate::folders::ONLY_CERTIFICATES_PASS;
use crate::print::counted;
use crate::remote::Remote;

const MAX_COMMANDS: usize = 5;
/// The number of disconnected nodes that are listed without `--long`.
const MAX_DISCONNECTED: usize = 5;

/// Lists at most `max` nodes, groups and rollouts. `usize::MAX` stands for `--long`, which also lists the healthy nodes.
pub(super) fn describe(status: &FleetOverview, exit: Exit, max: usize, remote: &Remote) -> Lines {
    let now = remote.now();
    let mut lines = Lines::default();
    lines.add(headline(&status.fleet.summary, exit));
    if status.fleet.summary.nodes == 0 {
        lines.add("To connect an Envoy, start it with the output of `portolan bootstrap --id NAME --cluster GROUP`.");
    }
    for replica in &status.fleet.other_replicas {
        if let Some(error) = &replica.error {
            lines.add(format_args!(
                "Replica {} is unreachable: {error}",
                replica.name
            ));
        }
    }
    for problem in &status.fleet.problems {
        describe_problem(problem, now, &mut lines);
        // A command would reach this replica, and not the one with the problem.
        let remedies = problem
            .commands
            .iter()
            .filter(|_| problem.replica.is_none());
        for line in remedies.filter_map(|remedy| command_line(remedy, remote.url_flag())) {
            lines.add(format_args!("    {line}"));
        }
    }
    describe_left_behind(&status.fleet.nodes, &mut lines);
    if let Some(start) = status.fleet.known_since.as_deref().and_then(parse_time) {
        lines.gap();
        lines.add(format_args!(
            "The control plane started {} ago, and only knows the nodes that have connected since.",
            age(start, now)
        ));
    }
    lines.notes(&status.fleet.notes, now);
    describe_nodes(status, max, now, &mut lines);
    describe_types(&status.types, now, &mut lines);
    let unmatched = &status.unmatched;
    describe_names(
        "Requested, but not published",
        &unmatched.missing,
        &mut lines,
    );
    describe_names(
        "Published, but not requested",
        &unmatched.unrequested,
        &mut lines,
    );
    describe_changes(status, max, now, &mut lines);
    lines
}

fn headline(counts: &NodeCounts, exit: Exit) -> String {
    let verdict = match exit {
        Exit::Good => "OK",
        Exit::Open => "A change is on its way",
        _ => "NEEDS ATTENTION",
    };
    let NodeCounts {
        earlier,
        nacking,
        behind,
        disconnected,
        ..
    } = *counts;
    let connected = counted(counts.nodes.saturating_sub(disconnected), "node");
    let latest = counts.latest.saturating_sub(earlier);
    let mut line = format!("{verdict}. {connected}: {latest} on the latest publication,");
    if earlier > 0 {
        line += &format!(" {earlier} on an earlier configuration,");
    }
    line += &format!(" {nacking} NACKing, {behind} behind");
    if disconnected == 0 {
        return line + ", 0 disconnected.";
    }
    format!("{line}. Not counted: {disconnected} disconnected.")
}

/// A warning, as on the page. The table of nodes names them.
fn describe_left_behind(nodes: &[NodeJson<'_>], lines: &mut Lines) {
    let left = nodes.iter().filter(|node| node.left_behind).count();
    if left == 0 {
        return;
    }
    lines.gap();
    lines.add(format_args!(
        "Warning: {} left without a change",
        counted(left, "node")
    ));
    lines.add("  A proxy that still runs serves its old configuration until it reconnects.");
    lines.add("  Check whether these proxies hang, have lost their machine, or cannot reach the control plane.");
}

/// The rollouts, the groups that changed last, and the last commands.
fn describe_changes(status: &FleetOverview, max: usize, now: SystemTime, lines: &mut Lines) {
    let rollouts = status.rollouts.iter().take(max).map(|rollout| {
        let (names, stage) = rollout.names_and_stage();
        let (groups, to) = match rollout {
            ListedRollout::Own { rollout, .. } => (1, rollout.to.to_string()),
            // Each group of a shared rollout has its own target.
            ListedRollout::Shared(shared) => (shared.groups, String::new()),
        };
        let name = match names {
            [name] if groups == 1 => name.clone(),
            _ => counted(groups, "group"),
        };
        let step = format!("{} of {}", stage.step, stage.steps);
        [name, to, step, canaries(stage, now)]
    });
    lines.table(["ROLLOUT IN", "TO", "STEP", "CANARIES"], rollouts);
    for rollout in status.rollouts.iter().take(max) {
        let (names, stage) = rollout.names_and_stage();
        if let (Some(group), Some(warning)) = (names.first(), &stage.warning) {
            lines.gap();
            lines.add(format_args!("Warning for {group}: {warning}"));
            lines.add("  To stop it, run `portolan cancel-rollout` for the group.");
        }
    }
    let mut groups: Vec<_> = status.groups.iter().collect();
    groups.sort_by_key(|group| Reverse(&group.configured_at));
    let rows = groups.iter().take(max).map(|group| {
        let since = group.configured_at.as_deref().and_then(parse_time);
        [
            group.name.clone(),
            group.nodes.to_string(),
            group.configuration.map(String::from).unwrap_or_default(),
            since.map(|since| age(since, now)).unwrap_or_default(),
            group.problem.clone().unwrap_or_default(),
        ]
    });
    lines.table(
        ["GROUP", "NODES", "CONFIGURATION", "SERVED FOR", "PROBLEM"],
        rows,
    );
    lines.omitted(groups.len().saturating_sub(max), "group");
    let commands = status.commands.iter().take(MAX_COMMANDS).map(|record| {
        let result = if record.succeeded { "done" } else { "failed" };
        [
            &record.command,
            &record.target,
            &age(record.at, now),
            result,
            &record.author,
            &record.reason,
        ]
        .map(str::to_owned)
    });
    lines.table(
        ["LAST COMMANDS", "FOR", "AGO", "RESULT", "AUTHOR", "REASON"],
        commands,
    );
}

fn canaries(stage: &StageJson, now: SystemTime) -> String {
    let mut text = match [stage.acked, stage.nacked, stage.waiting] {
        [0, 0, 0] => "none yet; the rollout fails if the step selects no node".to_owned(),
        [acked, nacked, waiting] => format!("{acked} ACKed, {nacked} NACKed, {waiting} waiting"),
    };
    let end = stage.soak_ends.as_deref().and_then(parse_time);
    let left = end.and_then(|end| end.duration_since(now).ok());
    text.extend(left.map(|left| format!("; next step in {} s", left.as_secs())));
    if let Some(reason) = &stage.waits_for {
        text += &format!("; waits for {reason}");
    }
    text
}

fn describe_nodes(status: &FleetOverview, max: usize, now: SystemTime, lines: &mut Lines) {
    let is_long = max == usize::MAX;
    let mut nodes = Vec::new();
    for node in &status.fleet.nodes {
        let age = status.age(node);
        let attention = Attention::of(
            node.verdict.state,
            age,
            node.is_stranded(),
            node.assigned.as_ref(),
        );
        if is_long || attention != Attention::Latest {
            nodes.push((attention, node));
        }
    }
    // Of the disconnected nodes, the last ones are the most likely to run still.
    let ended = |attention, node: &NodeJson<'_>| {
        (attention == Attention::Disconnected).then_some(Reverse(node.verdict.since))
    };
    nodes.sort_by_key(|&(attention, node)| (attention, ended(attention, node)));
    let mut listed = nodes.len();
    if !is_long {
        let others = nodes.partition_point(|(attention, _)| *attention < Attention::Disconnected);
        listed = listed.min(max).min(others + MAX_DISCONNECTED);
    }
    let rows = nodes[..listed].iter().map(|(_, node)| {
        // `Latest` only means that the node has what it was sent. Its role tells whether that is the model.
        let role = node.assigned.map(|assigned| assigned.role);
        let state = match (node.verdict.state, role) {
            (NodeState::Latest, Some(NodeRole::Canary)) => "canary",
            (NodeState::Latest, Some(NodeRole::Waiting)) => "waiting",
            (NodeState::Latest, Some(NodeRole::RolledBack)) => "rolled back",
            _ if node.left_behind => "left behind",
            (state, _) => state_name(state),
        };
        let group = node.description.group.as_deref().unwrap_or_default();
        let has = || Some(format!("has {}", node.assigned?.configuration));
        [
            node.id.to_string(),
            group.to_owned(),
            state.to_owned(),
            age(node.verdict.since, now),
            node.verdict.reason.clone().or_else(has).unwrap_or_default(),
        ]
    });
    lines.table(["NODE", "GROUP", "STATE", "FOR", "REASON"], rows);
    lines.omitted(nodes.len() - listed, "node");
}

fn state_name(state: NodeState) -> &'static str {
    match state {
        NodeState::Nacking => "nacking",
        NodeState::Behind => "behind",
        NodeState::Disconnected => "disconnected",
        NodeState::Latest => "latest",
    }
}

fn describe_names(title: &str, lists: &[NameListJson], lines: &mut Lines) {
    for list in lists {
        let names = Vec::from_iter(list.names.iter().map(|name| format!("\"{name}\"")));
        let mut line = format!("{title}: {} {}", list.type_name, names.join(", "));
        let more = list.count.saturating_sub(names.len());
        if more > 0 {
            line += &format!(" and {more} more");
        }
        lines.gap();
        lines.add(line);
        lines.add(format_args!("  {}", list.hint));
    }
}

fn describe_types(types: &[TypeVerdictJson], now: SystemTime, lines: &mut Lines) {
    let rows = types.iter().map(|TypeVerdictJson { name, verdict, .. }| {
        let state = state_name(verdict.state);
        let reason = verdict.reason.clone();
        [
            name.clone(),
            state.to_owned(),
            age(verdict.since, now),
            reason.unwrap_or_default(),
        ]
    });
    lines.table(["TYPE", "STATE", "FOR", "REASON"], rows);
    let rows = types.iter().filter_map(|ty| {
        let last = ty.stepped_aside.as_ref()?;
        Some([
            ty.name.clone(),
            last.count.to_string(),
            age(last.at, now),
            last.text.clone(),
        ])
    });
    lines.table(["STEPPED ASIDE", "TIMES", "AGO", "LAST"], rows);
}

fn describe_problem(problem: &ProblemJson, now: SystemTime, lines: &mut Lines) {
    let groups = &problem.groups[..problem.groups.len().min(3)];
    let more = problem.group_count.saturating_sub(groups.len());
    let mut title = if problem.warning { "Warning: " } else { "" }.to_owned() + &problem.title;
    title.extend(problem.source.iter().map(|source| format!(" ({source})")));
    if !groups.is_empty() {
        title.push_str(&format!(" in {}", groups.join(", ")));
    }
    if more > 0 {
        title.push_str(&format!(" and {}", counted(more, "more group")));
    }
    if let Some(replica) = &problem.replica {
        title += &format!(" on {replica}");
    }
    lines.gap();
    // Without the publication that emptied a cluster, the problem can be older than `since`.
    let may_be_older = problem.cause == "no_endpoints" && problem.publication.is_none();
    let bound = if may_be_older { "at least " } else { "" };
    let duration = age(problem.since, now);
    lines.add(format_args!("{title}, for {bound}{duration}"));
    // `reason` is that of the first group, so it needs a name if the others have their own.
    match groups {
        [first, _, ..] if !problem.other_reasons.is_empty() => {
            lines.add(format_args!("  {first}: {}", problem.reason));
        }
        _ => lines.add(format_args!("  {}", problem.reason)),
    }
    if let Some(number) = problem.publication.filter(|_| problem.group_count == 1) {
        lines.add(format_args!("  This began with publication {number}."));
    }
    for other in &problem.other_reasons {
        let separator = if other.name.is_empty() { "" } else { ": " };
        lines.add(format_args!("  {}{separator}{}", other.name, other.reason));
    }
    describe_frozen(problem, lines);
    lines.add(format_args!("  {}", problem.next_step));
}

/// States which endpoints and secrets no longer follow the source, if any.
fn describe_frozen(problem: &ProblemJson, lines: &mut Lines) {
    let count = problem.withheld_count;
    if problem.frozen == Some(true) && problem.reason.contains(ONLY_CERTIFICATES_PASS) {
        lines.add("  Endpoints and trust bundles are frozen too.");
    } else if problem.frozen == Some(true) {
        lines.add("  Endpoints and secrets are frozen too.");
    } else if count > 0 {
        let names = problem.withheld.join(", ");
        let is_cut = count > problem.withheld.len();
        let more = if is_cut { ", …" } else { "" };
        lines.add(format_args!(
            "  Endpoints and secrets follow the source, except for {count} ({names}{more})."
        ));
    }
}

/// The command line of a remedy, if it is safe to paste.
fn command_line(remedy: &Remedy, url: Option<&str>) -> Option<String> {
    let mut line = format!("portolan {}", quote(&remedy.command)?);
    for (flag, value) in [("url", url), ("id", remedy.id.as_deref())] {
        if let Some(value) = value {
            line += &format!(" --{flag} {}", quote(value)?);
        }
    }
    Some(match &remedy.group {
        Some(group) if group.starts_with('-') => format!("{line} -- {}", quote(group)?),
        Some(group) => format!("{line} {}", quote(group)?),
        None => line + " --all",
    })
}
