//! The gate with programs that stand in for Envoy. `cargo xtask interop` tests it with a real one.

#![cfg(unix)]

use std::assert_matches;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use portolan::envoy_gate::{EnvoyGate, EnvoyGateError, Rejection, Verdict};
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Resource, Snapshot};
use portolan_resources::{AddTyped, build};
use tempfile::TempDir;

/// A program that finds the path of the bootstrap in its last argument, as `$file`. A child process writes it. If this
/// process did, a process that another test starts could inherit the open file, and the program could not be executed.
fn program(directory: &TempDir, script: &str) -> PathBuf {
    let path = directory.path().join("envoy");
    let mut shell = Command::new("sh")
        .args(["-c", "cat > \"$0\" && chmod +x \"$0\""])
        .arg(&path)
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let text = format!("#!/bin/sh\nfor file; do :; done\n{script}\n");
    let mut input = shell.stdin.take().unwrap();
    input.write_all(text.as_bytes()).unwrap();
    drop(input);
    assert!(shell.wait().unwrap().success());
    path
}

/// A script that rejects every bootstrap with these words.
fn rejecting(words: &str) -> String {
    format!(
        "if grep -qaE '{words}' \"$file\"; then
            echo \"[critical] error initializing configuration '$file': found {words}\" >&2
            exit 1
        fi"
    )
}

/// Two clusters with endpoints, a listener with its route configuration, and a route configuration without a listener.
fn snapshot() -> Snapshot {
    let table = |name: &str, cluster: &str| {
        let all = build::virtual_host("all", ["*"], [build::prefix_route("/", cluster)]);
        build::route_configuration(name, [all])
    };
    let mut snapshot = Snapshot::builder();
    for (name, address) in [("web", "10.0.0.1:80"), ("api", "10.0.0.2:80")] {
        snapshot.add(&build::eds_cluster(name)).unwrap();
        let endpoints = build::assignment(name, [address.parse().unwrap()]);
        snapshot.add(&endpoints).unwrap();
    }
    let listener = build::http_listener("ingress", "0.0.0.0:80".parse().unwrap(), "routes");
    snapshot.add(&listener).unwrap();
    snapshot.add(&table("routes", "in-routes")).unwrap();
    snapshot.add(&table("spare", "in-spare")).unwrap();
    snapshot.build()
}

fn validate(script: &str) -> Result<Verdict, EnvoyGateError> {
    let directory = TempDir::new().unwrap();
    let gate = EnvoyGate::new(program(&directory, script));
    gate.with_deadline(Duration::from_secs(20))
        .validate(&snapshot())
}

fn rejected(script: &str) -> Rejection {
    match validate(script).unwrap() {
        Verdict::Rejected(rejection) => rejection,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_snapshot_that_envoy_accepts_is_accepted() {
    assert_eq!(validate("exit 0").unwrap(), Verdict::Accepted);
}

#[test]
fn a_rejection_names_the_invalid_resource() {
    for (words, url, name) in [
        ("10[.]0[.]0[.]2", &ENDPOINT, "api"),
        ("api", &CLUSTER, "api"),
        ("in-routes", &ROUTE, "routes"),
        ("in-spare", &ROUTE, "spare"),
        ("ingress", &LISTENER, "ingress"),
    ] {
        let rejection = rejected(&rejecting(words));
        assert_eq!(rejection.message(), format!("found {words}"));
        assert_eq!(rejection.type_url(), Some(url), "{words}");
        assert_eq!(rejection.name().unwrap().as_str(), name, "{words}");
    }
}

#[test]
fn a_rejection_of_the_empty_bootstrap_names_no_resource() {
    let rejection = rejected("echo \"error initializing configuration '$file': no\" >&2; exit 1");
    assert_eq!((rejection.message(), rejection.name()), ("no", None));
}

#[test]
fn missing_endpoints_remain_references() {
    let directory = TempDir::new().unwrap();
    let script = "[ \"$(grep -ao 'eds_of_web' \"$file\")\" = eds_of_web ]";
    let gate = EnvoyGate::new(program(&directory, script));
    let mut cluster = build::eds_cluster("web");
    let eds = cluster.eds_cluster_config.as_mut().unwrap();
    eds.service_name = "eds_of_web".to_owned();
    let mut snapshot = Snapshot::builder();
    snapshot.add(&cluster).unwrap();
    assert_eq!(gate.validate(&snapshot.build()).unwrap(), Verdict::Accepted);
}

#[test]
fn an_envoy_that_exceeds_the_deadline_is_killed() {
    let directory = TempDir::new().unwrap();
    let gate = EnvoyGate::new(program(&directory, "exec sleep 600"));
    let error = gate
        .with_deadline(Duration::from_millis(50))
        .validate(&snapshot());
    let error = error.unwrap_err();
    assert_matches!(error, EnvoyGateError::TimedOut { .. }, "{error}");
}

#[test]
fn an_envoy_that_crashes_is_an_error_with_its_last_output() {
    let error = validate("echo dying >&2; exit 3").unwrap_err();
    assert_matches!(error, EnvoyGateError::Died { .. }, "{error}");
    assert!(
        error.to_string().ends_with("exit status: 3: dying"),
        "{error}"
    );
    // Exit code 1 is a rejection only if the output has an error about the configuration.
    assert!(validate("echo usage >&2; exit 1").is_err());
}

#[test]
fn the_end_of_long_output_is_kept() {
    let rejection = rejected(
        "dd if=/dev/zero bs=1024 count=4096 2>/dev/null | tr '\\0' x >&2
        echo ': Proto constraint validation failed (A.B: too much)' >&2
        exit 1",
    );
    let expected = "Proto constraint validation failed (A.B: too much)";
    assert_eq!(rejection.message(), expected);
}

#[test]
fn a_missing_binary_is_an_error() {
    let error = EnvoyGate::new(Path::new("not/there")).validate(&snapshot());
    let error = error.unwrap_err();
    assert_eq!(error.to_string(), "not/there cannot be started");
}

#[test]
fn the_error_for_an_undecodable_body_names_the_resource() {
    let mut snapshot = Snapshot::builder();
    let broken = Resource::builder(CLUSTER, "broken", &b"\xff"[..]);
    snapshot.insert(broken).unwrap();
    let error = EnvoyGate::new("never-started").validate(&snapshot.build());
    let error = error.unwrap_err();
    assert!(error.to_string().contains("\"broken\""), "{error}");
}

#[test]
fn envoy_gets_the_declared_clusters_and_the_node_of_the_bootstrap() {
    let directory = TempDir::new().unwrap();
    let gate = EnvoyGate::new(program(&directory, &rejecting("of-the-proxies")));
    assert_eq!(gate.validate(&snapshot()).unwrap(), Verdict::Accepted);

    // The clones must not reuse that verdict.
    let node = build::node("of-the-proxies", "edge");
    let bootstrap = build::bootstrap(node, build::static_cluster("xds", []));
    for changed in [
        gate.clone().with_cluster("of-the-proxies"),
        gate.with_bootstrap(&bootstrap),
    ] {
        let verdict = changed.validate(&snapshot()).unwrap();
        assert_matches!(verdict, Verdict::Rejected(_));
    }
}
