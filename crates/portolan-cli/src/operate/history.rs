//! `portolan history`

use std::cmp::Reverse;

use portolan::admin::api::{ChangeCounts, ConfigurationJson, HistoryJson, Reach, SteeredGroupJson};
use serde_json::json;

use super::Exit;
use super::output::{Lines, age, parse_time, print_json};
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
    let mut lines = Lines::default();
    let entries = history.entries.iter().map(|entry| {
        [
            entry.id.to_string(),
            entry.label.clone().unwrap_or_default(),
            humantime::format_rfc3339_millis(entry.since).to_string(),
            age(entry.since),
            changes(entry.changes.unwrap_or_default()),
            state(entry, &history),
        ]
    });
    lines.table(
        ["CONFIGURATION", "LABEL", "SINCE", "AGE", "CHANGES", "STATE"],
        entries,
    );

    let configurations = history
        .entries
        .iter()
        .filter(|_| !history.updates.is_empty() || history.steered);
    let configurations =
        configurations.map(|it| (Some(it.since), format!("the source changed to {}", it.id)));
    let decisions = decisions.into_iter().flatten();
    let decisions = decisions.map(|it| (parse_time(&it.at), it.text));
    let updates = history.updates.iter().map(|it| {
        let text = match it.publication {
            0 => format!("the source changed {}", it.text),
            number => format!("publication {number} changed {}", it.text),
        };
        (it.at.as_deref().and_then(parse_time), text)
    });
    // A decision can have the time of the change that caused it.
    let mut events: Vec<_> = decisions.chain(updates).chain(configurations).collect();
    events.sort_by_key(|(at, _)| Reverse(*at));
    let rows = events.into_iter();
    lines.table(
        ["AGO", "EVENT"],
        rows.map(|(at, text)| [at.map(age).unwrap_or_default(), text]),
    );
    lines.print();
    Ok(Exit::Good)
}

fn changes(
    ChangeCounts {
        added,
        changed,
        removed,
    }: ChangeCounts,
) -> String {
    let kinds = [(added, "added"), (changed, "changed"), (removed, "removed")];
    let kinds = kinds.into_iter().filter(|(count, _)| *count > 0);
    Vec::from_iter(kinds.map(|(count, kind)| format!("{count} {kind}"))).join(", ")
}

fn state(entry: &ConfigurationJson, history: &HistoryJson) -> String {
    let is_past = !entry.served && !entry.on_canaries;
    let states = [
        (entry.model, "model"),
        (entry.served, "served"),
        (entry.on_canaries, "on canaries"),
        (entry.denied, "rolled back"),
        (
            is_past && entry.reached == Some(Reach::None),
            "never served",
        ),
        (
            is_past && entry.reached == Some(Reach::Some),
            "reached only some nodes",
        ),
        (history.previous == Some(entry.id), "previous"),
        (entry.omitted > 0, "secrets not stored"),
    ];
    let states = states
        .into_iter()
        .filter_map(|(is_so, state)| is_so.then_some(state));
    Vec::from_iter(states).join(", ")
}
