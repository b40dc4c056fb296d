//! Gate: each alert for Prometheus fires for the series that it is meant for, and not for healthy ones.

use std::fs;

use anyhow::{Result, ensure};

use crate::tools;
use crate::workspace::{Workspace, succeed};

const ALERTS: &str = "docs/operate/monitoring/alerts.yaml";
const TESTS: &str = "docs/operate/monitoring/alerts.test.yaml";

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "promtool")?;
    succeed(workspace.command("promtool").args(["test", "rules", TESTS]))?;
    let read = |path| fs::read_to_string(workspace.path(path));
    let (alerts, tests) = (read(ALERTS)?, read(TESTS)?);
    let untested = untested(&alerts, &tests);
    ensure!(
        untested.is_empty(),
        "no test in {TESTS} lets these fire: {}",
        untested.join(", ")
    );
    Ok(String::new())
}

/// The alerts for which no test has `exp_alerts`.
fn untested<'a>(alerts: &'a str, tests: &str) -> Vec<&'a str> {
    let firing = tests
        .split("alertname: ")
        .filter(|test| test.contains("exp_alerts"));
    let firing: Vec<_> = firing
        .filter_map(|test| test.split([',', '\n']).next())
        .collect();
    let names = alerts
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "));
    names.filter(|name| !firing.contains(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alert_needs_a_test_in_which_it_fires() {
        let alerts = "  - alert: Fires\n  - alert: Quiet\n  - alert: New\n";
        let tests = "- { alertname: Quiet, eval_time: 1m }\n- alertname: Fires\n  exp_alerts:\n";
        assert_eq!(untested(alerts, tests), ["Quiet", "New"]);
    }
}
