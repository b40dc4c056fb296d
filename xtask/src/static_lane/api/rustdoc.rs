//! Describes the libraries with rustdoc's JSON and the program `xtask-api`.

use std::env;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};

use crate::metadata::{Metadata, Package, TYPES};
use crate::nightly::docs;
use crate::program::{self, Profile};
use crate::workspace::{Workspace, capture, succeed};

/// Set if cargo calls this program as its rustdoc.
const AS_RUSTDOC: &str = "XTASK_AS_RUSTDOC";

/// Rustdoc checks links for JSON as it does for HTML, so one run serves both the API and the documentation. The links of
/// hidden items are checked too.
const FLAGS: &str = "-Z unstable-options --output-format json --document-hidden-items -D warnings";

/// The API of a library.
pub(super) struct Library {
    pub(super) name: String,
    /// The visible items, for a reader.
    pub(super) listing: String,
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
pub(super) fn libraries(workspace: &Workspace) -> Result<Vec<Library>> {
    let reader = program::binary(workspace, "xtask-api", Profile::Test)?;
    // Both workspaces write into this directory.
    let target = &Metadata::load(workspace)?.target_directory;
    let mut libraries = Vec::new();
    for directory in docs::PUBLISHED {
        let mut doc = docs::without_messages(workspace, directory)?;
        doc.env("RUSTDOCFLAGS", FLAGS);
        succeed(doc.env("RUSTDOC", env::current_exe()?).env(AS_RUSTDOC, "1"))?;
        for package in Metadata::load_in(workspace, directory)?.libraries() {
            if package.name != TYPES {
                libraries.push(read(&reader, target, package)?);
            }
        }
    }
    Ok(libraries)
}

fn read(reader: &Path, target: &Path, package: &Package) -> Result<Library> {
    let json = target.join(format!("doc/{}.json", package.name.replace('-', "_")));
    let listing = capture(Command::new(reader).arg(json)).with_context(|| package.name.clone())?;
    Ok(Library {
        name: package.name.clone(),
        listing,
    })
}
