//! The names that one version of Portolan offers to its users.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use super::page;
use crate::static_lane::api::LISTINGS;
use crate::workspace::Workspace;

/// A test of the CLI keeps this page equal to its help.
pub(super) const COMMAND_REFERENCE: &str = "docs/reference/command.md";

#[derive(Default)]
pub(super) struct Items {
    pub(super) all: BTreeSet<Item>,
    /// The field names of the generated messages.
    pub(super) envoy_fields: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    pub(super) kind: Kind,
    pub(super) name: String,
    /// The type or module of a Rust item, the package of a feature, or the subcommand of a flag. Otherwise empty.
    pub(super) owner: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Definition,
    /// A `pub use` of another crate's item. It stays in the listing if that item becomes hidden.
    Reexport,
    Package,
    Feature,
    Subcommand,
    Flag,
    Metric,
}

impl Items {
    pub(super) fn read(tree: &Workspace) -> Result<Self> {
        let mut items = Self::default();
        for path in tree.files()? {
            // No user page shows the testkit, but pages use its words, such as `connect`, for other things.
            if path.ends_with("/portolan-testkit.txt") {
                continue;
            }
            let is_published = path.starts_with("crates/") || path.starts_with("adapters/portolan");
            if path.starts_with(LISTINGS) {
                items.add_listing(&tree.read(&path)?);
            } else if path == COMMAND_REFERENCE {
                items.add_command_reference(&tree.read(&path)?);
            } else if is_published && path.ends_with("/Cargo.toml") {
                items.add_manifest(&tree.read(&path)?);
            } else if is_published && path.contains("/generated/") && path.ends_with(".rs") {
                items.add_messages(&tree.read(&path)?);
            } else if is_published && path.contains("/src/") && path.ends_with(".rs") {
                items.add_metrics(&tree.read(&path)?);
            }
        }
        // Otherwise a moved file would silently end the check of a whole kind.
        for kind in [Kind::Definition, Kind::Feature, Kind::Flag, Kind::Metric] {
            let is_found = items.all.iter().any(|item| item.kind == kind);
            ensure!(is_found, "no {kind:?} found in {}", tree.path("").display());
        }
        Ok(items)
    }

    pub(super) fn add_listing(&mut self, listing: &str) {
        for line in listing.lines() {
            let Some((_, declaration)) = line.split_once("pub ") else {
                continue;
            };
            let mut kind = Kind::Definition;
            if declaration.starts_with("use ") {
                kind = Kind::Reexport;
            }
            let path = declared_path(declaration);
            let mut segments = path.rsplit("::");
            let name = segments.next().unwrap_or_default();
            self.add(kind, module_name(segments.next().unwrap_or_default()), name);
        }
    }

    pub(super) fn add_command_reference(&mut self, reference: &str) {
        let mut subcommand = "";
        for line in reference.lines() {
            if let Some(heading) = line.strip_prefix("## ") {
                // The sections with a capital letter list the flags that several subcommands share.
                subcommand = "";
                if heading.starts_with(char::is_lowercase) {
                    subcommand = heading;
                    self.add(Kind::Subcommand, "", heading);
                }
            } else if let Some(row) = line.strip_prefix("| `") {
                let argument = row.split('`').next().unwrap_or_default();
                for flag in page::words(argument).filter(|word| word.starts_with('-')) {
                    self.add(Kind::Flag, subcommand, flag);
                }
            }
        }
    }

    pub(super) fn add_manifest(&mut self, manifest: &str) {
        let mut table = "";
        let mut package = "";
        for line in manifest.lines() {
            if line.starts_with('[') {
                table = line;
            }
            let Some((key, value)) = line.split_once(" = ") else {
                continue;
            };
            if table == "[package]" && key == "name" {
                package = value.trim_matches('"');
                self.add(Kind::Package, "", package);
            } else if table == "[features]" && key != "default" && !key.starts_with('#') {
                self.add(Kind::Feature, package, key);
            }
        }
    }

