//! The options of `portolan serve` for production.

use std::fs;
use std::path::Path;

use portolan::core::well_known::CLUSTER;
use portolan::prelude::build;
use portolan_harness::{Authority, Delta, connect, exchange};
use portolan_types::envoy::config::core::v3::Node;
use portolan_types::prost_types;
use serde_json::Value;
use tempfile::TempDir;
use tonic::Code;

use crate::operate::{eventually, portolan, serve};
use crate::serve::{Server, write};

fn directory() -> TempDir {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    directory
}

pub(crate) fn get(url: &str, path: &str) -> String {
    exchange(
        url.trim_start_matches("http://"),
        &format!("GET {path}"),
        &[],
        "",
    )
}

/// Starts a server that cannot listen, so it ends even if it accepts the options. Returns its error.
fn refusal(directory: &Path, options: &[&str]) -> String {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = taken.local_addr().unwrap().to_string();
    let (code, text) = portolan(
        "",
        &[
            &["serve", directory.to_str().unwrap(), "--listen", &listen],
            options,
        ]
        .concat(),
        "",
    );
    assert_ne!(code, 0);
    text
}

#[test]
fn invalid_options_are_errors_that_name_their_flag() {
    let directory = directory();
    let short = directory.path().join(".short");
    fs::write(&short, "secret").unwrap();
    let short = short.to_str().unwrap();
    let tls = [
        "--tls-cert",
        "a",
        "--tls-key",
        "b",
        "--client-ca",
        "c",
        "--client-identity",
    ];
    for (options, error) in [
        (&["--admin", "0.0.0.0:0"][..], "needs --admin-token-file"),
        (
            &["--admin", "0", "--command-token-file", short],
            "--command-token-file: a token has 16",
        ),
        (
            &["--admin", "0", "--admin-token-file", "missing"],
            "--admin-token-file: cannot read missing",
        ),
        (&["--rollout", "5%,0%"], "expected 1% to 100%"),
        (
            &["--store", "missing/folder/state.db"],
            "--store missing/folder/state.db: ",
        ),
        (
            &["--envoy", "missing/envoy"],
            "--envoy: missing/envoy cannot be started",
        ),
        (
            &[&tls[..], &["spiffe://example.org/*"]].concat(),
            "must contain {group} once",
        ),
        (
            &[&tls[..], &["spiffe://example.org/{group}*"]].concat(),
            "must be a whole segment",
        ),
        (&[], "--listen 127.0.0.1:"),
    ] {
        let text = refusal(directory.path(), options);
        assert!(text.contains(error), "{options:?}: {text}");
    }
}

#[cfg_attr(not(unix), ignore = "sends a Unix signal")]
#[tokio::test]
async fn the_json_log_metrics_and_probes_work_and_sighup_ends_nothing() {
    let directory = directory();
    let mut server = Server::start_with(
        directory.path(),
        &["--metrics", "0", "--log-format", "json"],
    );
    let text = |server: &mut Server, part: &str| {
        let line: Value = serde_json::from_str(server.program.find(part).as_str()).unwrap();
        assert!(
            line["timestamp"].is_string() && line["level"].is_string(),
            "{line}"
        );
        line["message"].as_str().unwrap().to_owned()
    };
    let url = text(&mut server, "metrics and probes are at")
        .rsplit(' ')
        .next()
        .unwrap()
        .to_owned();
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["web"]);

    server.program.signal("HUP");
    text(&mut server, "SIGHUP");
    write(directory.path(), "all.yaml", &["web", "api"]);
    assert_eq!(client.accept_names().await, ["api"]);
    for path in ["/livez", "/readyz"] {
        assert!(get(&url, path).starts_with("HTTP/1.1 200"), "{path}");
    }
    let metrics = get(&url, "/metrics");
    assert!(
        metrics.contains("portolan_") && metrics.contains("_bucket{"),
        "{metrics}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_store_the_server_starts_although_the_files_are_invalid() {
    let (directory, state) = (directory(), TempDir::new().unwrap());
    let store = state.path().join("state.db");
    let options = ["--store", store.to_str().unwrap()];
    let (server, url) = serve(directory.path(), &options);
    assert_eq!(server.client("edge").await.accept_names().await, ["web"]);
    eventually(&url, &["history", "edge"], "served");
    drop(server);

    fs::write(directory.path().join("all.yaml"), "- name: [").unwrap();
    let (server, url) = serve(directory.path(), &options);
    assert_eq!(server.client("edge").await.accept_names().await, ["web"]);
    assert_eq!(
        eventually(&url, &["status"], "A stored snapshot is served").0,
        1
    );
    let empty = state.path().join("empty.db");
    assert!(
        refusal(directory.path(), &["--store", empty.to_str().unwrap()])
            .contains("--store has no snapshots")
    );
}

