//! `portolan serve` on a network address does not give the secrets in its files to the wrong clients.

use std::fs;
use std::path::Path;
use std::time::Duration;

use portolan::core::Peer;
use portolan::core::well_known::{CLUSTER, SECRET};
use portolan::prelude::*;
use portolan_harness::{Authority, Delta};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::operate::{eventually, portolan};
use crate::serve::{Server, write};

const NETWORK: &str = "0.0.0.0:0";
const GENERIC_SECRET: &str = r#"{"@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret",
    "name": "key", "generic_secret": {"secret": {"inline_string": "s"}}}"#;

/// A directory with a shared cluster, and the folders `bank` and `shop`.
fn directory() -> TempDir {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    for folder in ["bank", "shop"] {
        fs::create_dir(directory.path().join(folder)).unwrap();
        write(directory.path(), &format!("{folder}/own.yaml"), &[folder]);
    }
    directory
}

fn add_secret(directory: &Path) {
    fs::write(directory.join("secret.json"), GENERIC_SECRET).unwrap();
}

fn mutual_tls(authority: &Authority) -> [String; 3] {
    let [cert, key] = authority.issue_files("localhost");
    [
        format!("--tls-cert={cert}"),
        format!("--tls-key={key}"),
        format!("--client-ca={}", authority.file()),
    ]
}

/// Starts a server on a network address with a page. Also returns the page's URL.
fn start(directory: &Path, options: &[&str]) -> (Server, String) {
    let options = [options, &["--admin", "0"]].concat();
    let mut server = Server::start_on(NETWORK, directory, &options);
    server.address = server.address.replace("0.0.0.0", "127.0.0.1");
    let line = server.program.expect("the fleet is at ");
    let url = line[line.find("http://").unwrap()..].to_owned();
    (server, url)
}

fn start_error(directory: &Path, options: &[&str]) -> String {
    let own = ["serve", directory.to_str().unwrap(), "--listen", NETWORK];
    let (code, text) = portolan("", &[&own, options].concat(), "");
    assert_eq!(code, 1, "{text}");
    text
}

#[tokio::test]
async fn a_server_with_secrets_starts_on_the_network_only_with_trust_clients() {
    let directory = directory();
    add_secret(directory.path());
    let error = start_error(directory.path(), &[]);
    for part in ["the shared files", "--client-identity", "--trust-clients"] {
        assert!(error.contains(part), "{error}");
    }

    let (trusting, _) = start(directory.path(), &["--trust-clients"]);
    for server in [trusting, Server::start(directory.path())] {
        let mut client = server.client("shop").await;
        client.accept_names().await;
        client.subscribe(&SECRET, &["key"]);
        assert_eq!(client.accept_names().await, ["key"]);
    }
}

