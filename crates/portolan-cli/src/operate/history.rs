//! `portolan history`

use std::cmp::Reverse;

use portolan::admin::api::{
    ChangeCounts, ConfigurationJson, HistoryJson, NackJson, Reach, SteeredGroupJson,
};
use serde_json::json;

use super::Exit;
use super::output::{Lines, age, parse_time};
use crate::print::{counted, print_json};
use crate::remote::{Failure, Remote, encode};

pub(super) async fn run(group: &str, remote: &mut Remote, json: bool) -> Result<Exit, Failure> {
    let group = encode(group);
    let history: HistoryJson = remote.read(&format!("groups/{group}/history")).await?;
    let mut decisions = None;
    if history.steered {
        let steered: SteeredGroupJson = remote.read(&format!("steering/{group}")).await?;
        decisions = steered.events;
    }
    if json {
        let mut all = json!(history);
        if let Some(decisions) = decisions {
            all["decisions"] = json!(decisions);
        }
        print_json(&all);
        return Ok(Exit::Good);
    }
    let now = remote.now();
    let mut lines = Lines::default();
    let entries = history.entries.iter().map(|entry| {
        [
            entry.id.to_string(),
            entry.label.clone().unwrap_or_default(),
            humantime::format_rfc3339_millis(entry.since).to_string(),
            age(entry.since, now),
            changes_for_nodes(entry),
            state(entry, &history),
        ]
    });
    lines.table(
        ["CONFIGURATION", "LABEL", "SINCE", "AGE", "CHANGES", "STATE"],
        entries,
    );
    for nack in &history.nacks {
        describe_nack(nack, &mut lines);
    }
    if let Some(newest) = history.entries.first().filter(|_| history.routine_updates) {
        lines.gap();
        lines.add(format_args!(
            "Endpoints or secrets change often. The last other change is {}, {} ago.",
            newest.id,
            age(newest.since, now)
        ));
    }
    for replica in &history.uncounted_replicas {
        lines.add(format_args!("Replica {replica} did not report its nodes."));
    }

    let configurations = of_source(&history.entries)
        .iter()
        .filter(|_| !history.updates.is_empty() || history.steered);
    let configurations = configurations.map(|config| {
        // After a restart without a store, the first entry is no change.
        let is_first = history
            .entries
            .last()
            .is_some_and(|first| (first.id, first.since) == (config.id, config.since));
        let event = if is_first {
            "the history begins with"
        } else {
            "the source changed to"
        };
        (Some(config.since), format!("{event} {}", config.id))
    });
    let decisions = decisions.into_iter().flatten();
    let decisions = decisions.map(|decision| (parse_time(&decision.at), decision.text));
    let updates = history.updates.iter().map(|update| {
        let text = match update.publication {
            // The change is from before a restart, and has no number.
            0 => format!("the source changed {}", update.text),
            number => format!("publication {number} changed {}", update.text),
        };
        (update.at.as_deref().and_then(parse_time), text)
    });
    // A decision can have the time of the change that caused it.
    let mut events: Vec<_> = decisions.chain(updates).chain(configurations).collect();
    events.sort_by_key(|(at, _)| Reverse(*at));
    let rows = events.into_iter();
    lines.table(
        ["AGO", "EVENT"],
        rows.map(|(at, text)| [at.map(|at| age(at, now)).unwrap_or_default(), text]),
    );
    lines.print();
    Ok(Exit::Good)
}

/// The last entry can be what the nodes had of another one during a quarantine. It then has the time of that one.
fn of_source(entries: &[ConfigurationJson]) -> &[ConfigurationJson] {
    match entries {
        [others @ .., last]
            if last.served && others.iter().any(|other| other.since == last.since) =>
        {
            others
        }
        _ => entries,
    }
}

