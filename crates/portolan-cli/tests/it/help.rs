//! The help of the command.

use std::process::Command;

use crate::check::PORTOLAN;

fn output(line: &str) -> String {
    let output = Command::new(PORTOLAN)
        .args(line.split(' '))
        .env("COLUMNS", "80")
        .output()
        .unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn a_mistyped_subcommand_or_flag_gets_a_suggestion() {
    assert!(output("checq a").contains("'check'"));
    assert!(output("plan a b --markdovn").contains("'--markdown'"));
}

#[test]
fn the_help_fits_the_terminal_and_has_examples() {
    for line in ["plan -h", "plan --help", "help rollback"] {
        let help = output(line);
        assert!(help.contains("Examples:\n  portolan "), "{help}");
        assert!(
            help.lines().all(|line| line.chars().count() <= 80),
            "{help}"
        );
    }
}
