//! Publishes the crates of both workspaces, and resumes an earlier attempt.
//!
//! `cargo publish --workspace` knows the order, but it fails if one crate is already published, and the registry accepts only
//! five new crates at once. So this command repeats it without the published crates.

mod readmes;

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use self::readmes::EditedFiles;
use crate::nightly::adapters;
use crate::workspace::{Workspace, capture};

/// After its first five new crates, the registry accepts one in ten minutes.
const PAUSE: Duration = Duration::from_secs(610);
/// More pauses without a published crate mean another limit, such as that of versions in a day.
const MAX_PAUSES_IN_VAIN: u32 = 3;
const ALLOW_DIRTY: &str = "--allow-dirty";
/// The directories and their packages. The adapters use the libraries, and the command uses an adapter.
const STAGES: [(&str, &[&str]); 3] = [
    (".", &["--workspace", "--exclude", adapters::COMMAND]),
    (adapters::DIRECTORY, &["--workspace"]),
    (".", &["--package", adapters::COMMAND]),
];

/// `arguments` go to `cargo publish`.
pub(crate) fn run(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let repository = std::env::var("PORTOLAN_REPOSITORY").context(
        "set PORTOLAN_REPOSITORY to the URL of the repository, for the links of the crates",
    )?;
    // Cargo cannot check this itself, because the edits below make the tree dirty.
    let may_be_dirty = arguments.contains(&ALLOW_DIRTY);
    let changes = capture(workspace.command("git").args(["status", "--porcelain"]))?;
    ensure!(
        may_be_dirty || changes.trim().is_empty(),
        "commit or restore these files, or pass {ALLOW_DIRTY}:\n{changes}"
    );
    let _edited = EditedFiles::for_registry(workspace, repository.trim_end_matches('/'))?;
    for (directory, selection) in STAGES {
        let attempt = |published: &[String]| {
            // `--exclude` needs `--workspace`, and the last stage has only the command.
            if published.iter().any(|name| name == adapters::COMMAND) {
                return Ok(Attempt::Complete);
            }
            // The gate `install` builds the packages, once and not in each attempt.
            let mut cargo = workspace.cargo(["publish", "--no-verify"]);
            cargo.args(selection);
            cargo.args(["--color", "never"]).args(arguments);
            if !may_be_dirty {
                cargo.arg(ALLOW_DIRTY);
            }
            cargo.args(published.iter().flat_map(|name| ["--exclude", name]));
            let output = cargo.current_dir(workspace.path(directory)).output();
            let output = output.context("cannot run cargo")?;
            let errors = String::from_utf8_lossy(&output.stderr);
            eprint!("{errors}");
            Ok(Attempt::of(output.status.success(), &errors))
        };
        resume(attempt, || {
            eprintln!("the registry limits the rate; the next attempt is in {PAUSE:?}");
            thread::sleep(PAUSE);
        })?;
    }
    Ok(())
}

#[derive(Debug, PartialEq, Eq)]
enum Attempt {
    Complete,
    /// The registry has this version of the named crate.
    Exists(String),
    RateLimited,
    Failed,
}

impl Attempt {
    fn of(succeeded: bool, errors: &str) -> Self {
        let existing = errors.lines().find_map(|line| {
            let (name, rest) = line.strip_prefix("error: crate ")?.split_once('@')?;
            rest.contains(" already exists on ").then_some(name)
        });
        if succeeded {
            Self::Complete
        } else if let Some(name) = existing {
            Self::Exists(name.to_owned())
        } else if errors.contains("status 429") {
            Self::RateLimited
        } else {
            Self::Failed
        }
    }
}

/// Calls `attempt` with the crates that are known to be published, until none is left.
fn resume(
    mut attempt: impl FnMut(&[String]) -> Result<Attempt>,
    mut pause: impl FnMut(),
) -> Result<()> {
    let (mut published, mut pauses) = (Vec::new(), 0);
    loop {
        match attempt(&published)? {
            Attempt::Complete => return Ok(()),
            Attempt::Exists(name) => {
                ensure!(!published.contains(&name), "cargo does not exclude {name}");
                published.push(name);
                pauses = 0;
            }
            Attempt::RateLimited => {
                ensure!(
                    pauses < MAX_PAUSES_IN_VAIN,
                    "the registry still limits the rate; run the command again later"
                );
                pauses += 1;
                pause();
            }
            Attempt::Failed => bail!("`cargo publish` failed; run the command again to resume"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn the_messages_of_cargo_are_recognized() {
        let exists =
            "    Updating index\nerror: crate portolan-core@0.1.0 already exists on `a` index\n";
        let limited = "Caused by:\n  the remote server responded with an error (status 429 Too Many Requests): You have published";
        let name = "portolan-core".to_owned();
        assert_eq!(Attempt::of(false, exists), Attempt::Exists(name));
        assert_eq!(Attempt::of(false, limited), Attempt::RateLimited);
        assert_eq!(
            Attempt::of(false, "(status 403 Forbidden)"),
            Attempt::Failed
        );
    }

    #[test]
    fn a_limited_registry_gets_each_missing_crate_once() {
        let crates: Vec<_> = (0..12).map(|number| format!("c{number}")).collect();
        let (mut registry, allowed) = (crates[..2].to_vec(), Cell::new(5));
        let attempt = |excluded: &[String]| {
            let selected = crates.iter().filter(|name| !excluded.contains(name));
            if let Some(name) = selected.clone().find(|name| registry.contains(name)) {
                return Ok(Attempt::Exists(name.clone()));
            }
            for name in selected {
                if allowed.get() == 0 {
                    return Ok(Attempt::RateLimited);
                }
                allowed.set(allowed.get() - 1);
                registry.push(name.clone());
            }
            Ok(Attempt::Complete)
        };
        resume(attempt, || allowed.set(1)).unwrap();
        assert_eq!(registry, crates);
    }

    #[test]
    fn a_limit_that_does_not_end_is_an_error() {
        let mut pauses = 0;
        let result = resume(|_| Ok(Attempt::RateLimited), || pauses += 1);
        assert!(result.is_err());
        assert_eq!(pauses, MAX_PAUSES_IN_VAIN);
    }
}
