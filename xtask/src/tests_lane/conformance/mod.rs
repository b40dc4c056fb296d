//! Gate: each protocol rule and each known fault has a passing test.
//!
//! The rules are in docs/internals/protocol.md, and the faults in docs/internals/known-faults.md. A test name starts with the rules and
//! faults that it proves, for example `c078_c119_names_count` or `b01_no_loop`. Conformance cases have names like
//! `c078_c119/sotw/ads …`. The gate reads the results of the gate `test`, and only counts tests that passed.

mod catalogue;
mod executed;

use std::fs;

use anyhow::{Context, Result, bail, ensure};

use self::catalogue::{Catalogue, Deviation, Faults, Level};
use self::executed::Executed;
use crate::tests_lane::test;
use crate::workspace::Workspace;

/// Maximum number of deviations.
const MAX_DEVIATIONS: usize = 25;

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let read = |path: &str| fs::read_to_string(workspace.path(path)).context(path.to_owned());
    let catalogue = Catalogue::parse(&read("docs/internals/protocol.md")?)
        .context("docs/internals/protocol.md")?;
    let faults = Faults::parse(&read("docs/internals/known-faults.md")?)
        .context("docs/internals/known-faults.md")?;
    let mut executed = Executed::default();
    executed.read(&test::results(workspace)?);
    print!("{}", table(&catalogue, &faults, &executed));
    let findings = findings(&catalogue, &faults, &executed);
    if !findings.is_empty() {
        bail!("{}", findings.join("\n"));
    }
    let (rules, tests) = (catalogue.rules.len(), executed.tests);
    Ok(format!("{rules} rules, {tests} tests"))
}

fn table(catalogue: &Catalogue, faults: &Faults, executed: &Executed) -> String {
    let mut text = format!("{:<9}", "group");
    for level in Level::ALL {
        text += &format!(" {:>9}", level.name());
    }
    text += "   tests\n";
    for group in &catalogue.groups {
        text += &format!("{group:<9}");
        let of_group = || catalogue.rules.iter().filter(|rule| rule.group == *group);
        for level in Level::ALL {
            let of_level = || of_group().filter(|rule| rule.level == level);
            let proved = of_level().filter(|rule| executed.passed(&rule.id) > 0);
            text += &format!(
                " {:>9}",
                format!("{}/{}", proved.count(), of_level().count())
            );
        }
        let tests: usize = of_group().map(|rule| executed.passed(&rule.id)).sum();
        text += &format!(" {tests:>7}\n");
    }
    for deviation in &catalogue.deviations {
        text += &format!("deviation {deviation}\n");
    }
    let proved = faults.tested.iter().filter(|id| executed.passed(id) > 0);
    text += &format!(
        "faults    {}/{} tested, {} not applicable\n",
        proved.count(),
        faults.tested.len(),
        faults.not_applicable
    );
    text
}

fn findings(catalogue: &Catalogue, faults: &Faults, executed: &Executed) -> Vec<String> {
    let mut findings = Vec::new();
    for rule in &catalogue.rules {
        let mut deviations = catalogue.deviations.iter();
        let is_due = rule.level != Level::May && !deviations.any(|d| d.covers(&rule.id));
        if is_due && executed.passed(&rule.id) == 0 {
            findings.push(format!("{} has no test: {}", rule.id, rule.summary));
        }
    }
    for id in &faults.tested {
        if executed.passed(id) == 0 {
            findings.push(format!("{id} has no test"));
        }
    }
    for id in executed.failed() {
        findings.push(format!("a test of {id} failed"));
    }
    let is_from_rule = |d: &Deviation| catalogue.rules.iter().any(|rule| d.covers(&rule.id));
    for deviation in catalogue.deviations.iter().filter(|d| !is_from_rule(d)) {
        findings.push(format!("{deviation}: the rule does not exist"));
    }
    let deviations = catalogue.deviations.len();
    if deviations > MAX_DEVIATIONS {
        findings.push(format!("{deviations} deviations; at most {MAX_DEVIATIONS}"));
    }
    findings
}

/// Whether the text is an id: `C-001` for rules, `B01` for faults.
fn is_id(text: &str) -> bool {
    let digits = match text.strip_prefix("C-") {
        Some(digits) if digits.len() == 3 => digits,
        _ => match text.strip_prefix('B') {
            Some(digits) if digits.len() == 2 => digits,
            _ => return false,
        },
    };
    digits.bytes().all(|byte| byte.is_ascii_digit())
}

fn check_id(text: &str) -> Result<String> {
    ensure!(is_id(text), "{text:?} is not an id");
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: &str = "# Rules\n## SUB\n| C-051 | MUST | spec | names replace |\n| C-052 | SHOULD | spec | names wait |\n\
                         | C-086 | MAY | spec | be quiet |\n## Deviations\n| C-052 | they do not |\n";
    const FAULTS: &str =
        "| B01 | a loop | | test |\n| B30 | an order | | not applicable: ordering |\n";

    fn found(rules: &str, output: &str) -> Vec<String> {
        let catalogue = Catalogue::parse(rules).unwrap();
        let faults = Faults::parse(FAULTS).unwrap();
        let mut executed = Executed::default();
        executed.read(output);
        findings(&catalogue, &faults, &executed)
    }

    #[test]
    fn a_required_rule_needs_a_passing_test() {
        let both = "test x::c051_names ... ok\ntest faults::b01_no_loop ... ok\n";
        assert!(found(RULES, both).is_empty());
        assert_eq!(
            found(RULES, ""),
            ["C-051 has no test: names replace", "B01 has no test"]
        );
        let failed = format!("{both}test c052_wait ... FAILED\n");
        assert_eq!(found(RULES, &failed), ["a test of C-052 failed"]);
    }

    #[test]
    fn a_deviation_can_include_several_rules() {
        let rules = RULES.replace("| C-052 | they", "| C-051 to C-052 | they");
        assert!(found(&rules, "test b01_no_loop ... ok\n").is_empty());
    }

    #[test]
    fn a_deviation_must_refer_to_a_rule() {
        let rules = format!("{RULES}| C-300 | never mind |\n");
        let both = "test x::c051_names ... ok\ntest faults::b01_no_loop ... ok\n";
        assert_eq!(
            found(&rules, both),
            ["C-300: never mind: the rule does not exist"]
        );
    }
}
