//! The code in a page of the user docs.

use anyhow::Result;

use crate::workspace::Workspace;

/// The Markdown files with these prefixes are the user docs. `RELEASING.md` lists them too.
const USER_DOCS: [&str; 8] = [
    "README.md",
    "SECURITY.md",
    "adapters/",
    "docs/README.md",
    "docs/guide/",
    "docs/operate/",
    "docs/reference/",
    "examples/",
];

pub(super) struct Page {
    pub(super) path: String,
    pub(super) blocks: Vec<Block>,
}

/// A fenced code block.
pub(super) struct Block {
    /// The index of the line with the opening fence.
    pub(super) start: usize,
    /// The text behind that fence, such as `rust,no_run`.
    info: String,
    pub(super) code: String,
}

impl Page {
    pub(super) fn all(tree: &Workspace) -> Result<Vec<Self>> {
        let mut pages = Vec::new();
        for path in tree.files()? {
            if path.ends_with(".md") && USER_DOCS.iter().any(|prefix| path.starts_with(prefix)) {
                pages.push(Self::parse(&path, &tree.read(&path)?));
            }
        }
        Ok(pages)
    }

    pub(super) fn parse(path: &str, markdown: &str) -> Self {
        let mut blocks = Vec::new();
        let mut open: Option<Block> = None;
        for (index, line) in markdown.lines().enumerate() {
            match (line.trim_start().strip_prefix("```"), &mut open) {
                (Some(info), None) => {
                    open = Some(Block {
                        start: index,
                        info: info.to_owned(),
                        code: String::new(),
                    });
                }
                (Some(_), Some(_)) => blocks.extend(open.take()),
                (None, Some(block)) => block.code += &format!("{line}\n"),
                (None, None) => {}
            }
        }
        Self {
            path: path.to_owned(),
            blocks,
        }
    }
}

impl Block {
    fn is_rust(&self) -> bool {
        self.info.starts_with("rust")
    }

    /// Whether the block compiles by itself. The others are excerpts from the examples.
    pub(super) fn is_program(&self) -> bool {
        self.is_rust() && !self.info.contains("ignore") && !self.info.contains("compile_fail")
    }
}

pub(super) fn is_in_identifier(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_has_its_line_and_none_of_the_prose() {
        let markdown = "A stray ` \n\nUse `serve\n--rest` or [`wait`](a.md).\n\n  ```rust,ignore\nf(`a`);\n  ```\n`last`\n";
        let page = Page::parse("a.md", markdown);
        let [block] = &page.blocks[..] else {
            panic!("the page has one block");
        };
        assert_eq!((block.start, &*block.code), (5, "f(`a`);\n"));
        assert!(block.is_rust() && !block.is_program());
    }
}
