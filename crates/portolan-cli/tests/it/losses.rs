//! The losses for which `portolan serve` needs a confirmation, and the placeholders that it never serves.

use std::fs;
use std::path::Path;
use std::time::Duration;

use portolan::core::well_known::ENDPOINT;
use portolan::steering::{DecisionStore as _, DiskStore};
use tempfile::TempDir;

use crate::operate::{eventually, portolan, serve};
use crate::serve::write;

fn with_folder() -> TempDir {
    let directory = TempDir::new().unwrap();
    fs::create_dir(directory.path().join("edge")).unwrap();
    write(directory.path(), "all.yaml", &["shared"]);
    write(directory.path(), "edge/own.yaml", &["own"]);
    directory
}

/// Waits for a denial with this text, and runs the command that the status offers for it.
fn confirm(url: &str, denial: &str) {
    let (code, status) = eventually(url, &["status"], denial);
    assert_eq!(code, 1);
    let (_, offered) = status.split_once("portolan confirm").expect(&status);
    let offered = offered.lines().next().unwrap().split_whitespace();
    let args: Vec<_> = ["confirm"]
        .into_iter()
        .chain(offered)
        .chain(["--yes", "--wait", "0s"])
        .collect();
    let (code, text) = portolan(url, &args, "");
    assert_eq!(code, 0, "{text}");
}

fn write_hosts(directory: &Path, count: usize) {
    let host = |at| format!("{{name: h{at}, domains: h{at}}}");
    let hosts = (0..count).map(host).collect::<Vec<_>>().join(", ");
    let url = portolan::core::well_known::ROUTE;
    let text = format!("{{'@type': {url}, name: r, virtual_hosts: [{hosts}]}}");
    fs::write(directory.join("routes.yaml"), text).unwrap();
}

