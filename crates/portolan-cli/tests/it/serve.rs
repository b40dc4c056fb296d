//! `portolan serve` with a client that subscribes to all clusters.

use std::fs;
use std::path::Path;
use std::process::Command;

use portolan::core::well_known::{CLUSTER, LISTENER};
use portolan::prelude::build;
use portolan_harness::{Delta, Program, connect, exchange};
use portolan_types::envoy::service::discovery::v3::DeltaDiscoveryRequest;
use tempfile::TempDir;

/// A running `portolan serve`.
pub(crate) struct Server {
    pub(crate) program: Program,
    pub(crate) address: String,
}

impl Server {
    pub(crate) fn start(directory: &Path) -> Self {
        Self::start_with(directory, &[])
    }

    pub(crate) fn start_with(directory: &Path, options: &[&str]) -> Self {
        Self::start_on("127.0.0.1:0", directory, options)
    }

    pub(crate) fn start_on(listen: &str, directory: &Path, options: &[&str]) -> Self {
        let own = ["serve", directory.to_str().unwrap(), "--listen", listen];
        let mut program = Program::start(env!("CARGO_BIN_EXE_portolan"), own.iter().chain(options));
        let line = program.expect("serving xDS on ");
        let (_, rest) = line.split_once("serving xDS on ").unwrap();
        let address = rest.split('"').next().unwrap().to_owned();
        Self { program, address }
    }

    /// A node of this group that subscribes to all clusters.
    pub(crate) async fn client(&self, group: &str) -> Delta {
        let (channel, node) = (connect(&self.address).await, build::node("proxy", group));
        Delta::open_as(channel.unwrap(), node, &[CLUSTER])
            .await
            .unwrap()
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

    let mut edge = server.client("edge").await;
    let mut other = server.client("other").await;
    assert_eq!(edge.accept_names().await, ["api", "web"]);
    assert_eq!(other.accept_names().await, ["web"]);

    write(path, "edge/more.yaml", &["api", "search"]);
    assert_eq!(edge.accept_names().await, ["search"]);
    write(path, "all.yaml", &["web", "shop"]);
    assert_eq!(edge.accept_names().await, ["shop"]);
    assert_eq!(other.accept_names().await, ["shop"]);
}

#[tokio::test]
async fn max_response_size_decides_whether_a_response_is_split() {
    let directory = TempDir::new().unwrap();
    let names = ["a", "b"].map(|letter| letter.repeat(200));
    write(directory.path(), "all.yaml", &[&names[0], &names[1]]);
    for (size, resources) in [("1KiB", 1), ("2KiB", 2)] {
        let server = Server::start_with(directory.path(), &["--max-response-size", size]);
        let mut client = server.client("").await;
        assert_eq!(client.accept_names().await.len(), resources, "{size}");
    }
}

#[tokio::test]
async fn the_flags_limit_streams_and_groups() {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    for (flag, same_group_is_served) in [("--max-streams", false), ("--max-groups", true)] {
        let server = Server::start_with(directory.path(), &[flag, "1"]);
        let mut first = server.client("edge").await;
        assert_eq!(first.accept_names().await, ["web"]);
        let refusal = async |group: &str| {
            let channel = connect(&server.address).await.unwrap();
            match Delta::open_as(channel, build::node("other", group), &[CLUSTER]).await {
                Ok(mut client) => client
                    .responses
                    .message()
                    .await
                    .err()
                    .map(|status| status.code()),
                Err(error) => Some(error.code()),
            }
        };
        let exhausted = Some(tonic::Code::ResourceExhausted);
        assert_eq!(refusal("inner").await, exhausted, "{flag}");
        assert_eq!(
            refusal("edge").await.is_none(),
            same_group_is_served,
            "{flag}"
        );
    }
}

#[tokio::test]
async fn after_an_invalid_change_clients_keep_the_previous_resources() {
    let directory = TempDir::new().unwrap();
    let path = directory.path();
    write(path, "all.yaml", &["web"]);
    let mut server = Server::start(path);

    fs::write(path.join("all.yaml"), "- name: [").unwrap();
    server.program.expect("all.yaml:1:");
    server.program.expect("clients keep the previous resources");
    let mut client = server.client("").await;
    assert_eq!(client.accept_names().await, ["web"]);

    write(path, "all.yaml", &["web", "api"]);
    assert_eq!(client.accept_names().await, ["api"]);
}

#[tokio::test]
async fn a_claimed_name_is_a_subscription_only_with_the_flag() {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["claimed", "subscribed"]);
    let reconnect = async |server: &Server| {
        let channel = connect(&server.address).await.unwrap();
        let mut client = Delta::open(channel, "proxy", &[]).await.unwrap();
        let request = DeltaDiscoveryRequest {
            node: Some(build::node("proxy", "edge")),
            type_url: CLUSTER.to_string(),
            resource_names_subscribe: vec!["subscribed".to_owned()],
            initial_resource_versions: [("claimed".to_owned(), String::new())].into(),
            ..DeltaDiscoveryRequest::default()
        };
        client.requests.send(request).unwrap();
        client.accept_names().await
    };
    let mut server = Server::start(directory.path());
    assert_eq!(reconnect(&server).await, ["subscribed"]);
    server.program.expect("--claims-as-subscriptions");
    let server = Server::start_with(directory.path(), &["--claims-as-subscriptions"]);
    assert_eq!(reconnect(&server).await, ["claimed", "subscribed"]);
}

