//! Describes the libraries with rustdoc's JSON and the program `xtask-api`.

use std::path::Path;
use std::process::{Command, ExitCode};
use std::{env, fs};

use anyhow::{Context, Result};

use crate::docs;
use crate::metadata::{Metadata, Package, TYPES};
use crate::program::{self, Profile};
use crate::workspace::{Workspace, capture, succeed};

/// Set if cargo calls this program as its rustdoc.
const AS_RUSTDOC: &str = "XTASK_AS_RUSTDOC";

/// Rustdoc checks links for JSON as it does for HTML, so one run serves both the API and the documentation.
const DENY_WARNINGS: &str = "-D warnings";
/// Without features, the links to optional items are broken.
const IGNORE_LINTS: &str = "--cap-lints allow";

/// Starts the promise that an item needs no feature.
pub(super) const WITHOUT_FEATURES: &str = "without features: ";

/// The features with which the libraries are described.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Features {
    All,
    /// Also without any. That is slow, because cargo checks most dependencies again.
    AllAndNone,
}

/// The API of a library.
pub(super) struct Library {
    pub(super) name: String,
    /// The visible items, for a reader.
    pub(super) listing: String,
    /// The promises of the visible items.
    pub(super) visible: String,
    /// The promises of all items, the hidden ones too.
    pub(super) all: String,
}

/// Runs rustdoc and returns its status, if cargo called this program as its rustdoc.
///
/// The stable rustdoc writes JSON only with `RUSTC_BOOTSTRAP`. If cargo saw this variable, it would build most dependencies again.
pub(crate) fn act_as_rustdoc() -> Option<ExitCode> {
    env::var_os(AS_RUSTDOC)?;
    let mut rustdoc = Command::new("rustdoc");
    rustdoc
        .args(env::args_os().skip(1))
        .env("RUSTC_BOOTSTRAP", "1");
    Some(
        match rustdoc.status().is_ok_and(|status| status.success()) {
            true => ExitCode::SUCCESS,
            false => ExitCode::FAILURE,
        },
    )
}

/// Describes all published libraries except the generated messages.
pub(super) fn libraries(workspace: &Workspace, features: Features) -> Result<Vec<Library>> {
    let reader = program::binary(workspace, "xtask-api", Profile::Test)?;
    // Both workspaces write into this directory.
    let target = &Metadata::load(workspace)?.target_directory;
    let mut libraries = Vec::new();
    for directory in docs::PUBLISHED {
        let metadata = Metadata::load_in(workspace, directory)?;
        let packages: Vec<_> = metadata
            .libraries()
            .filter(|package| package.name != TYPES)
            .collect();
        let mut doc = docs::without_messages(workspace, directory)?;
        write_json(&mut doc, DENY_WARNINGS)?;
        let described = packages
            .iter()
            .map(|package| read(&reader, target, package));
        let mut described = described.collect::<Result<Vec<_>>>()?;
        if features == Features::All {
            libraries.extend(described);
            continue;
        }

        // An item that moves behind a feature is removed for the users without that feature.
        let mut doc = workspace.cargo([
            "doc",
            "--quiet",
            "--no-deps",
            "--lib",
            "--no-default-features",
        ]);
        doc.arg(Metadata::shared_target(workspace)?);
        // This variable would add the features that other packages select.
        doc.env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION");
        let has_features = |package: &&&Package| !package.features.is_empty();
        for package in packages.iter().filter(has_features) {
            doc.args(["--package", &package.name]);
        }
        write_json(doc.current_dir(workspace.path(directory)), IGNORE_LINTS)?;
        for (package, library) in packages.iter().zip(&mut described) {
            let plain = read(&reader, target, package)?;
            library.visible += &without_features(&plain.visible);
            library.all += &without_features(&plain.all);
        }
        libraries.extend(described);
    }
    Ok(libraries)
}

/// Describes the generated messages of a commit, and the present ones.
pub(super) fn messages(workspace: &Workspace, commit: &str) -> Result<(Library, Library)> {
    let reader = program::binary(workspace, "xtask-api", Profile::Test)?;
    let released = format!("target/released-{commit}");
    fs::create_dir_all(workspace.path(&released))?;
    let export = format!("git archive {commit} | tar -x -C {released}");
    succeed(
        workspace
            .command("bash")
            .args(["-o", "pipefail", "-c", &export]),
    )?;
    let describe = |directory: &str, target: &Path| {
        let mut doc = workspace.cargo([
            "doc",
            "--quiet",
            "--no-deps",
            "--all-features",
            "--package",
            TYPES,
        ]);
        doc.current_dir(workspace.path(directory))
            .arg("--target-dir")
            .arg(target);
        write_json(&mut doc, IGNORE_LINTS)?;
        let metadata = Metadata::load_in(workspace, directory)?;
        let package = metadata.libraries().find(|package| package.name == TYPES);
        read(&reader, target, package.context(TYPES)?)
    };
    // Cargo cannot distinguish two checkouts in one target directory.
    Ok((
        describe(&released, &workspace.path(&released).join("target"))?,
        describe(".", &Metadata::load(workspace)?.target_directory)?,
    ))
}

fn write_json(doc: &mut Command, lints: &str) -> Result<()> {
    let flags = "-Z unstable-options --output-format json --document-hidden-items";
    doc.env("RUSTDOCFLAGS", format!("{flags} {lints}"));
    succeed(doc.env("RUSTDOC", env::current_exe()?).env(AS_RUSTDOC, "1"))
}

fn read(reader: &Path, target: &Path, package: &Package) -> Result<Library> {
    let json = target.join(format!("doc/{}.json", package.name.replace('-', "_")));
    let printed = capture(Command::new(reader).arg(json)).with_context(|| package.name.clone())?;
    let [listing, visible, all]: [String; 3] = serde_json::from_str(&printed)?;
    let features = package.features.iter().filter(|name| *name != "default");
    let features: String = features
        .map(|name| format!("feature {}/{name}\n", package.name))
        .collect();
    Ok(Library {
        name: package.name.clone(),
        listing,
        visible: visible + &features,
        all: all + &features,
    })
}

/// The paths and inherent methods, marked as needing no feature.
fn without_features(promises: &str) -> String {
    let is_listed = |line: &&str| {
        line.starts_with("path ") || (line.starts_with("impl") && line.contains("fn "))
    };
    let name = |line: &str| match line.split_once("fn ") {
        Some((_, signature)) => signature.split('(').next().unwrap_or(signature).to_owned(),
        None => line.trim_start_matches("path ").to_owned(),
    };
    let lines = promises.lines().filter(is_listed);
    lines
        .map(|line| format!("{WITHOUT_FEATURES}{}\n", name(line)))
        .collect()
}
