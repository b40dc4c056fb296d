//! Gate: the released API is unchanged, and `docs/internals/api/` lists the present one, so that a review shows each change.
//!
//! `--bless` rewrites only these listings. The promises of the releases are in [`RELEASED`], and only grow.
//!
//! The guard also rejects a looser bound or a renamed type. That is why `WaitReport` is an alias of `Rollout`, and why new findings
//! have the kind `Structure` instead of lengthening `FindingKind::ALL`.

mod promises;
mod rustdoc;

use std::fs;

use anyhow::{Context, Result, ensure};

use self::promises::Promises;
use self::rustdoc::Library;
pub(crate) use self::rustdoc::act_as_rustdoc;
use crate::metadata::TYPES;
use crate::workspace::{Workspace, capture};

const LISTINGS: &str = "docs/internals/api";
const RELEASED: &str = "xtask/api/released/promises.txt";
/// Contains the id of the last released commit.
const COMMIT: &str = "xtask/api/released/commit.txt";

/// Writes the listings, unless the code breaks a released API.
pub(crate) fn bless(workspace: &Workspace) -> Result<()> {
    let libraries = rustdoc::libraries(workspace)?;
    keeps_promises(workspace, &libraries)?;
    for library in libraries {
        fs::write(workspace.path(&listing(&library)), library.listing)?;
    }
    Ok(())
}

/// Adds the visible API to the released one.
pub(crate) fn release(workspace: &Workspace) -> Result<()> {
    let libraries = rustdoc::libraries(workspace)?;
    let mut released = keeps_promises(workspace, &libraries)?;
    released.extend(Promises::parse(
        libraries.iter().map(|library| &*library.visible),
    ));
    fs::write(workspace.path(RELEASED), released.to_string())?;
    let commit = capture(workspace.command("git").args(["rev-parse", "HEAD"]))?;
    Ok(fs::write(workspace.path(COMMIT), commit)?)
}

pub(crate) fn check(workspace: &Workspace) -> Result<String> {
    let libraries = rustdoc::libraries(workspace)?;
    let released = keeps_promises(workspace, &libraries)?;
    let mut stale = Vec::new();
    for library in &libraries {
        let listed = fs::read_to_string(workspace.path(&listing(library))).unwrap_or_default();
        let difference = difference(&listed, &library.listing);
        if !difference.is_empty() {
            println!("{}:\n{}", listing(library), difference.join("\n"));
            stale.push(library.name.as_str());
        }
    }
    ensure!(
        stale.is_empty(),
        "the public API of {} changed; if that is meant, run `cargo xtask api --bless`, and say so in CHANGELOG.md",
        stale.join(", ")
    );
    Ok(format!(
        "{} libraries, {} released promises",
        libraries.len(),
        released.len()
    ))
}

/// Returns the released promises if the libraries keep all of them.
fn keeps_promises(workspace: &Workspace, libraries: &[Library]) -> Result<Promises> {
    let released = fs::read_to_string(workspace.path(RELEASED)).context(RELEASED)?;
    let released = Promises::parse([&*released]);
    let present = Promises::parse(libraries.iter().map(|library| &*library.all));
    let mut broken = released.broken_in(&present);
    broken.extend(broken_messages(workspace)?);
    ensure!(
        broken.is_empty(),
        "{} released promises are broken. Add, deprecate or hide an item, but do not remove or change it:\n{}",
        broken.len(),
        broken.join("\n")
    );
    Ok(released)
}

/// The generated messages have too many items for a stored list and seldom change, so git provides their released state.
fn broken_messages(workspace: &Workspace) -> Result<Vec<String>> {
    let commit = fs::read_to_string(workspace.path(COMMIT)).context(COMMIT)?;
    let (commit, directory) = (commit.trim(), format!("crates/{TYPES}"));
    let mut git = workspace.command("git");
    // The comparison documents all messages twice, so skip it if only comments have changed.
    git.args(["diff", "--no-ext-diff", "--ignore-matching-lines=^ *//"]);
    git.args([commit, "--"]);
    git.args([
        format!("{directory}/src"),
        format!("{directory}/Cargo.toml"),
    ]);
    if capture(&mut git)
        .context("the gate needs the history of git")?
        .is_empty()
    {
        return Ok(Vec::new());
    }
    let (released, present) = rustdoc::messages(workspace, commit)?;
    // A new field would break struct literals, so only the reader's schema follows Envoy; see `proto/README.md`.
    let released = Promises::parse([&*released.visible]);
    Ok(released.changed_in(&Promises::parse([&*present.all])))
}

fn listing(library: &Library) -> String {
    format!("{LISTINGS}/{}.txt", library.name)
}

/// Lines that only one of the texts contains.
fn difference<'a>(listed: &'a str, found: &'a str) -> Vec<String> {
    let lacks = |text: &str, line: &str| !text.lines().any(|other| other == line);
    let gone = listed
        .lines()
        .filter(|line| lacks(found, line))
        .map(|line| format!("- {line}"));
    let new = found
        .lines()
        .filter(|line| lacks(listed, line))
        .map(|line| format!("+ {line}"));
    gone.chain(new).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_and_removed_lines_are_listed() {
        assert_eq!(difference("a\nb\n", "b\nc\n"), ["- a", "+ c"]);
        assert!(difference("a\n", "a\n").is_empty());
    }
}
