//! Gate: the released API is unchanged, and `docs/internals/api/` lists the present one, so that a review shows each change.
//!
//! `--bless` rewrites only these listings. The promises of the releases are in [`RELEASED`], and only grow.
//!
//! The guard also rejects a looser bound or a renamed type. That is why `WaitReport` is an alias of `Rollout`, and why new findings
//! have the kind `Structure` instead of lengthening `FindingKind::ALL`.

mod promises;
mod rustdoc;

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use self::promises::Promises;
pub(crate) use self::rustdoc::act_as_rustdoc;
use self::rustdoc::{Features, Library, WITHOUT_FEATURES};
use crate::metadata::TYPES;
use crate::workspace::{Workspace, capture};

const LISTINGS: &str = "docs/internals/api";
const RELEASED: &str = "xtask/api/released/promises.txt";
/// Contains the id of the last released commit.
const COMMIT: &str = "xtask/api/released/commit.txt";

/// Writes the listings, unless the code breaks a released API.
pub(crate) fn bless(workspace: &Workspace) -> Result<()> {
    let libraries = rustdoc::libraries(workspace, Features::All)?;
    keeps_promises(workspace, &libraries, Features::All)?;
    for library in libraries {
        fs::write(workspace.path(&listing(&library)), library.listing)?;
    }
    Ok(())
}

/// Adds the visible API to the released one.
pub(crate) fn release(workspace: &Workspace) -> Result<()> {
    let libraries = rustdoc::libraries(workspace, Features::AllAndNone)?;
    let mut released = keeps_promises(workspace, &libraries, Features::AllAndNone)?;
    released.extend(Promises::parse(
        libraries.iter().map(|library| &*library.visible),
    ));
    fs::write(workspace.path(RELEASED), released.to_string())?;
    let commit = capture(workspace.command("git").args(["rev-parse", "HEAD"]))?;
    Ok(fs::write(workspace.path(COMMIT), commit)?)
}

/// Gate: also checks the promises of the libraries without their features.
pub(crate) fn check_features(workspace: &Workspace) -> Result<String> {
    let libraries = rustdoc::libraries(workspace, Features::AllAndNone)?;
    let released = keeps_promises(workspace, &libraries, Features::AllAndNone)?;
    Ok(format!("{} released promises", released.len()))
}

pub(crate) fn check(workspace: &Workspace) -> Result<String> {
    let libraries = rustdoc::libraries(workspace, Features::All)?;
    let released = keeps_promises(workspace, &libraries, Features::All)?;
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

/// Returns the released promises for these features if the libraries keep all of them.
fn keeps_promises(
    workspace: &Workspace,
    libraries: &[Library],
    features: Features,
) -> Result<Promises> {
    let released = fs::read_to_string(workspace.path(RELEASED)).context(RELEASED)?;
    let is_described =
        |line: &&str| features == Features::AllAndNone || !line.starts_with(WITHOUT_FEATURES);
    let released = Promises::parse(released.lines().filter(is_described));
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
    // The comparison documents all messages twice, which takes minutes, so skip it if no code has changed.
    let mut git = diff_of_code(workspace);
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

/// Creates a `git diff` that ignores comments, and the lines in the generator's lists of allowed lints.
fn diff_of_code(workspace: &Workspace) -> Command {
    let mut git = workspace.command("git");
    git.args(["diff", "--no-ext-diff"]);
    git.arg("--ignore-matching-lines=^ *//");
    git.arg("--ignore-matching-lines=^ *clippy::[a-z_]+,$");
    git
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
    fn a_new_field_is_a_change_of_code_but_a_comment_or_a_lint_is_not() {
        let workspace = Workspace::locate().unwrap();
        let directory = std::env::temp_dir().join(format!("xtask-api-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        let (released, present) = (directory.join("released"), directory.join("present"));
        fs::write(&released, "first\nlast\n").unwrap();
        let changes_code = |added: &str| {
            fs::write(&present, format!("first\n{added}\nlast\n")).unwrap();
            let mut git = diff_of_code(&workspace);
            git.arg("--no-index").args([&released, &present]);
            !git.output().unwrap().stdout.is_empty()
        };

        assert!(!changes_code("    /// The name."));
        assert!(!changes_code("        clippy::double_must_use,"));
        assert!(changes_code("    pub name: String,"));
        assert!(changes_code("    /// The name.\n    pub name: String,"));
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn added_and_removed_lines_are_listed() {
        assert_eq!(difference("a\nb\n", "b\nc\n"), ["- a", "+ c"]);
        assert!(difference("a\n", "a\n").is_empty());
    }
}
