//! `portolan history`

use serde_json::Value;

use super::Exit;
use super::output::{Fields as _, Lines, print_json};
use crate::remote::{Failure, Remote, encode};

pub(super) async fn run(group: &str, remote: &mut Remote, json: bool) -> Result<Exit, Failure> {
    let group = encode(group);
    let mut history = remote.get(&format!("groups/{group}/history")).await?;
    if history["steered"] == true {
        history["decisions"] = remote
            .get(&format!("steering/{group}"))
            .await?
            .list("events")
            .into();
    }
    if json {
        print_json(&history);
        return Ok(Exit::Good);
    }
    let mut lines = Lines::default();
    let entries = history.list("entries").iter().map(|entry| {
        let [id, label, since] = ["id", "label", "since"].map(|field| entry.text(field).to_owned());
        [
            id,
            label,
            since,
            entry.age("since"),
            changes(&entry["changes"]),
            state(entry),
        ]
    });
    lines.table(
        ["CONFIGURATION", "LABEL", "SINCE", "AGE", "CHANGES", "STATE"],
        entries,
    );
    let decisions = history.list("decisions").iter();
    lines.table(
        ["AGO", "DECISION"],
        decisions.map(|event| [event.age("at"), event.text("text").to_owned()]),
    );
    lines.print();
    Ok(Exit::Good)
}

fn changes(counts: &Value) -> String {
    let kinds = ["added", "changed", "removed"]
        .into_iter()
        .filter(|kind| counts.number(kind) > 0);
    let kinds: Vec<_> = kinds
        .map(|kind| format!("{} {kind}", counts.number(kind)))
        .collect();
    kinds.join(", ")
}

fn state(entry: &Value) -> String {
    let states = [
        (entry["model"] == true, "model"),
        (entry["served"] == true, "served"),
        (entry["on_canaries"] == true, "on canaries"),
        (entry["denied"] == true, "rolled back"),
        (entry.number("omitted") > 0, "secrets not stored"),
    ];
    let states: Vec<_> = states
        .into_iter()
        .filter_map(|(is_so, state)| is_so.then_some(state))
        .collect();
    states.join(", ")
}
