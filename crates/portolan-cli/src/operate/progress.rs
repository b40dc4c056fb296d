//! Follows a command until the nodes have answered it.

use std::time::{Duration, Instant, SystemTime};

use portolan::admin::api::{NamedReason, ProgressJson, WAITS_FOR_SECRETS};
use portolan::steering::ConfigId;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Exit;
use super::output::Lines;
use crate::print::counted;
use crate::remote::{Remote, encode};

const INTERVAL: Duration = Duration::from_millis(400);

pub(super) struct Watch<'a> {
    /// The body of the command.
    pub(super) target: &'a Value,
    pub(super) limit: Duration,
    /// Whether the purpose of the command is that the nodes get the content of the source.
    pub(super) ends_hold: bool,
    /// Whether its purpose is that no node keeps the change of a rollout.
    pub(super) cancels_rollout: bool,
    /// The target of a rollback of one group.
    pub(super) to: Option<ConfigId>,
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
        let query = parameter("group").or_else(|| parameter("node"));
        let path = format!("progress?{}", query.unwrap_or_default());
        let start = Instant::now();
        let mut shown = String::new();
        let mut was_over = false;
        loop {
            sleep(INTERVAL).await;
            let answer = remote.read::<ProgressJson>(&path).await;
            // A failed read counts as open work, so it cannot end the wait as a success.
            let is_open = answer.as_ref().map_or(true, |progress| {
                progress.waiting.count > 0
                    || progress.rolling_out.count > 0
                    || progress.replicas.count > 0
            });
            let line = match &answer {
                Ok(progress) => summary(progress),
                Err(failure) => format!("cannot read the progress: {}", failure.text),
            };
            if line != shown {
                self.show(|lines| lines.add(&line));
            }
            // A stream notices a command a moment after it, so one answer without open work proves nothing.
            let is_over = !is_open && was_over && line == shown;
            if is_over || (is_open && start.elapsed() >= self.limit) {
                let printed = answer.as_ref().map_or_else(
                    |failure| json!({ "error": failure.text }),
                    |progress| json!(progress),
                );
                let progress = answer.unwrap_or_default();
                return (printed, self.conclude(&progress, is_open, remote.now()));
            }
            (shown, was_over) = (line, !is_open);
        }
    }

    /// The reason why the command has not reached its purpose. The most urgent one comes first.
    fn shortfall(&self, progress: &ProgressJson, is_open: bool) -> Option<&'static str> {
        let target_and_served = self.to.zip(progress.configuration);
        Some(if self.cancels_rollout && progress.keeping.count > 0 {
            "The rollout is cancelled, but nodes keep a change that has not passed it. Run `portolan rollback` for their group, which reaches all nodes."
        } else if progress.nacked.count > 0 {
            "The command is in effect, but nodes NACK."
        } else if only_waits_for_secrets(progress) {
            "The command is in effect. The listed nodes have ACKed all that they got, but wait for secrets: the source is unavailable, is invalid or lacks them. Running proxies keep theirs."
        } else if is_open {
            "The command is in effect, but has not reached all nodes yet. `portolan status` shows the rest."
        } else if target_and_served.is_some_and(|(to, served)| to != served) {
            "A later change or command has replaced the rollback."
        } else if self.ends_hold && progress.held.count > 0 {
            "The command is in effect, but the nodes do not get all that is in the source."
        } else {
            return None;
        })
    }

    /// Prints the result. `is_open` is set if the time has run out while work was open, or while reads failed.
    fn conclude(&self, progress: &ProgressJson, is_open: bool, now: SystemTime) -> Exit {
        let (verdict, exit) = match self.shortfall(progress, is_open) {
            Some(reason) => (reason, Exit::Bad),
            None if progress.acked == 0 => (
                "The command is in effect. No such node is connected.",
                Exit::Good,
            ),
            None => ("Done. All nodes have ACKed.", Exit::Good),
        };
        self.show(|lines| {
            let lists = [
                ("keeping", &progress.keeping),
                ("nacked", &progress.nacked),
                ("waiting", &progress.waiting),
                ("replicas", &progress.replicas),
                ("held", &progress.held),
            ];
            let lists = lists.into_iter().filter(|_| exit != Exit::Good);
            let rows = lists.flat_map(|(state, list)| {
                let items = list.first.iter();
                items.map(move |item| [&item.name, state, &item.reason].map(str::to_owned))
            });
            lines.table(["NAME", "STATE", "REASON"], rows);
            lines.notes(&progress.notes, now);
            lines.gap();
            if exit == Exit::Good
                && let Some(coverage) = coverage(progress)
            {
                lines.add(coverage);
            }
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

/// The others do not know a replica that has started without access to etcd, so only the operator can notice that one is missing.
fn coverage(progress: &ProgressJson) -> Option<String> {
    let names = &progress.counted_replicas;
    if names.is_empty() {
        return None;
    }
    let nodes = counted(progress.acked, "node");
    let replicas = counted(names.len(), "replica");
    Some(format!(
        "Counted {nodes} on {replicas}: {}.",
        names.join(", ")
    ))
}

/// As after a restart without a valid source. Only the listed nodes can be judged.
fn only_waits_for_secrets(progress: &ProgressJson) -> bool {
    progress.waiting.count > 0
        && progress.rolling_out.count == 0
        && progress.replicas.count == 0
        && progress.waiting.first.iter().all(waits_for_secrets)
}

fn waits_for_secrets(node: &NamedReason) -> bool {
    node.code.as_deref() == Some(WAITS_FOR_SECRETS)
}

fn summary(progress: &ProgressJson) -> String {
    let acked = progress.acked;
    let nacked = progress.nacked.count;
    let waiting = progress.waiting.count;
    let replicas = progress.replicas.count;
    let nodes = counted(acked.saturating_add(nacked).saturating_add(waiting), "node");
    let mut line = format!("{acked} of {nodes} ACKed");
    if nacked > 0 {
        line.push_str(&format!(", {nacked} NACKed"));
    }
    if replicas > 0 {
        line.push_str(&format!("; waiting for {}", counted(replicas, "replica")));
    }
    let rollout = progress.rolling_out.first.first();
    line.extend(rollout.map(|rollout| format!("; {}", rollout.reason)));
    line
}
