//! `portolan status`

use std::cmp::Reverse;

use serde_json::{Value, json};

use super::Exit;
use super::output::{Fields as _, Lines, count, print_json, quote};
use crate::remote::{Failure, Remote, encode};

/// The number of listed nodes, groups and rollouts without `--long`.
const MAX_ROWS: usize = 20;
const MAX_COMMANDS: usize = 5;
/// The seconds from which a node that is behind needs attention, as on the page.
const LONG: u64 = 30;
/// The seconds within which a running client connects again.
const MAX_BACKOFF: u64 = 150;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Only this node group.
    group: Option<String>,
    /// List all nodes and groups, instead of the 20 most urgent or recent ones.
    #[arg(long)]
    long: bool,
}

pub(super) async fn run(args: Args, remote: &mut Remote, json: bool) -> Result<Exit, Failure> {
    let mut status = read(remote).await?;
    if let Some(group) = &args.group {
        let details = remote.get(&format!("groups/{}", encode(group))).await?;
        narrow(&mut status, group, &details);
        let steering = remote.get(&format!("steering/{}", encode(group))).await;
        status["rollouts"] = steering.iter().filter_map(rollout).collect();
    }
    let (state, exit) = judge(&status);
    status["state"] = state.into();
    let max = if args.long { usize::MAX } else { MAX_ROWS };
    match json {
        true => print_json(&status),
        false => describe(&status, max, remote.url_flag()).print(),
    }
    Ok(exit)
}

/// The JSON of the fleet, with its groups, rollouts and commands.
async fn read(remote: &mut Remote) -> Result<Value, Failure> {
    let mut status = remote.get("fleet?fresh").await?;
    if !status["summary"].is_object() {
        return Err("the answer is not the status of a fleet; check --url"
            .to_owned()
            .into());
    }
    let steering = remote.get("steering").await?;
    let own = steering.list("groups").iter().filter_map(rollout);
    let shared = steering["fleet"].list("rollouts").iter();
    let shared = shared
        .filter(|rollout| rollout["failure"].is_null())
        .cloned();
    status["rollouts"] = shared
        .chain(own.filter(|rollout| rollout["shared"].is_null()))
        .collect();
    status["fleet_rollback"] = steering["fleet"]["rollback"].clone();
    // A control plane can lack these routes.
    let groups = remote.get("groups").await.unwrap_or_default();
    status["groups"] = groups.list("groups").into();
    let commands = remote.get("commands").await.unwrap_or_default();
    status["commands"] = commands.list("log").into();
    Ok(status)
}

/// The rollout of a group, with the fields of a shared one.
fn rollout(group: &Value) -> Option<Value> {
    let mut rollout = Value::from(group["rollout"].as_object()?.clone());
    (rollout["names"], rollout["groups"]) = (json!([group["name"]]), json!(1));
    Some(rollout)
}

/// Removes all that does not concern the group.
fn narrow(status: &mut Value, group: &str, details: &Value) {
    for (list, field) in [("nodes", "group"), ("groups", "name")] {
        let kept = status
            .list(list)
            .iter()
            .filter(|entry| entry[field] == group);
        status[list] = kept.cloned().collect();
    }
    let is_meant = |problem: &&Value| {
        let is_elsewhere =
            problem["replica"].is_string() && problem.list("groups").contains(&group.into());
        problem.number("group_count") == 0 || is_elsewhere
    };
    let problems = status.list("problems").iter().filter(is_meant);
    status["problems"] = problems.chain(details.list("problems")).cloned().collect();
    let nodes = status.list("nodes");
    let of = |state: &'static str| nodes.iter().filter(move |node| node["state"] == state);
    let is_long = |node: &&Value| age(status, node) >= LONG;
    status["summary"] = json!({
        "nodes": nodes.len(),
        "latest": of("latest").count(),
        "nacking": of("nacking").count(),
        "behind": of("behind").count(),
        "behind_over_30s": of("behind").filter(is_long).count(),
        "disconnected": of("disconnected").count(),
    });
}