    /// Adds each string literal that has the form of a metric name.
    pub(super) fn add_metrics(&mut self, source: &str) {
        for text in source.split('"') {
            if text.starts_with("portolan_") && text.chars().all(page::is_in_identifier) {
                self.add(Kind::Metric, "", text);
            }
        }
    }

    pub(super) fn add_messages(&mut self, source: &str) {
        for line in source.lines().map(str::trim_start) {
            if let Some(declaration) = line.strip_prefix("pub ")
                && let Some((field, _)) = declaration.trim_start_matches("r#").split_once(':')
                && field.chars().all(page::is_in_identifier)
            {
                self.envoy_fields.insert(field.to_owned());
            }
            // prost generates a variant for each field of a `oneof`.
            if let Some((variant, _)) = line.split_once('(')
                && variant.starts_with(char::is_uppercase)
                && variant.chars().all(page::is_in_identifier)
            {
                self.envoy_fields.insert(snake_case(variant));
            }
        }
    }

    fn add(&mut self, kind: Kind, owner: &str, name: &str) {
        self.all.insert(Item {
            kind,
            name: name.to_owned(),
            owner: owner.to_owned(),
        });
    }
}

fn snake_case(variant: &str) -> String {
    let mut name = String::new();
    for character in variant.chars() {
        if character.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(character.to_ascii_lowercase());
    }
    name
}

/// The name under which `portolan` re-exports a crate: `portolan_files` is `portolan::files`.
pub(super) fn module_name(segment: &str) -> &str {
    segment.strip_prefix("portolan_").unwrap_or(segment)
}

/// Returns the path that a line of a listing declares, such as `a::Part::new` for `const fn a::Part<T>::new(T)`.
fn declared_path(declaration: &str) -> String {
    const KEYWORDS: [&str; 10] = [
        "async", "const", "enum", "fn", "mod", "static", "struct", "trait", "type", "use",
    ];
    let mut without_generics = String::new();
    let mut depth = 0;
    for character in declaration.replace("->", "").chars() {
        match character {
            '<' | '(' => depth += 1,
            '>' | ')' => depth -= 1,
            _ if depth == 0 => without_generics.push(character),
            _ => {}
        }
    }
    let mut words = without_generics.split(' ');
    let path = words.find(|word| !KEYWORDS.contains(word));
    path.unwrap_or_default().trim_end_matches(':').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_a_listing_declares_one_path() {
        for (declaration, path) in [
            ("mod a", "a"),
            (
                "const fn a::Part<T>::new(fn(&str) -> b::C) -> Self",
                "a::Part::new",
            ),
            (
                "async fn a::Plane<b::C<D>, E>::edit<F: Fn() -> G>(&self)",
                "a::Plane::edit",
            ),
            ("trait a::Gate: b::Send", "a::Gate"),
            ("a::State::Failed(b::Error)", "a::State::Failed"),
            ("a::Status::nodes: usize", "a::Status::nodes"),
            ("type a::Report<T> = a::Rollout<T>", "a::Report"),
            ("fn (A, B)::key(&self)", "::key"),
        ] {
            assert_eq!(declared_path(declaration), path);
        }
    }

    #[test]
    fn the_working_tree_has_items_of_each_kind() {
        let items = Items::read(&Workspace::locate().unwrap()).unwrap();
        for (kind, owner, name) in [
            (Kind::Definition, "ControlPlane", "publish"),
            (Kind::Reexport, "prelude", "Translator"),
            (Kind::Package, "", "portolan-etcd"),
            (Kind::Feature, "portolan", "tls-ring"),
            (Kind::Subcommand, "", "serve"),
            (Kind::Flag, "serve", "--listen"),
            (Kind::Metric, "", "portolan_streams"),
        ] {
            let is_meant =
                |item: &Item| (item.kind, &*item.owner, &*item.name) == (kind, owner, name);
            assert!(items.all.iter().any(is_meant), "{kind:?} {name}");
        }
        assert!(items.envoy_fields.contains("connect_timeout"));
        assert!(items.envoy_fields.contains("direct_response"));
    }
}
