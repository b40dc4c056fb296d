//! Compares the examples in the README with their source and output.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

const README: &str = include_str!("../../../README.md");
const EXAMPLES: &str = include_str!("../../README.md");
const FIRST_PROGRAM: &str = include_str!("../../src/bin/embed_in_tonic.rs");

#[test]
fn the_readme_lists_all_examples() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut listed = BTreeSet::new();
    for row in EXAMPLES
        .lines()
        .filter_map(|line| line.strip_prefix("| [`"))
    {
        let Some((name, rest)) = row.split_once("`](") else {
            continue;
        };
        let (link, _) = rest.split_once(')').unwrap();
        assert!(repository.join("examples").join(link).exists(), "{link}");
        assert!(listed.insert(name.to_owned()), "{name} is listed twice");
    }
    let existing = std::fs::read_dir(repository.join("examples/src/bin")).unwrap();
    let existing = existing.map(|entry| {
        let path = entry.unwrap().path();
        path.file_stem().unwrap().to_str().unwrap().to_owned()
    });
    assert_eq!(listed, existing.collect::<BTreeSet<_>>());
}

#[test]
fn the_code_in_all_pages_is_compiled() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let compiled = include_str!("../../src/pages.rs");
    let mut paths = vec![repository.join("docs")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            let entries = std::fs::read_dir(&path).unwrap();
            paths.extend(entries.map(|entry| entry.unwrap().path()));
            continue;
        }
        let name = path.strip_prefix(&repository).unwrap().to_str().unwrap();
        if name.ends_with(".md") && std::fs::read_to_string(&path).unwrap().contains("```rust") {
            assert!(compiled.contains(&name.replace('\\', "/")), "add {name}");
        }
    }
}

#[test]
fn the_readme_has_the_source_of_the_example_for_tonic() {
    let shown = README
        .split_once("<!-- embed_in_tonic.rs -->\n```rust,no_run\n")
        .and_then(|(_, rest)| rest.split_once("```\n<!-- /embed_in_tonic.rs -->"))
        .map(|(shown, _)| shown);
    assert!(
        shown == Some(FIRST_PROGRAM),
        "copy examples/src/bin/embed_in_tonic.rs into README.md between its markers"
    );
    assert!(FIRST_PROGRAM.lines().count() <= 60);
}

#[test]
fn the_first_chapter_has_the_program_of_the_readme() {
    let chapter = include_str!("../../../docs/guide/first-control-plane.md");
    assert!(chapter.contains(FIRST_PROGRAM), "copy it into the chapter");
}

#[test]
fn the_front_page_of_the_crate_has_the_program_of_the_readme() {
    let front_page = include_str!("../../../crates/portolan/src/lib.rs");
    let lines = front_page
        .lines()
        .filter_map(|line| line.strip_prefix("//!"));
    let text = Vec::from_iter(lines.map(|line| line.trim_prefix(' '))).join("\n");
    let (_title, code) = FIRST_PROGRAM.split_once("\n\n").unwrap();
    assert!(
        text.contains(code),
        "copy it into crates/portolan/src/lib.rs"
    );
}

#[test]
fn the_reference_has_each_feature() {
    let manifest = include_str!("../../../crates/portolan/Cargo.toml");
    let page = include_str!("../../../docs/reference/features.md");
    let features = manifest
        .lines()
        .skip_while(|line| !line.starts_with("default = "));
    let features = features.skip(1).take_while(|line| !line.is_empty());
    let features = features.filter_map(|line| Some(line.split_once(" = [")?.0));
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    let listed = rows.flat_map(|row| row.split('|').nth(1).unwrap().split('`').skip(1).step_by(2));
    assert_eq!(BTreeSet::from_iter(listed), BTreeSet::from_iter(features));
}

#[test]
fn the_readme_has_the_error_of_the_quickstart_for_a_missing_service() {
    let (valid, invalid) = ("\n    service: web\n", "\n    service: wbe\n");
    let services = include_str!("../../quickstart/tests/services.yaml").replace(valid, invalid);
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("services.yaml");
    std::fs::write(&path, services).unwrap();
    let mut quickstart = Command::new(env!("CARGO_BIN_EXE_quickstart"));
    let output = quickstart.arg("--config").arg(path).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let error = String::from_utf8(output.stderr).unwrap();
    let (_, shown) = error.trim_end().split_once("services.yaml").unwrap();
    let shown = format!("```text\nerror: examples/services.yaml{shown}\n```");
    assert!(EXAMPLES.contains(&shown), "{shown}");
}