fn write_assignment(file: &Path, name: &str, port: u16) {
    let address = format!("{{socket_address: {{address: 127.0.0.1, port_value: {port}}}}}");
    let endpoints = format!("[{{lb_endpoints: [{{endpoint: {{address: {address}}}}}]}}]");
    let text = format!("{{'@type': {ENDPOINT}, cluster_name: {name}, endpoints: {endpoints}}}");
    fs::write(file, text).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vanished_folder_needs_one_confirmation() {
    let directory = with_folder();
    let (server, url) = serve(directory.path(), &[]);
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["own", "shared"]);

    fs::rename(directory.path().join("edge"), directory.path().join("egde")).unwrap();
    confirm(&url, "1 of 2 envoy.config.cluster.v3.Cluster (own)");
    assert_eq!(client.accept().await.unwrap().removed_resources, ["own"]);
    write(directory.path(), "all.yaml", &["shared", "more"]);
    assert_eq!(client.accept_names().await, ["more"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_without_nodes_takes_a_rollback() {
    let directory = with_folder();
    let (server, url) = serve(directory.path(), &[]);
    eventually(&url, &["history", "edge"], "model");
    write(directory.path(), "edge/own.yaml", &["own", "bad"]);
    eventually(&url, &["diff", "edge"], "bad");
    let (code, text) = portolan(&url, &["rollback", "edge", "--yes"], "");
    assert_eq!(code, 0, "{text}");
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["own", "shared"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_oldest_of_many_vanished_folders_without_nodes_is_forgotten() {
    let directory = with_folder();
    let others = Vec::from_iter((0..64).map(|at| format!("other-{at:02}")));
    for name in &others {
        fs::create_dir(directory.path().join(name)).unwrap();
        write(directory.path(), &format!("{name}/own.yaml"), &["own"]);
    }
    let (server, url) = serve(directory.path(), &[]);
    eventually(&url, &["history", "edge"], "model");
    fs::remove_dir_all(directory.path().join("edge")).unwrap();
    for name in &others {
        fs::remove_dir_all(directory.path().join(name)).unwrap();
    }
    eventually(&url, &["history", "edge"], "has no group");
    eventually(&url, &["history", "other-00"], "model");
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["shared"]);
}

/// Removes the folder "edge", and waits until the server has read that.
fn remove_folder(directory: &Path, url: &str) {
    fs::remove_dir_all(directory.join("edge")).unwrap();
    fs::create_dir(directory.join("later")).unwrap();
    write(directory, "later/own.yaml", &["own"]);
    eventually(url, &["history", "later"], "model");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vanished_folder_without_nodes_is_no_problem_until_its_first_node_needs_a_confirmation() {
    let directory = with_folder();
    let assign = |file, name, port| write_assignment(&directory.path().join(file), name, port);
    assign("web.yaml", "web", 1);
    let (server, url) = serve(directory.path(), &[]);
    eventually(&url, &["history", "edge"], "model");
    remove_folder(directory.path(), &url);
    assign("web.yaml", "web", 2);
    eventually(&url, &["history", "edge"], "web");
    assert_eq!(portolan(&url, &["status"], "").0, 0);

    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["own", "shared"]);
    confirm(&url, "1 of 2 envoy.config.cluster.v3.Cluster (own)");
    assert_eq!(client.accept().await.unwrap().removed_resources, ["own"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_without_nodes_keeps_its_history_while_it_is_away() {
    let directory = with_folder();
    let (_server, url) = serve(directory.path(), &[]);
    eventually(&url, &["history", "edge"], "model");
    remove_folder(directory.path(), &url);
    fs::create_dir(directory.path().join("edge")).unwrap();
    write(directory.path(), "edge/own.yaml", &["own", "bad"]);
    eventually(&url, &["diff", "edge"], "bad");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vanished_folder_that_only_replaced_a_shared_resource_needs_a_confirmation() {
    let directory = with_folder();
    let url = portolan::core::well_known::CLUSTER;
    let own = format!("{{'@type': {url}, name: shared, connect_timeout: 1s}}");
    fs::write(directory.path().join("edge/own.yaml"), own).unwrap();
    let (server, url) = serve(directory.path(), &[]);
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["shared"]);

    fs::remove_dir_all(directory.path().join("edge")).unwrap();
    confirm(
        &url,
        "replaces 1 of 1 envoy.config.cluster.v3.Cluster (shared)",
    );
    assert_eq!(client.accept_names().await, ["shared"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_endpoints_follow_the_files_while_a_vanished_folder_keeps_its_own() {
    let directory = with_folder();
    let assign = |file, name, port| write_assignment(&directory.path().join(file), name, port);
    assign("web.yaml", "web", 1);
    assign("db.yaml", "db", 2);
    assign("edge/db.yaml", "db", 3);
    let (server, url) = serve(directory.path(), &[]);
    let mut client = server.client("edge").await;
    client.accept_names().await;
    client.subscribe(&ENDPOINT, &["db", "web"]);
    assert_eq!(client.accept_names().await, ["db", "web"]);

    fs::remove_dir_all(directory.path().join("edge")).unwrap();
    let (_, status) = eventually(&url, &["status"], "deletes or replaces");
    assert!(status.contains("except for 1 (db)"), "{status}");
    assign("web.yaml", "web", 4);
    assert_eq!(client.accept_names().await, ["web"]);

    fs::write(directory.path().join("invalid.yaml"), "a: [").unwrap();
    let (_, status) = eventually(&url, &["status"], "frozen too");
    assert!(!status.contains("follow the source"), "{status}");
}

#[tokio::test]
async fn allow_mass_deletion_lets_a_folder_vanish() {
    let directory = with_folder();
    let (server, _) = serve(directory.path(), &["--allow-mass-deletion"]);
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["own", "shared"]);
    fs::remove_dir_all(directory.path().join("edge")).unwrap();
    assert_eq!(client.accept().await.unwrap().removed_resources, ["own"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_loss_of_most_virtual_hosts_needs_a_confirmation() {
    let directory = with_folder();
    write_hosts(directory.path(), 40);
    let (server, url) = serve(directory.path(), &[]);
    let mut client = server.client("edge").await;
    client.accept_names().await;
    write_hosts(directory.path(), 1);
    confirm(&url, "39 of 40 envoy.config.route.v3.VirtualHost");
    eventually(&url, &["status"], "OK");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_with_a_store_keeps_the_resources_of_a_blank_file() {
    let (directory, state) = (with_folder(), TempDir::new().unwrap());
    let store = state.path().join("state.db");
    let options = ["--store", store.to_str().unwrap()];
    let (server, url) = serve(directory.path(), &options);
    server.client("edge").await.accept_names().await;
    eventually(&url, &["history", "edge"], "served");
    await_folders(&store, r#"["edge"]"#).await;
    drop(server);

    write(directory.path(), "edge/own.yaml", &[]);
    let (server, url) = serve(directory.path(), &options);
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["own", "shared"]);
    confirm(&url, "1 of 2 envoy.config.cluster.v3.Cluster (own)");
    assert_eq!(client.accept().await.unwrap().removed_resources, ["own"]);

    // The file stays blank, and hides none of the resources that the other files have had.
    write(directory.path(), "all.yaml", &["shared", "more"]);
    assert_eq!(client.accept_names().await, ["more"]);
    write(directory.path(), "all.yaml", &["shared"]);
    assert_eq!(client.accept().await.unwrap().removed_resources, ["more"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blank_file_keeps_its_replacement_when_the_shared_resource_changes() {
    let (directory, state) = (with_folder(), TempDir::new().unwrap());
    let assign = |file, name, port| write_assignment(&directory.path().join(file), name, port);
    let store = state.path().join("state.db");
    let options = ["--store", store.to_str().unwrap()];
    assign("web.yaml", "web", 1);
    assign("db.yaml", "db", 2);
    assign("edge/db.yaml", "db", 3);
    let (server, url) = serve(directory.path(), &options);
    let mut client = server.client("edge").await;
    client.accept_names().await;
    client.subscribe(&ENDPOINT, &["db", "web"]);
    client.accept_names().await;
    eventually(&url, &["history", "edge"], "served");
    await_folders(&store, r#"["edge"]"#).await;
    drop((client, server));

    write(directory.path(), "edge/db.yaml", &[]);
    let (server, url) = serve(directory.path(), &options);
    let mut client = server.client("edge").await;
    client.accept_names().await;
    client.subscribe(&ENDPOINT, &["db", "web"]);
    assert_eq!(client.accept_names().await, ["db", "web"]);
    assign("db.yaml", "db", 4);
    assign("web.yaml", "web", 5);
    assert_eq!(client.accept_names().await, ["web"]);
    confirm(&url, "except for 1 (db)");
    assert_eq!(client.accept_names().await, ["db"]);
    assign("db.yaml", "db", 6);
    assert_eq!(client.accept_names().await, ["db"]);
}

/// Waits until the store has these names of folders.
pub(crate) async fn await_folders(store: &Path, names: &str) {
    let disk = DiskStore::open(store).unwrap();
    let wait = async {
        while disk
            .get("serve/folders")
            .await
            .unwrap()
            .unwrap_or_default()
            .1
            != names.as_bytes()
        {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let result = tokio::time::timeout(Duration::from_mins(1), wait).await;
    result.expect(names);
}

/// Serves the group "edge" until the store has it and these folders, and then removes its folder.
async fn store_and_remove_folder(directory: &Path, store: &Path, folders: &str) {
    let (server, url) = serve(directory, &["--store", store.to_str().unwrap()]);
    server.client("edge").await.accept_names().await;
    eventually(&url, &["history", "edge"], "served");
    await_folders(store, folders).await;
    drop(server);
    fs::remove_dir_all(directory.join("edge")).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_that_is_missing_at_a_restart_needs_one_confirmation() {
    let (directory, state) = (with_folder(), TempDir::new().unwrap());
    let store = state.path().join("state.db");
    let options = ["--store", store.to_str().unwrap()];
    store_and_remove_folder(directory.path(), &store, r#"["edge"]"#).await;

    // A further restart is no confirmation.
    let (server, url) = serve(directory.path(), &options);
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["own", "shared"]);
    eventually(&url, &["status"], "portolan confirm");
    drop(server);

    let (server, url) = serve(directory.path(), &options);
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["own", "shared"]);
    confirm(&url, "1 of 2 envoy.config.cluster.v3.Cluster (own)");
    assert_eq!(client.accept().await.unwrap().removed_resources, ["own"]);
    write(directory.path(), "all.yaml", &["more"]);
    assert_eq!(client.accept_names().await, ["more"]);
    await_folders(&store, "[]").await;
    drop(server);

    // A group without a folder follows the changes that are made during a restart.
    write(directory.path(), "all.yaml", &["last"]);
    let (server, _) = serve(directory.path(), &options);
    assert_eq!(server.client("edge").await.accept_names().await, ["last"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_that_is_missing_at_a_restart_is_kept_without_shared_files() {
    let (directory, state) = (with_folder(), TempDir::new().unwrap());
    let (path, store) = (directory.path(), state.path().join("state.db"));
    fs::create_dir(path.join("inner")).unwrap();
    fs::rename(path.join("all.yaml"), path.join("inner/all.yaml")).unwrap();
    store_and_remove_folder(path, &store, r#"["edge","inner"]"#).await;

    let (server, url) = serve(path, &["--store", store.to_str().unwrap()]);
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["own"]);
    eventually(&url, &["status"], "portolan confirm");
    fs::create_dir(path.join("edge")).unwrap();
    write(path, "edge/own.yaml", &["own", "more"]);
    assert_eq!(client.accept_names().await, ["more"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn allow_mass_deletion_lets_a_folder_be_missing_at_a_restart() {
    let (directory, state) = (with_folder(), TempDir::new().unwrap());
    let store = state.path().join("state.db");
    store_and_remove_folder(directory.path(), &store, r#"["edge"]"#).await;
    let options = ["--store", store.to_str().unwrap(), "--allow-mass-deletion"];
    let (server, _) = serve(directory.path(), &options);
    assert_eq!(server.client("edge").await.accept_names().await, ["shared"]);
}
