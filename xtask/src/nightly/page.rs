//! Gate: the fleet page works in a browser. Playwright is installed from a Python wheel into `target/`, the browser is that
//! of the machine.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::clients_lane::interop;
use crate::program::{self, Profile};
use crate::workspace::{Workspace, capture, succeed};
use crate::{python, tools};

/// Names of Chromium's binary in Linux distributions.
const BROWSERS: &[&str] = &[
    "chromium-headless-shell",
    "chromium",
    "chromium-browser",
    "google-chrome",
];

/// Succeeds if the version in `tests/real/page/requirements.txt` is installed.
const CHECK: &str = "
import importlib.metadata, pathlib
pinned = pathlib.Path('tests/real/page/requirements.txt').read_text()
assert f'playwright=={importlib.metadata.version(\"playwright\")}\\n' in pinned
";

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "protoc")?;
    tools::require(workspace, "etcd")?;
    let (mut tests, browser) = python(workspace, Profile::Test)?;
    tests.args(["-m", "unittest", "discover", "tests/real/page"]);
    tests.env("ENVOY_BIN", interop::envoy(workspace)?);
    succeed(tests.env("PORTOLAN_BIN", program::cli_with_etcd(workspace)?))?;
    Ok(browser.display().to_string())
}

/// Prints the times of the page with 10,000 nodes.
pub(crate) fn measure(workspace: &Workspace) -> Result<()> {
    let (mut script, _) = python(workspace, Profile::Release)?;
    succeed(script.arg("tests/real/page/measure.py"))
}

/// An interpreter that finds Playwright, the browser and `fleet-server`. Also returns the path of the browser.
fn python(workspace: &Workspace, profile: Profile) -> Result<(Command, PathBuf)> {
    let browser = browser(workspace).context("no Chromium; CHROMIUM_BIN can name a binary")?;
    let requirements = ["-r", "tests/real/page/requirements.txt"];
    let python = python::with_packages(workspace, "playwright", &requirements, CHECK)
        .context("no Playwright")?;
    let fleet = program::binary(workspace, "fleet-server", profile)?;
    let mut command = workspace.command(&python.to_string_lossy());
    command
        .arg("-B")
        .env("FLEET", fleet)
        .env("CHROMIUM_BIN", &browser);
    Ok((command, browser))
}

fn browser(workspace: &Workspace) -> Option<PathBuf> {
    if let Some(path) = std::env::var_os("CHROMIUM_BIN") {
        return Some(path.into());
    }
    let find = |name: &&str| {
        let path = capture(workspace.command("which").arg(name)).ok()?;
        Some(PathBuf::from(path.trim()))
    };
    BROWSERS.iter().find_map(find)
}
