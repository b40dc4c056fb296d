//! Gate: dependencies have permissive licences, come from a package registry, and are compiled in one version.
//!
//! It does not check security advisories, see `docs/internals/adr/0020-dependency-gate.md`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use spdx::{Expression, ParseMode};

use crate::ci::Outcome;
use crate::workspace::{Workspace, capture};

/// The licences that a user of an Apache-2.0 library can accept without further obligations than attribution.
const LICENCES: &[&str] = &[
    "0BSD",
    "Apache-2.0",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "CC0-1.0",
    "ISC",
    "MIT",
    "Unicode-3.0",
    "Unlicense",
    "Zlib",
];

/// Crates that users compile in several versions, with the reason.
const DUPLICATES: &[(&str, &str)] = &[
    ("base64", "prost-reflect needs version 0.22"),
    ("getrandom", "ring needs version 0.2"),
    ("hashbrown", "dashmap needs version 0.14"),
    ("syn", "macros change to version 3 one after the other"),
    ("windows-sys", "ring needs version 0.52"),
];

/// The maximum number of crates that a program compiles on Linux for the library `portolan` without features, itself and
/// procedural macros included. Raise it only if a new dependency is worth its compile time for every user.
const MAX_CRATES: usize = 93;

pub(crate) fn run(workspace: &Workspace) -> Result<Outcome> {
    let text = capture(&mut workspace.cargo(["metadata", "--format-version", "1"]))?;
    let graph = Graph::parse(&serde_json::from_str(&text)?);
    let graph = graph.context("cargo metadata is not as expected")?;
    let mut findings = graph.foreign();
    findings.extend(graph.duplicates());
    let arguments = "tree --package portolan --edges normal,build --prefix none --format {p}";
    let tree = capture(&mut workspace.cargo(arguments.split(' ')))?;
    let crates = distinct(&tree);
    if crates > MAX_CRATES {
        findings.push(format!(
            "portolan needs {crates} crates, {MAX_CRATES} are allowed"
        ));
    }
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    let packages = graph.packages.len();
    Ok(Outcome::Passed(format!(
        "{packages} packages, {crates} of them for users of portolan"
    )))
}

/// The number of different packages in the output of `cargo tree`, which marks repeated ones.
fn distinct(tree: &str) -> usize {
    let packages = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    packages.collect::<BTreeSet<_>>().len()
}

/// The packages of the lock file by id.
struct Graph {
    packages: BTreeMap<String, Package>,
}

struct Package {
    name: String,
    version: String,
    licence: String,
    /// `None` for packages of this repository.
    source: Option<String>,
    /// Whether it is a library that users depend on.
    is_published: bool,
    /// The ids of the packages that are compiled with it, tests excluded.
    dependencies: BTreeSet<String>,
}

impl Graph {
    fn parse(json: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let mut packages = BTreeMap::new();
        for package in json["packages"].as_array()? {
            let source = text(&package["source"]);
            packages.insert(
                text(&package["id"])?,
                Package {
                    name: text(&package["name"])?,
                    version: text(&package["version"])?,
                    licence: text(&package["license"]).unwrap_or_default(),
                    is_published: source.is_none() && package["publish"].is_null(),
                    source,
                    dependencies: BTreeSet::new(),
                },
            );
        }
        for node in json["resolve"]["nodes"].as_array()? {
            let package = packages.get_mut(node["id"].as_str()?)?;
            for dependency in node["deps"].as_array()? {
                let kinds = dependency["dep_kinds"].as_array()?;
                if kinds.iter().any(|kind| kind["kind"] != "dev") {
                    package.dependencies.insert(text(&dependency["pkg"])?);
                }
            }
        }
        Some(Self { packages })
    }

    /// Packages with other licences or from other places.
    fn foreign(&self) -> Vec<String> {
        let mut findings = Vec::new();
        for package in self.packages.values() {
            let (name, licence) = (&package.name, &package.licence);
            if !is_permissive(licence) {
                findings.push(format!("{name} has the licence {licence:?}"));
            }
            let mut source = package.source.iter();
            if let Some(source) = source.find(|source| !source.starts_with("registry+")) {
                findings.push(format!("{name} is from {source}, not from a registry"));
            }
        }
        findings
    }

    /// Crates that a user of our libraries would compile in several versions.
    fn duplicates(&self) -> Vec<String> {
        let published = self.packages.iter().filter(|(_, p)| p.is_published);
        let mut pending: Vec<&String> = published.map(|(id, _)| id).collect();
        let (mut seen, mut versions) = (BTreeSet::new(), BTreeMap::<_, Vec<_>>::new());
        while let Some(id) = pending.pop() {
            if let (true, Some(package)) = (seen.insert(id), self.packages.get(id)) {
                versions
                    .entry(&package.name)
                    .or_default()
                    .push(&*package.version);
                pending.extend(&package.dependencies);
            }
        }
        let is_known = |name: &str| DUPLICATES.iter().any(|(known, _)| *known == name);
        let duplicates = versions.iter();
        let duplicates = duplicates.filter(|(name, all)| all.len() > 1 && !is_known(name));
        duplicates
            .map(|(name, all)| {
                format!("{name} is compiled in several versions: {}", all.join(", "))
            })
            .collect()
    }
}

fn is_permissive(licence: &str) -> bool {
    // Older packages write `MIT/Apache-2.0`.
    Expression::parse_mode(licence, ParseMode::LAX).is_ok_and(|expression| {
        expression.evaluate(|requirement| {
            let id = requirement.license.id();
            id.is_some_and(|id| LICENCES.contains(&id.name))
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn package(id: &str, name: &str, licence: &str) -> Value {
        json!({ "id": id, "name": name, "version": id, "license": licence, "source": "registry+index", "publish": null })
    }

    #[test]
    fn repeated_packages_count_once() {
        assert_eq!(distinct("a v1\nb v1\nc v1\nb v1 (*)\nb v2\n"), 4);
    }

    #[test]
    fn a_licence_must_have_a_permissive_choice() {
        for (licence, expected) in [
            ("MIT/Apache-2.0", true),
            ("Apache-2.0 WITH LLVM-exception OR GPL-3.0-only", true),
            ("MIT AND GPL-3.0-only", false),
            ("", false),
        ] {
            assert_eq!(is_permissive(licence), expected, "{licence}");
        }
    }

    #[test]
    fn only_duplicates_that_users_compile_are_reported() {
        let kind = |kind: Option<&str>| json!([{ "kind": kind }]);
        let mut ours = package("ours", "ours", "MIT");
        ours["source"] = Value::Null;
        let mut fork = package("fork", "fork", "GPL-3.0-only");
        fork["source"] = json!("git+https://example.org/fork");
        let json = json!({
            "packages": [ours, fork, package("1", "a", "MIT"), package("2", "a", "MIT"), package("3", "a", "MIT")],
            "resolve": { "nodes": [
                { "id": "ours", "deps": [
                    { "pkg": "1", "dep_kinds": kind(None) },
                    { "pkg": "2", "dep_kinds": kind(Some("build")) },
                    { "pkg": "3", "dep_kinds": kind(Some("dev")) },
                ] },
            ] },
        });
        let graph = Graph::parse(&json).unwrap();
        assert_eq!(
            graph.duplicates(),
            ["a is compiled in several versions: 2, 1"]
        );
        assert_eq!(
            graph.foreign(),
            [
                "fork has the licence \"GPL-3.0-only\"",
                "fork is from git+https://example.org/fork, not from a registry"
            ]
        );
    }
}