#[test]
fn certificates_permit_shared_secrets_but_those_of_a_folder_need_a_binding() {
    let directory = directory();
    let authority = Authority::default();
    let tls = mutual_tls(&authority);
    let mut options = Vec::from_iter(tls.iter().map(String::as_str));
    add_secret(directory.path());
    start(directory.path(), &options);

    fs::remove_file(directory.path().join("secret.json")).unwrap();
    add_secret(&directory.path().join("bank"));
    let error = start_error(directory.path(), &options);
    assert!(error.contains("the folder \"bank\""), "{error}");
    options.push("--client-identity=spiffe://example.org/{group}");
    start(directory.path(), &options);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_group_that_gains_a_secret_is_withheld_until_it_loses_the_secret() {
    let directory = directory();
    let path = directory.path();
    let (mut server, url) = start(path, &[]);
    let mut bank = server.client("bank").await;
    let mut shop = server.client("shop").await;
    bank.accept_names().await;
    shop.accept_names().await;

    add_secret(&path.join("bank"));
    server.program.expect("--trust-clients");
    write(path, "all.yaml", &["web", "api"]);
    assert_eq!(shop.accept_names().await, ["api"]);
    let (code, status) = eventually(&url, &["status"], "--trust-clients");
    assert!(code == 1 && status.contains("bank"), "{status}");
    assert!(timeout(Duration::from_secs(1), bank.next()).await.is_err());

    fs::remove_file(path.join("bank/secret.json")).unwrap();
    assert_eq!(bank.accept_names().await, ["api"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_folder_does_not_offer_the_secret_of_its_last_valid_files() {
    let directory = directory();
    let path = directory.path();
    let authority = Authority::default();
    let tls = mutual_tls(&authority);
    let (mut server, url) = start(path, &Vec::from_iter(tls.iter().map(String::as_str)));
    let identity = authority.issue(&["shop.example"]);
    let channel = authority.endpoint(&server.address, Some(&identity));
    let opened = Delta::open(channel.connect_lazy(), "bank", &[CLUSTER]).await;
    let mut client = opened.unwrap();
    client.accept_names().await;

    add_secret(&path.join("bank"));
    server.program.expect("--trust-clients");
    fs::write(path.join("bank/own.yaml"), "- name: [").unwrap();
    server.program.expect("own.yaml:1:");
    fs::remove_file(path.join("bank/secret.json")).unwrap();
    // Another group's change publishes the directory again.
    write(path, "shop/own.yaml", &["shop", "cart"]);
    let opened = Delta::open(channel.connect_lazy(), "shop", &[CLUSTER]).await;
    let mut shop = opened.unwrap();
    while !shop.accept_names().await.contains(&"cart".to_owned()) {}
    eventually(&url, &["status"], "--trust-clients");

    client.subscribe(&SECRET, &["key"]);
    if let Ok(response) = timeout(Duration::from_secs(1), client.next()).await {
        let resources = response.unwrap().resources;
        assert!(resources.iter().all(|entry| entry.resource.is_none()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn status_names_a_node_that_is_refused_its_secrets() {
    fn translate((): &(), _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
        let site = portolan_harness::Identity::localhost();
        let (chain, key) = (site.chain().to_owned(), site.key().to_owned());
        out.add(&build::tls_certificate("site", chain, key))?;
        Ok(())
    }
    let remote = |_: &_| Peer::unknown().with_address(([192, 0, 2, 1], 4000).into());
    let plane = ControlPlane::builder(NodeCluster::default(), translate)
        .with_server(move |server| server.with_peer(remote))
        .start();
    plane.publish(()).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(plane.admin().serve(listener));

    let opened = Delta::open(plane.xds().ads(), "edge", &[]).await;
    let mut client = opened.unwrap().reading_ahead();
    client.subscribe(&SECRET, &["site"]);
    let (code, status) = eventually(&url, &["status"], "refused their secrets");
    assert_eq!(code, 1);
    let remedies = status.matches("with_admission(AdmitAll)").count();
    assert!(remedies > 0 && status.contains("\"site\""), "{status}");
    assert!(!status.contains("A change is held back"), "{status}");
}

/// Other systems have only one loopback address.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn on_loopback_a_certificate_reads_shared_secrets_and_only_local_clients_those_of_a_folder() {
    let directory = directory();
    let path = directory.path();
    add_secret(path);
    let authority = Authority::default();
    let tls = mutual_tls(&authority);
    let options = Vec::from_iter(tls.iter().map(String::as_str));
    let server = Server::start_on("127.0.0.1:0", path, &options);
    let identity = authority.issue(&["shop.example"]);
    let open = async |from: u8| {
        let endpoint = authority.endpoint(&server.address, Some(&identity));
        let endpoint = endpoint.local_address(Some([127, 0, 0, from].into()));
        let opened = Delta::open(endpoint.connect_lazy(), "bank", &[]).await;
        let mut client = opened.unwrap();
        client.subscribe(&SECRET, &["key"]);
        assert_eq!(client.accept_names().await, ["key"]);
        client
    };
    let (mut local, mut sidecar) = (open(1).await, open(6).await);

    let own = GENERIC_SECRET.replace(r#""key""#, r#""own""#);
    fs::write(path.join("bank/own.json"), own).unwrap();
    local.subscribe(&SECRET, &["own"]);
    while !local.accept_names().await.contains(&"own".to_owned()) {}
    sidecar.subscribe(&SECRET, &["own"]);
    assert!(sidecar.next().await.is_err());
}
