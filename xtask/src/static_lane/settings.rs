//! Gate: the reference of the settings is generated from the doc comments of the setters that state a default.
//!
//! A test of `examples/` compares the numbers on that page with the values in the code.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Result, ensure};

use crate::workspace::Workspace;

const PAGE: &str = "docs/reference/settings.md";

/// The crates in the order of the page, each with the module of `portolan` that exports it.
const CRATES: &[(&str, &str)] = &[
    ("crates/portolan/", "portolan"),
    ("crates/portolan-translator/", "portolan::translator"),
    ("crates/portolan-consistency/", "portolan::consistency"),
    ("crates/portolan-cache/", "portolan::cache"),
    ("crates/portolan-server/", "portolan::server"),
    ("crates/portolan-engine/", "portolan::engine"),
    ("crates/portolan-steering/", "portolan::steering"),
    ("crates/portolan-admin/", "portolan::admin"),
    ("crates/portolan-explain/", "portolan::explain"),
    ("crates/portolan-replicas/", "portolan::replicas"),
    ("adapters/portolan-etcd/", "portolan_etcd"),
    ("adapters/portolan-kubernetes/", "portolan_kubernetes"),
];

const INTRODUCTION: &str = "# Settings and limits

This page lists each setter that has a default. The rustdoc of a setter has its details. `ControlPlaneBuilder` reaches the other
builders with `with_publish_loop`, `with_cache` and `with_server`. [Security](../../SECURITY.md#limits) has the reasons for the limits
and those without a setter, and [the command](command.md) has its own flags. `cargo xtask settings --bless` writes this page.
";

pub(crate) fn check(workspace: &Workspace) -> Result<String> {
    let page = generate(workspace)?;
    ensure!(
        fs::read_to_string(workspace.path(PAGE))? == page,
        "{PAGE} is outdated; run `cargo xtask settings --bless`"
    );
    Ok(format!("{} settings", page.matches("\n| `with").count()))
}

pub(crate) fn bless(workspace: &Workspace) -> Result<()> {
    Ok(fs::write(workspace.path(PAGE), generate(workspace)?)?)
}

fn generate(workspace: &Workspace) -> Result<String> {
    let mut files = workspace.files()?;
    files.retain(|path| path.contains("/src/") && path.ends_with(".rs"));
    files.sort();
    let mut page = INTRODUCTION.to_owned();
    for (directory, module) in CRATES {
        let mut types = BTreeMap::<_, String>::new();
        for path in files.iter().filter(|path| path.starts_with(directory)) {
            for (owner, row) in rows(&fs::read_to_string(workspace.path(path))?) {
                *types.entry(owner).or_default() += &row;
            }
        }
        if !types.is_empty() {
            page += &format!("\n## `{module}`\n");
        }
        for (owner, rows) in types {
            page += &format!("\n| `{owner}` | effect | default |\n|---|---|---|\n{rows}");
        }
    }
    Ok(page)
}

/// The type and the row of each setter in a file.
fn rows(source: &str) -> Vec<(String, String)> {
    let (mut rows, mut owner, mut doc, mut is_hidden) = (Vec::new(), "", String::new(), false);
    for line in source.lines() {
        let code = line.trim_start();
        if let Some(text) = code.strip_prefix("///") {
            doc += if text.is_empty() { "\n" } else { text };
        } else if code.starts_with("#[") {
            is_hidden |= code.starts_with("#[doc(hidden)]") || code.starts_with("#[deprecated");
        } else {
            owner = implemented(line).unwrap_or(owner);
            let row = setter(code).and_then(|name| row(name, &without_links(&doc)));
            rows.extend(
                row.filter(|_| !is_hidden)
                    .map(|row| (owner.to_owned(), row)),
            );
            (doc, is_hidden) = Default::default();
        }
    }
    rows
}

/// The type of an `impl` block that starts in this line.
fn implemented(line: &str) -> Option<&str> {
    let mut depth = 0;
    let rest = line.strip_prefix("impl")?.trim_start_matches(|letter| {
        depth += i32::from(letter == '<') - i32::from(letter == '>');
        depth > 0 || letter == '>' || letter == ' '
    });
    rest.split(['<', ' ']).next()
}

fn setter(code: &str) -> Option<&str> {
    let name = code
        .strip_prefix("pub fn ")
        .or_else(|| code.strip_prefix("pub const fn "))?;
    name.split(['<', '('])
        .next()
        .filter(|name| name.starts_with("with"))
}

fn row(name: &str, doc: &str) -> Option<String> {
    let starts = ["Default: ", "Default ", "By default, ", "By default "];
    let plain = starts.iter().find_map(|start| doc.split_once(start));
    // In "Default, and if …: value", the value follows the colon.
    let (_, default) = plain.or_else(|| doc.split_once("Default, ")?.1.split_once(": "))?;
    Some(format!(
        "| `{name}` | {} | {} |\n",
        sentence(doc),
        sentence(default)
    ))
}

fn sentence(text: &str) -> &str {
    let paragraph = text.lines().next().unwrap_or_default();
    let first = paragraph.split(". ").next().unwrap_or_default();
    first.trim().trim_end_matches('.')
}

/// Keeps the text of rustdoc's links, and drops the numbers of protocol rules.
fn without_links(doc: &str) -> String {
    let (mut text, mut rest) = (String::new(), doc);
    while let Some(at) = ["](", " (C-"]
        .iter()
        .filter_map(|start| rest.find(start))
        .min()
    {
        text += &rest[..at];
        rest = rest[at..].split_once(')').map_or("", |(_, after)| after);
    }
    (text + rest).replace(['[', ']'], "").replace('|', "\\|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_before_the_default_is_left_out() {
        let doc = "Sets a hook. Default, and if it returns `None`: 5 s.";
        assert_eq!(
            row("with_hook", doc).as_deref(),
            Some("| `with_hook` | Sets a hook | 5 s |\n")
        );
    }

    #[test]
    fn only_visible_setters_with_a_default_are_listed() {
        let source = "impl<T: Into<u8>> Plan<T> {
    /// Sets the [wait](Self::wait) of a [`Step`] (C-001). More.
    ///
    /// Default: 1.5 s,
    /// or never. A reason.
    #[must_use]
    pub fn with_wait(self) {}

    /// Adds a step.
    pub fn with_step(self) {}

    /// Old. Default: 1.
    #[doc(hidden)]
    pub fn with_old(self) {}
}";
        let row = "| `with_wait` | Sets the wait of a `Step` | 1.5 s, or never |\n";
        assert_eq!(rows(source), [("Plan".to_owned(), row.to_owned())]);
    }
}
