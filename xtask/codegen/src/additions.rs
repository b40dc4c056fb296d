//! Applies `proto/additions.toml` to the text of the pinned schema.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::sources::ProtoFiles;

/// The changes of one file.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Additions {
    imports: Vec<String>,
    replace: BTreeMap<String, String>,
    /// By the name of a message or an enum within the file's package. The empty name is the file itself.
    append: BTreeMap<String, String>,
}

/// Changes the files, and returns the names of the changed ones.
pub(crate) fn apply(root: &Path, files: &mut ProtoFiles) -> Result<Vec<String>> {
    let source = "proto/additions.toml";
    let manifest = fs::read_to_string(root.join(source)).context(source)?;
    let all: BTreeMap<String, Additions> = toml::from_str(&manifest).context(source)?;
    for (name, additions) in &all {
        let text = files
            .get_mut(name)
            .with_context(|| format!("{source}: the pinned schema has no file {name}"))?;
        additions
            .apply(text)
            .with_context(|| format!("{source}: {name}"))?;
    }
    Ok(all.into_keys().collect())
}

impl Additions {
    fn apply(&self, text: &mut String) -> Result<()> {
        for (old, new) in &self.replace {
            ensure!(text.contains(old), "the file does not contain {old:?}");
            *text = text.replace(old, new);
        }
        // All places are found first, because an added text is not indented like the file.
        let mut insertions = Vec::new();
        for (name, added) in &self.append {
            let end = end_of(text, name).with_context(|| format!("no message or enum {name}"))?;
            insertions.push((end, added));
        }
        insertions.sort_unstable();
        for (end, added) in insertions.into_iter().rev() {
            text.insert_str(end, &format!("\n{added}\n"));
        }
        for import in &self.imports {
            text.push_str(&format!("import \"{import}\";\n"));
        }
        Ok(())
    }
}

/// The position before the line with the closing brace. Envoy's files indent each level by two spaces.
fn end_of(text: &str, name: &str) -> Option<usize> {
    let mut start = 0;
    let mut end = text.len();
    for (depth, part) in name.split_terminator('.').enumerate() {
        let indent = "  ".repeat(depth);
        let scope = &text[start..end];
        let opening = |keyword| scope.find(&format!("\n{indent}{keyword} {part} {{"));
        start += opening("message").or_else(|| opening("enum"))?;
        end = start + text[start..end].find(&format!("\n{indent}}}"))?;
    }
    Some(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_appended_to_the_named_message_and_to_no_other() {
        let mut text = "\nmessage B {\n}\nmessage A {\n  message B {\n  }\n}\n".to_owned();
        let mut additions = Additions::default();
        additions
            .append
            .insert("A.B".to_owned(), "bool c = 1;".to_owned());
        additions.apply(&mut text).unwrap();
        assert_eq!(
            text,
            "\nmessage B {\n}\nmessage A {\n  message B {\nbool c = 1;\n\n  }\n}\n"
        );

        additions.append.insert("B.A".to_owned(), String::new());
        assert!(additions.apply(&mut text).is_err());
    }
}
