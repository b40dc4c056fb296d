//! The chapters of the book. They come from the tables in `docs/README.md`, so the manual has one list of its pages.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use super::page::path_in_book;
use super::{SETTINGS, resolve};

pub(super) const INDEX: &str = "docs/README.md";

pub(super) struct Contents {
    summary: String,
    /// The chapters, and the other files of `docs/`.
    files: BTreeSet<String>,
}

impl Contents {
    /// Each section of the index is a part, and each page in a first column a chapter.
    ///
    /// Returns an error if a page of `docs/` is not in the book.
    pub(super) fn new(files: &[String], index: &str) -> Result<Self> {
        let mut contents = Self {
            summary: "# Summary\n\n".to_owned(),
            files: BTreeSet::new(),
        };
        contents.add("", "Portolan", "README.md");
        contents.add("", "Contents", INDEX);
        for line in index.lines() {
            if let Some(part) = line.strip_prefix("## ") {
                contents.summary += &format!("\n# {part}\n\n");
            }
            for (title, link) in links_of_first_cell(line) {
                let path = resolve(INDEX, link);
                if !path.ends_with(".md") {
                    continue;
                }
                ensure!(files.contains(&path), "{INDEX} lists {link}: no such page");
                contents.add("- ", title, &path);
            }
        }
        let in_docs = |file: &&String| file.starts_with("docs/") && *file != SETTINGS;
        for file in files.iter().filter(in_docs) {
            let is_new = contents.files.insert(file.clone());
            ensure!(!(is_new && file.ends_with(".md")), "list {file} in {INDEX}");
        }
        Ok(contents)
    }

    /// The `SUMMARY.md` for mdBook.
    pub(super) fn summary(&self) -> &str {
        &self.summary
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(String::as_str)
    }

    pub(super) fn contains(&self, path: &str) -> bool {
        self.files.contains(path)
    }

    fn add(&mut self, bullet: &str, title: &str, path: &str) {
        if self.files.insert(path.to_owned()) {
            self.summary += &format!("{bullet}[{title}]({})\n", path_in_book(path));
        }
    }
}

/// The text and the target of each link in the first cell of a table row.
fn links_of_first_cell(line: &str) -> impl Iterator<Item = (&str, &str)> {
    let cell = line.strip_prefix('|').and_then(|row| row.split('|').next());
    let links = cell.unwrap_or_default().split('[').skip(1);
    links.filter_map(|link| link.split_once(')')?.0.split_once("]("))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    const TEXT: &str = "# Manual\n## Guide\n| page | subject |\n|---|---|\n| [A](a.md), [Safety](../SECURITY.md) | see [B](b.md) |\n\
                        | [Section](a.md#x), [Files](api) | |\n## Internals\n| [Notes](notes/README.md) | |\n";

    pub(in crate::static_lane::book) fn contents(further: &[&str]) -> Result<Contents> {
        let files = ["SECURITY.md", "docs/a.md", "docs/a.svg"];
        let files = [
            &files,
            &["docs/notes/README.md", INDEX, SETTINGS][..],
            further,
        ]
        .concat();
        let files: Vec<String> = files.into_iter().map(str::to_owned).collect();
        Contents::new(&files, TEXT)
    }

    #[test]
    fn the_chapters_follow_the_tables_of_the_index() {
        let contents = contents(&[]).unwrap();
        assert_eq!(
            contents.summary(),
            "# Summary\n\n[Portolan](index.md)\n[Contents](docs/index.md)\n\n# Guide\n\n- [A](docs/a.md)\n- [Safety](SECURITY.md)\n\n\
             # Internals\n\n- [Notes](docs/notes/index.md)\n"
        );
        assert!(contents.contains("docs/a.svg") && !contents.contains(SETTINGS));
    }

    #[test]
    fn a_page_that_the_index_does_not_list_is_an_error() {
        let error = contents(&["docs/b.md"]).err().unwrap();
        assert_eq!(error.to_string(), "list docs/b.md in docs/README.md");
    }
}
