//! Gate: `docs/internals/api/` lists the public API, so that a review shows each change. `--bless` rewrites the listings.

mod rustdoc;

use std::fs;

use anyhow::{Result, ensure};

use self::rustdoc::Library;
pub(crate) use self::rustdoc::act_as_rustdoc;
use crate::workspace::Workspace;

const LISTINGS: &str = "docs/internals/api";

pub(crate) fn bless(workspace: &Workspace) -> Result<()> {
    let libraries = rustdoc::libraries(workspace)?;
    for path in orphans(workspace.files()?, &libraries) {
        fs::remove_file(workspace.path(&path))?;
    }
    for library in libraries {
        fs::write(workspace.path(&listing(&library)), library.listing)?;
    }
    Ok(())
}

pub(crate) fn check(workspace: &Workspace) -> Result<String> {
    let libraries = rustdoc::libraries(workspace)?;
    let mut stale = orphans(workspace.files()?, &libraries);
    for library in &libraries {
        let listed = fs::read_to_string(workspace.path(&listing(library))).unwrap_or_default();
        let difference = difference(&listed, &library.listing);
        if !difference.is_empty() {
            println!("{}:\n{}", listing(library), difference.join("\n"));
            stale.push(library.name.clone());
        }
    }
    ensure!(
        stale.is_empty(),
        "the public API of {} changed; if that is meant, run `cargo xtask api --bless`, and say so in CHANGELOG.md",
        stale.join(", ")
    );
    Ok(format!("{} libraries", libraries.len()))
}

/// The listings of removed or renamed libraries.
fn orphans(mut files: Vec<String>, libraries: &[Library]) -> Vec<String> {
    let current: Vec<_> = libraries.iter().map(listing).collect();
    files.retain(|path| path.starts_with(&format!("{LISTINGS}/")) && !current.contains(path));
    files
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
    fn a_listing_without_a_library_is_an_orphan() {
        let library = Library {
            name: "new".to_owned(),
            listing: String::new(),
        };
        let old = format!("{LISTINGS}/old.txt");
        let files = vec!["README.md".to_owned(), listing(&library), old.clone()];
        assert_eq!(orphans(files, &[library]), [old]);
    }

    #[test]
    fn added_and_removed_lines_are_listed() {
        assert_eq!(difference("a\nb\n", "b\nc\n"), ["- a", "+ c"]);
        assert!(difference("a\n", "a\n").is_empty());
    }
}
