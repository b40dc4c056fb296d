//! Gate: each library builds from its package.
//!
//! The verification of `cargo package` would unpack the packages in cargo's home directory. Cargo identifies them there only
//! by name and version, and would use stale ones later. So this gate unpacks and builds them in `target/`.

use std::fs;

use anyhow::Result;

use crate::metadata::Metadata;
use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let metadata = Metadata::load(workspace)?;
    let packages = metadata.packages.iter();
    let packages: Vec<_> = packages
        .filter(|package| package.directory.starts_with("crates/"))
        .collect();
    let mut cargo = workspace.cargo([
        "package",
        "--quiet",
        "--allow-dirty",
        "--no-verify",
        "--exclude-lockfile",
    ]);
    succeed(
        cargo.args(
            packages
                .iter()
                .flat_map(|package| ["--package", &package.name]),
        ),
    )?;

    let unpacked = metadata.target_directory.join("package/unpacked");
    if unpacked.exists() {
        fs::remove_dir_all(&unpacked)?;
    }
    fs::create_dir_all(unpacked.join("packages"))?;
    let mut manifest = "[workspace]\nresolver = \"3\"\nmembers = [\"packages/*\"]\n\
                        [profile.dev]\ndebug = false\n[patch.crates-io]\n"
        .to_owned();
    for package in &packages {
        let name = format!("{}-{}", package.name, package.version);
        let archive = metadata
            .target_directory
            .join(format!("package/{name}.crate"));
        // The files get the present time, so that cargo does not reuse the build of an earlier package.
        let mut tar = workspace.command("tar");
        succeed(
            tar.current_dir(unpacked.join("packages"))
                .arg("-xmzf")
                .arg(archive),
        )?;
        manifest += &format!("{} = {{ path = \"packages/{name}\" }}\n", package.name);
    }
    fs::write(unpacked.join("Cargo.toml"), manifest)?;
    fs::copy(workspace.path("Cargo.lock"), unpacked.join("Cargo.lock"))?;
    let mut check = workspace.cargo(["check", "--quiet", "--workspace", &metadata.all_features()]);
    succeed(
        check
            .current_dir(&unpacked)
            .arg("--target-dir")
            .arg(&metadata.target_directory),
    )?;
    Ok(format!("{} packages", packages.len()))
}
