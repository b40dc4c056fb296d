//! The workspace's metadata from cargo.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::workspace::{Workspace, capture};

/// The package with the generated messages.
pub(crate) const TYPES: &str = "portolan-types";

/// The packages of the workspace and the graph of all dependencies.
#[derive(Debug)]
pub(crate) struct Metadata {
    pub(crate) packages: Vec<Package>,
    /// Package name to the names of its normal dependencies, as resolved.
    pub(crate) normal: BTreeMap<String, BTreeSet<String>>,
    pub(crate) target_directory: PathBuf,
}

/// A package of the workspace.
#[derive(Debug, Clone, Default)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) version: String,
    /// Relative to the workspace root, with `/` on every platform.
    pub(crate) directory: String,
    /// Whether users can depend on it: it is published, and has a library.
    pub(crate) is_library: bool,
    pub(crate) features: Vec<String>,
    /// The features that only enable a feature of [`TYPES`].
    pub(crate) messages: BTreeSet<String>,
    /// Declared dependencies that a user of the library compiles, with any feature.
    pub(crate) dependencies: BTreeSet<String>,
    pub(crate) dev_dependencies: BTreeSet<String>,
    /// The root files of the targets with `test = false`, relative to the workspace root.
    pub(crate) untested_roots: Vec<String>,
}

impl Metadata {
    pub(crate) fn load(workspace: &Workspace) -> Result<Self> {
        Self::load_in(workspace, ".")
    }

    /// Loads the metadata of the cargo workspace in a directory of the repository.
    pub(crate) fn load_in(workspace: &Workspace, directory: &str) -> Result<Self> {
        let mut cargo = workspace.cargo(["metadata", "--format-version", "1"]);
        let text = capture(cargo.current_dir(workspace.path(directory)))?;
        Self::parse(&serde_json::from_str(&text)?).context("cargo metadata is not as expected")
    }

    /// The option of cargo that lets another workspace reuse the dependencies that the main one has compiled.
    pub(crate) fn shared_target(workspace: &Workspace) -> Result<String> {
        let directory = Self::load(workspace)?.target_directory;
        Ok(format!("--target-dir={}", directory.display()))
    }

    pub(crate) fn libraries(&self) -> impl Iterator<Item = &Package> {
        self.packages.iter().filter(|package| package.is_library)
    }

    /// The option of cargo that enables the [own features](Package::own_features) of all libraries.
    pub(crate) fn all_features(&self) -> String {
        let features: Vec<_> = self.libraries().flat_map(Package::own_features).collect();
        format!("--features={}", features.join(","))
    }

    fn parse(json: &Value) -> Option<Self> {
        let members: BTreeSet<&str> = strings(&json["workspace_members"])?.collect();
        let root = json["workspace_root"].as_str()?;
        let packages = json["packages"].as_array()?;
        let names: BTreeMap<&str, &str> = packages
            .iter()
            .map(|package| Some((package["id"].as_str()?, package["name"].as_str()?)))
            .collect::<Option<_>>()?;

        let mut normal: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for node in json["resolve"]["nodes"].as_array()? {
            let targets = normal
                .entry((*names.get(node["id"].as_str()?)?).to_owned())
                .or_default();
            for dependency in node["deps"].as_array()? {
                let kinds = dependency["dep_kinds"].as_array()?;
                if kinds.iter().any(|kind| kind["kind"].is_null()) {
                    targets.insert((*names.get(dependency["pkg"].as_str()?)?).to_owned());
                }
            }
        }
        let packages = packages
            .iter()
            .filter(|package| {
                package["id"]
                    .as_str()
                    .is_some_and(|id| members.contains(id))
            })
            .map(|package| Package::parse(package, root))
            .collect::<Option<_>>()?;
        Some(Self {
            packages,
            normal,
            target_directory: json["target_directory"].as_str()?.into(),
        })
    }
}

impl Package {
    /// The features that add code to this package, as `package/feature`. The TLS back ends add the same code, so one of them
    /// is left out, and so are the additional generated messages.
    pub(crate) fn own_features(&self) -> impl Iterator<Item = String> {
        let features = self.features.iter();
        features
            .filter(|name| !["default", "tls-aws-lc"].contains(&name.as_str()))
            .filter(|name| self.name != TYPES && !self.messages.contains(*name))
            .map(|name| format!("{}/{name}", self.name))
    }

    fn parse(json: &Value, root: &str) -> Option<Self> {
        let manifest = json["manifest_path"]
            .as_str()?
            .strip_prefix(root)?
            .replace('\\', "/");
        let mut package = Self {
            name: json["name"].as_str()?.to_owned(),
            version: json["version"].as_str()?.to_owned(),
            directory: manifest
                .strip_suffix("/Cargo.toml")?
                .trim_start_matches('/')
                .to_owned(),
            is_library: json["publish"].is_null()
                && (json["targets"].as_array().into_iter().flatten())
                    .any(|target| target["kind"][0] == "lib"),
            features: json["features"].as_object()?.keys().cloned().collect(),
            ..Self::default()
        };
        for dependency in json["dependencies"].as_array()? {
            let name = dependency["name"].as_str()?.to_owned();
            match dependency["kind"].as_str() {
                Some("dev") => package.dev_dependencies.insert(name),
                _ => package.dependencies.insert(name),
            };
        }
        for target in json["targets"].as_array().into_iter().flatten() {
            if target["test"] == false {
                let path = target["src_path"].as_str()?.strip_prefix(root)?;
                let path = path.trim_start_matches(['/', '\\']).replace('\\', "/");
                package.untested_roots.push(path);
            }
        }
        for (feature, enabled) in json["features"].as_object()? {
            if let [enabled] = &enabled.as_array()?[..]
                && let Some((dependency, _)) = enabled.as_str()?.split_once('/')
                && dependency == TYPES
            {
                package.messages.insert(feature.clone());
            }
        }
        Some(package)
    }
}

fn strings(json: &Value) -> Option<impl Iterator<Item = &str>> {
    Some(json.as_array()?.iter().filter_map(Value::as_str))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn dev_dependencies_are_not_normal_dependencies() {
        let json = json!({
            "target_directory": "/w/target", "workspace_root": "/r",
            "workspace_members": ["a 1"],
            "packages": [
                { "id": "a 1", "name": "a", "version": "1.0.0", "manifest_path": "/r/crates/a/Cargo.toml",
                  "features": { "f": [], "g": ["b/g"] },
                  "dependencies": [{ "name": "b", "kind": null, "optional": false }, { "name": "c", "kind": "dev" }] },
                { "id": "b 1", "name": "b" },
                { "id": "c 1", "name": "c" },
            ],
            "resolve": { "nodes": [{ "id": "a 1", "deps": [
                { "pkg": "b 1", "dep_kinds": [{ "kind": null }] },
                { "pkg": "c 1", "dep_kinds": [{ "kind": "dev" }] },
            ] }] },
        });
        let metadata = Metadata::parse(&json).expect("all that is read is there");

        assert_eq!(metadata.normal["a"], BTreeSet::from(["b".to_owned()]));
        let [package] = &metadata.packages[..] else {
            panic!("one member")
        };
        assert_eq!(package.directory, "crates/a");
        assert_eq!(package.dependencies, BTreeSet::from(["b".to_owned()]));
        assert_eq!(package.dev_dependencies, BTreeSet::from(["c".to_owned()]));
        assert_eq!(package.features, ["f", "g"]);
    }
}
