//! Finds unit tests that `cargo test` never builds, because their library or binary has `test = false`.

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::metadata::Metadata;
use crate::workspace::Workspace;

pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let packages = Metadata::load(workspace)?.packages;
    let roots = packages.iter().flat_map(|package| &package.untested_roots);
    let roots: Vec<_> = roots.collect();
    let mut findings = Vec::new();
    for path in workspace.files()? {
        if !roots.iter().any(|root| is_module_of(root, &path)) {
            continue;
        }
        let source = fs::read_to_string(workspace.path(&path)).with_context(|| path.clone())?;
        if has_tests(&source) {
            findings.push(format!(
                "{path}: its tests never run; remove `test = false` from its target in Cargo.toml, or move them to the integration tests"
            ));
        }
    }
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(())
}

/// Whether the file at `path` belongs to the crate whose root file is `root`, in cargo's usual layout.
fn is_module_of(root: &str, path: &str) -> bool {
    let Some((directory, "lib.rs" | "main.rs")) = root.rsplit_once('/') else {
        return path == root;
    };
    let Some(inner) = path.strip_prefix(&format!("{directory}/")) else {
        return false;
    };
    inner.ends_with(".rs") && !inner.starts_with("bin/")
}

fn has_tests(source: &str) -> bool {
    let mut lines = source.lines().map(str::trim_start);
    lines.any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_has_the_files_below_its_root_except_for_binaries() {
        assert!(is_module_of("a/src/lib.rs", "a/src/lib.rs"));
        assert!(is_module_of("a/src/main.rs", "a/src/remote/clock.rs"));
        assert!(is_module_of("a/src/bin/b/main.rs", "a/src/bin/b/c.rs"));
        assert!(is_module_of("a/src/bin/b.rs", "a/src/bin/b.rs"));

        assert!(!is_module_of("a/src/lib.rs", "a/src/bin/b.rs"));
        assert!(!is_module_of("a/src/lib.rs", "a/src/descriptors.bin"));
        assert!(!is_module_of("a/src/lib.rs", "a/tests/it/main.rs"));
        assert!(!is_module_of("a/src/bin/b.rs", "a/src/bin/c.rs"));
        assert!(!is_module_of("a/src/bin/b/main.rs", "a/src/bin/bc.rs"));
    }

    #[test]
    fn a_test_in_a_comment_does_not_count() {
        assert!(has_tests("mod tests {\n    #[test]\n    fn a() {}\n}"));
        assert!(has_tests("#[tokio::test(start_paused = true)]"));
        assert!(!has_tests("/// #[test]\nfn a() {}"));
    }
}
