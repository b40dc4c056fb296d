//! The facts about a library on which the programs of its users depend, one per line.
//!
//! A line with a signature names types without their modules, and our own types without their crate. So an item can move, as
//! long as a re-export keeps its line `path …`.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use anyhow::Result;
use public_api::tokens::Token;
use public_api::{Builder, PublicItem};
use serde_json::Value;

/// Traits that the compiler implements, and that stable Rust cannot name.
const UNSTABLE_TRAITS: [&str; 4] = [
    "Freeze",
    "StructuralPartialEq",
    "TrivialClone",
    "UnsafeUnpin",
];

/// Returns the promises of the crate in the file `json`, whose items are in `index`.
pub(crate) fn of(json: &Path, index: &Value) -> Result<String> {
    let api = Builder::from_rustdoc_json(json)
        .omit_blanket_impls(true)
        .build()?;
    let node = |id: u32| &index[id.to_string()];
    let is_anonymous = |item: &&PublicItem| {
        item.tokens()
            .any(|token| *token == Token::Type("_".to_owned()))
    };
    let named = || api.items().filter(|item| !is_anonymous(item));
    let signatures: HashMap<_, _> = named().map(|item| (item.id().0, signature(item))).collect();

    // An item with several paths appears once for each of them.
    let mut lines = BTreeSet::new();
    for item in api.items() {
        let parent = item.parent_id().map(|id| id.0).map(node);
        if parent.is_none_or(|parent| parent["inner"]["module"].is_object()) {
            let name = node(item.id().0)["name"].as_str().unwrap_or_default();
            let path = path(item).replace("::_", &format!("::{name} as _"));
            lines.insert((format!("path {path}"), None));
        }
    }
    for item in named() {
        let (own, id) = (node(item.id().0), Some(item.id().0));
        let line = &signatures[&item.id().0];
        let parent = item
            .parent_id()
            .map(|id| id.0)
            .filter(|id| node(*id)["inner"]["impl"].is_object());
        match parent {
            // The trait determines the signatures of the methods.
            Some(parent)
                if node(parent)["inner"]["impl"]["trait"].is_object()
                    && own["inner"]["function"].is_object() => {}
            // The bounds of the block apply to its items.
            Some(parent) => {
                let block = signatures.get(&parent).map_or("impl", String::as_str);
                lines.extend(variants(line).map(|line| (format!("{block} {{ {line} }}"), id)));
            }
            None if is_promise(own) => lines.extend(variants(line).map(|line| (line, id))),
            None => {}
        }
        lines.extend(members(item, own, index).map(|line| (line, id)));
        if own["inner"]["trait"]["is_dyn_compatible"] == true {
            lines.insert((format!("dyn {}", name(item)), id));
        }
    }
    Ok(lines.into_iter().map(|(line, _)| line + "\n").collect())
}

/// Modules and re-exports promise only their path, and an inherent block only its items.
fn is_promise(item: &Value) -> bool {
    let (inner, block) = (&item["inner"], &item["inner"]["impl"]);
    if !block.is_object() {
        return !inner["module"].is_object() && !inner["use"].is_object();
    }
    let name = block["trait"]["path"]
        .as_str()
        .and_then(|path| path.rsplit("::").next());
    block["is_negative"] == false && name.is_some_and(|name| !UNSTABLE_TRAITS.contains(&name))
}

/// A `const fn` also keeps the promise of a function that is not constant.
fn variants(line: &str) -> impl Iterator<Item = String> {
    [line.to_owned(), line.replacen("const fn ", "fn ", 1)].into_iter()
}

/// The item as public-api renders it, without modules.
fn signature(item: &PublicItem) -> String {
    let tokens: Vec<&Token> = item.tokens().collect();
    let (mut text, mut at) = (String::new(), 0);
    while at < tokens.len() {
        let modules = tokens[at..]
            .chunks_exact(2)
            .take_while(|pair| matches!(pair[0], Token::Identifier(_)) && pair[1].text() == "::");
        match (modules.count(), tokens[at].text()) {
            (0, token) => text += token,
            // Generated messages have equal names in different modules.
            (count, "portolan_types") => {
                text.extend(tokens[at..at + 2 * count].iter().map(|token| token.text()));
                at += 2 * count - 1;
            }
            (count, library) => {
                if !library.starts_with("portolan") {
                    text += &format!("{library}::");
                }
                at += 2 * count - 1;
            }
        }
        at += 1;
    }
    text.replacen("pub ", "", 1)
}

/// The path by which users name an item.
fn path(item: &PublicItem) -> String {
    let is_part = |token: &&Token| {
        matches!(
            token,
            Token::Identifier(_) | Token::Type(_) | Token::Function(_)
        ) || token.text() == "::"
    };
    let tokens = item.tokens().skip_while(|token| !is_part(token));
    tokens.take_while(is_part).map(Token::text).collect()
}

/// The name of a type or trait, or of a variant with its enum.
fn name(item: &PublicItem) -> String {
    let path = path(item);
    let parts = path
        .split("::")
        .skip_while(|part| !part.starts_with(char::is_uppercase));
    parts.collect::<Vec<_>>().join("::")
}

/// The members that a `match`, a literal or an `impl` of a user has to name, if users can write one without a wildcard.
fn members(item: &PublicItem, own: &Value, index: &Value) -> Option<String> {
    let mut attributes = own["attrs"].as_array()?.iter();
    if attributes.any(|attribute| attribute == "non_exhaustive") {
        return None;
    }
    let (kind, inner) = own["inner"].as_object()?.iter().next()?;
    let none = Vec::new();
    let ids = match kind.as_str() {
        "enum" => inner["variants"].as_array()?,
        "struct" | "variant" => {
            let fields = inner["kind"]
                .get("plain")
                .or_else(|| inner["kind"].get("struct"));
            match fields {
                Some(fields) if fields["has_stripped_fields"] == false => {
                    fields["fields"].as_array()?
                }
                None if inner["kind"] == "unit" => &none,
                // The signature of a tuple has its fields.
                _ => return None,
            }
        }
        "trait" if !inner["bounds"].to_string().contains("Sealed\"") => {
            inner["items"].as_array()?
        }
        _ => return None,
    };
    let members = ids
        .iter()
        .map(|id| &index[id.to_string()])
        .filter(|member| !has_default(member));
    let names: String = members
        .filter_map(|member| member["name"].as_str())
        .map(|name| format!(" {name}"))
        .collect();
    Some(format!("members {kind} {} ={names}", name(item)))
}

fn has_default(member: &Value) -> bool {
    let inner = &member["inner"];
    inner["function"]["has_body"] == true
        || !inner["assoc_type"]["type"].is_null()
        || !inner["assoc_const"]["value"].is_null()
}