#[tokio::test]
async fn the_flags_choose_the_resend_after_a_restart() {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    let first = Server::start(directory.path());
    let response = first.client("edge").await.accept().await.unwrap();
    let version = &response.resources[0].version;
    let reconnect = async |server: &Server, is_warming: bool| {
        let mut envoy = build::node("proxy", "edge");
        envoy.user_agent_name = "envoy".to_owned();
        let channel = connect(&server.address).await.unwrap();
        let client = Delta::open(channel, "proxy", &[]).await.unwrap();
        if is_warming {
            // Such an Envoy requests its listeners first.
            let listeners = DeltaDiscoveryRequest {
                node: Some(envoy.clone()),
                type_url: LISTENER.to_string(),
                ..DeltaDiscoveryRequest::default()
            };
            client.requests.send(listeners).unwrap();
        }
        let request = DeltaDiscoveryRequest {
            node: Some(envoy),
            type_url: CLUSTER.to_string(),
            initial_resource_versions: [("web".to_owned(), version.clone())].into(),
            ..DeltaDiscoveryRequest::default()
        };
        client.requests.send(request).unwrap();
        client
    };
    let next_names = async |client: &mut Delta| loop {
        let names = client.accept_names().await;
        if !names.is_empty() {
            return names;
        }
    };
    let start = |flags: &[&str]| Server::start_with(directory.path(), flags);
    let without_resend = start(&["--no-resend-after-restart"]);
    let defaults = [start(&[]), start(&[])];
    // The first stream of each server has the same pause, so a re-send to the `spared` ones would be the earlier one.
    let spared = [
        reconnect(&without_resend, true).await,
        reconnect(&defaults[0], false).await,
    ];
    let with_resend = start(&["--resend-after-restart"]);
    let others = [
        reconnect(&with_resend, false).await,
        reconnect(&defaults[1], true).await,
    ];
    for mut client in others {
        assert_eq!(next_names(&mut client).await, ["web"]);
    }
    write(directory.path(), "all.yaml", &["web", "api"]);
    for mut client in spared {
        assert_eq!(next_names(&mut client).await, ["api"]);
    }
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
    let mut guarded = Server::start(directory.path());
    let allowed = Server::start_with(directory.path(), &["--allow-mass-deletion"]);
    let mut keeps = guarded.client("").await;
    let mut deletes = allowed.client("").await;
    assert_eq!(keeps.accept_names().await, deletes.accept_names().await);

    fs::remove_file(directory.path().join("all.yaml")).unwrap();
    guarded.program.expect("keeps its last known good snapshot");
    assert_eq!(deletes.next().await.unwrap().removed_resources, ["web"]);
}

#[test]
fn the_example_directory_is_served_with_rest() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/resources");
    let server = Server::start_with(&directory, &["--rest"]);
    let body = r#"{"node": {"id": "proxy"}}"#;
    let response = exchange(&server.address, "POST /v3/discovery:listeners", &[], body);
    assert!(response.contains(r#""name":"ingress""#), "{response}");
}

#[tokio::test]
async fn an_external_resource_is_not_logged_as_missing() {
    for external in ["ClusterLoadAssignment=web", "ClusterLoadAssignment"] {
        let directory = TempDir::new().unwrap();
        let cluster = format!(
            "- \"@type\": {CLUSTER}\n  name: web\n  type: EDS\n  eds_cluster_config: {{eds_config: {{ads: {{}}}}}}\n"
        );
        fs::write(directory.path().join("all.yaml"), cluster).unwrap();
        let mut server = Server::start_with(directory.path(), &["--external", external]);
        let mut client = server.client("edge").await;
        assert_eq!(client.accept_names().await, ["web"]);
        // The warning would precede this line.
        server.program.find("published as");
        let log = server.program.seen().join("\n");
        assert!(!log.contains("inconsistent resources"), "{log}");
    }
}

#[test]
fn a_command_names_the_admin_flag_if_no_fleet_page_answers() {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    let server = Server::start(directory.path());
    // A socket that does not listen accepts no connection, and keeps other tests from its port.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    for address in [&closed.local_addr().unwrap().to_string(), &server.address] {
        for command in ["status", "explain --group edge http://shop/"] {
            let (code, text) =
                crate::explain::run(&directory, &format!("{command} --url {address}"));
            assert!(code == 2 && text.contains("--admin"), "{command}: {text}");
        }
    }
}