#[tokio::test]
async fn a_broken_folder_gets_its_stored_snapshot_beside_valid_ones() {
    let (directory, state) = (directory(), TempDir::new().unwrap());
    let store = state.path().join("state.db");
    let options = ["--store", store.to_str().unwrap()];
    let (server, url) = serve(directory.path(), &options);
    assert_eq!(server.client("edge").await.accept_names().await, ["web"]);
    eventually(&url, &["history", "edge"], "served");
    drop(server);

    fs::create_dir_all(directory.path().join("edge")).unwrap();
    fs::write(directory.path().join("edge/own.yaml"), "- name: [").unwrap();
    let (server, url) = serve(directory.path(), &options);
    assert_eq!(server.client("edge").await.accept_names().await, ["web"]);
    eventually(&url, &["status"], "edge/own.yaml:1:");
}

#[tokio::test]
async fn a_certificate_opens_only_its_own_group() {
    let directory = directory();
    let authority = Authority::default();
    let ([cert, key], ca) = (authority.issue_files("localhost"), authority.file());
    let pattern = "spiffe://example.org/{group}/*";
    let options = [
        "--tls-cert",
        &cert,
        "--tls-key",
        &key,
        "--client-ca",
        &ca,
        "--client-identity",
        pattern,
    ];
    let (server, url) = serve(directory.path(), &options);

    for (paths, group, is_admitted) in [
        (&["shop/1"][..], "shop", true),
        (&["shop/1"], "bank", false),
        (&["shop/1"], "*", false),
        (&["shop/1"], "", false),
        (&["shop/bank/1"], "shop/bank", false),
        (&["shop/1", "bank/1"], "shop", false),
    ] {
        let uris: Vec<_> = paths
            .iter()
            .map(|path| format!("spiffe://example.org/{path}"))
            .collect();
        let identity = authority.issue(&Vec::from_iter(uris.iter().map(String::as_str)));
        let channel = authority
            .endpoint(&server.address, Some(&identity))
            .connect_lazy();
        let node = build::node(paths.concat(), group);
        let first = match Delta::open_as(channel, node, &[CLUSTER]).await {
            Ok(mut client) => client.responses.message().await.map(drop),
            Err(status) => Err(status),
        };
        let expected = if is_admitted {
            Ok(())
        } else {
            Err(Code::PermissionDenied)
        };
        assert_eq!(
            first.map_err(|status| status.code()),
            expected,
            "{paths:?} as {group:?}"
        );
    }
    assert_eq!(
        eventually(&url, &["status"], "not admitted: --client-identity needs").0,
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_selects_nodes_whose_metadata_is_a_boolean() {
    let directory = directory();
    let (server, url) = serve(
        directory.path(),
        &["--rollout", "canary=true", "--soak", "1h"],
    );
    let canary = prost_types::Value {
        kind: Some(prost_types::value::Kind::BoolValue(true)),
    };
    let metadata = prost_types::Struct {
        fields: [("canary".to_owned(), canary)].into(),
    };
    let node = Node {
        id: "canary".to_owned(),
        metadata: Some(metadata),
        ..Node::default()
    };
    let channel = connect(&server.address).await.unwrap();
    let mut client = Delta::open_as(channel, node, &[CLUSTER]).await.unwrap();
    assert_eq!(client.accept_names().await, ["web"]);
    write(directory.path(), "all.yaml", &["web", "api"]);
    assert_eq!(client.accept_names().await, ["api"]);
    eventually(&url, &["status"], "1 ACKed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_is_ready_from_its_first_resource_on_and_accepts_streams_before() {
    let directory = TempDir::new().unwrap();
    let mut server = Server::start_with(directory.path(), &["--metrics", "0"]);
    let line = server.program.find("metrics and probes are at ");
    let url = &line[line.find("http://").unwrap()..];
    let mut client = server.client("edge").await;
    assert!(get(url, "/readyz").contains("no file has had a resource yet"));

    write(directory.path(), "all.yaml", &["web"]);
    assert_eq!(client.accept_names().await, ["web"]);
    assert!(get(url, "/readyz").ends_with("ready\n"));
}
