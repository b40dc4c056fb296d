//! Gate: scripts pass the usual linter of their language, and a type checker unless they are tests.
//!
//! The Python and JavaScript files of the first release are older than this gate, and stay as they are.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::workspace::{Workspace, capture, succeed};
use crate::{python, tools};

const FIRST_RELEASE: &str = "262ee48";
const PYTHON_TOOLS: [&str; 2] = ["ruff==0.17.9", "mypy==2.5.0"];
const NODE_TOOLS: [&str; 5] = [
    "eslint@10.18.0",
    "@eslint/js@10.0.1",
    "globals@17.16.0",
    "typescript@7.1.2",
    "@types/node@26.6.13",
];
const NODE_DIRECTORY: &str = "target/script-tools";

const ESLINT_CONFIG: &str = r#"
import js from "@eslint/js";
import globals from "globals";
export default [js.configs.recommended, { languageOptions: { globals: { ...globals.browser, ...globals.node } } }];
"#;

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let mut git = workspace.command("git");
    git.args(["ls-tree", "-r", "--name-only", FIRST_RELEASE]);
    let unchecked = capture(&mut git).context("the gate needs the history of git")?;
    let files = workspace.files()?;
    let select = |is_script: fn(&str) -> bool| -> Vec<&str> {
        let is_new = |path: &&str| !is_listed(path, &unchecked);
        let paths = files.iter().map(String::as_str);
        paths
            .filter(|path| is_script(path))
            .filter(is_new)
            .collect()
    };
    let is_shell = |path: &&String| path.ends_with(".sh") || path.starts_with(".ci/");
    let shell: Vec<_> = files.iter().filter(is_shell).collect();
    let python = select(|path| path.ends_with(".py"));
    let javascript = select(|path| {
        [".js", ".mjs", ".cjs"]
            .iter()
            .any(|end| path.ends_with(end))
    });

    tools::require(workspace, "shellcheck")?;
    succeed(workspace.command("shellcheck").args(&shell))?;
    if !python.is_empty() {
        check_python(workspace, &python)?;
    }
    if !javascript.is_empty() {
        check_javascript(workspace, &javascript, &unchecked)?;
    }
    let counts = [shell.len(), python.len(), javascript.len()];
    Ok(format!(
        "{} shell, {} Python, {} JavaScript",
        counts[0], counts[1], counts[2]
    ))
}

fn check_python(workspace: &Workspace, files: &[&str]) -> Result<()> {
    let python = python::with_packages(
        workspace,
        "python-tools",
        &PYTHON_TOOLS,
        "import mypy, ruff",
    )?;
    let module = |name: &str| {
        let mut command = workspace.command(&python.to_string_lossy());
        command.args([
            "-m",
            name,
            if name == "ruff" { "check" } else { "--strict" },
        ]);
        command.arg(format!("--cache-dir=target/python-tools/{name}-cache"));
        command
    };
    let options = ["--quiet", "--target-version=py315"];
    succeed(module("ruff").args(options).args(files))?;
    // Scripts in different directories can have the same name, which one run of mypy does not accept.
    for source in sources(files) {
        succeed(module("mypy").args([
            "--python-version=3.15",
            "--follow-imports=silent",
            "--ignore-missing-imports",
            source,
        ]))?;
    }
    Ok(())
}

fn check_javascript(workspace: &Workspace, files: &[&str], unchecked: &str) -> Result<()> {
    let directory = workspace.path(NODE_DIRECTORY);
    fs::create_dir_all(&directory)?;
    let mut npm = workspace.command("npm");
    npm.args([
        "install",
        "--prefix",
        NODE_DIRECTORY,
        "--ignore-scripts",
        "--no-audit",
        "--no-fund",
    ]);
    capture(npm.args(NODE_TOOLS)).context("it needs Node.js with npm")?;
    let tool = |name: &str| -> Command {
        workspace.command(&format!("{}/node_modules/.bin/{name}", directory.display()))
    };

    let config = directory.join("eslint.config.mjs");
    fs::write(&config, ESLINT_CONFIG)?;
    succeed(
        tool("eslint")
            .args(["--max-warnings=0", "--config"])
            .arg(config)
            .args(files),
    )?;

    let sources = sources(files);
    if sources.is_empty() {
        return Ok(());
    }
    let options = "--allowJs --checkJs --strict --noEmit --skipLibCheck --target es2022 --module es2022 --moduleResolution bundler";
    let mut tsc = tool("tsc");
    tsc.args(options.split(' '))
        .arg("--typeRoots")
        .arg(directory.join("node_modules/@types"));
    let output = tsc.args(&sources).output().context("cannot run tsc")?;
    let printed = String::from_utf8_lossy(&output.stdout);
    ensure!(
        output.status.success() || printed.contains("error TS"),
        "tsc failed: {output:?}"
    );
    let errors = type_errors(&printed, unchecked);
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

/// The errors of `tsc`, without those in unchecked files that a new file imports.
fn type_errors<'a>(printed: &'a str, unchecked: &str) -> Vec<&'a str> {
    let is_unchecked = |line: &str| is_listed(line.split('(').next().unwrap_or(line), unchecked);
    let errors = printed.lines().filter(|line| line.contains("error TS"));
    errors.filter(|line| !is_unchecked(line)).collect()
}

/// Whether a line of `listing` names this file. Only its name and its folder's count, because folders have moved.
fn is_listed(path: &str, listing: &str) -> bool {
    let mut listed = listing.lines();
    listed.any(|old| old.rsplit('/').take(2).eq(path.rsplit('/').take(2)))
}

/// The files that are not tests.
fn sources<'a>(files: &[&'a str]) -> Vec<&'a str> {
    let is_test = |path: &&str| {
        path.split('/')
            .any(|part| part == "tests" || part.starts_with("test_"))
    };
    files
        .iter()
        .copied()
        .filter(|path| !is_test(path))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_need_no_types() {
        let files = ["tests/real/page/a.py", "xtask/test_b.py", "xtask/latest.py"];
        assert_eq!(sources(&files), ["xtask/latest.py"]);
    }

    #[test]
    fn a_file_stays_unchecked_when_its_folder_moves() {
        let listing = "tests/page/fleet.py\n";
        assert!(is_listed("tests/real/page/fleet.py", listing));
        assert!(!is_listed("tests/real/status/fleet.py", listing));
    }

    #[test]
    fn type_errors_count_unless_they_are_in_an_unchecked_file() {
        let printed =
            "old.js(1,2): error TS1: a\n  detail\nnew.js(1,2): error TS2: b\nerror TS3: c\n";
        assert_eq!(
            type_errors(printed, "old.js\n"),
            ["new.js(1,2): error TS2: b", "error TS3: c"]
        );
    }
}
