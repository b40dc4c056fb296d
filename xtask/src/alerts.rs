//! Gate: each alert for Prometheus fires for the series that it is meant for, and not for healthy ones.

use anyhow::Result;

use crate::tools;
use crate::workspace::{Workspace, succeed};

const TESTS: &str = "docs/operate/monitoring/alerts.test.yaml";

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "promtool")?;
    succeed(workspace.command("promtool").args(["test", "rules", TESTS]))?;
    Ok(String::new())
}
