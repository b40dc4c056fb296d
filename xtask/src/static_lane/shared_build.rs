//! Checks that the README's test command compiles nothing again that the quickstart has compiled, and that both stay light.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::workspace::{Workspace, capture};

const QUICKSTART: &str = "build --package portolan-quickstart";
const TESTS: &str = "test";

/// Large C libraries that only the optional parts need.
const HEAVY_CRATES: [&str; 2] = ["aws_lc_sys", "libsqlite3_sys"];

/// One call of the compiler.
#[derive(Debug, PartialEq)]
struct Unit {
    package: String,
    target: Value,
    features: BTreeSet<String>,
    profile: Value,
}

pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let tests = units(workspace, TESTS)?;
    for name in HEAVY_CRATES {
        ensure!(
            tests.iter().all(|unit| unit.target["name"] != name),
            "`cargo {TESTS}` compiles {name}; no default member of the workspace may depend on it"
        );
    }
    let findings = compiled_twice(&units(workspace, QUICKSTART)?, &tests);
    ensure!(
        findings.is_empty(),
        "`cargo {TESTS}` compiles these crates of the quickstart again, and all that depend on them:\n{}",
        Vec::from_iter(findings).join("\n")
    );
    Ok(())
}

/// Returns the plan of a cargo command, and compiles nothing.
fn units(workspace: &Workspace, command: &str) -> Result<Vec<Unit>> {
    let mut cargo = workspace.cargo(command.split(' '));
    // This only enables the unstable option.
    cargo.env("RUSTC_BOOTSTRAP", "1");
    cargo.args(["-Z", "unstable-options", "--unit-graph"]);
    // This variable would hide a difference between the profiles.
    cargo.env_remove("CARGO_INCREMENTAL");
    // This one would hide a difference between the features.
    cargo.env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION");
    let graph = serde_json::from_str(&capture(&mut cargo)?)?;
    parse(&graph).context("cargo's unit graph is not as expected")
}

fn parse(graph: &Value) -> Option<Vec<Unit>> {
    let mut units = Vec::new();
    for unit in graph["units"].as_array()? {
        if unit["mode"].as_str()? != "build" {
            continue;
        }
        // Profiles with equal settings share their results.
        let mut profile = unit["profile"].clone();
        profile.as_object_mut()?.remove("name");
        units.push(Unit {
            package: unit["pkg_id"].as_str()?.rsplit('/').next()?.to_owned(),
            target: unit["target"].clone(),
            features: serde_json::from_value(unit["features"].clone()).ok()?,
            profile,
        });
    }
    Some(units)
}

fn compiled_twice(quickstart: &[Unit], tests: &[Unit]) -> BTreeSet<String> {
    let mut findings = BTreeSet::new();
    for unit in quickstart.iter().filter(|unit| !tests.contains(unit)) {
        let package = &unit.package;
        for in_tests in tests.iter().filter(|other| other.target == unit.target) {
            let missing = Vec::from_iter(in_tests.features.difference(&unit.features));
            if missing.is_empty() {
                findings.insert(format!(
                    "{package}: give it equal settings in the profiles `dev` and `test`"
                ));
            } else {
                findings.insert(format!(
                    "{package}: enable {missing:?} in tests/support/features/Cargo.toml"
                ));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn tokio(profile: &str, is_incremental: bool, features: &[&str]) -> Vec<Unit> {
        let unit = json!({
            "pkg_id": "tokio", "target": { "name": "tokio" }, "mode": "build", "features": features,
            "profile": { "name": profile, "incremental": is_incremental },
        });
        parse(&json!({ "units": [unit] })).unwrap()
    }

    #[test]
    fn features_and_settings_cause_a_second_build_but_the_name_of_a_profile_does_not() {
        let quickstart = tokio("dev", false, &["rt"]);
        let findings = |tests: Vec<Unit>| String::from_iter(compiled_twice(&quickstart, &tests));
        assert_eq!(findings(tokio("test", false, &["rt"])), "");
        assert!(findings(tokio("test", false, &["fs", "rt"])).contains(r#"enable ["fs"]"#));
        assert!(findings(tokio("test", true, &["rt"])).contains("profiles"));
    }
}
