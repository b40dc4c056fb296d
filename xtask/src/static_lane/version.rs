//! Gate: the manifests and lock files have the newest version of the changelog, and the pages name versions.

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::workspace::Workspace;

const MANIFESTS: [&str; 2] = ["Cargo.toml", "adapters/Cargo.toml"];
const LOCK_FILES: [&str; 4] = [
    "Cargo.lock",
    "adapters/Cargo.lock",
    "examples/tonic_canary/Cargo.lock",
    "fuzz/Cargo.lock",
];

/// The version of a package that belongs to neither workspace.
const UNVERSIONED: &str = "0.0.0";

/// A reader of a page does not know which release it means.
const VAGUE: &str = "this release";

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let read = |file: &str| fs::read_to_string(workspace.path(file)).context(file.to_owned());
    let changelog = read("CHANGELOG.md")?;
    let newest = newest_version(&changelog)?;

    let mut findings = Vec::new();
    for file in MANIFESTS.into_iter().chain(LOCK_FILES) {
        let text = read(file)?;
        let versions = if MANIFESTS.contains(&file) {
            versions_in_manifest(&text)
        } else {
            versions_in_lock_file(&text)
        };
        ensure!(!versions.is_empty(), "{file} has no version of Portolan");
        if let Some(other) = versions.iter().find(|version| **version != newest) {
            findings.push(format!(
                "{file} has the version {other}, but CHANGELOG.md starts with {newest}"
            ));
        }
    }
    for file in workspace.files()? {
        if file.ends_with(".md") && is_vague(&read(&file)?) {
            findings.push(format!("{file}: name a version instead of \"{VAGUE}\""));
        }
    }
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(newest.to_owned())
}

fn newest_version(changelog: &str) -> Result<&str> {
    let heading = changelog.lines().find_map(|line| line.strip_prefix("## "));
    let heading = heading.context("CHANGELOG.md has no section")?;
    let patch = heading.strip_prefix("0.1.");
    ensure!(
        patch.is_some_and(|patch| patch.parse::<u32>().is_ok()),
        "CHANGELOG.md starts with {heading:?}, which is no version 0.1.x; see RELEASING.md"
    );
    Ok(heading)
}

/// The version of the workspace, and those that it requires of our crates.
fn versions_in_manifest(manifest: &str) -> Vec<&str> {
    let is_ours = |line: &&str| line.starts_with("version = ") || line.starts_with("portolan");
    let lines = manifest.lines().filter(is_ours);
    lines.filter_map(version_in).collect()
}

fn versions_in_lock_file(lock_file: &str) -> Vec<&str> {
    let packages = lock_file.split("[[package]]\n");
    let ours = packages.filter(|package| package.starts_with("name = \"portolan"));
    let versions = ours.filter_map(version_in);
    versions.filter(|version| *version != UNVERSIONED).collect()
}

fn version_in(text: &str) -> Option<&str> {
    let (_, rest) = text.split_once("version = \"")?;
    let (requirement, _) = rest.split_once('"')?;
    Some(requirement.trim_start_matches('='))
}

fn is_vague(page: &str) -> bool {
    let words: Vec<_> = page.split_whitespace().collect();
    words.join(" ").to_lowercase().contains(VAGUE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_changelog_starts_with_a_version() {
        let changelog = "# Changelog\n\n## 0.1.12\n\n### Added\n\n## 0.1.11\n";
        assert_eq!(newest_version(changelog).unwrap(), "0.1.12");
        for changelog in ["## Unreleased\n## 0.1.3\n", "## 0.2.0\n", "# Changelog\n"] {
            assert!(newest_version(changelog).is_err(), "{changelog}");
        }
    }

    #[test]
    fn only_the_versions_of_our_crates_count() {
        let manifest = "version = \"0.1.4\"\nrust-version = \"1.88\"\nh2 = { version = \"0.4\" }\n\
            portolan-core = { path = \"core\", version = \"=0.1.3\" }\nportolan-harness = { path = \"h\" }\n";
        assert_eq!(versions_in_manifest(manifest), ["0.1.4", "0.1.3"]);
        let lock_file = "version = 4\n\n[[package]]\nname = \"h2\"\nversion = \"0.4.20\"\n\n\
            [[package]]\nname = \"portolan\"\nversion = \"0.1.2\"\n";
        assert_eq!(versions_in_lock_file(lock_file), ["0.1.2"]);
    }

    #[test]
    fn a_vague_phrase_is_found_across_lines() {
        assert!(is_vague("It works. This\nrelease reads format 1."));
        assert!(!is_vague("0.1.3 reads format 1."));
    }
}
