//! Gate: the dependencies between the crates have one direction, and the protocol engine has no I/O.
//! The examples and the tests also select the same features of the libraries.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};

use crate::metadata::{Metadata, Package};
use crate::nightly::adapters;
use crate::static_lane::import_cycles;
use crate::static_lane::shared_build;
use crate::workspace::Workspace;

/// The allowed dependencies of each library. A new dependency changes the architecture and needs a paragraph in a design page.
const LAYERS: &[(&str, &[&str])] = &[
    ("portolan-core", &[]),
    ("portolan-types", &[]),
    ("portolan-analysis", &["portolan-core"]),
    ("portolan-engine", &["portolan-core", "portolan-analysis"]),
    ("portolan-cache", &["portolan-core"]),
    (
        "portolan-resources",
        &["portolan-core", "portolan-analysis", "portolan-types"],
    ),
    (
        "portolan-consistency",
        &[
            "portolan-core",
            "portolan-explain",
            "portolan-analysis",
            "portolan-resources",
        ],
    ),
    (
        "portolan-explain",
        &["portolan-core", "portolan-resources", "portolan-types"],
    ),
    (
        "portolan-files",
        &["portolan-core", "portolan-resources", "portolan-types"],
    ),
    (
        "portolan-server",
        &["portolan-core", "portolan-engine", "portolan-types"],
    ),
    (
        "portolan-etcd",
        &[
            "portolan-admin",
            "portolan-core",
            "portolan-replicas",
            "portolan-server",
            "portolan-steering",
            "portolan-translator",
        ],
    ),
    (
        "portolan-kubernetes",
        &[
            "portolan-resources",
            "portolan-translator",
            "portolan-types",
        ],
    ),
    (
        "portolan-replicas",
        &[
            "portolan-core",
            "portolan-resources",
            "portolan-server",
            "portolan-types",
        ],
    ),
    (
        "portolan-translator",
        &["portolan-consistency", "portolan-core", "portolan-analysis"],
    ),
    (
        "portolan-steering",
        &[
            "portolan-cache",
            "portolan-core",
            "portolan-files",
            "portolan-analysis",
        ],
    ),
    (
        "portolan-admin",
        &[
            "portolan-cache",
            "portolan-consistency",
            "portolan-core",
            "portolan-explain",
            "portolan-files",
            "portolan-server",
            "portolan-steering",
            "portolan-translator",
            "portolan-types",
        ],
    ),
    (CASES, &[]),
    (
        HARNESS,
        &["portolan-core", "portolan-resources", "portolan-types"],
    ),
    (
        "portolan-testkit",
        &[
            "portolan-cache",
            "portolan-core",
            "portolan-engine",
            "portolan-resources",
            "portolan-server",
            "portolan-types",
        ],
    ),
    (
        "portolan",
        &[
            "portolan-admin",
            "portolan-cache",
            "portolan-consistency",
            "portolan-core",
            "portolan-engine",
            "portolan-explain",
            "portolan-files",
            "portolan-replicas",
            "portolan-resources",
            "portolan-server",
            "portolan-steering",
            "portolan-translator",
            "portolan-types",
        ],
    ),
];

/// The package that the tests of all others can use.
pub(crate) const HARNESS: &str = "portolan-harness";

/// The package that decides how many random cases the tests of all others run.
const CASES: &str = "portolan-cases";

/// Packages that can use all libraries.
const LEAVES: &[&str] = &[
    "portolan-adapter-examples",
    "portolan-adapter-tests",
    "portolan-benches",
    "portolan-cli",
    "portolan-examples",
    "portolan-fuzz-targets",
    "portolan-load",
    "portolan-plain",
    "portolan-quickstart",
    "portolan-test-features",
    "portolan-tests",
    "portolan-wire-tests",
];

/// Packages that use none of the libraries.
const TOOLS: &[&str] = &["xtask", "xtask-api", "xtask-codegen"];

/// Additional libraries for tests. For example, the tests of `portolan-analysis` compare its table with the schema in
/// `portolan-types`.
const TESTED_WITH: &[(&str, &str)] = &[
    ("portolan-explain", "portolan-files"),
    ("portolan-explain", "portolan-analysis"),
    ("portolan-explain", "portolan-resources"),
    ("portolan-analysis", "portolan-types"),
    ("portolan-steering", "portolan-testkit"),
];

/// Crates that must work without an async runtime, sockets or a protobuf library, and the crates that provide these.
const PURE: &[&str] = &["portolan-core", "portolan-engine", "portolan-analysis"];
const IMPURE: &[&str] = &["hyper", "prost", "tokio", "tonic"];

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    import_cycles::check(workspace)?;
    shared_build::check(workspace)?;
    let mut metadata = Metadata::load(workspace)?;
    metadata
        .packages
        .extend(adapters::metadata(workspace)?.packages);
    let mut findings = wrong_arrows(&metadata.packages);
    for package in PURE {
        findings.extend(impure_path(package, &metadata.normal).map(|path| {
            format!(
                "{package} must not reach {}: {}",
                path.last().unwrap_or(package),
                path.join(" -> ")
            )
        }));
    }
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(format!("{} packages", metadata.packages.len()))
}

