//! Gate: each library builds from its package, and a user can install Portolan from the packages and by its git URL.
//!
//! The verification of `cargo package` would unpack the packages in cargo's home directory. Cargo identifies them there only
//! by name and version, and would use stale ones later. So this gate unpacks and builds them in `target/`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::clients_lane::first_contact::first_chapter;
use crate::metadata::{Metadata, Package};
use crate::nightly::adapters;
use crate::workspace::{Workspace, succeed};

/// The directories of the two workspaces with unpacked packages.
struct Unpacked {
    main: PathBuf,
    adapters: PathBuf,
    packages: usize,
}

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let (main, adapters) = (Metadata::load(workspace)?, adapters::metadata(workspace)?);
    let target = &main.target_directory;
    let unpacked = unpack_all(workspace, &main, &adapters)?;
    let features = [&main.all_features(), adapters::COMMAND_WITH_ETCD];
    check(workspace, &unpacked.main, target, &features)?;
    let features = [&adapters.all_features(), adapters::OLDEST_KUBERNETES];
    check(workspace, &unpacked.adapters, target, &features)?;

    // These builds get the newest dependencies, as a user's do.
    let packages = unpacked.main.join("packages");
    first_chapter(workspace, "packages", packages.as_ref())?;
    let url = format!("file://{}", workspace.path("").display());
    first_chapter(workspace, "git", url.as_ref())?;
    Ok(format!("{} packages", unpacked.packages))
}

fn unpack_all(workspace: &Workspace, main: &Metadata, adapters: &Metadata) -> Result<Unpacked> {
    let target = &main.target_directory;
    let root = target.join("package/unpacked");
    if root.exists() {
        fs::remove_dir_all(root.canonicalize()?)?;
    }
    let main_directory = root.join("main");
    let adapters_directory = root.join(adapters::DIRECTORY);
    let mut patches = unpack(workspace, ".", published(main), target, &main_directory)?;
    let libraries = adapters.libraries().collect();
    patches.extend(unpack(
        workspace,
        adapters::DIRECTORY,
        libraries,
        target,
        &adapters_directory,
    )?);
    // Each workspace needs packages of the other: the adapters use the libraries, and the command uses an adapter.
    let manifest = "[workspace]\nresolver = \"3\"\nmembers = [\"packages/*\"]\n\
                    [profile.dev]\ndebug = false\n[patch.crates-io]\n";
    for directory in [&main_directory, &adapters_directory] {
        fs::write(
            directory.join("Cargo.toml"),
            manifest.to_owned() + &patches.concat(),
        )?;
    }
    Ok(Unpacked {
        main: main_directory,
        adapters: adapters_directory,
        packages: patches.len(),
    })
}

fn published(main: &Metadata) -> Vec<&Package> {
    let packages = main.packages.iter();
    packages
        .filter(|package| package.directory.starts_with("crates/"))
        .collect()
}

/// Packs packages of the workspace in `directory`, and unpacks them in `unpacked`. Returns a line of a manifest for each, with which
/// they find each other without a registry.
fn unpack(
    workspace: &Workspace,
    directory: &str,
    packages: Vec<&Package>,
    target: &Path,
    unpacked: &Path,
) -> Result<Vec<String>> {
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

    let mut patches = Vec::new();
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
    fs::copy(source.join("Cargo.lock"), unpacked.join("Cargo.lock"))?;
    Ok(patches)
}

fn check(workspace: &Workspace, unpacked: &Path, target: &Path, features: &[&str]) -> Result<()> {
    let mut check = workspace.cargo(["check", "--quiet", "--workspace"]);
    check.current_dir(unpacked).args(features);
    succeed(check.arg("--target-dir").arg(target))
}
