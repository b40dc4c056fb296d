//! Writes a document as YAML or JSON, with random choices of style and encoding.

use fastrand::Rng;
use serde_json::Value;

use crate::generate::Tree;

pub(crate) fn yaml(rng: &mut Rng, tree: &Tree) -> Vec<u8> {
    let mut writer = Yaml { rng, anchors: 0 };
    let mut text = writer.block(tree, 0).trim_start().to_owned();
    match rng.u8(..8) {
        0 => text = format!("---\n{text}\n...\n"),
        1 | 2 => {}
        _ => text.push('\n'),
    }
    match rng.u8(..16) {
        0 => text.replace('\n', "\r\n").into(),
        1 => format!("\u{feff}{text}").into(),
        2 => {
            let units = [0xfeff].into_iter().chain(text.encode_utf16());
            units.flat_map(u16::to_le_bytes).collect()
        }
        3 => [b"# caf\xe9\n", text.as_bytes()].concat(),
        _ => text.into(),
    }
}

pub(crate) fn json(rng: &mut Rng, tree: &Tree) -> String {
    let end = if rng.u8(..8) == 0 { "," } else { "" };
    match tree {
        Tree::Word(word) if word.parse::<Value>().is_ok() && rng.u8(..4) > 0 => word.clone(),
        Tree::Word(word) if rng.u8(..8) == 0 => format!("'{word}'"),
        Tree::Text(text) if rng.u8(..4) == 0 => {
            let units = text.encode_utf16().map(|unit| format!("\\u{unit:04x}"));
            format!("\"{}\"", units.collect::<String>())
        }
        Tree::Word(text) | Tree::Text(text) => quoted(text),
        Tree::List(trees) => {
            let elements: Vec<_> = trees.iter().map(|tree| json(rng, tree)).collect();
            format!("[{}{end}]", elements.join(",\n\t"))
        }
        Tree::Map(entries) => {
            let entry = |(key, tree): &(String, Tree)| match rng.u8(..8) {
                0 if key.bytes().all(|b| b.is_ascii_lowercase()) => {
                    format!("{key}:{}", json(rng, tree))
                }
                _ => format!("{}: {}", quoted(key), json(rng, tree)),
            };
            let entries: Vec<_> = entries.iter().map(entry).collect();
            format!("{{{}{end}}}", entries.join(", "))
        }
    }
}

struct Yaml<'a> {
    rng: &'a mut Rng,
    anchors: usize,
}

impl Yaml<'_> {
    /// The text after the colon of a key, or after the dash of an element.
    fn block(&mut self, tree: &Tree, indent: usize) -> String {
        let line = format!("\n{:indent$}", "");
        let inner = indent + self.rng.usize(1..4);
        let is_flow = self.rng.u8(..6) == 0;
        match tree {
            Tree::List(trees) if !trees.is_empty() && !is_flow => {
                let element = |tree| format!("{line}-{}", self.block(tree, inner));
                trees.iter().map(element).collect()
            }
            Tree::Map(entries) if !entries.is_empty() && !is_flow => {
                let entry = |(key, tree): &(String, Tree)| {
                    let (key, value) = (self.key(key), self.block(tree, inner));
                    if self.rng.u8(..12) > 0 {
                        return format!("{line}{key}:{value}");
                    }
                    self.anchors += 1;
                    let name = self.anchors;
                    format!("{line}!ignore key: &a{name}{value}{line}{key}: *a{name}")
                };
                entries.iter().map(entry).collect()
            }
            Tree::Word(text) | Tree::Text(text) if self.rng.u8(..6) == 0 && is_block(text) => {
                let header = self.rng.choice(["|", "|-", "|-", "|+", ">", ">-", ">+"]);
                let lines = text.replace('\n', &line);
                format!(" {}{line}{lines}", header.unwrap_or_default())
            }
            _ if self.rng.u8(..10) == 0 => format!(" {} # comment", self.flow(tree)),
            _ => format!(" {}", self.flow(tree)),
        }
    }

    fn flow(&mut self, tree: &Tree) -> String {
        match (tree, self.rng.u8(..24)) {
            (Tree::Word(word), 0) => {
                let tag = self.rng.choice(["!", "!!str", "!!int", "!own"]);
                format!("{} {word}", tag.unwrap_or_default())
            }
            (Tree::Word(word), 1) => format!("!!str {}", quoted(word)),
            (Tree::Word(word), 7..) => word.clone(),
            (Tree::Word(text) | Tree::Text(text), form) if form % 2 == 0 => quoted(text),
            // The further lines have no indentation, which only Envoy's parser permits.
            (Tree::Word(text) | Tree::Text(text), _) => format!("'{}'", text.replace('\'', "''")),
            (Tree::List(trees), _) => {
                let elements: Vec<_> = trees.iter().map(|tree| self.flow(tree)).collect();
                format!("[{}]", elements.join(", "))
            }
            (Tree::Map(entries), _) => {
                let entry = |(key, tree): &(String, Tree)| {
                    format!("{}: {}", self.key(key), self.flow(tree))
                };
                let entries: Vec<_> = entries.iter().map(entry).collect();
                format!("{{{}}}", entries.join(", "))
            }
        }
    }

    fn key(&mut self, key: &str) -> String {
        match key.starts_with('@') || self.rng.u8(..8) == 0 {
            true => quoted(key),
            false => key.to_owned(),
        }
    }
}

/// Whether the first line shows the indentation of a block.
fn is_block(text: &str) -> bool {
    text.starts_with(|first: char| !first.is_whitespace())
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}
