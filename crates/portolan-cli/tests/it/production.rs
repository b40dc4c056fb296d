//! The options of `portolan serve` for production.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use portolan_types::envoy::config::core::v3::Node;
use portolan_types::prost_types;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};
use serde_json::Value;
use tempfile::TempDir;
use tonic::Code;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::operate::{eventually, portolan, serve};
use crate::serve::{Client, Server, write};

const SECRET: &str = r#"{"@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret",
    "name": "key", "generic_secret": {"secret": {"inline_string": "s"}}}"#;

fn directory() -> TempDir {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    directory
}

fn get(url: &str, path: &str) -> String {
    let mut connection = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    write!(
        connection,
        "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n"
    )
    .unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).unwrap();
    response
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

#[cfg(unix)]
#[tokio::test]
async fn the_json_log_metrics_and_probes_work_and_sighup_ends_nothing() {
    let directory = directory();
    fs::write(directory.path().join("secret.json"), SECRET).unwrap();
    let server = Server::start_with(
        directory.path(),
        &["--metrics", "0", "--log-format", "json"],
    );
    let text = |part: &str| {
        let line: Value = serde_json::from_str(server.seen(part).as_str()).unwrap();
        assert!(
            line["timestamp"].is_string() && line["level"].is_string(),
            "{line}"
        );
        line["message"].as_str().unwrap().to_owned()
    };
    assert!(text("the files contain secrets").contains("--client-identity"));
    let url = text("metrics and probes are at")
        .rsplit(' ')
        .next()
        .unwrap()
        .to_owned();
    let mut client = Client::connect(&server, "edge").await;
    assert_eq!(client.next().await, ["web"]);

    let hangup = Command::new("kill")
        .args(["-HUP", &server.process.id().to_string()])
        .status();
    assert!(hangup.unwrap().success());
    text("SIGHUP");
    write(directory.path(), "all.yaml", &["web", "api"]);
    assert_eq!(client.next().await, ["api"]);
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
    assert_eq!(Client::connect(&server, "edge").await.next().await, ["web"]);
    eventually(&url, &["history", "edge"], "served");
    drop(server);

    fs::write(directory.path().join("all.yaml"), "- name: [").unwrap();
    let (server, url) = serve(directory.path(), &options);
    assert_eq!(Client::connect(&server, "edge").await.next().await, ["web"]);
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
    assert_eq!(Client::connect(&server, "edge").await.next().await, ["web"]);
    eventually(&url, &["history", "edge"], "served");
    drop(server);

    fs::create_dir_all(directory.path().join("edge")).unwrap();
    fs::write(directory.path().join("edge/own.yaml"), "- name: [").unwrap();
    let (server, url) = serve(directory.path(), &options);
    assert_eq!(Client::connect(&server, "edge").await.next().await, ["web"]);
    eventually(&url, &["status"], "edge/own.yaml:1:");
}

#[tokio::test]
async fn a_certificate_opens_only_its_own_group() {
    let directory = directory();
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority
        .distinguished_name
        .push(rcgen::DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let issue = |names: Vec<SanType>| {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.subject_alt_names = names;
        (
            params.signed_by(&key, &authority).unwrap().pem(),
            key.serialize_pem(),
        )
    };
    let file = |name: &str, text: &str| {
        fs::write(directory.path().join(name), text).unwrap();
        directory.path().join(name).to_str().unwrap().to_owned()
    };
    let (cert, key) = issue(vec![SanType::DnsName("localhost".try_into().unwrap())]);
    let [cert, key, ca] = [(".cert", cert), (".key", key), (".ca", authority.pem())]
        .map(|(name, text)| file(name, &text));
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
        let uri =
            |path: &&str| SanType::URI(format!("spiffe://example.org/{path}").try_into().unwrap());
        let (cert, key) = issue(paths.iter().map(uri).collect());
        let tls = ClientTlsConfig::new()
            .domain_name("localhost")
            .identity(Identity::from_pem(cert, key));
        let tls = tls.ca_certificate(Certificate::from_pem(authority.pem()));
        let endpoint = Endpoint::from_shared(format!("https://{}", server.address)).unwrap();
        let channel = endpoint.tls_config(tls).unwrap().connect_lazy();
        let first = match Client::on(channel, &paths.concat(), group).await {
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
    let endpoint = Endpoint::from_shared(format!("http://{}", server.address)).unwrap();
    let mut client = Client::as_node(endpoint.connect_lazy(), node)
        .await
        .unwrap();
    assert_eq!(client.next().await, ["web"]);
    write(directory.path(), "all.yaml", &["web", "api"]);
    assert_eq!(client.next().await, ["api"]);
    eventually(&url, &["status"], "1 ACKed");
}