/// The seconds since a node entered its state, by the clock of the control plane.
fn age(status: &Value, node: &Value) -> u64 {
    let time = |value: &Value, field| humantime::parse_rfc3339(value.text(field)).ok();
    let times = time(status, "generated_at").zip(time(node, "since"));
    let age = times.and_then(|(now, since)| now.duration_since(since).ok());
    age.unwrap_or_default().as_secs()
}

/// A node that has disconnected does not count, because it was probably stopped. One that is being denied does.
fn judge(status: &Value) -> (&'static str, Exit) {
    let summary = &status["summary"];
    let is_held = status
        .list("problems")
        .iter()
        .any(|problem| problem["warning"] != true);
    let is_partial = status
        .list("other_replicas")
        .iter()
        .any(|replica| replica["error"].is_string());
    let is_denied = |node: &Value| node["denied"] == true && age(status, node) < MAX_BACKOFF;
    if is_held
        || status.list("nodes").iter().any(is_denied)
        || is_partial
        || summary.number("nacking") > 0
        || summary.number("behind_over_30s") > 0
    {
        ("attention", Exit::Bad)
    } else if summary.number("behind") > 0 || !status.list("rollouts").is_empty() {
        ("changing", Exit::Open)
    } else {
        ("ok", Exit::Good)
    }
}

fn describe(status: &Value, max: usize, url: Option<&str>) -> Lines {
    let (mut lines, summary) = (Lines::default(), &status["summary"]);
    let headline = match status.text("state") {
        "ok" => "OK",
        "changing" => "A change is on its way",
        _ => "NEEDS ATTENTION",
    };
    let [latest, nacking, behind, disconnected] =
        ["latest", "nacking", "behind", "disconnected"].map(|state| summary.number(state));
    let nodes = count(summary.number("nodes"), "node");
    lines.add(format_args!(
        "{headline}. {nodes}: {latest} on the latest publication, {nacking} NACKing, {behind} behind, {disconnected} disconnected."
    ));
    for replica in status
        .list("other_replicas")
        .iter()
        .filter(|replica| replica["error"].is_string())
    {
        lines.add(format_args!(
            "Replica {} is unreachable: {}",
            replica.text("name"),
            replica.text("error")
        ));
    }
    for problem in status.list("problems") {
        describe_problem(problem, &mut lines);
        // A command would reach this replica, and not the one with the problem.
        let remedies = problem
            .list("commands")
            .iter()
            .filter(|_| problem["replica"].is_null());
        for line in remedies.filter_map(|remedy| command_line(remedy, url)) {
            lines.add(format_args!("    {line}"));
        }
    }
    describe_nodes(status, max, &mut lines);
    describe_changes(status, max, &mut lines);
    lines
}

