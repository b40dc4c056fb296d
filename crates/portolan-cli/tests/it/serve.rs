//! `portolan serve` with a client that subscribes to all clusters.

use std::cell::RefCell;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use portolan_types::envoy::config::core::v3::Node;
use portolan_types::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use portolan_types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};

pub(crate) const TOO_LONG: Duration = Duration::from_secs(60);
pub(crate) const CLUSTER: &str = "type.googleapis.com/envoy.config.cluster.v3.Cluster";

/// A running `portolan serve`.
pub(crate) struct Server {
    pub(crate) process: Child,
    pub(crate) lines: Receiver<String>,
    pub(crate) address: String,
    expected: RefCell<Vec<String>>,
}

impl Server {
    pub(crate) fn start(directory: &Path) -> Self {
        Self::start_with(directory, &[])
    }

    pub(crate) fn start_with(directory: &Path, options: &[&str]) -> Self {
        let mut process = Command::new(env!("CARGO_BIN_EXE_portolan"))
            .args(["serve", "--listen", "127.0.0.1:0"])
            .args(options)
            .arg(directory)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let (sender, lines) = channel();
        let stdout = BufReader::new(process.stdout.take().unwrap());
        let stderr = BufReader::new(process.stderr.take().unwrap());
        let errors = sender.clone();
        std::thread::spawn(move || forward(stdout, &sender));
        std::thread::spawn(move || forward(stderr, &errors));
        let mut server = Self {
            process,
            lines,
            address: String::new(),
            expected: RefCell::default(),
        };
        let serving = server.expect("serving xDS on ");
        server.address = serving
            .split("serving xDS on ")
            .nth(1)
            .unwrap()
            .split('"')
            .next()
            .unwrap()
            .to_owned();
        server
    }

    /// Waits for a line that contains `text`.
    pub(crate) fn expect(&self, text: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(TOO_LONG).unwrap();
            self.expected.borrow_mut().push(line.clone());
            if line.contains(text) {
                return line;
            }
        }
    }

    /// Like `expect`, but also finds a line that an earlier call has read.
    pub(crate) fn seen(&self, text: &str) -> String {
        let earlier = self
            .expected
            .borrow()
            .iter()
            .find(|line| line.contains(text))
            .cloned();
        earlier.unwrap_or_else(|| self.expect(text))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn forward(output: impl BufRead, lines: &std::sync::mpsc::Sender<String>) {
    for line in output.lines().map_while(Result::ok) {
        let _ = lines.send(line);
    }
}

/// A client that ACKs each response.
pub(crate) struct Client {
    pub(crate) requests: mpsc::Sender<DeltaDiscoveryRequest>,
    pub(crate) responses: Streaming<DeltaDiscoveryResponse>,
}

impl Client {
    pub(crate) async fn connect(server: &Server, cluster: &str) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{}", server.address)).unwrap();
        Self::on(endpoint.connect_lazy(), "proxy", cluster)
            .await
            .unwrap()
    }

    pub(crate) async fn on(channel: Channel, id: &str, cluster: &str) -> Result<Self, Status> {
        let node = Node {
            id: id.to_owned(),
            cluster: cluster.to_owned(),
            ..Node::default()
        };
        Self::as_node(channel, node).await
    }

    pub(crate) async fn as_node(channel: Channel, node: Node) -> Result<Self, Status> {
        let mut service = AggregatedDiscoveryServiceClient::new(channel);
        let (requests, outbound) = mpsc::channel(4);
        let subscribe = DeltaDiscoveryRequest {
            node: Some(node),
            type_url: CLUSTER.to_owned(),
            ..DeltaDiscoveryRequest::default()
        };
        requests.send(subscribe).await.unwrap();
        let outbound = ReceiverStream::new(outbound);
        let responses = service.delta_aggregated_resources(outbound).await?;
        Ok(Self {
            requests,
            responses: responses.into_inner(),
        })
    }

    /// The names of added or changed clusters in the next response, sorted.
    pub(crate) async fn next(&mut self) -> Vec<String> {
        let response = timeout(TOO_LONG, self.responses.message()).await.unwrap();
        let response = response.unwrap().unwrap();
        let ack = DeltaDiscoveryRequest {
            type_url: response.type_url,
            response_nonce: response.nonce,
            ..DeltaDiscoveryRequest::default()
        };
        self.requests.send(ack).await.unwrap();
        let resources = response.resources.into_iter();
        let mut names: Vec<_> = resources.map(|resource| resource.name).collect();
        names.sort();
        names
    }
}

