//! Serves and checks xDS resources in JSON and YAML files, and operates a running control plane.
//!
//! `docs/reference/command.md` in the repository lists the subcommands and their flags.

mod bootstrap;
mod check;
mod explain;
mod export;
mod files;
mod findings;
mod folders;
mod help;
mod operate;
mod print;
mod proxies;
mod reference;
mod remote;
mod secret_files;
mod serve;
mod static_config;
mod terminal;

use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser};
use clap_complete::Shell;
use tokio_rustls::rustls::crypto::aws_lc_rs;

/// An xDS control plane for Envoy and gRPC that serves the resources in a directory, and the commands to operate any control
/// plane that is built on Portolan.
#[derive(Debug, Parser)]
#[command(name = "portolan", version, max_term_width = 100)]
enum Command {
    Serve(Box<serve::ServeArgs>),
    Check(check::CheckArgs),
    Explain(Box<explain::RequestArgs>),
    Plan(explain::PlanArgs),
    Export(export::ExportArgs),
    Bootstrap(bootstrap::BootstrapArgs),
    #[command(flatten)]
    Operate(operate::OperatorCommand),
    /// Prints the completions for a shell. For bash: `source <(portolan completions bash)`.
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Prints the help of all subcommands as Markdown.
    #[command(hide = true)]
    Reference,
}

fn main() -> ExitCode {
    // A build of the whole workspace also has ring, which the server would prefer. The call fails only if it is not the first.
    let _ = aws_lc_rs::default_provider().install_default();
    let mut parser = help::with_examples(Command::command());
    let parsed = Command::from_arg_matches(&parser.get_matches_mut());
    let text = match parsed.unwrap_or_else(|error| error.format(&mut parser).exit()) {
        Command::Serve(args) => return serve::run(*args),
        Command::Check(args) => return check::run(args),
        Command::Explain(args) => return explain::request(&args),
        Command::Plan(args) => return explain::plan(&args),
        Command::Export(args) => return export::run(args),
        Command::Bootstrap(args) => return bootstrap::run(args),
        Command::Operate(command) => return operate::run(command),
        Command::Completions { shell } => completions(shell),
        Command::Reference => reference::page(&Command::command()),
    };
    print::say(text);
    ExitCode::SUCCESS
}

fn completions(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Command::command(), "portolan", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}
