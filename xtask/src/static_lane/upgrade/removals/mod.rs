//! Finds the items that the released pages show, and that were removed or hidden without an upgrade step.

use std::collections::BTreeSet;

use super::items::{COMMAND_REFERENCE, Item, Items, Kind, module_name};
use super::page::{self, Page};
use super::steps::Steps;

/// The package that a page means if it shows a feature without one.
const MAIN_PACKAGE: &str = "portolan";

/// A released item that a page shows.
pub(super) struct Documented {
    item: Item,
    page: String,
    /// Whether the page also shows the owner. If not, it may mean another item of the same name.
    has_owner: bool,
}

pub(super) fn documented(released: &Items, pages: &[Page]) -> Vec<Documented> {
    let shown: Vec<_> = pages
        .iter()
        .map(|page| Shown::on(page, &released.envoy_fields))
        .collect();
    let mut documented = Vec::new();
    for item in &released.all {
        let with_owner = shown.iter().find(|page| page.has_with_owner(item));
        let by_name = || shown.iter().find(|page| page.has_definition_name(item));
        if let Some(page) = with_owner.or_else(by_name) {
            documented.push(Documented {
                item: item.clone(),
                page: page.path.to_owned(),
                has_owner: with_owner.is_some(),
            });
        }
    }
    documented
}

pub(super) fn without_step(
    documented: &[Documented],
    present: &Items,
    steps: &Steps,
) -> Vec<String> {
    let mut findings = Vec::new();
    for entry in documented {
        let Item { kind, name, owner } = &entry.item;
        if !is_removed(entry, present) || steps.mention(name) {
            continue;
        }
        let item = match kind {
            Kind::Definition | Kind::Reexport if !owner.is_empty() => format!("`{owner}::{name}`"),
            _ if owner.is_empty() => format!("`{name}`"),
            _ => format!("`{name}` of `{owner}`"),
        };
        findings.push(format!(
            "{item} ({kind:?}) is in the released {}, but was removed or hidden, and no upgrade step has `{name}`",
            entry.page
        ));
    }
    findings
}

fn is_removed(entry: &Documented, present: &Items) -> bool {
    let Item { kind, name, owner } = &entry.item;
    let namesakes = || present.all.iter().filter(|other| other.name == *name);
    if !is_rust(*kind) {
        // A flag without an owner is shared by several subcommands.
        return !namesakes()
            .any(|other| other.kind == *kind && (other.owner == *owner || other.owner.is_empty()));
    }
    if *kind == Kind::Definition && !namesakes().any(|other| other.kind == Kind::Definition) {
        return true;
    }
    if !entry.has_owner || namesakes().any(|other| is_rust(other.kind) && other.owner == *owner) {
        return false;
    }
    // If the owner was renamed or merged, the step for the owner also covers the members that moved with it.
    present
        .all
        .iter()
        .any(|other| is_rust(other.kind) && other.owner == *owner)
}

fn is_rust(kind: Kind) -> bool {
    matches!(kind, Kind::Definition | Kind::Reexport)
}

/// The names on one page.
#[derive(Default)]
struct Shown<'a> {
    path: &'a str,
    /// The words in spans, and in blocks that are not Rust.
    words: BTreeSet<&'a str>,
    /// The words that can mean one of our Rust items.
    identifiers: BTreeSet<&'a str>,
    /// Each `owner::name`.
    paths: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Shown<'a> {
    fn on(page: &'a Page, envoy_fields: &BTreeSet<String>) -> Self {
        let mut shown = Self {
            path: &page.path,
            ..Self::default()
        };
        for span in &page.spans {
            shown.add_paths(span);
            for word in page::words(span) {
                shown.words.insert(word);
                // Many of our getters and builders are named after a field of Envoy, which pages show far more often.
                let is_rust_syntax =
                    span.contains(&format!("{word}(")) || span.contains(&format!("::{word}"));
                if is_rust_syntax || !envoy_fields.contains(word) {
                    shown.identifiers.insert(word);
                }
            }
        }
        for block in &page.blocks {
            if !block.is_rust() {
                shown.words.extend(page::words(&block.code));
                continue;
            }
            // The compiler finds removed items, but not hidden ones. Other words may belong to the program or to Tokio.
            shown.add_paths(&block.code);
            for rest in block.code.split("use portolan").skip(1) {
                let import = rest.split(';').next().unwrap_or_default();
                shown.identifiers.extend(page::words(import));
            }
        }
        shown
    }

    fn add_paths(&mut self, code: &'a str) {
        for path in code.split(|character| !page::is_in_identifier(character) && character != ':') {
            let owners = path.split("::").map(module_name);
            self.paths.extend(owners.zip(path.split("::").skip(1)));
        }
    }

    fn has_with_owner(&self, item: &Item) -> bool {
        let (owner, name) = (&*item.owner, &*item.name);
        match item.kind {
            Kind::Definition | Kind::Reexport => {
                // Prose and tables name a type once, and then only its members.
                let is_type_shown =
                    owner.starts_with(char::is_uppercase) && self.identifiers.contains(owner);
                self.paths.contains(&(owner, name))
                    || (is_type_shown && self.identifiers.contains(name))
            }
            Kind::Feature => {
                self.words.contains(name) && (owner == MAIN_PACKAGE || self.words.contains(owner))
            }
            Kind::Package | Kind::Metric => self.words.contains(name),
            // These were read from a page.
            Kind::Subcommand | Kind::Flag => self.path == COMMAND_REFERENCE,
        }
    }

    fn has_definition_name(&self, item: &Item) -> bool {
        item.kind == Kind::Definition && self.identifiers.contains(&*item.name)
    }
}

#[cfg(test)]
mod tests;
