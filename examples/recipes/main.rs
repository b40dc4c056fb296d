//! The code of the short recipes in `docs/guide`, and a test for each of their claims.
//!
//! ```text
//! cargo test -p portolan-examples --example recipes -- --include-ignored
//! ```

#![cfg(test)]
#![allow(clippy::unwrap_used, reason = "all of this crate is tests")]

mod bearer_tokens;
mod zone_aware_routing;

use std::fs;

/// The code blocks of a guide page in one language.
fn blocks(page: &str, language: &str) -> Vec<String> {
    let text = fs::read_to_string(format!("../docs/guide/{page}")).unwrap();
    let opening = format!("```{language}");
    let mut blocks = Vec::new();
    for rest in text.split(&opening).skip(1) {
        let (block, _) = rest.split_once("```").unwrap();
        blocks.push(block.to_owned());
    }
    assert!(!blocks.is_empty(), "{page} has no {language} block");
    blocks
}

/// The pages have no doctests, because the tests here run their code.
#[test]
fn the_pages_quote_the_tested_code() {
    let unindented = |code: &str| Vec::from_iter(code.trim().lines().map(str::trim)).join("\n");
    for (page, source) in [
        ("bearer-tokens.md", include_str!("bearer_tokens.rs")),
        (
            "zone-aware-routing.md",
            include_str!("zone_aware_routing.rs"),
        ),
    ] {
        for block in blocks(page, "rust,ignore") {
            let is_quoted = unindented(source).contains(&unindented(&block));
            assert!(is_quoted, "{page} has untested code:{block}");
        }
    }
}
