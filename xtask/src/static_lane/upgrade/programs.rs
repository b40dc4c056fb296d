//! Turns the Rust blocks of the pages into a test target of the examples, which has the dependencies of their doctests.
//!
//! `cargo check` skips doctests, and `cargo test --doc` would have to generate code for all libraries.

use std::fs;

use anyhow::{Result, ensure};

use super::page::{self, Page};
use crate::workspace::Workspace;

const TARGET: &str = "examples/tests/pages";

/// Writes a module for each page, and returns the number of blocks.
pub(super) fn write(tree: &Workspace) -> Result<usize> {
    fs::create_dir_all(tree.path(TARGET))?;
    let mut root = "#![allow(warnings)]\n".to_owned();
    let mut count = 0;
    for page in Page::all(tree)? {
        count += page
            .blocks
            .iter()
            .filter(|block| block.is_program())
            .count();
        let name = page
            .path
            .replace(|character| !page::is_in_identifier(character), "_");
        fs::write(tree.path(&format!("{TARGET}/{name}.rs")), module(&page))?;
        root += &format!("mod {name};\n");
    }
    ensure!(count > 0, "the released pages have no Rust block");
    fs::write(tree.path(&format!("{TARGET}/main.rs")), root)?;
    Ok(count)
}

/// Wraps each block in a function, as rustdoc does. Lines keep their numbers, so that an error points into the page.
fn module(page: &Page) -> String {
    let mut lines = Vec::new();
    for block in page.blocks.iter().filter(|block| block.is_program()) {
        lines.resize(block.start, String::new());
        let mut result = "";
        if block.code.trim_end().ends_with("(())") {
            result = " -> Result<(), impl std::fmt::Debug>";
        }
        lines.push(format!("fn block_{}(){result} {{", block.start));
        lines.extend(block.code.lines().map(|line| unhidden(line).to_owned()));
        lines.push("}".to_owned());
    }
    lines.join("\n")
}

/// Removes the mark with which rustdoc hides a line from readers.
fn unhidden(line: &str) -> &str {
    if line.trim() == "#" {
        return "";
    }
    line.trim_start().strip_prefix("# ").unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_program_becomes_a_function_on_its_own_lines() {
        let markdown = "Text\n```rust,no_run\n# use a::B;\n#\n#[derive(Debug)]\n```\n\
            ```rust,ignore\nexcerpt\n```\n```sh\nls\n```\n```rust\nOk::<_, E>(())\n```\n";
        let expected = "\nfn block_1() {\nuse a::B;\n\n#[derive(Debug)]\n}\n\n\n\n\n\n\n\
            fn block_12() -> Result<(), impl std::fmt::Debug> {\nOk::<_, E>(())\n}";
        assert_eq!(module(&Page::parse("a.md", markdown)), expected);
    }
}
