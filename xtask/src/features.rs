//! Gate: each feature of each library compiles without the others. Also runs the tests that need a feature.

use anyhow::{Context, Result};

use crate::metadata::{Metadata, Package};
use crate::workspace::{Workspace, succeed};

/// Tests that the features of the whole workspace would exclude or weaken, as arguments of `cargo test`.
const TESTS: [&str; 2] = [
    // Its dependency takes long to compile.
    "--package portolan-resources --features envoy-types",
    // Alone, this package has only tonic's TLS feature, and none of ours.
    "--package portolan-admin --test it operators",
];

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let metadata = Metadata::load(workspace)?;
    let mut count = 0;
    for (package, feature) in combinations(&metadata.packages) {
        let arguments = [
            "check",
            "--quiet",
            "--package",
            package,
            "--no-default-features",
            "--features",
            &feature,
        ];
        succeed(&mut workspace.cargo(arguments)).with_context(|| format!("{package}/{feature}"))?;
        count += 1;
    }
    for arguments in TESTS {
        succeed(
            workspace
                .cargo(["test", "--quiet"])
                .args(arguments.split(' ')),
        )?;
    }
    Ok(format!("{count} combinations"))
}

/// Each library that has features with none of them, and with each alone. The features that it only forwards are one
/// combination, because the dependency is checked with each of them.
fn combinations(packages: &[Package]) -> impl Iterator<Item = (&str, String)> {
    packages
        .iter()
        .filter(|package| package.directory.starts_with("crates/") && !package.features.is_empty())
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