fn describe_nack(nack: &NackJson, lines: &mut Lines) {
    let nodes = counted(nack.node_count, "node");
    let mut line = format!("NACKed by {nodes}: {}", nack.type_name);
    if let Some(first) = nack.resources.first() {
        line += &format!(" {first}");
    }
    if nack.resources.len() > 1 {
        line += &format!(" and {} more", nack.resources.len() - 1);
    }
    if let Some(change) = nack.changed_in {
        line += &format!(", changed in {}", change.id);
    }
    if nack.other_changes > 0 {
        let others = counted(nack.other_changes, "other rejected change");
        line += &format!(" and in {others}");
    }
    if let Some(first) = nack.first_changed_in {
        line += &format!("; the fault can date from {}", first.id);
    }
    if let Some(accepted) = nack.accepted {
        line += &format!("; last accepted: {accepted}");
    }
    lines.gap();
    lines.add(line);
    if let Some(first) = nack.reasons.first() {
        lines.add(format_args!("  {}", first.reason));
    }
}

/// Compared with the configuration that the nodes ran before.
fn changes_for_nodes(entry: &ConfigurationJson) -> String {
    match &entry.base {
        Some(base) => format!("{} since {}", changes(base.changes), base.id),
        None => changes(entry.changes.unwrap_or_default()),
    }
}

fn changes(counts: ChangeCounts) -> String {
    let kinds = [
        (counts.added, "added"),
        (counts.changed, "changed"),
        (counts.removed, "removed"),
    ];
    let kinds = kinds.into_iter().filter(|(count, _)| *count > 0);
    Vec::from_iter(kinds.map(|(count, kind)| format!("{count} {kind}"))).join(", ")
}

fn state(entry: &ConfigurationJson, history: &HistoryJson) -> String {
    let is_past = !entry.served && !entry.on_canaries;
    let nodes = entry.nodes.unwrap_or_default();
    let do_all_nack = nodes.nacking > 0 && nodes.nacking == nodes.assigned;
    let assigned = counted(nodes.assigned, "node");
    let nacks = format!("NACKed by {} of {assigned}", nodes.nacking);
    let without_ack = if entry.was_nacked {
        "NACKed and never ACKed"
    } else {
        "never served"
    };
    let reached = |reach| is_past && entry.reached == Some(reach);
    let is_previous = history.previous == Some(entry.id) && !entry.repeated;
    let has_gap = follows_gap(entry, &history.entries);
    // All states that apply are listed.
    let states = [
        (entry.model, "model"),
        (entry.served && !do_all_nack, "served"),
        (entry.on_canaries, "on canaries"),
        (entry.denied, "rolled back"),
        (nodes.nacking > 0, nacks.as_str()),
        (reached(Reach::None), without_ack),
        (reached(Reach::Some), "reached only some nodes"),
        (is_previous, "previous"),
        (entry.repeated, "repeated above"),
        (has_gap, "after omitted changes"),
        (entry.omitted > 0, "secrets not stored"),
    ];
    let states = states
        .into_iter()
        .filter_map(|(is_so, state)| is_so.then_some(state));
    Vec::from_iter(states).join(", ")
}

/// The history keeps only the newest repeated entries, so an entry can have replaced another configuration than the one below it.
fn follows_gap(entry: &ConfigurationJson, entries: &[ConfigurationJson]) -> bool {
    let mut from_entry = entries
        .iter()
        .skip_while(|other| (other.id, other.since) != (entry.id, entry.since));
    let below = from_entry.nth(1);
    below
        .zip(entry.replaced)
        .is_some_and(|(below, replaced)| below.id != replaced)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_source_never_had_the_replacement_of_a_quarantined_configuration() {
        let entry = |second: u8, served: bool| {
            let entry = json!({
                "id": "00000000000000aa", "since": format!("2026-01-01T00:00:0{second}Z"), "served": served,
                "model": false, "on_canaries": false, "overtaken": false, "denied": false, "omitted": 0,
            });
            serde_json::from_value::<ConfigurationJson>(entry).unwrap()
        };
        let mut entries = vec![entry(3, false), entry(2, false), entry(1, true)];
        assert_eq!(of_source(&entries).len(), 3);
        entries[2] = entry(2, true);
        assert_eq!(of_source(&entries).len(), 2);
    }
}
