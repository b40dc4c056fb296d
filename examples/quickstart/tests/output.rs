//! Runs the quickstart with a configuration file and checks its output.

#![expect(
    clippy::unwrap_used,
    reason = "tests and their fixtures fail by panicking"
)]

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use portolan_harness::{Program, ensure, eventually, get};
use tempfile::TempDir;

const QUICKSTART: &str = env!("CARGO_BIN_EXE_quickstart-server");

fn config(directory: &TempDir, services: &str) -> PathBuf {
    let path = directory.path().join("services.yaml");
    std::fs::write(&path, services).unwrap();
    path
}

const SERVICES: &str = "\
listener: { port: 10000 }
services:
- name: web
  endpoints: [\"127.0.0.1:9001\"]
routes:
- { prefix: /, service: web }
";

fn start_with_demo_client(path: &Path) -> Program {
    let args = "--listen 127.0.0.1:0 --admin 0 --demo-client --config".split(' ');
    Program::start(QUICKSTART, args.map(OsStr::new).chain([path.as_os_str()]))
}

#[test]
fn the_suggested_edit_moves_a_route_in_the_order_that_the_readme_shows() {
    let directory = TempDir::new().unwrap();
    // This is a copy of `examples/services.yaml`, because a reader of the README edits that file before running the tests.
    let services = include_str!("services.yaml");
    let mut quickstart = start_with_demo_client(&config(&directory, services));
    quickstart.expect("demo client received route configuration");
    quickstart.expect(r#"replace each "web" with "web-v2" in "#);

    config(&directory, &services.replace("web", "web-v2"));
    let expected = [
        r#"demo client received cluster "web-v2""#,
        r#"demo client received endpoints of "web-v2""#,
        r#"demo client received route configuration "routes""#,
        r#"demo client removed cluster "web""#,
    ];
    for line in expected {
        let printed = quickstart.expect("demo client ");
        assert_eq!(printed.trim(), line, "{:#?}", quickstart.seen());
    }
    let readme = include_str!("../../../README.md");
    assert!(readme.contains(&expected.join("\n")));
}

#[test]
#[cfg_attr(not(unix), ignore = "sends a Unix signal")]
fn the_quickstart_publishes_valid_changes_of_its_file_and_reports_invalid_ones() {
    let directory = TempDir::new().unwrap();
    let path = config(&directory, SERVICES);
    let mut quickstart = start_with_demo_client(&path);
    let serving = quickstart.expect("serving xDS on 127.0.0.1:");
    assert!(!serving.ends_with(":0"), "{serving}");
    quickstart.expect("the fleet page is at http://127.0.0.1:");
    quickstart.expect("demo-client connected from");
    quickstart.expect("demo client received cluster \"web\"");
    quickstart.expect("demo client received route configuration");

    config(&directory, &SERVICES.replace("9001", "9002"));
    quickstart.expect("demo client received endpoints of \"web\"");

    config(
        &directory,
        &SERVICES.replace("service: web", "service: wbe"),
    );
    let error = quickstart.expect("error: ");
    let place = format!("error: {}:6: ", path.display());
    assert_eq!(
        error.strip_prefix(&place),
        Some("route \"/\" refers to service \"wbe\", which does not exist (services: web)")
    );

    let two = SERVICES.replace(
        "routes:",
        "- name: api\n  endpoints: [\"127.0.0.1:9003\"]\nroutes:",
    );
    config(&directory, &two);
    quickstart.expect("demo client received cluster \"api\"");
    let errors = quickstart
        .seen()
        .iter()
        .filter(|line| line.contains("error: "));
    assert_eq!(errors.count(), 1, "{:?}", quickstart.seen());

    quickstart.interrupt();
}

#[tokio::test]
async fn the_fleet_page_shows_an_invalid_file() {
    let directory = TempDir::new().unwrap();
    let mut quickstart = start_with_demo_client(&config(&directory, SERVICES));
    let line = quickstart.expect("the fleet page is at");
    let page = line.rsplit('/').next().unwrap().parse().unwrap();
    config(
        &directory,
        &SERVICES.replace("service: web", "service: cart"),
    );
    let names_the_service = || async move {
        let fleet = get(page, "/api/v1/fleet").await?.body;
        ensure(
            fleet.contains("source_invalid") && fleet.contains("cart"),
            fleet,
        )
    };
    eventually("the problem", Duration::from_secs(60), names_the_service)
        .await
        .unwrap();
}

/// Starts the quickstart with an invalid file and returns its error.
fn startup_error(services: &str) -> String {
    let directory = TempDir::new().unwrap();
    let path = config(&directory, services);
    let output = Command::new(QUICKSTART)
        .arg("--config")
        .arg(&path)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn the_quickstart_does_not_start_with_an_unknown_field() {
    let text = startup_error(&SERVICES.replace("port: 10000", "prot: 10000"));
    assert!(
        text.contains("services.yaml:1") && text.contains("prot"),
        "{text}"
    );
}

#[test]
fn the_quickstart_reports_missing_services_in_the_terms_of_the_file() {
    let text = startup_error(&format!(
        "{SERVICES}- {{ prefix: /cart, service: cart }}\n- {{ prefix: /old, service: cart }}\n"
    ));
    for (line, prefix) in [(7, "/cart"), (8, "/old")] {
        let expected = format!(
            "services.yaml:{line}: route {prefix:?} refers to service \"cart\", which does not exist (services: web)"
        );
        assert!(text.contains(&expected), "{text}");
    }
    for word in ["Cluster", "RouteConfiguration", "virtual_hosts"] {
        assert!(!text.contains(word), "{text}");
    }
}
