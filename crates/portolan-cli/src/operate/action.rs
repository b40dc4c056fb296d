//! The course of each command that changes something: preview, question, command, progress.
//!
//! `portolan rollback edge` first posts its body as a dry run, and prints the preview: the target is `4f2a`. The operator confirms, and
//! the command posts the body again, now with `to: 4f2a` and the `expect` of the preview. A commit in between therefore cannot
//! change the target. A [`Watch`] then follows the ACKs of the nodes.

use std::io::{BufRead as _, Read as _};
use std::time::Duration;

use portolan::admin::api::CommandReport;
use serde_json::{Value, json};

use super::output::Lines;
use super::past_time::PastTime;
use super::progress::Watch;
use super::{Exit, diff};
use crate::print::{counted, print_json};
use crate::remote::{Failure, Remote, typed, variable};

/// The heading of the flags that all these commands have.
pub(crate) const HEADING: &str = "Changes";
/// The number of groups, resources and fields in a preview.
const MAX_PREVIEWED: usize = 20;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = HEADING)]
pub(super) struct ActionArgs {
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
    /// Only show what would change.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// The reason for the record, at most 500 characters. Without it and without --yes, the command asks for one.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// The author for the record, unless the control plane identifies you. Default: your user name.
    #[arg(long, value_name = "NAME")]
    author: Option<String>,
    /// How long to wait for the ACKs of the nodes. 0s does not wait.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = humantime::parse_duration)]
    wait: Duration,
}

pub(super) struct Action {
    pub(super) route: &'static str,
    pub(super) body: Value,
    /// For the field `time` of the body.
    pub(super) at: Option<PastTime>,
    pub(super) args: ActionArgs,
}

impl Action {
    pub(super) async fn run(mut self, remote: &mut Remote, json: bool) -> Result<Exit, Failure> {
        if let Some(at) = self.at {
            self.body["time"] = at.resolve(remote).await?.into();
        }
        let path = format!("commands/{}", self.route);
        self.body["dry_run"] = true.into();
        let answer = remote.post(&path, &self.body).await?;
        let preview: CommandReport = typed(&answer)?;
        if !json {
            describe(&preview).print();
        } else if self.args.dry_run {
            print_json(&json!({ "command": answer }));
        } else if !self.args.yes {
            // The operator must see the preview before the question, but the standard output is for the JSON.
            describe(&preview).print_to_stderr();
        }
        if self.args.dry_run {
            return Ok(Exit::Good);
        }
        self.sign()?;
        // The command must do what the person has seen, although the state can change in between.
        if let Some(to) = preview.to {
            self.body["to"] = String::from(to).into();
        }
        if let Some(expect) = preview.expect {
            self.body["expect"] = expect.into();
        }
        self.body["dry_run"] = false.into();
        let report = match remote.post(&path, &self.body).await {
            Ok(report) => report,
            Err(mut failure) => {
                // Without a status, the connection may have failed after the control plane took the command.
                if failure.status.is_none() {
                    failure.text += "; the command may have taken effect, see `portolan status`";
                }
                return Err(failure);
            }
        };
        let watch = Watch {
            target: &self.body,
            limit: self.args.wait,
            ends_hold: matches!(
                self.route,
                "release" | "complete-rollout" | "release-quarantine" | "confirm-deletion"
            ),
            cancels_rollout: self.route == "cancel-rollout",
            to: preview.to,
            is_quiet: json,
        };
        let (progress, exit) = watch.run(remote).await;
        if json {
            print_json(&json!({ "command": report, "progress": progress }));
        }
        Ok(exit)
    }

    /// Asks the questions, and adds the author and the reason.
    fn sign(&mut self) -> Result<(), Failure> {
        let mut reason = self.args.reason.take();
        if !self.args.yes {
            confirm()?;
            if reason.is_none() {
                reason = ask("Reason, for the record: ");
            }
        }
        let author = self.args.author.take().or_else(user).or_else(account);
        self.body["author"] = author.as_deref().unwrap_or("unknown").into();
        self.body["reason"] = match reason {
            Some(reason) if !reason.trim().is_empty() => reason.into(),
            _ => "no reason given".into(),
        };
        Ok(())
    }
}

fn confirm() -> Result<(), Failure> {
    let hint = match ask("\nProceed? [y/N] ") {
        Some(answer) if matches!(answer.to_lowercase().as_str(), "y" | "yes") => return Ok(()),
        Some(_) => "",
        None => "; without a terminal, use --yes",
    };
    let mut failure = Failure::from(format!(
        "nothing happened, because you did not confirm{hint}"
    ));
    failure.code = Some("declined".to_owned());
    Err(failure)
}

fn user() -> Option<String> {
    ["USER", "USERNAME", "LOGNAME"]
        .into_iter()
        .find_map(variable)
}

/// The name of the user where no variable has it, as in most containers.
fn account() -> Option<String> {
    let output = std::process::Command::new("whoami").output().ok()?;
    let name = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !name.is_empty()).then_some(name)
}

/// `None` at the end of the input.
fn ask(question: &str) -> Option<String> {
    eprint!("{question}");
    let mut answer = String::new();
    let read = std::io::stdin()
        .lock()
        .take(8 * 1024)
        .read_line(&mut answer);
    if !answer.ends_with('\n') {
        eprintln!();
    }
    match read {
        Ok(0) | Err(_) => None,
        Ok(_) => Some(answer.trim().to_owned()),
    }
}

fn describe(preview: &CommandReport) -> Lines {
    let mut lines = Lines::default();
    lines.add(format_args!("{}.", preview.summary));
    lines.add(format_args!(
        "This affects {} with {} on this replica.",
        counted(preview.group_count, "group"),
        counted(preview.nodes, "node")
    ));
    let listed = preview.groups.iter().take(MAX_PREVIEWED);
    let omitted = preview.group_count.saturating_sub(listed.len());
    lines.table(
        ["GROUP", "EFFECT"],
        listed.map(|group| [group.name.clone(), group.effect.clone()]),
    );
    lines.omitted(omitted, "group");
    if let Some(diff) = &preview.diff {
        diff::describe(diff, MAX_PREVIEWED, &mut lines);
    }
    for warning in &preview.warnings {
        lines.gap();
        lines.add(format_args!("WARNING: {warning}"));
    }
    lines
}
