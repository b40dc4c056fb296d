//! Follows a command until the nodes have answered it.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::time::sleep;

use super::Exit;
use super::output::{Fields as _, Lines, count};
use crate::remote::{Remote, encode};

const INTERVAL: Duration = Duration::from_millis(400);
/// The lists in the progress that keep a command waiting.
const OPEN: [&str; 3] = ["waiting", "rolling_out", "replicas"];

pub(super) struct Watch<'a> {
    /// The body of the command.
    pub(super) target: &'a Value,
    pub(super) limit: Duration,
    /// Whether the command has failed if a rollback or a quarantine follows it.
    pub(super) ends_hold: bool,
    pub(super) is_quiet: bool,
}

impl Watch<'_> {
    /// Returns the last progress, or `null` if there is no wait.
    pub(super) async fn run(&self, remote: &mut Remote) -> (Value, Exit) {
        self.show(|lines| lines.add(""));
        if self.limit.is_zero() {
            self.show(|lines| lines.add("The control plane has taken the command."));
            return (Value::Null, Exit::Good);
        }
        let parameter = |name| Some(format!("{name}={}", encode(self.target[name].as_str()?)));
        let path = format!(
            "progress?{}",
            parameter("group")
                .or_else(|| parameter("node"))
                .unwrap_or_default()
        );
        let (start, mut shown, mut was_over) = (Instant::now(), String::new(), false);
        loop {
            sleep(INTERVAL).await;
            let answer = remote.get(&path).await;
            let progress = answer.unwrap_or_else(|failure| json!({ "error": failure.text }));
            let is_open = progress["error"].is_string()
                || OPEN.iter().any(|list| progress[list].number("count") > 0);
            let line = summary(&progress);
            if line != shown {
                self.show(|lines| lines.add(&line));
            }
            // A stream notices a command a moment after it, so one answer without open work proves nothing.
            let is_over = !is_open && was_over && line == shown;
            if is_over || (is_open && start.elapsed() >= self.limit) {
                let exit = self.conclude(&progress, is_open);
                return (progress, exit);
            }
            (shown, was_over) = (line, !is_open);
        }
    }

    fn conclude(&self, progress: &Value, is_open: bool) -> Exit {
        let has = |list: &str| progress[list].number("count") > 0;
        let (verdict, exit) = if has("nacked") {
            ("The command is in effect, but nodes NACK.", Exit::Bad)
        } else if is_open {
            (
                "The command is in effect, but has not reached all nodes yet. `portolan status` shows the rest.",
                Exit::Bad,
            )
        } else if self.ends_hold && has("held") {
            (
                "The command is in effect, but the nodes do not get the whole model.",
                Exit::Bad,
            )
        } else if progress.number("acked") == 0 {
            ("Done. No such node is connected.", Exit::Good)
        } else {
            ("Done. All nodes have ACKed.", Exit::Good)
        };
        self.show(|lines| {
            let lists = ["nacked", "waiting", "replicas", "held"]
                .into_iter()
                .filter(|_| exit != Exit::Good);
            let rows = lists.flat_map(|list| {
                let items = progress[list].list("first").iter();
                items.map(move |item| {
                    [item.text("name"), list, item.text("reason")].map(str::to_owned)
                })
            });
            lines.table(["NAME", "STATE", "REASON"], rows);
            lines.gap();
            lines.add(verdict);
        });
        exit
    }

    fn show(&self, write: impl FnOnce(&mut Lines)) {
        if !self.is_quiet {
            let mut lines = Lines::default();
            write(&mut lines);
            lines.print();
        }
    }
}

fn summary(progress: &Value) -> String {
    if let Some(error) = progress["error"].as_str() {
        return format!("cannot read the progress: {error}");
    }
    let [nacked, waiting, replicas] =
        ["nacked", "waiting", "replicas"].map(|list| progress[list].number("count"));
    let acked = progress.number("acked");
    let nodes = count(acked.saturating_add(nacked).saturating_add(waiting), "node");
    let mut line = format!("{acked} of {nodes} ACKed");
    line.extend((nacked > 0).then(|| format!(", {nacked} NACKed")));
    line.extend((replicas > 0).then(|| format!("; waiting for {}", count(replicas, "replica"))));
    let rollout = progress["rolling_out"].list("first").first();
    line.extend(rollout.map(|rollout| format!("; {}", rollout.text("reason"))));
    line
}
