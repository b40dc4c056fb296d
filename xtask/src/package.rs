//! Gate: each library builds from its package.
//!
//! The verification of `cargo package` would unpack the packages in cargo's home directory. Cargo identifies them there only
//! by name and version, and would use stale ones later. So this gate unpacks and builds them in `target/`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::adapters;
use crate::metadata::{Metadata, Package};
use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let (main, adapters) = (Metadata::load(workspace)?, adapters::metadata(workspace)?);
    let target = &main.target_directory;
    let mut patches = Vec::new();
    let unpacked = unpack(workspace, ".", published(&main), target, &mut patches)?;
    check(workspace, &unpacked, target, &[&main.all_features()])?;

    let packages = adapters.libraries().collect();
    let unpacked = unpack(
        workspace,
        adapters::DIRECTORY,
        packages,
        target,
        &mut patches,
    )?;
    let features = [&adapters.all_features(), adapters::OLDEST_KUBERNETES];
    check(workspace, &unpacked, target, &features)?;
    Ok(format!("{} packages", patches.len()))
}

/// The directory with the unpacked packages of the main workspace.
pub(crate) fn unpacked(workspace: &Workspace) -> Result<PathBuf> {
    let main = Metadata::load(workspace)?;
    let target = &main.target_directory;
    let unpacked = unpack(workspace, ".", published(&main), target, &mut Vec::new())?;
    Ok(unpacked.join("packages"))
}

fn published(main: &Metadata) -> Vec<&Package> {
    let packages = main.packages.iter();
    packages
        .filter(|package| package.directory.starts_with("crates/"))
        .collect()
}

/// Packs packages of the workspace in `directory`, and unpacks them as a new workspace. Returns its directory. `patches`
/// has a line for each package so far, so that they find each other without a registry.
fn unpack(
    workspace: &Workspace,
    directory: &str,
    packages: Vec<&Package>,
    target: &Path,
    patches: &mut Vec<String>,
) -> Result<PathBuf> {
    let source = workspace.path(directory);
    let mut cargo = workspace.cargo([
        "package",
        "--quiet",
        "--allow-dirty",
        "--no-verify",
        "--exclude-lockfile",
    ]);
    cargo.current_dir(&source).arg("--target-dir").arg(target);
    succeed(
        cargo.args(
            packages
                .iter()
                .flat_map(|package| ["--package", &package.name]),
        ),
    )?;

    let unpacked = target.join("package/unpacked").join(directory);
    if unpacked.exists() {
        fs::remove_dir_all(unpacked.canonicalize()?)?;
    }
    fs::create_dir_all(unpacked.join("packages"))?;
    for package in packages {
        let name = format!("{}-{}", package.name, package.version);
        // The files get the present time, so that cargo does not reuse the build of an earlier package.
        let mut tar = workspace.command("tar");
        tar.current_dir(unpacked.join("packages")).arg("-xmzf");
        succeed(tar.arg(target.join(format!("package/{name}.crate"))))?;
        let path = unpacked.join("packages").join(name);
        patches.push(format!(
            "{} = {{ path = '{}' }}\n",
            package.name,
            path.display()
        ));
    }
    let manifest = "[workspace]\nresolver = \"3\"\nmembers = [\"packages/*\"]\n\
                    [profile.dev]\ndebug = false\n[patch.crates-io]\n";
    fs::write(
        unpacked.join("Cargo.toml"),
        manifest.to_owned() + &patches.concat(),
    )?;
    fs::copy(source.join("Cargo.lock"), unpacked.join("Cargo.lock"))?;
    Ok(unpacked)
}

fn check(workspace: &Workspace, unpacked: &Path, target: &Path, features: &[&str]) -> Result<()> {
    let mut check = workspace.cargo(["check", "--quiet", "--workspace"]);
    check.current_dir(unpacked).args(features);
    succeed(check.arg("--target-dir").arg(target))
}
