//! `portolan reference`: the help of all subcommands as the page `docs/reference/command.md`.

use clap::{Arg, Command};

use crate::{files, help, operate, remote};

const INTRODUCTION: &str = "\
# The command

This page is the output of `portolan reference`. [Deploying](../operate/deploy.md) and the
[runbook](../operate/rollback.md) show the commands in use.
";

/// The headings whose flags several subcommands have, with an introduction. The page lists these flags once.
const SHARED: [(&str, &str); 3] = [
    (
        files::HEADING,
        "[Files](../guide/files.md) describes their content.",
    ),
    (
        remote::HEADING,
        "These subcommands work with any control plane that serves the fleet page, over HTTP/1.1 or HTTP/2.",
    ),
    (
        operate::ACTION_HEADING,
        "These subcommands need the [command routes](http-api.md#commands). Each one shows what it will change, asks, and then \
         waits for the nodes. Exit code: 0 if all nodes have ACKed; 1 if the command is in effect, but nodes NACK or have not \
         answered in time, the store failed, or a node keeps a change after `cancel-rollout`; 2 after another error; \
         3 if nothing happened.",
    ),
];

pub(crate) fn page(command: &Command) -> String {
    let subcommands: Vec<_> = command
        .get_subcommands()
        .filter(|sub| !sub.is_hide_set())
        .collect();
    let mut page = INTRODUCTION.to_owned();
    for sub in &subcommands {
        let about = sub.get_long_about().or_else(|| sub.get_about());
        let about = about.map(ToString::to_string).unwrap_or_default();
        let end = if about.ends_with('.') { "" } else { "." };
        page += &format!("\n## {}\n\n{about}{end}\n", sub.get_name());
        let examples = help::examples_of(sub.get_name()).join("\n");
        page += &format!("\n```sh\n{examples}\n```\n");
        let is_own = |arg: &&Arg| {
            SHARED
                .iter()
                .all(|(heading, _)| arg.get_help_heading() != Some(*heading))
        };
        page += &table(sub.get_arguments().filter(is_own));
    }
    for (heading, about) in SHARED {
        let is_shared = |arg: &&Arg| arg.get_help_heading() == Some(heading);
        let users: Vec<_> = subcommands
            .iter()
            .filter(|sub| sub.get_arguments().any(|arg| is_shared(&arg)))
            .collect();
        let names: Vec<_> = users
            .iter()
            .map(|sub| format!("`{}`", sub.get_name()))
            .collect();
        page += &format!("\n## {heading}\n\nFor {}.\n\n{about}\n", names.join(", "));
        // All of them have the same flags.
        let args = users.iter().take(1).flat_map(|sub| sub.get_arguments());
        page += &table(args.filter(is_shared));
    }
    page.trim_end().to_owned()
}

fn table<'a>(args: impl Iterator<Item = &'a Arg>) -> String {
    let rows: String = args.filter(|arg| !arg.is_hide_set()).map(row).collect();
    format!("\n| argument | meaning |\n|---|---|\n{rows}")
}

fn row(arg: &Arg) -> String {
    let mut name = Vec::from_iter(arg.get_short().map(|short| format!("-{short},")));
    name.extend(arg.get_long().map(|long| format!("--{long}")));
    let help = arg.get_long_help().or_else(|| arg.get_help());
    let help = help.map(ToString::to_string).unwrap_or_default();
    let mut help = format!("{}.", help.trim_end_matches('.'));
    // A switch has values and a default too, but the user never types them.
    if arg.get_action().takes_values() {
        let value = arg.get_value_names().and_then(<[_]>::first);
        name.extend(value.map(ToString::to_string));
        let values = arg.get_possible_values();
        let values = Vec::from_iter(values.iter().map(|value| format!("`{}`", value.get_name())));
        if !values.is_empty() {
            help += &format!(" One of {}.", values.join(", "));
        }
        if let Some(default) = arg
            .get_default_values()
            .first()
            .filter(|value| !value.is_empty())
        {
            help += &format!(" Default: `{}`.", default.to_string_lossy());
        }
    }
    // A line break or a bar would end the cell.
    let help = Vec::from_iter(help.split_whitespace()).join(" ");
    format!("| `{}` | {} |\n", name.join(" "), help.replace('|', "\\|"))
}
