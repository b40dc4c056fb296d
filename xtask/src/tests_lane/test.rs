//! Gates: the tests. For each change, the command from README.md runs, which therefore stays correct, and then the whole workspace.
//!
//! The second run cannot leave out the packages of the first, because it enables further features of them, and with these further tests.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::tests_lane::unbuilt_tests;
use crate::workspace::Workspace;

/// The complete output of the last run of the whole workspace, with a line for each test.
const RESULTS: &str = "target/test-results.txt";

/// Selects each conformance case, each element of the other long lists, and the whole record of behaviour. See `tests/support/cases`.
const FIXED_CASES: &str = "PORTOLAN_FIXED_CASES";

/// Also selects all cases of the slow random tests.
const ALL_CASES: &str = "PORTOLAN_ALL_CASES";

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    unbuilt_tests::check(workspace)?;
    let readme = fs::read_to_string(workspace.path("README.md")).context("README.md")?;
    let script = script(&readme).context("README.md has no fenced command under `## Test`")?;
    let arguments = script
        .strip_prefix("cargo ")
        .filter(|rest| !rest.contains('\n'));
    let arguments = arguments.context("the test command of README.md is not one call of cargo")?;
    // The arguments after `--` shorten the report of the tests, and this gate needs the long one.
    let cargo_arguments = arguments
        .split_whitespace()
        .take_while(|argument| *argument != "--");
    let mut readme_command = workspace.cargo(cargo_arguments);
    let of_readme = TestRun::of(readme_command.env_remove(ALL_CASES).env_remove(FIXED_CASES))?;
    // The second run also follows a failure, so that one run of the gate shows all faults.
    let mut workspace_command = workspace.cargo(["test", "--workspace"]);
    let of_workspace = TestRun::of(workspace_command.env(FIXED_CASES, "1"))?;
    fs::create_dir_all(workspace.path("target"))?;
    fs::write(workspace.path(RESULTS), &of_workspace.output).context(RESULTS)?;
    let summary = format!(
        "`{script}` {}; the workspace {}",
        of_readme.summary(),
        of_workspace.summary()
    );
    ensure!(of_readme.has_passed && of_workspace.has_passed, "{summary}");
    Ok(summary)
}

pub(crate) fn all_cases(workspace: &Workspace) -> Result<String> {
    run_all(workspace.cargo(["test", "--workspace"]).env(ALL_CASES, "1"))
}

/// Runs all test programs of a `cargo test`, and returns the number of tests and their time.
pub(crate) fn run_all(cargo: &mut Command) -> Result<String> {
    let run = TestRun::of(cargo)?;
    ensure!(run.has_passed, "the tests {}", run.summary());
    Ok(run.summary())
}

/// The result of one `cargo test`.
struct TestRun {
    output: String,
    has_passed: bool,
    /// Until the first test program started. The doctests are compiled later.
    build: Duration,
    duration: Duration,
}

impl TestRun {
    /// Runs the command, and prints its output without the tests that pass.
    fn of(cargo: &mut Command) -> Result<Self> {
        let started = Instant::now();
        // These options change only the report: all programs run, and the gate `conformance` needs the names of their tests.
        cargo.args(["--no-fail-fast", "--", "--format", "pretty"]);
        let mut child = cargo
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot run cargo")?;
        let mut output = String::new();
        let mut build = None;
        for line in BufReader::new(child.stdout.take().context("no output")?).split(b'\n') {
            // Cargo prints its own lines to stderr.
            build.get_or_insert_with(|| started.elapsed());
            let line = String::from_utf8_lossy(&line?).into_owned();
            if !(line.is_empty() || line.starts_with("running ") || line.ends_with("... ok")) {
                println!("{line}");
            }
            output += &(line + "\n");
        }
        Ok(Self {
            output,
            has_passed: child.wait()?.success(),
            build: build.unwrap_or_else(|| started.elapsed()),
            duration: started.elapsed(),
        })
    }

    fn summary(&self) -> String {
        let time = format!(
            "in {} s, of which the build took {}",
            self.duration.as_secs(),
            self.build.as_secs()
        );
        if !self.has_passed {
            return format!("failed {time}");
        }
        let passed = self.output.lines().filter(|line| line.ends_with("... ok"));
        format!("passed {} tests {time}", passed.count())
    }
}

/// Returns the output of the last run, unless a Rust file has changed since.
pub(crate) fn results(workspace: &Workspace) -> Result<String> {
    let modified = |path: &str| fs::metadata(workspace.path(path))?.modified();
    let ran = modified(RESULTS).context("no results; run `cargo xtask test` first")?;
    for path in workspace.files()? {
        let is_newer = path.ends_with(".rs") && modified(&path)? > ran;
        ensure!(
            !is_newer,
            "{path} has changed; run `cargo xtask test` first"
        );
    }
    Ok(fs::read_to_string(workspace.path(RESULTS))?)
}

/// The first fenced block of the section `## Test`.
fn script(readme: &str) -> Option<String> {
    let section = readme
        .lines()
        .skip_while(|line| line.trim_end() != "## Test")
        .skip(1);
    let block: Vec<&str> = section
        .take_while(|line| !line.starts_with("## "))
        .skip_while(|line| !line.starts_with("```"))
        .skip(1)
        .take_while(|line| !line.starts_with("```"))
        .collect();
    (!block.is_empty()).then(|| block.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_is_the_first_block_of_the_test_section() {
        let readme = "# P\n```sh\ncargo add p\n```\n## Test\nRun:\n```sh\ncargo test\ncargo test --doc\n```\n\
                      ```sh\nother\n```\n## More\n";
        assert_eq!(
            script(readme).as_deref(),
            Some("cargo test\ncargo test --doc")
        );
    }

    #[test]
    fn a_block_in_a_later_section_is_ignored() {
        assert_eq!(
            script("## Test\nnothing here\n## Build\n```\ncargo build\n```\n"),
            None
        );
        assert_eq!(script("## Testing\n```\ncargo test\n```\n"), None);
        assert_eq!(script("## Test\n```\n```\n"), None);
    }
}
