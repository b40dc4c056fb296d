//! Finds the position of a field by its path, such as `filter_chains[0].filters[1].http_connection_manager.rds`.
//!
//! In a path, the type of a message replaces the name of the `Any` field that contains it.

use std::collections::HashMap;

use crate::place::Position;
use crate::tree::{Node, Value, is_same_name};

/// The positions of fields, each given by the position of its resource and by its path. If the file does not have the
/// field, the result is the innermost enclosing one that it has.
pub(crate) fn locate(documents: &[Node<'_>], fields: &[(Position, &str)]) -> Vec<Position> {
    let mut resources = fields.iter().map(|(at, _)| (*at, None)).collect();
    for document in documents {
        find_objects(document, &mut resources);
    }
    let mut lists = Lists::new();
    let locate = |&(at, path): &(Position, &str)| match resources[&at] {
        Some(resource) => descend(resource, path, &mut lists),
        None => at,
    };
    fields.iter().map(locate).collect()
}

/// The flattened elements of the lists that were visited, since many findings can be in one long list.
type Lists<'n, 't> = HashMap<*const Node<'t>, Vec<&'n Node<'t>>>;

fn find_objects<'n, 't>(node: &'n Node<'t>, wanted: &mut HashMap<Position, Option<&'n Node<'t>>>) {
    match &node.value {
        Value::List(nodes) => nodes.iter().for_each(|node| find_objects(node, wanted)),
        Value::Map(entries) => match wanted.get_mut(&node.at) {
            Some(found) => *found = Some(node),
            None => entries.iter().for_each(|e| find_objects(&e.node, wanted)),
        },
        _ => {}
    }
}

fn descend<'n, 't>(resource: &'n Node<'t>, mut path: &str, lists: &mut Lists<'n, 't>) -> Position {
    let wrapped = resource.get("resource").filter(|inner| inner.is_object());
    let mut node = wrapped.unwrap_or(resource);
    let mut at = resource.at;
    while let Some((step, rest)) = first_step(path) {
        let next = match step {
            LocationStep::Name(name) => named(node, name),
            LocationStep::Key(quoted) => {
                let entry = node.find(&|entry| format!("{:?}", entry.key) == quoted);
                entry.map(|entry| (&entry.node, entry.at))
            }
            LocationStep::Index(index) => {
                let elements = lists.entry(node).or_insert_with(|| {
                    let mut elements = Vec::new();
                    node.for_each_element(&mut |element| elements.push(element));
                    elements
                });
                elements.get(index).map(|element| (*element, element.at))
            }
        };
        let Some(next) = next else {
            break;
        };
        ((node, at), path) = (next, rest);
    }
    at
}

/// The field of this name, or else the message of this type.
fn named<'n, 't>(node: &'n Node<'t>, name: &str) -> Option<(&'n Node<'t>, Position)> {
    let has_type = |node: &Node<'_>| {
        let full = type_of_struct(node).or_else(|| node.type_name());
        let short = full.and_then(|full| full.rsplit('.').next());
        short.is_some_and(|short| is_same_name(short, name))
    };
    if let Some(entry) = node.find(&|entry| is_same_name(&entry.key, name)) {
        return Some((&entry.node, entry.at));
    }
    let (typed, at) = match node.find(&|entry| has_type(&entry.node)) {
        Some(entry) => (&entry.node, entry.at),
        None if has_type(node) => (node, node.at),
        None => return None,
    };
    let fields = type_of_struct(typed).and_then(|_| typed.get("value"));
    Some((fields.unwrap_or(typed), at))
}

/// The type that a `TypedStruct` stands for.
fn type_of_struct<'n>(node: &'n Node<'_>) -> Option<&'n str> {
    if !node.type_name()?.ends_with(".TypedStruct") {
        return None;
    }
    node.field("type_url")?.node.text()
}

enum LocationStep<'p> {
    Name(&'p str),
    Index(usize),
    /// The key of a map, with its quotes and escapes.
    Key(&'p str),
}

fn first_step(path: &str) -> Option<(LocationStep<'_>, &str)> {
    let path = path.trim_prefix('.');
    let Some(inner) = path.strip_prefix('[') else {
        let (name, rest) = path.split_at(path.find(['.', '[']).unwrap_or(path.len()));
        return (!name.is_empty()).then_some((LocationStep::Name(name), rest));
    };
    if inner.starts_with('"') {
        let (quoted, rest) = inner.split_at(inner.find("\"]")? + 1);
        return Some((LocationStep::Key(quoted), &rest[1..]));
    }
    let (index, rest) = inner.split_once(']')?;
    Some((LocationStep::Index(index.parse().ok()?), rest))
}
