//! Gate: source files and the manual's first pages are short. Clippy checks the length of functions.

mod manual;

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::workspace::Workspace;

/// Maximum number of lines in a file, including tests.
const CAP: usize = 600;

const ROOTS: &[&str] = &[
    "adapters/",
    "benches/",
    "crates/",
    "examples/",
    "tests/",
    "xtask/",
];

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let mut sizes = Vec::new();
    for path in workspace
        .files()?
        .into_iter()
        .filter(|path| is_counted(path))
    {
        let text = fs::read_to_string(workspace.path(&path)).with_context(|| path.clone())?;
        sizes.push((text.lines().count(), path));
    }
    Ok(format!("{}; {}", judge(&sizes)?, manual::run(workspace)?))
}

fn is_counted(path: &str) -> bool {
    [".css", ".js", ".rs"].iter().any(|end| path.ends_with(end))
        && ROOTS.iter().any(|root| path.starts_with(root))
        && !path.contains("/generated/")
}

fn judge(sizes: &[(usize, String)]) -> Result<String> {
    let over: Vec<String> = sizes
        .iter()
        .filter(|(lines, _)| *lines > CAP)
        .map(|(lines, path)| format!("{path} has {lines} lines, the cap is {CAP}"))
        .collect();
    ensure!(over.is_empty(), "{}", over.join("\n"));
    let (lines, path) = sizes.iter().max().context("there is no source file")?;
    Ok(format!("{} files, largest {lines} ({path})", sizes.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_above_the_limit_is_reported() {
        let error = judge(&[
            (10, "a.rs".into()),
            (CAP + 1, "b.rs".into()),
            (CAP, "c.rs".into()),
        ])
        .unwrap_err();
        assert_eq!(error.to_string(), "b.rs has 601 lines, the cap is 600");
    }

    #[test]
    fn generated_files_are_exempt() {
        assert!(is_counted("crates/x/src/lib.rs"));
        assert!(is_counted("crates/x/src/page/list.js"));
        assert!(!is_counted("crates/x/src/generated/mod.rs"));
        assert!(!is_counted("docs/x.rs"));
    }
}
