//! The limits for the pages that every user reads: the manual's first section and the known limits.

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::workspace::Workspace;

const INDEX: &str = "docs/README.md";
const KNOWN_LIMITS: &str = "docs/reference/limits.md";

/// The index lists this page in the first section, but only Go users read it.
const FOR_GO_USERS: &str = "guide/from-go-control-plane.md";

const MAX_FIRST_SECTION_WORDS: usize = 9_000;
const MAX_ROW_WORDS: usize = 60;

pub(super) fn run(workspace: &Workspace) -> Result<String> {
    let read = |path: &str| fs::read_to_string(workspace.path(path)).context(path.to_owned());
    let mut pages = Vec::new();
    for link in first_section(&read(INDEX)?) {
        pages.push(read(&format!("docs/{link}"))?);
    }
    let words = judge_first_section(&pages)?;
    let rows = judge_known_limits(&read(KNOWN_LIMITS)?)?;
    Ok(format!("first section {words} words, {rows} known limits"))
}

/// The pages in the first table of the index, relative to `docs/`.
fn first_section(index: &str) -> Vec<&str> {
    let section = index.split("\n## ").nth(1).unwrap_or_default();
    let mut links = Vec::new();
    for row in rows(section) {
        let first_cell = row.split('|').nth(1).unwrap_or_default();
        for rest in first_cell.split("](").skip(1) {
            links.extend(rest.split(')').next());
        }
    }
    links.retain(|link| *link != FOR_GO_USERS);
    links
}

/// Returns the number of words, which include code as with `wc -w`.
fn judge_first_section(pages: &[String]) -> Result<usize> {
    ensure!(!pages.is_empty(), "{INDEX} has no first section");
    let words = pages.iter().flat_map(|page| page.split_whitespace());
    let words = words.count();
    ensure!(
        words <= MAX_FIRST_SECTION_WORDS,
        "the first section of {INDEX} has {words} words, the limit is {MAX_FIRST_SECTION_WORDS}; \
         move details to a reference page"
    );
    Ok(words)
}

/// Returns the number of rows.
fn judge_known_limits(page: &str) -> Result<usize> {
    let rows = rows(page);
    let mut findings = Vec::new();
    for row in &rows {
        let words = row.split_whitespace().filter(|word| *word != "|").count();
        if words > MAX_ROW_WORDS {
            findings.push(format!(
                "{KNOWN_LIMITS} has a row of {words} words, the limit is {MAX_ROW_WORDS}: {row}"
            ));
        }
    }
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(rows.len())
}

/// The rows of all tables, without their headers.
fn rows(text: &str) -> Vec<&str> {
    let mut rows = Vec::new();
    for line in text.lines() {
        if line.starts_with("|-") {
            // The line above the delimiter is the header.
            rows.pop();
        } else if line.starts_with('|') {
            rows.push(line);
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(rows: usize, words: usize) -> String {
        let row = format!("| {}| |\n", "word ".repeat(words));
        format!("| situation | effect |\n|---|---|\n{}\n", row.repeat(rows))
    }

    #[test]
    fn the_first_section_omits_later_sections_and_the_page_for_go_users() {
        let index = format!(
            "# Manual\n[x](x.md)\n## Library\n| page | subject |\n|---|---|\n\
             | [A](a.md), [B](b.md) | see [C](c.md) |\n| [Go]({FOR_GO_USERS}) | |\n\
             ## Recipes\n| [D](d.md) | |\n"
        );
        assert_eq!(first_section(&index), ["a.md", "b.md"]);
    }

    #[test]
    fn the_pages_of_the_first_section_share_one_word_limit() {
        let pages = |words| ["word\n".repeat(words - 1), "word".to_owned()];
        let limit = MAX_FIRST_SECTION_WORDS;
        assert_eq!(judge_first_section(&pages(limit)).unwrap(), limit);
        assert!(judge_first_section(&pages(limit + 1)).is_err());
    }

    #[test]
    fn an_index_without_a_first_section_is_an_error() {
        assert!(judge_first_section(&[]).is_err());
    }

    #[test]
    fn rows_are_counted_in_all_tables_without_their_headers() {
        let page = table(2, 1) + &table(1, 1);
        assert_eq!(judge_known_limits(&page).unwrap(), 3);
    }

    #[test]
    fn a_row_above_the_word_limit_is_reported() {
        assert!(judge_known_limits(&table(1, MAX_ROW_WORDS)).is_ok());
        let error = judge_known_limits(&table(1, MAX_ROW_WORDS + 1)).unwrap_err();
        assert!(error.to_string().contains("a row of 61 words"), "{error}");
    }
}
