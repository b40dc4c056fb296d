//! Gate: the command, the program of README.md and the first chapter of the guide serve a request through a real Envoy.

use std::ffi::OsStr;
use std::fs;

use anyhow::{Context, Result, ensure};

use crate::clients_lane::interop;
use crate::program::{self, Profile};
use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    check_copy_of_services(workspace)?;
    let mut script = workspace.command("bash");
    script
        .arg("tests/packaging/first_contact.sh")
        .env(
            "PORTOLAN",
            program::binary(workspace, "portolan", Profile::Test)?,
        )
        .env("ENVOY_BIN", interop::envoy(workspace)?);
    succeed(&mut script)?;
    // The README and the chapter show `embed_in_tonic`. `minimal` uses the same ports, so the chapter's steps fit it too.
    for example in ["minimal", "embed_in_tonic"] {
        let program = program::binary(workspace, example, Profile::Test)?;
        first_chapter(workspace, "built", program.as_ref())?;
    }
    Ok(String::new())
}

/// The README asks its reader to edit the quickstart's file, so the tests read a copy. Only this gate compares the two.
fn check_copy_of_services(workspace: &Workspace) -> Result<()> {
    const ORIGINAL: &str = "examples/services.yaml";
    const COPY: &str = "examples/quickstart/tests/services.yaml";
    let read = |path: &'static str| fs::read(workspace.path(path)).context(path);
    ensure!(
        read(ORIGINAL)? == read(COPY)?,
        "{ORIGINAL} differs from {COPY}, which the tests read; make them equal"
    );
    Ok(())
}

/// Follows the first chapter with Portolan from `origin`, which `first_chapter.sh` describes.
pub(crate) fn first_chapter(workspace: &Workspace, origin: &str, place: &OsStr) -> Result<()> {
    let mut script = workspace.command("bash");
    script
        .args(["tests/packaging/first_chapter.sh", origin])
        .arg(place);
    // The four builds share their dependencies. Debug information and incremental data would only cost time.
    script
        .env("CARGO_TARGET_DIR", workspace.path("target/install"))
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        .env("CARGO_INCREMENTAL", "0");
    succeed(script.env("ENVOY_BIN", interop::envoy(workspace)?))
}
