//! Gate: `docs/internals/api/` contains the current public API of each library, so that changes are visible in a review.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::ci::Outcome;
use crate::metadata::{Metadata, Package};
use crate::workspace::{Workspace, capture, succeed};

/// A crate that is generated from the schema, and one that has only a binary.
const EXCLUDED: [&str; 2] = ["portolan-types", "portolan-cli"];

/// Makes the stable toolchain write JSON. The format is unstable, but the compiler is not.
const BOOTSTRAP: &str = "RUSTC_BOOTSTRAP";

/// Writes the listings.
pub(crate) fn bless(workspace: &Workspace) -> Result<()> {
    for library in document(workspace)? {
        fs::write(workspace.path(&library.listing), library.read(workspace)?)?;
    }
    Ok(())
}

/// Compares the listings with the code.
pub(crate) fn check(workspace: &Workspace) -> Result<Outcome> {
    let mut stale = Vec::new();
    let libraries = document(workspace)?;
    for library in &libraries {
        let listed = fs::read_to_string(workspace.path(&library.listing)).unwrap_or_default();
        let difference = difference(&listed, &library.read(workspace)?);
        if !difference.is_empty() {
            println!("{}:\n{}", library.listing, difference.join("\n"));
            stale.push(library.name.as_str());
        }
    }
    ensure!(
        stale.is_empty(),
        "the public API of {} changed; if that is meant, run `cargo xtask api --bless`, and say so in CHANGELOG.md",
        stale.join(", ")
    );
    Ok(Outcome::Passed(format!("{} libraries", libraries.len())))
}

/// A library, and where its API is listed.
struct Library {
    name: String,
    listing: String,
    json: PathBuf,
    features: Vec<String>,
}

/// All features that extend the API. TLS back ends and additional messages do not.
fn features(package: &Package) -> Vec<String> {
    let adds = |feature: &&String| {
        !feature.starts_with("tls-") && !["default", "full-types"].contains(&feature.as_str())
    };
    package.features.iter().filter(adds).cloned().collect()
}

fn libraries(workspace: &Workspace) -> Result<Vec<Library>> {
    let metadata = Metadata::load(workspace)?;
    let is_library = |package: &&Package| {
        package.directory.starts_with("crates/") && !EXCLUDED.contains(&package.name.as_str())
    };
    let library = |package: &Package| {
        let name = package.name.clone();
        let json = metadata
            .target_directory
            .join("doc")
            .join(name.replace('-', "_"));
        Library {
            listing: format!("docs/internals/api/{name}.txt"),
            json: json.with_extension("json"),
            features: features(package),
            name,
        }
    };
    Ok(metadata
        .packages
        .iter()
        .filter(is_library)
        .map(library)
        .collect())
}

/// Describes all libraries as JSON, in one build: some dependencies are compiled again for [`BOOTSTRAP`].
fn document(workspace: &Workspace) -> Result<Vec<Library>> {
    let libraries = libraries(workspace)?;
    let mut doc = workspace.cargo(["doc", "--quiet", "--lib", "--no-deps"]);
    for library in &libraries {
        doc.args(["--package", &library.name]);
        // Each holds for all of these libraries that have it.
        doc.args(["--features", &library.features.join(",")]);
    }
    doc.env("RUSTDOCFLAGS", "-Z unstable-options --output-format json");
    succeed(doc.env(BOOTSTRAP, "1"))?;
    Ok(libraries)
}

impl Library {
    fn read(&self, workspace: &Workspace) -> Result<String> {
        let mut list = workspace.cargo(["run", "--quiet", "--package", "xtask-api", "--"]);
        capture(list.arg(&self.json)).with_context(|| self.name.clone())
    }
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
