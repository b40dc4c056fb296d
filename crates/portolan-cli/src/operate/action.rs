//! The course of each command that changes something: preview, question, command, progress.

use std::io::{BufRead as _, Read as _};
use std::time::Duration;

use serde_json::{Value, json};

use super::output::{Fields as _, Lines, count, print_json};
use super::progress::Watch;
use super::{Exit, diff};
use crate::remote::{Failure, Remote, variable};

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
    pub(super) args: ActionArgs,
}

impl Action {
    pub(super) async fn run(mut self, remote: &mut Remote, json: bool) -> Result<Exit, Failure> {
        let path = format!("commands/{}", self.route);
        self.body["dry_run"] = true.into();
        let preview = remote.post(&path, &self.body).await?;
        if !preview["summary"].is_string() {
            return Err("the answer is not the preview of a command; check --url"
                .to_owned()
                .into());
        }
        match (json, self.args.dry_run) {
            (false, _) => describe(&preview).print(),
            (true, true) => print_json(&json!({ "command": preview })),
            (true, false) if !self.args.yes => describe(&preview).print_to_stderr(),
            (true, false) => {}
        }
        if self.args.dry_run {
            return Ok(Exit::Good);
        }
        self.sign()?;
        // The command must do what the person has seen, although the state can change in between.
        for field in ["to", "expect"]
            .into_iter()
            .filter(|field| preview[field].is_string())
        {
            self.body[field] = preview[field].clone();
        }
        self.body["dry_run"] = false.into();
        let report = remote
            .post(&path, &self.body)
            .await
            .map_err(|mut failure| {
                let unknown = "; the command may have taken effect, see `portolan status`";
                failure
                    .text
                    .extend(failure.status.is_none().then_some(unknown));
                failure
            })?;
        let watch = Watch {
            target: &self.body,
            limit: self.args.wait,
            ends_hold: matches!(
                self.route,
                "release" | "complete-rollout" | "release-quarantine"
            ),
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
            let answer = ask("\nProceed? [y/N] ");
            if !matches!(
                answer.as_deref().map(str::to_lowercase).as_deref(),
                Some("y" | "yes")
            ) {
                let hint = if answer.is_none() {
                    "; without a terminal, use --yes"
                } else {
                    ""
                };
                return Err(Failure {
                    code: Some("declined".to_owned()),
                    ..format!("nothing happened, because you did not confirm{hint}").into()
                });
            }
            reason = reason.or_else(|| ask("Reason, for the record: "));
        }
        let user = || {
            ["USER", "USERNAME", "LOGNAME"]
                .into_iter()
                .find_map(variable)
        };
        let author = self.args.author.take().or_else(user).or_else(account);
        let reason = reason.filter(|reason| !reason.trim().is_empty());
        self.body["author"] = author.as_deref().unwrap_or("unknown").into();
        self.body["reason"] = reason.as_deref().unwrap_or("no reason given").into();
        Ok(())
    }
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
    read.is_ok_and(|len| len > 0)
        .then(|| answer.trim().to_owned())
}

fn describe(preview: &Value) -> Lines {
    let mut lines = Lines::default();
    let (groups, nodes) = (
        preview.number("group_count"),
        count(preview.number("nodes"), "node"),
    );
    lines.add(format_args!("{}.", preview.text("summary")));
    lines.add(format_args!(
        "This affects {} with {nodes} on this replica.",
        count(groups, "group")
    ));
    let listed = preview.list("groups").iter().take(MAX_PREVIEWED);
    let omitted = groups.saturating_sub(listed.len() as u64);
    lines.table(
        ["GROUP", "EFFECT"],
        listed.map(|group| ["name", "effect"].map(|field| group.text(field).to_owned())),
    );
    lines.omitted(omitted, "group");
    if preview["diff"].is_object() {
        diff::describe(&preview["diff"], MAX_PREVIEWED, &mut lines);
    }
    for warning in preview.list("warnings").iter().filter_map(Value::as_str) {
        lines.gap();
        lines.add(format_args!("WARNING: {warning}"));
    }
    lines
}