/// The rollouts, the groups that changed last, and the last commands.
fn describe_changes(status: &Value, max: usize, lines: &mut Lines) {
    let rollouts = status.list("rollouts").iter().take(max).map(|rollout| {
        let name = match rollout.list("names") {
            [Value::String(name)] if rollout.number("groups") == 1 => name.clone(),
            _ => count(rollout.number("groups"), "group"),
        };
        let [step, steps, acked, nacked, waiting] =
            ["step", "steps", "acked", "nacked", "waiting"].map(|field| rollout.number(field));
        let canaries = match [acked, nacked, waiting] {
            [0, 0, 0] => "none yet; the rollout fails if the step selects no node".to_owned(),
            _ => format!("{acked} ACKed, {nacked} NACKed, {waiting} waiting"),
        };
        [
            name,
            rollout.text("to").into(),
            format!("{step} of {steps}"),
            canaries,
        ]
    });
    lines.table(["ROLLOUT IN", "TO", "STEP", "CANARIES"], rollouts);
    let mut groups: Vec<_> = status.list("groups").iter().collect();
    groups.sort_by_key(|group| Reverse(group.text("configured_at")));
    let rows = groups.iter().take(max).map(|group| {
        let [name, configuration, problem] =
            ["name", "configuration", "problem"].map(|field| group.text(field).to_owned());
        [
            name,
            group.number("nodes").to_string(),
            configuration,
            group.age("configured_at"),
            problem,
        ]
    });
    lines.table(
        ["GROUP", "NODES", "CONFIGURATION", "SERVED FOR", "PROBLEM"],
        rows,
    );
    lines.omitted(groups.len().saturating_sub(max) as u64, "group");
    let commands = status
        .list("commands")
        .iter()
        .take(MAX_COMMANDS)
        .map(|record| {
            let [command, target, author, reason] = ["command", "target", "author", "reason"]
                .map(|field| record.text(field).to_owned());
            let result = if record["succeeded"] == true {
                "done"
            } else {
                "failed"
            };
            [
                command,
                target,
                record.age("at"),
                result.to_owned(),
                author,
                reason,
            ]
        });
    lines.table(
        ["LAST COMMANDS", "FOR", "AGO", "RESULT", "AUTHOR", "REASON"],
        commands,
    );
}

fn describe_nodes(status: &Value, max: usize, lines: &mut Lines) {
    let is_listed = |node: &&Value| max == usize::MAX || node["state"] != "latest";
    let mut nodes: Vec<_> = status.list("nodes").iter().filter(is_listed).collect();
    let rank = |node: &Value| {
        ["nacking", "behind", "disconnected", "latest"]
            .iter()
            .position(|state| node["state"] == *state)
    };
    nodes.sort_by_key(|node| rank(node));
    let rows = nodes.iter().take(max).map(|node| {
        let [id, group, state, reason] =
            ["id", "group", "state", "reason"].map(|field| node.text(field).to_owned());
        [id, group, state, node.age("since"), reason]
    });
    lines.table(["NODE", "GROUP", "STATE", "FOR", "REASON"], rows);
    lines.omitted(nodes.len().saturating_sub(max) as u64, "node");
}

fn describe_problem(problem: &Value, lines: &mut Lines) {
    let groups: Vec<_> = problem
        .list("groups")
        .iter()
        .filter_map(Value::as_str)
        .take(3)
        .collect();
    let more = problem
        .number("group_count")
        .saturating_sub(groups.len() as u64);
    let mut title = format!(
        "{}{}",
        if problem["warning"] == true {
            "Warning: "
        } else {
            ""
        },
        problem.text("title")
    );
    title.extend(
        problem["source"]
            .as_str()
            .map(|source| format!(" ({source})")),
    );
    title.extend((!groups.is_empty()).then(|| format!(" in {}", groups.join(", "))));
    title.extend((more > 0).then(|| format!(" and {}", count(more, "more group"))));
    title.extend(
        problem["replica"]
            .as_str()
            .map(|replica| format!(" on {replica}")),
    );
    lines.gap();
    lines.add(format_args!("{title}, for {}", problem.age("since")));
    lines.add(format_args!("  {}", problem.text("reason")));
    if problem["frozen"] == true {
        lines.add("  Endpoints and secrets are frozen too.");
    }
    lines.add(format_args!("  {}", problem.text("next_step")));
}

/// The command line for an entry of a problem's `commands`, if it is safe to paste.
fn command_line(remedy: &Value, url: Option<&str>) -> Option<String> {
    let mut line = format!("portolan {}", quote(remedy.text("command"))?);
    for (flag, value) in [("url", url), ("id", remedy["id"].as_str())] {
        if let Some(value) = value {
            line += &format!(" --{flag} {}", quote(value)?);
        }
    }
    Some(match remedy["group"].as_str() {
        Some(group) if group.starts_with('-') => format!("{line} -- {}", quote(group)?),
        Some(group) => format!("{line} {}", quote(group)?),
        None => line + " --all",
    })
}
