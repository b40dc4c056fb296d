//! The commands for the person on call. They use the HTTP API, so they work with any control plane that serves the fleet page.

mod action;
mod diff;
mod history;
mod output;
mod overview;
mod past_time;
mod progress;
mod status;
mod status_text;
mod subcommands;

use std::process::ExitCode;

use serde_json::json;

pub(crate) use self::action::HEADING as ACTION_HEADING;
pub(crate) use self::subcommands::OperatorCommand;
use self::subcommands::Task;
use crate::remote::{Failure, Remote, runtime};
use crate::terminal::escape;

/// The exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    Good = 0,
    /// The fleet needs attention, or a command has not reached all nodes.
    Bad = 1,
    /// The request failed or was denied.
    Error = 2,
    /// For `status`: a change is on its way. For the other commands: nothing happened.
    Open = 3,
}

pub(crate) fn run(command: OperatorCommand) -> ExitCode {
    let (args, task) = command.split();
    let result = match (runtime(), Remote::new(&args)) {
        (Ok(runtime), Ok(mut remote)) => runtime.block_on(perform(task, &mut remote, args.json)),
        (Err(error), _) | (_, Err(error)) => Err(error.into()),
    };
    let exit = result.unwrap_or_else(|Failure { code, text, .. }| {
        if args.json {
            crate::print::print_json(&json!({ "error": text, "code": code }));
        }
        let (prefix, exit) = match code.as_deref() {
            Some("nothing_to_do" | "outdated" | "model_outdated" | "declined") => ("", Exit::Open),
            Some("not_stored") => ("error: ", Exit::Bad),
            _ => ("error: ", Exit::Error),
        };
        eprintln!("{prefix}{}", escape(&text));
        if code.as_deref() == Some("model_outdated") {
            eprintln!(
                "Correct this first. --force sends the configuration that the control plane has."
            );
        }
        exit
    });
    ExitCode::from(exit as u8)
}

async fn perform(task: Task, remote: &mut Remote, json: bool) -> Result<Exit, Failure> {
    match task {
        Task::Status(args) => status::run(args, remote, json).await,
        Task::History(group) => history::run(&group, remote, json).await,
        Task::Diff(args) => diff::run(args, remote, json).await,
        Task::Act(action) => action.run(remote, json).await,
    }
}