fn wrong_arrows(packages: &[Package]) -> Vec<String> {
    let ours: BTreeSet<&str> = packages
        .iter()
        .map(|package| package.name.as_str())
        .collect();
    let mut findings = Vec::new();
    for package in packages {
        let name = package.name.as_str();
        if LEAVES.contains(&name) {
            continue;
        }
        let allowed = LAYERS
            .iter()
            .find(|(layer, _)| *layer == name)
            .map(|(_, allowed)| *allowed);
        if allowed.is_none() && !TOOLS.contains(&name) {
            findings.push(format!(
                "{name} is in no layer: add it to xtask/src/static_lane/layers.rs"
            ));
            continue;
        }
        let allowed: BTreeSet<&str> = allowed.unwrap_or_default().iter().copied().collect();
        // A crate can depend on itself to test additional features.
        let mut below = below(name);
        below.extend([name, CASES, HARNESS]);
        for target in package
            .dependencies
            .iter()
            .filter(|target| ours.contains(target.as_str()))
        {
            if !allowed.contains(target.as_str()) {
                findings.push(format!("{name} must not depend on {target}"));
            }
        }
        for target in package
            .dev_dependencies
            .iter()
            .filter(|target| ours.contains(target.as_str()))
        {
            if !below.contains(target.as_str()) && !TESTED_WITH.contains(&(name, target)) {
                findings.push(format!(
                    "{name} must not test with {target}, which is not below it"
                ));
            }
        }
    }
    findings
}

/// The direct and indirect dependencies of `name`.
fn below(name: &str) -> BTreeSet<&str> {
    let mut seen = BTreeSet::new();
    let mut pending = vec![name];
    while let Some(current) = pending.pop() {
        for &target in LAYERS
            .iter()
            .filter(|(layer, _)| *layer == current)
            .flat_map(|(_, allowed)| *allowed)
        {
            if seen.insert(target) {
                pending.push(target);
            }
        }
    }
    seen
}

/// The shortest chain of normal dependencies from `from` to a forbidden crate.
fn impure_path<'a>(
    from: &'a str,
    graph: &'a BTreeMap<String, BTreeSet<String>>,
) -> Option<Vec<&'a str>> {
    let mut seen = BTreeSet::from([from]);
    let mut paths = vec![vec![from]];
    while !paths.is_empty() {
        let mut longer = Vec::new();
        for path in paths {
            let end = path.last().copied().unwrap_or(from);
            for target in graph.get(end).into_iter().flatten().map(String::as_str) {
                let extended: Vec<&str> = path.iter().copied().chain([target]).collect();
                if IMPURE.contains(&target) {
                    return Some(extended);
                }
                if seen.insert(target) {
                    longer.push(extended);
                }
            }
        }
        paths = longer;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn package(name: &str, dependencies: &[&str], dev_dependencies: &[&str]) -> Package {
        let set = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
        Package {
            name: name.to_owned(),
            dependencies: set(dependencies),
            dev_dependencies: set(dev_dependencies),
            ..Package::default()
        }
    }

    fn findings(package_under_test: Package) -> Vec<String> {
        let others = LAYERS.iter().map(|(name, _)| package(name, &[], &[]));
        wrong_arrows(&others.chain([package_under_test]).collect::<Vec<_>>())
    }

    #[test]
    fn the_table_of_layers_matches_the_workspace() {
        for (name, allowed) in LAYERS {
            assert_eq!(
                findings(package(name, allowed, allowed)),
                Vec::<String>::new()
            );
        }
    }

    #[test]
    fn a_dependency_outside_the_table_is_an_error() {
        assert_eq!(
            findings(package("portolan-engine", &["portolan-cache"], &[])),
            ["portolan-engine must not depend on portolan-cache"]
        );
        assert_eq!(
            findings(package("xtask", &["portolan-core"], &[])),
            ["xtask must not depend on portolan-core"]
        );
    }

    #[test]
    fn tests_can_only_use_lower_layers() {
        assert_eq!(
            findings(package(
                "portolan-server",
                &[],
                &["portolan-core", "portolan-server"]
            )),
            Vec::<String>::new()
        );
        assert_eq!(
            findings(package("portolan-server", &[], &["portolan-testkit"])),
            ["portolan-server must not test with portolan-testkit, which is not below it"]
        );
    }

    #[test]
    fn a_package_without_a_layer_is_an_error() {
        assert_eq!(
            findings(package("portolan-new", &[], &[])),
            ["portolan-new is in no layer: add it to xtask/src/static_lane/layers.rs"]
        );
        assert_eq!(
            findings(package("portolan-tests", &["portolan-testkit"], &[])),
            Vec::<String>::new()
        );
    }

    #[test]
    fn forbidden_crates_are_found_in_indirect_dependencies() {
        let graph = BTreeMap::from([
            (
                "portolan-core".to_owned(),
                BTreeSet::from(["a".to_owned(), "bytes".to_owned()]),
            ),
            (
                "a".to_owned(),
                BTreeSet::from(["portolan-core".to_owned(), "tokio".to_owned()]),
            ),
        ]);
        assert_eq!(
            impure_path("portolan-core", &graph),
            Some(vec!["portolan-core", "a", "tokio"])
        );
        assert_eq!(impure_path("bytes", &graph), None);
    }

    #[test]
    fn layers_have_no_cycle() {
        for (name, _) in LAYERS {
            assert!(!below(name).contains(name), "{name}");
        }
    }
}
