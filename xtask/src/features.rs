//! Gate: each feature of each library compiles without the others. Also runs the tests that need a feature.

use anyhow::{Context, Result};

use crate::adapters;
use crate::metadata::{Metadata, Package};
use crate::workspace::{Workspace, succeed};

/// Tests that the features of the whole workspace would exclude or weaken, as arguments of `cargo test`.
const TESTS: [&str; 3] = [
    // Their dependencies take long to compile.
    "--package portolan-resources --features envoy-types,envoy-types-0-8",
    "--package portolan-resources --features http-filters,network-filters",
    // Alone, this package has only tonic's TLS feature, and none of ours.
    "--package portolan-admin --test it operators",
];

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let count = check_each(workspace, ".")? + check_adapters(workspace)?;
    for arguments in TESTS {
        succeed(
            workspace
                .cargo(["test", "--quiet"])
                .args(arguments.split(' ')),
        )?;
    }
    Ok(format!("{count} combinations"))
}

/// Returns the number of combinations.
fn check_each(workspace: &Workspace, directory: &str) -> Result<usize> {
    let metadata = Metadata::load_in(workspace, directory)?;
    let mut count = 0;
    for (package, feature) in combinations(&metadata.packages) {
        let mut check = workspace.cargo(["check", "--quiet", "--no-default-features"]);
        check.args(["--package", package, "--features", &feature]);
        succeed(check.current_dir(workspace.path(directory)))
            .with_context(|| format!("{package}/{feature}"))?;
        count += 1;
    }
    Ok(count)
}

/// The other gates use the oldest version of the Kubernetes API, and the types of its fields differ between versions.
fn check_adapters(workspace: &Workspace) -> Result<usize> {
    let latest = "check --quiet --package portolan-kubernetes --features k8s-openapi/latest";
    succeed(&mut adapters::cargo(workspace, latest))?;
    Ok(check_each(workspace, adapters::DIRECTORY)? + 1)
}

/// Each library that has features with none of them, and with each alone. The features that it only forwards are one
/// combination, because the dependency is checked with each of them.
fn combinations(packages: &[Package]) -> impl Iterator<Item = (&str, String)> {
    packages
        .iter()
        .filter(|package| package.is_library || package.directory.starts_with("crates/"))
        .filter(|package| !package.features.is_empty())
        .flat_map(|package| {
            let features = package
                .features
                .iter()
                .filter(|feature| *feature != "default")
                .cloned();
            let (forwarded, own): (Vec<_>, Vec<_>) =
                features.partition(|feature| package.forwarded.contains(feature));
            std::iter::once(String::new())
                .chain(own)
                .chain((!forwarded.is_empty()).then(|| forwarded.join(",")))
                .map(|feature| (package.name.as_str(), feature))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_with_features_are_checked_with_none_and_each() {
        let package = |name: &str, directory: &str, features: &[&str]| Package {
            name: name.to_owned(),
            directory: directory.to_owned(),
            features: features.iter().map(|&feature| feature.to_owned()).collect(),
            forwarded: ["f", "g"].map(str::to_owned).into(),
            ..Package::default()
        };
        let packages = [
            package("a", "crates/a", &["default", "f", "g", "x", "y"]),
            package("b", "crates/b", &[]),
            package("t", "tests", &["x"]),
        ];
        assert_eq!(
            combinations(&packages).collect::<Vec<_>>(),
            [("a", ""), ("a", "x"), ("a", "y"), ("a", "f,g")]
                .map(|(name, features)| (name, features.to_owned()))
        );
    }
}
