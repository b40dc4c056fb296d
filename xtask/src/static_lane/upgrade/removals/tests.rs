use super::*;

const LISTING: &str = "pub mod portolan_cache
pub struct portolan_cache::Cache<K>
pub fn portolan_cache::Cache<K>::with_limit(self, usize) -> Self
pub fn portolan_cache::Cache<K>::timeout(&self) -> Duration
pub fn portolan_cache::Cache<K>::clear(&self)
pub trait portolan_cache::StoreExt
pub fn portolan_cache::StoreExt::with_limit(self, usize) -> Self
pub mod portolan
pub use portolan::Cache
";

const MANIFESTS: &str = r#"[package]
name = "portolan"
[features]
default = ["health"]
health = ["portolan-server/health"]
[package]
name = "portolan-server"
[features]
health = []
"#;

const REFERENCE: &str = "## serve
| `--store FILE` | A file. |
## check
| `--store DIR` | Unlike `--other`. |
## Shared flags
| `-y, --yes` | Confirms. |
";

const SOURCE: &str = r#"gauge!("portolan_streams");"#;

/// The items of a small release, after an edit of all its files.
fn items(edit: impl Fn(&str) -> String) -> Items {
    let mut items = Items::default();
    items.add_listing(&edit(LISTING));
    items.add_manifest(&edit(MANIFESTS));
    items.add_command_reference(&edit(REFERENCE));
    items.add_metrics(&edit(SOURCE));
    items.add_messages("    pub timeout: Option<Duration>,");
    items
}

/// The release without the lines that contain `text`.
fn without(text: &str) -> Items {
    items(|file| {
        let lines = file.split_inclusive('\n');
        lines.filter(|line| !line.contains(text)).collect()
    })
}

/// The reported items, if the release has this page and the changelog this step.
fn reported(markdown: &str, present: &Items, step: &str) -> Vec<String> {
    let pages = [
        Page::parse("a.md", markdown),
        Page::parse(COMMAND_REFERENCE, REFERENCE),
    ];
    let steps = Steps::newest(&format!("\n## 0.1.2\n### Upgrade steps\n- {step}\n"));
    let findings = without_step(&documented(&items(str::to_owned), &pages), present, &steps);
    let item = |finding: &String| finding.split(" (").next().unwrap().replace('`', "");
    findings.iter().map(item).collect()
}

#[test]
fn a_removed_name_in_prose_needs_a_step() {
    let present = without("clear");
    assert_eq!(reported("Call `clear`.", &present, ""), ["Cache::clear"]);
    assert!(reported("Call `clear`.", &present, "Delete `Cache::clear()`.").is_empty());
}

#[test]
fn an_undocumented_item_can_be_removed() {
    let page = "To clear a `Cache`:\n```rust\nmap.clear();\n```\n```sh\nclear\n```\n";
    assert!(reported(page, &without("clear"), "").is_empty());
}

#[test]
fn a_member_needs_a_step_although_another_type_has_its_name() {
    let present = without("Cache<K>::with_limit");
    for page in ["`Cache::with_limit`", "A `Cache` has\n\n`with_limit`."] {
        assert_eq!(reported(page, &present, ""), ["Cache::with_limit"]);
    }
    assert!(reported("`StoreExt::with_limit`", &present, "").is_empty());
}

#[test]
fn an_envoy_field_is_not_taken_for_our_method() {
    let present = without("timeout");
    assert!(reported("A `Cache` ignores `route.timeout`.", &present, "").is_empty());
    for page in ["`Cache::timeout`", "`cache.timeout()`"] {
        assert_eq!(reported(page, &present, ""), ["Cache::timeout"]);
    }
}

#[test]
fn a_hidden_type_needs_a_step_although_it_is_still_reexported() {
    let present = without("portolan_cache::Cache");
    for page in [
        "A `Cache`.",
        "```rust\nuse portolan::{\n    Cache,\n};\n```\n",
    ] {
        assert_eq!(reported(page, &present, ""), ["cache::Cache"]);
    }
}

#[test]
fn a_removed_reexport_needs_a_step_only_if_its_path_is_shown() {
    let present = without("pub use");
    assert!(reported("A `Cache`.", &present, "").is_empty());
    let present = items(|file| file.replace("use portolan::Cache", "use portolan::Other"));
    assert_eq!(
        reported("`portolan::Cache`", &present, ""),
        ["portolan::Cache"]
    );
}

#[test]
fn one_step_covers_a_merged_trait_and_its_methods() {
    let present = items(|file| file.replace("StoreExt", "MergedExt"));
    let page = "`StoreExt::with_limit`";
    assert_eq!(reported(page, &present, ""), ["cache::StoreExt"]);
    assert!(reported(page, &present, "Replace `StoreExt`.").is_empty());
}

#[test]
fn a_renamed_crate_needs_a_step_only_if_its_name_is_shown() {
    let present = items(|file| file.replace("_cache", "_memory").replace("-server", "-xds"));
    assert!(reported("`portolan::cache::Cache`", &present, "").is_empty());
    let page = "`RUST_LOG=portolan_cache=debug` and `portolan-server`";
    assert_eq!(
        reported(page, &present, ""),
        ["portolan_cache", "portolan-server"]
    );
}

#[test]
fn a_flag_needs_a_step_although_another_subcommand_keeps_it() {
    let present = without("--store DIR");
    assert_eq!(reported("", &present, ""), ["--store of check"]);
    assert!(reported("", &present, "Omit `check --store`.").is_empty());
    assert_eq!(reported("", &without("--yes"), ""), ["--yes", "-y"]);
}

#[test]
fn a_flag_can_become_shared() {
    let present = items(|file| {
        file.replace("--store DIR", "DIR")
            .replace("--yes", "--yes, --store")
    });
    assert!(reported("", &present, "").is_empty());
}

#[test]
fn a_feature_needs_a_step_although_another_package_keeps_it() {
    let page = "```sh\ncargo add portolan --features health,schema\n```\n";
    assert_eq!(
        reported(page, &without("server/health"), ""),
        ["health of portolan"]
    );
    assert!(reported(page, &without("health = []"), "").is_empty());
}

#[test]
fn a_removed_metric_needs_a_step() {
    let page = "`portolan_streams{type}`";
    assert!(reported(page, &items(str::to_owned), "").is_empty());
    assert_eq!(reported(page, &without("gauge"), ""), ["portolan_streams"]);
}
