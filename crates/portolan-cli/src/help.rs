//! The examples at the end of each subcommand's help.

use clap::Command;

/// Each starts with its subcommand, and fits a terminal of 80 columns.
const EXAMPLES: &[&str] = &[
    "serve gateway --admin 18001",
    "serve gateway --listen 0.0.0.0:18000 --store state.db",
    "check envoy.yaml",
    "check gateway --expect expect.yaml --format github",
    "explain envoy.yaml http://shop.example:8080/cart",
    "explain gateway https://shop.example/ --connect-to :::8443",
    "plan old.yaml new.yaml",
    "plan main/gateway branch/gateway --fail-on opened --markdown",
    "export gateway --to /etc/envoy/xds",
    "bootstrap --id edge-1 --cluster edge > envoy.yaml",
    "bootstrap --id client-1 --grpc > bootstrap.json",
    "status",
    "status edge --url http://xds.internal:18001",
    "history edge",
    "diff edge",
    "diff edge served model",
    "rollback edge --dry-run",
    "rollback --all --at 15m",
    "release edge",
    "confirm edge",
    "cancel-rollout edge",
    "complete-rollout edge",
    "release-quarantine edge",
    "end-delays edge",
    "resend-nacked --node edge-1",
    "completions fish > ~/.config/fish/completions/portolan.fish",
];

pub(crate) fn with_examples(mut command: Command) -> Command {
    for subcommand in command.get_subcommands_mut() {
        let examples = examples_of(subcommand.get_name());
        if examples.is_empty() {
            continue;
        }
        let mut text = format!("Examples:\n  {}", examples.join("\n  "));
        if let Some(own) = subcommand.get_after_help() {
            text = format!("{own}\n\n{text}");
        }
        *subcommand = std::mem::take(subcommand).after_help(text);
    }
    command
}

/// Whole command lines.
pub(crate) fn examples_of(subcommand: &str) -> Vec<String> {
    let own = EXAMPLES
        .iter()
        .filter(|line| line.split(' ').next() == Some(subcommand));
    own.map(|line| format!("portolan {line}")).collect()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use clap::{CommandFactory as _, Parser as _};

    use super::*;

    #[test]
    fn each_subcommand_has_one_or_two_valid_examples() {
        let command = crate::Command::command();
        for subcommand in command.get_subcommands().filter(|own| !own.is_hide_set()) {
            let examples = examples_of(subcommand.get_name());
            assert_matches!(examples.len(), 1 | 2, "{subcommand}");
            for line in examples {
                let words = line.split(' ').take_while(|word| *word != ">");
                let parsed = crate::Command::try_parse_from(words);
                assert!(parsed.is_ok() && line.len() <= 78, "{line}: {parsed:?}");
            }
        }
    }
}