pub(crate) fn write(directory: &Path, file: &str, clusters: &[&str]) {
    let resource =
        |name: &&str| format!("- \"@type\": {CLUSTER}\n  name: {name}\n  type: STATIC\n");
    let text: String = clusters.iter().map(resource).collect();
    fs::write(directory.join(file), text).unwrap();
}

#[tokio::test]
async fn each_group_receives_its_folder_and_changes_of_the_files() {
    let directory = TempDir::new().unwrap();
    let path = directory.path();
    fs::create_dir(path.join("edge")).unwrap();
    write(path, "all.yaml", &["web"]);
    write(path, "edge/more.yaml", &["api"]);
    let server = Server::start(path);

    let mut edge = Client::connect(&server, "edge").await;
    let mut other = Client::connect(&server, "other").await;
    assert_eq!(edge.next().await, ["api", "web"]);
    assert_eq!(other.next().await, ["web"]);

    write(path, "edge/more.yaml", &["api", "search"]);
    assert_eq!(edge.next().await, ["search"]);
    write(path, "all.yaml", &["web", "shop"]);
    assert_eq!(edge.next().await, ["shop"]);
    assert_eq!(other.next().await, ["shop"]);
}

#[tokio::test]
async fn after_an_invalid_change_clients_keep_the_previous_resources() {
    let directory = TempDir::new().unwrap();
    let path = directory.path();
    write(path, "all.yaml", &["web"]);
    let server = Server::start(path);

    fs::write(path.join("all.yaml"), "- name: [").unwrap();
    server.expect("all.yaml:1:");
    server.expect("clients keep the previous resources");
    let mut client = Client::connect(&server, "").await;
    assert_eq!(client.next().await, ["web"]);

    write(path, "all.yaml", &["web", "api"]);
    assert_eq!(client.next().await, ["api"]);
}

#[test]
fn an_invalid_directory_is_an_error_at_the_start() {
    let directory = TempDir::new().unwrap();
    fs::create_dir_all(directory.path().join("edge/nested")).unwrap();
    write(directory.path(), "edge/nested/all.yaml", &["web"]);
    let output = Command::new(env!("CARGO_BIN_EXE_portolan"))
        .arg("serve")
        .arg(directory.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(
        error.contains("edge/nested: a folder cannot contain other folders\n"),
        "{error}"
    );
}

#[tokio::test]
async fn deleting_the_last_cluster_needs_an_option() {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    let guarded = Server::start(directory.path());
    let allowed = Server::start_with(directory.path(), &["--allow-mass-deletion"]);
    let mut keeps = Client::connect(&guarded, "").await;
    let mut deletes = Client::connect(&allowed, "").await;
    assert_eq!(keeps.next().await, deletes.next().await);

    fs::remove_file(directory.path().join("all.yaml")).unwrap();
    guarded.expect("keeps its last known good snapshot");
    let response = timeout(TOO_LONG, deletes.responses.message())
        .await
        .unwrap();
    assert_eq!(response.unwrap().unwrap().removed_resources, ["web"]);
}

#[test]
fn the_example_directory_is_served_with_rest() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/resources");
    let server = Server::start_with(&directory, &["--rest"]);
    let mut connection = TcpStream::connect(&server.address).unwrap();
    connection.set_read_timeout(Some(TOO_LONG)).unwrap();
    let head = "POST /v3/discovery:listeners HTTP/1.1\r\nhost: xds\r\nconnection: close";
    let body = r#"{"node": {"id": "proxy"}}"#;
    let len = body.len();
    write!(connection, "{head}\r\ncontent-length: {len}\r\n\r\n{body}").unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).unwrap();
    assert!(response.contains(r#""name":"ingress""#), "{response}");
}
