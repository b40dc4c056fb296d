//! `portolan explain` and `portolan plan` for a bootstrap with dynamic listeners or clusters.

use std::fs;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use crate::check::PORTOLAN;
use crate::explain::gateway;

const WARNING: &str = "does not follow the bootstrap's";

fn write_bootstrap(root: &TempDir, name: &str, fields: &[&str]) {
    let mut bootstrap = json!({"dynamic_resources": {}});
    for field in fields {
        bootstrap["dynamic_resources"][field] = json!({"path_config_source": {"path": "a.yaml"}});
    }
    fs::write(root.path().join(name), bootstrap.to_string()).unwrap();
}

/// Standard output and standard error of a command that must pass.
fn outputs(root: &TempDir, line: &str) -> [String; 2] {
    let output = Command::new(PORTOLAN)
        .current_dir(root.path())
        .args(line.split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
}

#[test]
fn an_unfollowed_source_is_a_warning_that_leaves_the_json_alone() {
    let root = TempDir::new().unwrap();
    for line in [
        "explain envoy.json http://shop/ --json",
        "plan envoy.json envoy.json --json",
    ] {
        write_bootstrap(&root, "envoy.json", &[]);
        let [without_sources, warnings] = outputs(&root, line);
        assert_eq!(warnings, "");
        for fields in [
            &["lds_config"][..],
            &["cds_config"],
            &["lds_config", "cds_config"],
        ] {
            write_bootstrap(&root, "envoy.json", fields);
            let [json, warnings] = outputs(&root, line);
            assert_eq!(json, without_sources);
            assert!(
                warnings.contains(&format!("{WARNING} {},", fields.join(" and "))),
                "{warnings}"
            );
        }
    }
}

#[test]
fn the_comment_for_a_pull_request_names_an_unfollowed_source() {
    let root = TempDir::new().unwrap();
    write_bootstrap(&root, "envoy.json", &["lds_config"]);
    let [comment, _] = outputs(&root, "plan envoy.json envoy.json --markdown");
    assert!(
        comment.starts_with("**No difference") && comment.contains(WARNING),
        "{comment}"
    );
}

#[test]
fn a_directory_gets_the_warning_only_without_the_dynamic_resources() {
    let root = gateway("", "");
    write_bootstrap(&root, "new/envoy.json", &["lds_config", "cds_config"]);
    let line = "explain new http://shop.example/cart";
    let [answer, warnings] = outputs(&root, line);
    assert!(answer.contains("forward to web"), "{answer}");
    assert_eq!(warnings, "");
    fs::remove_file(root.path().join("new/listener.yaml")).unwrap();
    let [_, warnings] = outputs(&root, line);
    assert!(
        warnings.contains(&format!("{WARNING} lds_config,")),
        "{warnings}"
    );
}
