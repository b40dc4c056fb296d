//! Files that were copied from a web page, or saved in an unsupported encoding.

use portolan_files::Reader;

const YAML: &str =
    "resources:\n- '@type': type.googleapis.com/envoy.config.cluster.v3.Cluster\n  name: web\n";
const JSON: &str = "{\n  \"resources\": []\n}\n";

fn error(file: &str, bytes: &[u8]) -> String {
    Reader::new().read(file, bytes).unwrap_err().to_string()
}

#[test]
fn an_error_names_a_non_breaking_space_or_a_fence_as_its_cause() {
    for (file, text, expected) in [
        (
            "f.yaml",
            YAML.replace("  name", "\u{a0}\u{a0}name"),
            "f.yaml:3:1: a non-breaking space",
        ),
        (
            "f.yaml",
            YAML.replace("name: ", "name:\u{a0}"),
            "f.yaml:3:8: a non-breaking space",
        ),
        (
            "f.json",
            JSON.replace("  ", " \u{a0}"),
            "f.json:2:2: a non-breaking space",
        ),
        (
            "f.yaml",
            format!("```yaml\n{YAML}```\n"),
            "f.yaml:1:1: a Markdown code fence",
        ),
        (
            "f.json",
            format!("Try this:\n```json\n{JSON}```\n"),
            "f.json:2:1: a Markdown code fence",
        ),
    ] {
        let error = error(file, text.as_bytes());
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn these_marks_are_not_blamed_in_a_comment_or_a_value() {
    let text = format!("# note:\u{a0}a\n{YAML}  alt_stat_name: |\n    ```\n    a\u{a0}b\n");
    assert!(Reader::new().read("f.yaml", text.as_bytes()).is_ok());
    let error = error("f.yaml", format!("{text}  title: a\n").as_bytes());
    assert!(error.contains("has no field \"title\""), "{error}");
}

#[test]
fn wide_text_without_a_supported_mark_is_an_error() {
    let utf16: Vec<_> = YAML.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let marked = format!("\u{feff}{YAML}");
    let utf32: Vec<_> = marked
        .chars()
        .flat_map(|c| u32::from(c).to_le_bytes())
        .collect();
    for file in ["f.yaml", "f.json"] {
        for bytes in [&utf16, &utf32] {
            let error = error(file, bytes);
            assert!(error.contains("save the file as UTF-8"), "{error}");
        }
    }
}
