//! The upgrade steps of the changelog, and the hunks of the patch that quote them.

use anyhow::{Result, ensure};

use super::release::COMMIT;

const HEADING: &str = "### Upgrade steps";

/// A shorter quote would match some step by accident.
const MIN_QUOTED_WORDS: usize = 3;

/// The upgrade steps in the changelog's newest section.
pub(super) struct Steps {
    /// Without line breaks, so that a quote survives rewrapping.
    text: String,
}

impl Steps {
    pub(super) fn newest(changelog: &str) -> Self {
        let section = changelog.split("\n## ").nth(1).unwrap_or_default();
        let (_, steps) = section.split_once(HEADING).unwrap_or_default();
        let steps = steps.split("\n### ").next().unwrap_or_default();
        Self {
            text: one_line(steps),
        }
    }

    /// Returns a finding for each hunk that quotes no step.
    pub(super) fn unexplained_hunks(&self, patch: &str) -> Vec<String> {
        let mut findings = Vec::new();
        for Hunk { file, quote } in hunks(patch) {
            let is_long_enough = quote.split_whitespace().count() >= MIN_QUOTED_WORDS;
            if !is_long_enough || !self.text.contains(&one_line(quote)) {
                findings.push(format!(
                    "a hunk for {file} must quote at least {MIN_QUOTED_WORDS} words from \"{HEADING}\" in the \
                     changelog's newest section, but has {quote:?}"
                ));
            }
        }
        findings
    }
}

pub(super) struct Hunk<'a> {
    file: &'a str,
    /// The text behind the line numbers, which `git apply` ignores.
    quote: &'a str,
}

pub(super) fn hunks(patch: &str) -> Vec<Hunk<'_>> {
    let mut hunks = Vec::new();
    let mut file = "";
    for line in patch.lines() {
        if let Some(path) = line
            .strip_prefix("--- a/")
            .or_else(|| line.strip_prefix("+++ b/"))
        {
            file = path;
        } else if let Some((_, quote)) = split_header(line) {
            hunks.push(Hunk { file, quote });
        }
    }
    hunks
}

/// Puts a quote into the header of each hunk.
pub(super) fn with_quote(diff: &str, quote: &str) -> String {
    let mut patch = String::new();
    for line in diff.lines() {
        match split_header(line) {
            Some((numbers, _)) => patch += &format!("@@ {numbers} @@ {}\n", one_line(quote)),
            None => patch += &format!("{line}\n"),
        }
    }
    patch
}

/// Returns the line numbers and the text of a hunk's header.
fn split_header(line: &str) -> Option<(&str, &str)> {
    let (numbers, text) = line.strip_prefix("@@ ")?.split_once(" @@")?;
    Some((numbers, text.trim()))
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Fails if a release has not updated the recorded commit, which would leave that release's docs unguarded.
pub(super) fn ensure_last_release(released_changelog: &str, changelog: &str) -> Result<()> {
    let released = versions(released_changelog).next().unwrap_or_default();
    // The newest section is the released one until the version is bumped.
    ensure!(
        versions(changelog)
            .take(2)
            .any(|version| version == released),
        "{COMMIT} has a commit of {released}, which is not the last release"
    );
    Ok(())
}

fn versions(changelog: &str) -> impl Iterator<Item = &str> {
    changelog
        .lines()
        .filter_map(|line| line.strip_prefix("## "))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANGELOG: &str = "# Changelog\n\n## 0.1.3\n\n### Upgrade steps\n\n- Delete each call\n  of `Guard::with_hosts`.\n\n\
        ### Added\n\n- A setter named `with_limit`.\n\n## 0.1.2\n\n### Upgrade steps\n\n- Stop passing `--old`.\n\n## 0.1.1\n";

    const DIFF: &str =
        "--- a/README.md\n+++ b/README.md\n@@ -1 +1 @@ fn main() {\n-a\n+b\n@@ -9 +9 @@\n-c\n+d\n";

    #[test]
    fn each_hunk_must_quote_a_step_of_the_newest_section() {
        let steps = Steps::newest(CHANGELOG);
        let findings = |quote| steps.unexplained_hunks(&with_quote(DIFF, quote)).len();
        assert_eq!(findings("each call of `Guard::with_hosts`"), 0);
        for quote in ["", "Delete each", "A setter named", "Stop passing `--old`"] {
            assert_eq!(findings(quote), 2, "{quote}");
        }
        let one_quoted = DIFF.replace("fn main() {", "Delete each call");
        let findings = steps.unexplained_hunks(&one_quoted);
        assert!(findings.len() == 1 && findings[0].contains("README.md"));
    }

    #[test]
    fn a_patch_without_hunks_needs_no_step() {
        let steps = Steps::newest("# Changelog\n\n## 0.1.3\n");
        assert!(
            steps
                .unexplained_hunks("Text behind `@@` quotes a step.\n")
                .is_empty()
        );
    }

    #[test]
    fn the_recorded_commit_must_be_of_the_last_release() {
        assert!(ensure_last_release("## 0.1.3\n", CHANGELOG).is_ok());
        assert!(ensure_last_release("## 0.1.2\n", CHANGELOG).is_ok());
        assert!(ensure_last_release("## 0.1.1\n", CHANGELOG).is_err());
    }
}
