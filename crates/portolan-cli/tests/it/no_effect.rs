//! The command prints settings that do not work, and fails for them on request or if they admit a client.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::check::{CLUSTERS, LISTENER, PORTOLAN, TABLE};
use crate::serve::Server;

const WITH_CORS: &str = r#"        http_filters:
        - { name: cors, typed_config: { "@type": type.googleapis.com/envoy.extensions.filters.http.cors.v3.Cors } }
        - { name: router, typed_config: { "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router } }
"#;

/// The routes have a CORS policy, and the listener lacks the filter.
fn files() -> TempDir {
    let directory = TempDir::new().unwrap();
    let routes = format!("{TABLE}  cors: {{ max_age: '1' }}\n");
    for (name, text) in [
        ("routes.yaml", &*routes),
        ("listener.yaml", LISTENER),
        ("clusters.json", CLUSTERS),
    ] {
        fs::write(directory.path().join(name), text).unwrap();
    }
    directory
}

fn check(directory: &TempDir, arguments: &[&str]) -> (i32, String) {
    let mut command = Command::new(PORTOLAN);
    let output = command
        .current_dir(directory)
        .arg("check")
        .args(arguments)
        .output()
        .unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

#[test]
fn a_setting_without_effect_fails_a_check_only_with_its_flag() {
    let directory = files();
    for input in [
        &["."][..],
        &["routes.yaml", "listener.yaml", "clusters.json"],
    ] {
        let with = |flags: &[&str]| check(&directory, &[input, flags].concat());
        let (code, text) = with(&["--deny-warnings"]);
        assert!(
            code == 0 && text.contains("routes.yaml:10:3: info[no-effect]"),
            "{text}"
        );
        let (code, text) = with(&["--deny-no-effect"]);
        assert!(code == 1 && text.contains("error[no-effect]"), "{text}");
        for (skipped, code) in [
            ("no-effect", 0),
            ("no-effect=cors", 0),
            ("no-effect=retry_on", 1),
        ] {
            assert_eq!(with(&["--deny-no-effect", "--skip-check", skipped]).0, code);
        }
    }
}

#[test]
fn shared_files_that_no_node_gets_alone_are_judged_with_each_folder() {
    let directory = files();
    let edge = directory.path().join("edge");
    fs::create_dir(&edge).unwrap();
    fs::rename(
        directory.path().join("clusters.json"),
        edge.join("clusters.json"),
    )
    .unwrap();
    assert_eq!(check(&directory, &[".", "--deny-no-effect"]).0, 1);
    fs::write(edge.join("listener.yaml"), format!("{LISTENER}{WITH_CORS}")).unwrap();
    assert_eq!(check(&directory, &[".", "--deny-no-effect"]).0, 0);
}

#[test]
fn serve_prints_a_setting_without_effect_and_serves_its_files() {
    let directory = files();
    let mut server = Server::start(directory.path());
    let routes = TABLE.replace(
        "cluster: web",
        "cluster: web, retry_policy: { retry_on: '503' }",
    );
    fs::write(
        directory.path().join("more.yaml"),
        routes.replace("name: routes", "name: more"),
    )
    .unwrap();
    let line = server.program.expect("is no retry condition");
    assert!(
        line.contains("more.yaml:9:") && line.contains("info[no-effect]"),
        "{line}"
    );
    // The count for that edit is on another pipe, and can precede the finding. So the test waits for a further edit.
    crate::serve::write(directory.path(), "other.yaml", &["other"]);
    server.program.expect(": 6 resources");
}

#[test]
fn the_json_log_has_a_setting_without_effect_as_an_info() {
    let directory = files();
    let mut server = Server::start_with(directory.path(), &["--log-format", "json"]);
    let line = server.program.find("info[no-effect]");
    let event: serde_json::Value = serde_json::from_str(&line).unwrap();
    assert_eq!(event["level"], "INFO");
}

#[test]
fn an_ignored_access_rule_fails_a_check_unless_each_served_folder_has_its_filter() {
    const RBAC: &str = "type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC";
    let directory = files();
    let rule = format!(
        "  typed_per_filter_config: {{ rbac: {{ '@type': {RBAC}PerRoute, rbac: {{ rules: {{}} }} }} }}\n"
    );
    fs::write(
        directory.path().join("routes.yaml"),
        format!("{TABLE}{rule}"),
    )
    .unwrap();
    let (code, text) = check(&directory, &["."]);
    assert!(code == 1 && text.contains("error[no-effect]"), "{text}");

    // The shared files alone now lack their cluster, so no node gets them.
    let edge = directory.path().join("edge");
    fs::create_dir(&edge).unwrap();
    fs::rename(
        directory.path().join("clusters.json"),
        edge.join("clusters.json"),
    )
    .unwrap();
    assert_eq!(check(&directory, &["."]).0, 1);
    let filters = WITH_CORS
        .replace("cors.v3.Cors", "rbac.v3.RBAC")
        .replace("name: cors", "name: rbac");
    fs::write(edge.join("listener.yaml"), format!("{LISTENER}{filters}")).unwrap();
    let (code, text) = check(&directory, &["."]);
    assert_eq!(code, 0, "{text}");
}

#[test]
fn json_lines_in_a_directory_get_a_warning() {
    let directory = files();
    fs::write(directory.path().join("more.jsonl"), CLUSTERS).unwrap();
    let (code, text) = check(&directory, &[".", "--deny-warnings"]);
    assert!(
        code == 1 && text.contains("more.jsonl: warning[unread]"),
        "{text}"
    );
}
